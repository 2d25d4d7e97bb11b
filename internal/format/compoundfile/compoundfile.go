// Package compoundfile opens untrusted compound files ([MS-CFB]), the container of older Office documents and of Outlook's
// messages, within limits.
package compoundfile

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/richardlehane/mscfb"
)

const (
	sectorSize   = 512
	maxSectors   = 1 << 14 // of each of the tables
	maxDirectory = 4 << 20 // bytes that are read to open a file
)

var errLimit = errors.New("the compound file exceeds a limit")

// Open returns the entries of a file. The root is first, and each directory is followed by its contents. Reading their
// streams fails after maxRead bytes.
func Open(file *io.SectionReader, maxRead int64) ([]*mscfb.File, error) {
	header := make([]byte, sectorSize)
	if _, err := file.ReadAt(header, 0); err != nil {
		return nil, err
	}
	for _, offset := range []int{40, 44, 64, 72} { // counts of sectors, by which the library allocates memory
		if count := int64(binary.LittleEndian.Uint32(header[offset:])); count > min(file.Size()/sectorSize, maxSectors) {
			return nil, errLimit
		}
	}
	source := &limitedReaderAt{ReaderAt: file, remaining: maxDirectory}
	container, err := mscfb.New(source)
	if err != nil {
		return nil, err
	}
	source.remaining = maxRead
	return container.File, nil
}

type limitedReaderAt struct {
	io.ReaderAt
	remaining int64
}

func (r *limitedReaderAt) ReadAt(p []byte, offset int64) (int, error) {
	r.remaining -= int64(len(p))
	if r.remaining < 0 {
		return 0, errLimit
	}
	return r.ReaderAt.ReadAt(p, offset)
}
