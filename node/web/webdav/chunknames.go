package webdav

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/node/api"
)

// Clients state a chunk's position in one of four ways:
//   - Nextcloud's desktop client sends OC-Chunk-Offset.
//   - rclone names it FIRST-LAST, after its first and last byte.
//   - ownCloud's desktop client names it after its offset, in 16 digits.
//   - The phone apps only number their chunks, starting at 0 or 1.
//
// The server appends each chunk to one upload, and lists all received data as a single chunk.

const offsetDigits = 16

// chunkProgress is stored with each chunk, as the upload's note.
type chunkProgress struct {
	// listedName makes the client resume correctly. Desktop clients look for their first chunk, and phone apps continue
	// after the highest number.
	listedName  string
	numbered    bool
	lastOffset  int64 // where the last chunk began
	firstNumber int64 // of numbered chunks: 0 or 1
	began       int64 // when the first chunk started to arrive, in Unix seconds; 0 if unknown
}

func (p chunkProgress) String() string {
	return fmt.Sprintf("%q %t %d %d %d", p.listedName, p.numbered, p.lastOffset, p.firstNumber, p.began)
}

func progressOf(state api.UploadState) (p chunkProgress) {
	n, _ := fmt.Sscanf(state.Note, "%q %t %d %d %d", &p.listedName, &p.numbered, &p.lastOffset, &p.firstNumber, &p.began)
	if n == 0 {
		return chunkProgress{listedName: "0"}
	}
	return p
}

// placeChunk returns the progress after a chunk. Its lastOffset is where that chunk belongs.
func placeChunk(name, offsetHeader string, state api.UploadState) (chunkProgress, error) {
	const maxNameLength = 64
	first, _, isRange := strings.Cut(name, "-")
	if !isRange {
		first = cmp.Or(offsetHeader, name)
	}
	number, err := strconv.ParseInt(first, 10, 64)
	if err != nil || number < 0 || len(name) > maxNameLength {
		return chunkProgress{}, httpError(http.StatusBadRequest, "a chunk needs a number as its name, or OC-Chunk-Offset")
	}

	before := progressOf(state)
	if isRange || offsetHeader != "" || len(name) == offsetDigits {
		if number > 0 {
			name = before.listedName
		}
		return chunkProgress{listedName: name, lastOffset: number}, nil
	}

	after := chunkProgress{listedName: name, numbered: true, firstNumber: before.firstNumber}
	previous, _ := strconv.ParseInt(before.listedName, 10, 64)
	switch {
	case state.Offset == 0 && number <= 1, before.numbered && number == before.firstNumber:
		after.firstNumber = number
	case before.numbered && number == previous+1:
		after.lastOffset = state.Offset
	case before.numbered && number == previous: // a retry
		after.lastOffset = before.lastOffset
	default:
		return after, httpError(http.StatusConflict, "chunks must be sent in order, one at a time, starting at 0 or 1")
	}
	return after, nil
}
