package extract

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/format/textmatch"
)

// pdfScript prints three sections that end with a zero byte: the text, the lines around each hyphen that ends one, and the
// images. pdftotext removes those hyphens, except in raw mode, whose spacing and order are less reliable. Images matter only
// if a page has hardly any text.
const pdfScript = `nice -n 5 pdftotext -enc UTF-8 in text 2>errors || ` +
	`{ code=$?; ! grep -q 'Incorrect password' errors || exit 71; fail $code; }; ` +
	`tr -d '\0' <text; printf '\0'; nice -n 5 pdftotext -raw -enc UTF-8 in - | LC_ALL=C grep -a -A1 -e '-$'; printf '\0'; ` +
	`! tr '\f\n' '\n ' <text | LC_ALL=C grep -aqvE ".{$1}" || nice -n 5 pdfimages -list in; printf '\0'`

const (
	minPageText = 64  // bytes; a scan may have a stamp or a page number
	minScanSize = 500 // pixels in both directions
)

func (r *reader) readPDF(ctx context.Context, file *io.SectionReader) error {
	var output []byte
	err := convert(ctx, file, pdfScript, strconv.Itoa(minPageText), func(printed io.Reader) error {
		if output, _ = io.ReadAll(io.LimitReader(printed, maxSource+1)); len(output) > maxSource {
			return errLimit
		}
		return nil
	})
	text, rest, _ := bytes.Cut(output, []byte{0})
	hyphenated, images, _ := strings.Cut(string(rest), "\x00")
	broken, scans := brokenWords(hyphenated), pagesWithScans(images)

	number := 0
	for page := range bytes.SplitSeq(text, []byte{'\f'}) {
		for word := range bytes.FieldsSeq(page) {
			if err := r.out.addField(cmp.Or(broken[string(word)], string(word))); err != nil {
				return err
			}
		}
		if number++; len(page) < minPageText && scans[number] {
			if err := r.recognise(ctx, file, pdfPageScript, number); err != nil {
				return err
			}
		}
	}
	if err != nil {
		return err
	}
	return readPDFComments(&r.out, file)
}

// brokenWords maps the words that pdftotext has joined to a form that keeps both parts.
func brokenWords(lines string) map[string]string {
	words := map[string]string{}
	var joined, kept string // the parts on the previous lines
	for line := range strings.Lines(lines) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if joined != "" {
			mark := "-"
			if first, _ := utf8.DecodeRuneInString(fields[0]); unicode.IsLower(first) {
				mark = textmatch.LineBreak
			}
			words[joined+fields[0]] = kept + mark + fields[0]
			kept += mark
		}
		last, isBroken := strings.CutSuffix(fields[len(fields)-1], "-")
		if len(fields) > 1 || !isBroken || len(joined) > 100 {
			joined, kept = "", ""
		}
		if isBroken && last != "-" { // grep separates its groups with two hyphens
			joined += last
			kept += last
		}
	}
	return words
}

// pagesWithScans reads the table of pdfimages, whose columns start with page, number, type, width and height.
func pagesWithScans(table string) map[int]bool {
	pages := map[int]bool{}
	heights := map[int]int{} // some scanners store a page in strips
	for line := range strings.Lines(table) {
		var page, number, width, height int
		var kind string
		if _, err := fmt.Sscan(line, &page, &number, &kind, &width, &height); err == nil && width >= minScanSize {
			heights[page] += height
			pages[page] = heights[page] >= minScanSize
		}
	}
	return pages
}
