package extract

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
)

// Limits for the files inside an archive or a message, at all depths together.
const (
	maxDepth    = 4
	maxMembers  = 1000
	maxHeld     = 32 << 20 // bytes of one file and the files around it, which are unpacked into memory
	maxUnpacked = 256 << 20
)

// readMember adds a contained file. Its faults are only noted, so that the other files are still read.
func (r *reader) readMember(ctx context.Context, name string, format Format, open func() (io.Reader, error)) error {
	if err := cmp.Or(r.out.addField(name), r.Yield(ctx)); err != nil {
		return err
	}
	if format == Unsupported {
		if IsDocument(name) {
			r.skip(errUnsupported)
		}
		return nil
	}
	if r.members++; r.members > maxMembers || r.unpacked > maxUnpacked {
		return errLimit
	}
	if format.converter() != "" && r.Pass == Direct {
		r.postpone(Conversion)
		return nil
	}

	data, err := r.unpack(open)
	if err == nil && len(data) > 0 {
		r.held += len(data)
		err = r.descend(func() error {
			return r.read(ctx, format, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
		})
		r.held -= len(data)
	}
	if errors.Is(err, errSandbox) {
		return err
	}
	r.skip(err)
	return nil
}

func (r *reader) descend(read func() error) error {
	if r.depth == maxDepth {
		return errLimit
	}
	r.depth++
	defer func() { r.depth-- }()
	return read()
}

func (r *reader) unpack(open func() (io.Reader, error)) ([]byte, error) {
	content, err := open()
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(content, int64(maxHeld-r.held+1)))
	if r.unpacked += len(data); r.held+len(data) > maxHeld {
		return nil, errLimit
	}
	return data, err
}

// openZIP limits the directory, which is held in memory, and the packed bytes that are read afterwards.
func openZIP(file *io.SectionReader) (*zip.Reader, error) {
	source := &limitedReaderAt{ReaderAt: file, remaining: maxZipDirectory}
	archive, err := zip.NewReader(source, file.Size())
	source.remaining = maxUnpacked
	return archive, err
}

func (r *reader) readZIP(ctx context.Context, file *io.SectionReader) error {
	const encryptedFlag = 1
	archive, err := openZIP(file)
	if err != nil {
		return err
	}
	for _, member := range archive.File {
		var err error
		switch {
		case member.Flags&encryptedFlag != 0:
			r.skip(errEncrypted)
		case member.Method != zip.Store && member.Method != zip.Deflate:
			r.skip(errUnsupported)
		case !strings.HasPrefix(member.Name, "__MACOSX/"): // Finder's metadata has the extension of its file
			err = r.readMember(ctx, member.Name, FormatOf(member.Name), func() (io.Reader, error) { return member.Open() })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
