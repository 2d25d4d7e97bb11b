package containers

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"strings"
)

const (
	maxZIPDirectory = 4 << 20 // bytes, which are held in memory
	zipEncrypted    = 1       // a bit of an entry's flags
)

// A directoryReader limits what is read while a ZIP file is being opened.
type directoryReader struct {
	file   io.ReaderAt
	read   int
	isOpen bool
}

func (r *directoryReader) ReadAt(p []byte, offset int64) (int, error) {
	if !r.isOpen {
		r.read += len(p)
	}
	if r.read > maxZIPDirectory {
		return 0, errTooComplex
	}
	return r.file.ReadAt(p, offset)
}

func openZIP(file *io.SectionReader) (*zip.Reader, error) {
	source := &directoryReader{file: file}
	archive, err := zip.NewReader(source, file.Size())
	source.isOpen = true
	return archive, err
}

func (in *inspection) inspectZIP(ctx context.Context, file *io.SectionReader) error {
	archive, err := openZIP(file)
	if err != nil {
		return err
	}
	return in.inspectEntries(ctx, archive)
}

// inspectAppendedZIP handles an archive behind other data, as in a self-extracting program or an object in a document.
func (in *inspection) inspectAppendedZIP(ctx context.Context, file *io.SectionReader) error {
	archive, err := openZIP(file)
	switch {
	case errors.Is(err, errTooComplex):
		return err
	case err != nil: // there is none
		return nil
	}
	return in.inspectEntries(ctx, archive)
}

func (in *inspection) inspectEntries(ctx context.Context, archive *zip.Reader) error {
	if err := in.enter(ZIP); err != nil {
		return err
	}
	for _, entry := range archive.File {
		if entry.Flags&zipEncrypted != 0 || listsEncryptedParts(entry) {
			return errEncrypted
		}
		if strings.HasSuffix(entry.Name, "/") && entry.UncompressedSize64 == 0 {
			continue
		}
		content, err := entry.Open()
		if err != nil {
			return err
		}
		err = in.inspectMember(ctx, content)
		content.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// listsEncryptedParts reports whether an entry is the manifest of an OpenDocument file that has a password.
func listsEncryptedParts(entry *zip.File) bool {
	if entry.Name != "META-INF/manifest.xml" {
		return false
	}
	content, err := entry.Open()
	if err != nil {
		return false // the entry is opened again, and fails then
	}
	defer content.Close()
	start, _ := io.ReadAll(io.LimitReader(content, startSize))
	return bytes.Contains(start, []byte(":encryption-data"))
}

func (in *inspection) inspectTar(ctx context.Context, file *io.SectionReader) error {
	if err := in.enter(Tar); err != nil {
		return err
	}
	archive := tar.NewReader(file)
	for {
		_, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := in.inspectMember(ctx, archive); err != nil {
			return err
		}
	}
}

func (in *inspection) inspectGzip(ctx context.Context, file *io.SectionReader) error {
	content, err := gzip.NewReader(file)
	if errors.Is(err, gzip.ErrHeader) { // other data that starts with the same two bytes
		return in.inspectAppendedZIP(ctx, file)
	}
	if err != nil {
		return err
	}
	if err := in.enter(Gzip); err != nil {
		return err
	}
	return in.inspectMember(ctx, content)
}

func (in *inspection) inspectBzip2(ctx context.Context, file *io.SectionReader) error {
	if err := in.enter(Bzip2); err != nil {
		return err
	}
	return in.inspectMember(ctx, bzip2.NewReader(file))
}
