package extract

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Excel's own limits are lower, except that of the strings.
const (
	maxNumberFormats = 1000
	maxFormatLength  = 1024
	maxCellStyles    = 1 << 16
	maxSharedStrings = 1 << 20
)

// A workbook adds the cells of a .xlsx or .xls file as Excel displays them. Its formats, styles and shared strings must
// be defined first.
type workbook struct {
	out *textBuilder

	formats  map[int]numberFormat
	styles   []numberFormat
	calendar calendar

	strings    textBuilder
	stringEnds []int32
	isUsed     []bool
	err        error // errLimit if some strings were dropped
}

func newWorkbook(out *textBuilder) *workbook {
	return &workbook{out: out, formats: map[int]numberFormat{}, calendar: calendar{otherNames: map[string]bool{}}}
}

func (w *workbook) countFrom1904(is1904 bool) {
	const days1900To1904 = 1462
	if is1904 {
		w.calendar.dayOffset = days1900To1904
	}
}

func (w *workbook) defineFormat(id int, code string) {
	if len(w.formats) < maxNumberFormats && len(code) < maxFormatLength {
		w.formats[id] = parseNumberFormat(code)
	}
}

func (w *workbook) defineStyle(formatID int) {
	if w.formats[formatID] == nil && builtInFormats[formatID] != "" {
		w.formats[formatID] = parseNumberFormat(builtInFormats[formatID])
	}
	if len(w.styles) < maxCellStyles {
		w.styles = append(w.styles, w.formats[formatID])
	}
}

// defineString ends a shared string, whose first parts may have been passed to extendString.
func (w *workbook) defineString(rest string) {
	if len(w.stringEnds) == maxSharedStrings {
		w.err = errLimit
		return
	}
	w.extendString([]byte(rest))
	w.stringEnds, w.isUsed = append(w.stringEnds, int32(len(w.strings.text))), append(w.isUsed, false)
}

func (w *workbook) extendString(part []byte) {
	if w.err == nil {
		w.err = w.strings.add(part)
	}
}

// addSharedString stops repeating strings in a large workbook, which would otherwise reach MaxText much sooner.
func (w *workbook) addSharedString(n int) error {
	if n < 0 || n >= len(w.stringEnds) || w.isUsed[n] && len(w.out.text) > MaxText/16 {
		return nil
	}
	w.isUsed[n] = true
	start := int32(0)
	if n > 0 {
		start = w.stringEnds[n-1]
	}
	return w.out.addField(string(w.strings.text[start:w.stringEnds[n]]))
}

func (w *workbook) addNumber(value float64, style int) error {
	var format numberFormat
	if style >= 0 && style < len(w.styles) {
		format = w.styles[style]
	}
	return w.out.addField(format.show(value, w.calendar))
}

func (w *workbook) addBoolean(value bool) error {
	if value {
		return w.out.addField("TRUE")
	}
	return w.out.addField("FALSE")
}

// headerCode matches a font, a colour, a size or a field in a sheet's header or footer.
var headerCode = regexp.MustCompile(`&("[^"]*"|K[0-9A-Fa-f+-]{6}|\d+|.)`)

func (w *workbook) addHeader(text string) error {
	return w.out.addField(headerCode.ReplaceAllStringFunc(text, func(code string) string {
		switch {
		case code == "&&":
			return "&"
		case len(code) == 2 && strings.Contains("LCRPNDTFAZG", code[1:]): // a section or a field
			return " "
		}
		return ""
	}))
}

// finish adds the names that readers in other countries see in the workbook's dates.
func (w *workbook) finish() error {
	if len(w.calendar.otherNames) == 0 {
		return w.err
	}
	return cmp.Or(w.out.addField(strings.Join(slices.Sorted(maps.Keys(w.calendar.otherNames)), " ")), w.err)
}
