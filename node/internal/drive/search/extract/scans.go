package extract

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strconv"
	"strings"
)

// maxScannedPages is the number of pages that are recognised in one file.
const maxScannedPages = 200

// The scripts read the page whose number they get, in all installed languages.
const (
	tesseract = `OMP_THREAD_LIMIT=1 nice -n 19 tesseract "$image" - ` +
		`-l "$(tesseract --list-langs | grep -vE '^osd$| ' | paste -sd+)"`
	pdfPageScript  = `image=page.pgm; nice -n 19 pdftoppm -f $1 -l $1 -gray -scale-to 3500 -singlefile in page && ` + tesseract + ` || fail $?`
	tiffPageScript = `image=in; ` + tesseract + ` -c tessedit_page_number=$(($1 - 1)) || fail $?`
)

// recognise adds the text of one scanned page. A page that cannot be read does not affect the others.
func (r *reader) recognise(ctx context.Context, file *io.SectionReader, script string, page int) error {
	if r.Pass < Recognition {
		r.postpone(Recognition)
		return nil
	}
	if r.scannedPages++; r.scannedPages > maxScannedPages {
		r.skip(errLimit)
		return nil
	}
	if err := r.Yield(ctx); err != nil {
		return err
	}
	err := convert(ctx, file, script, strconv.Itoa(page), func(printed io.Reader) error {
		text, _ := io.ReadAll(io.LimitReader(printed, MaxText))
		if len(text) == MaxText {
			return errLimit
		}
		return r.out.addField(strings.ReplaceAll(string(text), "-\n", "-"))
	})
	if errors.Is(err, errSandbox) {
		return err
	}
	r.skip(err)
	return nil
}

// readTIFF follows the chain of image file directories, each of which is a page.
func (r *reader) readTIFF(ctx context.Context, file *io.SectionReader) error {
	const entrySize = 12
	field := func(offset int64) []byte {
		data := make([]byte, 4)
		_, _ = file.ReadAt(data, offset) // zeros end the chain
		return data
	}
	var order binary.ByteOrder
	switch string(field(0)) {
	case "II*\x00":
		order = binary.LittleEndian
	case "MM\x00*":
		order = binary.BigEndian
	case "II+\x00", "MM\x00+": // BigTIFF
		return errUnsupported
	default:
		return errDamaged
	}
	for page, at := 1, int64(order.Uint32(field(4))); at != 0 && page <= maxScannedPages+1; page++ {
		if err := r.recognise(ctx, file, tiffPageScript, page); err != nil {
			return err
		}
		at = int64(order.Uint32(field(at + 2 + entrySize*int64(order.Uint16(field(at))))))
	}
	return nil
}
