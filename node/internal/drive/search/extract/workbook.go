package extract

import (
	"encoding/xml"
	"regexp"
	"strconv"
	"strings"
)

// Excel's own limits are lower.
const (
	maxNumberFormats = 1000
	maxFormatLength  = 1024
	maxCellStyles    = 1 << 16
)

// A workbook tracks the elements of an Excel file that decide how text is shown. Its styles must be read before its sheets.
type workbook struct {
	formats   map[string]numberFormat // by ID
	styles    []numberFormat
	dayOffset float64

	element      string // the last one that was opened
	isCellStyles bool   // other lists have xf elements too
	isNumber     bool   // the current cell
	style        int
}

func (w *workbook) start(e xml.StartElement) {
	const days1900To1904 = 1462
	switch w.element = e.Name.Local; w.element {
	case "styleSheet":
		w.formats = map[string]numberFormat{}
		for id, code := range builtInFormats {
			w.formats[id] = parseNumberFormat(code)
		}
	case "numFmt":
		if id, code := attribute(e, "numFmtId"), attribute(e, "formatCode"); w.formats != nil && len(w.formats) < maxNumberFormats && len(id+code) < maxFormatLength {
			w.formats[id] = parseNumberFormat(code)
		}
	case "cellXfs", "cellStyleXfs":
		w.isCellStyles = w.element == "cellXfs"
	case "xf":
		if w.isCellStyles && len(w.styles) < maxCellStyles {
			w.styles = append(w.styles, w.formats[attribute(e, "numFmtId")])
		}
	case "workbookPr":
		if from1904, _ := strconv.ParseBool(attribute(e, "date1904")); from1904 {
			w.dayOffset = days1900To1904
		}
	case "c":
		kind := attribute(e, "t")
		w.isNumber = kind == "" || kind == "n"
		w.style, _ = strconv.Atoi(attribute(e, "s"))
	case "chartSpace":
		w.isNumber = false
	}
}

// headerCode matches a font, a colour, a size or a field in a sheet's header or footer.
var headerCode = regexp.MustCompile(`&("[^"]*"|K[0-9A-Fa-f+-]{6}|\d+|.)`)

// show returns the character data of the current element as Excel displays it.
func (w *workbook) show(data []byte) []byte {
	if strings.HasSuffix(w.element, "Header") || strings.HasSuffix(w.element, "Footer") {
		return headerCode.ReplaceAll(data, []byte(" "))
	}
	if w.element != "v" || !w.isNumber {
		return data
	}
	value, err := strconv.ParseFloat(string(data), 64)
	if err != nil {
		return data
	}
	var format numberFormat
	if w.style >= 0 && w.style < len(w.styles) {
		format = w.styles[w.style]
	}
	return []byte(format.show(value, w.dayOffset))
}
