package extract

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"

	"github.com/richardlehane/mscfb"
)

const maxCompoundDirectory = 4 << 20 // bytes that are read to open a file

// A compoundFile is the container of older Office documents and of Outlook's messages ([MS-CFB]). Its keys are paths.
type compoundFile map[string]*mscfb.File

func (r *reader) readCompound(ctx context.Context, format Format, file *io.SectionReader) error {
	c, err := openCompound(file) // LibreOffice may accept a file that this rejects
	if err == nil && format == Mail {
		return r.readOutlook(ctx, c, "")
	}
	format = cmp.Or(c.format(), format)
	switch {
	case c["EncryptedPackage"] != nil:
		return errEncrypted
	case format.converter() == "":
		return errDamaged
	}
	// A workbook that is only protected from changes is encrypted too, with a password that LibreOffice knows.
	if err = r.readConverted(ctx, format, file); errors.Is(err, errDamaged) && c.isEncrypted() {
		return errEncrypted
	}
	return err
}

func openCompound(file *io.SectionReader) (compoundFile, error) {
	const sectorSize = 512
	header := make([]byte, sectorSize)
	if _, err := file.ReadAt(header, 0); err != nil {
		return nil, errDamaged
	}
	for _, offset := range []int{40, 44, 64, 72} { // counts of sectors, by which the library allocates memory
		if count := int64(binary.LittleEndian.Uint32(header[offset:])); count > min(file.Size()/sectorSize, 1<<14) {
			return nil, errDamaged
		}
	}
	source := &limitedReaderAt{ReaderAt: file, remaining: maxCompoundDirectory}
	container, err := mscfb.New(source)
	if err != nil {
		return nil, err
	}
	source.remaining = maxUnpacked
	c := compoundFile{}
	for _, entry := range container.File {
		if len(entry.Path) <= 2*maxDepth+2 { // an attached message adds two levels
			c[strings.TrimPrefix(strings.Join(entry.Path, "/")+"/"+entry.Name, "/")] = entry
		}
	}
	return c, nil
}

// start returns the first bytes of a stream, padded with zeros. Each stream can be read once.
func (c compoundFile) start(path string, length int) []byte {
	data := make([]byte, length)
	if c[path] != nil {
		_, _ = io.ReadFull(c[path], data)
	}
	return data
}

// format returns the format of an older Office document.
func (c compoundFile) format() Format {
	switch {
	case c["WordDocument"] != nil:
		return LegacyWord
	case c["Workbook"] != nil:
		return LegacyExcel
	case c["PowerPoint Document"] != nil:
		return LegacyPowerPoint
	}
	return Unsupported
}

// isEncrypted checks Word's flag fEncrypted, Excel's record FilePass, and PowerPoint's headerToken.
func (c compoundFile) isEncrypted() bool {
	const wordFlag, filePass, powerPointToken = 0x0100, 0x002f, 0xf3d1c4df
	le := binary.LittleEndian
	for records := c.start("Workbook", 64); len(records) >= 4; {
		if le.Uint16(records) == filePass {
			return true
		}
		records = records[min(len(records), 4+int(le.Uint16(records[2:]))):]
	}
	return le.Uint16(c.start("WordDocument", 12)[10:])&wordFlag != 0 || le.Uint32(c.start("Current User", 16)[12:]) == powerPointToken
}
