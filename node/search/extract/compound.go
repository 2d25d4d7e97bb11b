package extract

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/richardlehane/mscfb"

	"github.com/valise-mail/valise/internal/format/compoundfile"
)

// errNeedsConverter means that only LibreOffice may be able to read a compound file.
var errNeedsConverter = errors.New("the document needs a converter")

// A compoundFile is the container of older Office documents and of Outlook's messages ([MS-CFB]), or a directory in it.
// Its keys are in lower case.
type compoundFile struct {
	streams     map[string]*mscfb.File
	directories map[string]compoundFile
}

// entry returns a stream, or nil. The case of its name does not matter.
func (c compoundFile) entry(name string) *mscfb.File { return c.streams[strings.ToLower(name)] }

// directoriesWith returns the directories whose names have a prefix, in their order.
func (c compoundFile) directoriesWith(prefix string) (found []compoundFile) {
	for _, name := range slices.Sorted(maps.Keys(c.directories)) {
		if strings.HasPrefix(name, prefix) {
			found = append(found, c.directories[name])
		}
	}
	return found
}

// readCompound reads the formats of Office 97 to 2003 directly, because starting LibreOffice takes seconds. It leaves
// older, larger and irregular files to LibreOffice.
func (r *reader) readCompound(ctx context.Context, named Format, file *io.SectionReader) error {
	c, openErr := openCompound(file)
	length := len(r.out.text)
	format, err := r.readDirectory(ctx, c)
	if format == Unsupported && errors.Is(err, errNeedsConverter) {
		switch format = named; {
		case named == LegacyWord, named == LegacyExcel, named == LegacyPowerPoint:
		case openErr != nil:
			return errDamaged
		default:
			return errUnsupported
		}
	}
	if !errors.Is(err, errNeedsConverter) {
		return err
	}

	r.out.text = r.out.text[:length]
	converterErr := r.readConverted(ctx, format, file)
	if errors.Is(converterErr, errDamaged) && errors.Is(err, errEncrypted) {
		return errEncrypted
	}
	return converterErr
}

// readDirectory reads the document in a directory, and the objects that were inserted into it. With errNeedsConverter,
// it returns the document's format if that is known.
func (r *reader) readDirectory(ctx context.Context, c compoundFile) (format Format, err error) {
	wrapped := cmp.Or(c.entry("Package"), c.entry("package_stream"), c.entry("CONTENTS"))
	switch {
	case c.entry("EncryptedPackage") != nil:
		return Office, errEncrypted
	case c.entry("WordDocument") != nil:
		format, err = LegacyWord, r.readWord(ctx, c)
	case c.entry("Workbook") != nil, c.entry("Book") != nil:
		format, err = LegacyExcel, r.readExcel(ctx, c)
	case c.entry("PowerPoint Document") != nil:
		format, err = LegacyPowerPoint, r.readPowerPoint(c)
	case isOutlookMessage(c):
		return Mail, r.readOutlook(ctx, c, "")
	case wrapped != nil && r.depth > 0: // an object that is a file of its own
		return Unsupported, r.readMember(ctx, memberOf("", wrapped))
	default:
		return Unsupported, errNeedsConverter
	}
	for _, object := range append(c.directories["objectpool"].directoriesWith(""), c.directoriesWith("mbd")...) {
		if err == nil {
			err = r.readObject(ctx, object, "")
		}
	}
	return format, err
}

// readObject is like readMember for a directory. An attached message inherits charset.
func (r *reader) readObject(ctx context.Context, c compoundFile, charset string) error {
	if r.members++; r.members > maxMembers {
		return errLimit
	}
	err := r.descend(func() error {
		if isOutlookMessage(c) {
			return r.readOutlook(ctx, c, charset)
		}
		_, err := r.readDirectory(ctx, c)
		return err
	})
	if errors.Is(err, errSandbox) {
		return err
	}
	if errors.Is(err, errNeedsConverter) { // LibreOffice needs a whole file
		err = errUnsupported
	}
	r.skip(err)
	return nil
}

func openCompound(file *io.SectionReader) (compoundFile, error) {
	entries, err := compoundfile.Open(file, maxUnpacked)
	if err != nil {
		return compoundFile{}, err
	}

	// The root is first, and each directory is followed by its contents.
	newDirectory := func() compoundFile { return compoundFile{map[string]*mscfb.File{}, map[string]compoundFile{}} }
	parents := []compoundFile{newDirectory()}
	for _, entry := range entries[1:] {
		depth, name := len(entry.Path), strings.ToLower(entry.Name)
		switch {
		case depth >= len(parents):
		case entry.FileInfo().IsDir():
			parents = append(parents[:depth+1], newDirectory())
			parents[depth].directories[name] = parents[depth+1]
		case entry.Size <= file.Size():
			parents[depth].streams[name] = entry
		}
	}
	return parents[0], nil
}

// streams reads whole streams into memory. Each can be read once.
func (r *reader) streams(c compoundFile, paths ...string) ([]record, error) {
	var streams []record
	remaining := int64(maxHeld - r.held)
	for _, path := range paths {
		stream := c.entry(path)
		if stream == nil || stream.Size > remaining {
			return nil, errNeedsConverter
		}
		remaining -= stream.Size
		data := make(record, stream.Size)
		if _, err := io.ReadFull(stream, data); err != nil {
			return nil, errNeedsConverter
		}
		streams = append(streams, data)
	}
	return streams, nil
}

// header returns the first bytes of a stream, without moving its position.
func (c compoundFile) header(name string, length int) record {
	data := make(record, length)
	if c.entry(name) != nil {
		_, _ = c.entry(name).ReadAt(data, 0) // zeros match no signature
	}
	return data
}
