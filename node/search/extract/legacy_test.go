package extract

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/testutil/samples"
)

// FuzzOlderOfficeStreams skips the container, which FuzzContainers covers. The seeds are minimal documents.
func FuzzOlderOfficeStreams(f *testing.F) {
	for _, seed := range [][]byte{wordStream(), excelStream(), slideStream()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for format, text := range textOfStream(data) {
			if !utf8.ValidString(text) {
				t.Errorf("format %d: %q", format, text)
			}
		}
	})
}

func textOfStream(data record) map[Format]string {
	word, excel := reader{Options: Options{Yield: context.Context.Err}}, reader{Options: Options{Yield: context.Context.Err}}
	var slides textBuilder
	_ = word.readWordText(context.Background(), wordFile{data, data})
	_ = excel.readExcelStream(context.Background(), data)
	_ = readSlideStream(&slides, data, len(data)-28)
	return map[Format]string{LegacyWord: string(word.out.text), LegacyExcel: string(excel.out.text), LegacyPowerPoint: string(slides.text)}
}

func TestLongWorkbookCanBeInterrupted(t *testing.T) {
	r := reader{Options: Options{Yield: func(context.Context) error { return context.Canceled }}}
	if err := r.readExcelStream(t.Context(), bytes.Repeat(excelStream(), 10_000)); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v after %d bytes of text", err, len(r.out.text))
	}
}

func TestOlderOfficeStreams(t *testing.T) {
	for _, c := range []struct {
		format Format
		stream []byte
		want   string
	}{
		{LegacyWord, wordStream(), "see here 5 € 合同 "},
		{LegacyExcel, excelStream(), "one合同 19.99 "},
		{LegacyPowerPoint, slideStream(), "new "},
	} {
		if got := textOfStream(c.stream)[c.format]; got != c.want {
			t.Errorf("format %d: got %q, want %q", c.format, got, c.want)
		}
	}
}

func TestObjectInASlideCountsAsUnread(t *testing.T) {
	stream := bytes.ReplaceAll(slideStream(), []byte(numbers(pptNarrowText<<16)), []byte(numbers(pptInsertedObject<<16)))
	if err := readSlideStream(new(textBuilder), stream, len(stream)-28); !errors.Is(err, errUnsupported) {
		t.Errorf("got %v", err)
	}
}

func numbers(values ...uint32) string {
	data, _ := binary.Append(nil, binary.LittleEndian, values)
	return string(data)
}

// wordStream serves as both streams. It has a field, and one piece in each encoding.
func wordStream() []byte {
	const narrow, textAt, tableAt = "see \x13HYPERLINK\x14here\x15 5 \x80\r", 0x300, 0x340
	stream := make([]byte, 0x400)
	copy(stream[textAt:], narrow+samples.Wide("合同"))
	length := uint32(len(narrow))
	pieces := "\x02" + numbers(28, 0, length, length+2) + "\x00\x00" + numbers(1<<30|2*textAt, 0, textAt+length) + "\x00\x00"
	copy(stream[tableAt:], pieces)
	copy(stream[fibPieces:], numbers(tableAt, uint32(len(pieces))))
	return stream
}

// excelStream has a shared string that changes its width in a Continue record.
func excelStream() []byte {
	item := func(kind uint32, data string) string { return numbers(uint32(len(data))<<16|kind) + data }
	const cell = "\x00\x00\x00\x00\x00\x00"
	return []byte(item(xlsStart, "\x00\x06") + item(xlsSharedStrings, numbers(1, 1)+"\x05\x00\x00one") +
		item(xlsContinue, "\x01"+samples.Wide("合同")) + item(xlsSharedLabel, cell+numbers(0)) + item(xlsShortNumber, cell+numbers(1999<<2|3)))
}

// slideStream was saved twice, and still has the old version of its slide. It ends with its last edit.
func slideStream() (stream []byte) {
	add := func(kind uint32, data string) uint32 {
		at := len(stream)
		stream = append(stream, numbers(kind<<16, uint32(len(data)))+data...)
		return uint32(at)
	}
	var edit uint32
	for _, text := range []string{"old", "new"} {
		directory := add(pptDirectory, numbers(1<<20|1, add(pptNarrowText, text)))
		edit = add(pptEdit, numbers(0, 0, edit, directory, 0))
	}
	return stream
}
