package foldersync

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"
)

func TestWriteBehindWritesEverythingOrReportsTheError(t *testing.T) {
	for _, size := range []int{1, writeBehindBuffer, 3*writeBehindDepth*writeBehindBuffer + 1} {
		content := bytes.Repeat([]byte("1234567"), size/7+1)[:size]
		var got bytes.Buffer
		w := newWriteBehind(&got)
		_, err := w.Write(content)
		if err = errors.Join(err, w.Close()); err != nil || !bytes.Equal(got.Bytes(), content) {
			t.Errorf("wrote %d of %d bytes: %v", got.Len(), size, err)
		}

		r, fullDisk := io.Pipe()
		r.CloseWithError(syscall.ENOSPC)
		w = newWriteBehind(fullDisk)
		_, _ = w.Write(content)
		if err := w.Close(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%d bytes to a full disk: got %v", size, err)
		}
	}
}
