package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/valise-mail/valise/internal/tree"
)

// A file is the journal of revocations on this machine's disk. Its methods may be called concurrently.
type file struct {
	mu      sync.Mutex // guards the fields below
	f       *os.File
	has     map[string]bool                  // what the file says already
	ways    map[string]*member               // what it says last of each account
	holders map[string]map[string]tree.Right // what it says last of each shared folder and group
	last    error
}

// open opens the file for appending, or makes it. A last line that was cut short is cut off.
func open(name, cluster string) (*file, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	j := &file{f: f, has: map[string]bool{}, ways: map[string]*member{}, holders: map[string]map[string]tree.Right{}}
	if err := j.load(cluster); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return j, nil
}

func (j *file) load(cluster string) error {
	info, err := j.f.Stat()
	if err != nil {
		return err
	}
	var size int64
	if info.Size() > 0 {
		size, err = Read(j.f, cluster, func(e Entry) error { j.note(e); return nil })
		if err != nil && !(size == 0 && noLine(j.f)) {
			return err
		}
	}
	if err := j.f.Truncate(size); err != nil {
		return err
	}
	if _, err := j.f.Seek(size, io.SeekStart); err != nil {
		return err
	}
	if size > 0 {
		return nil
	}
	if _, err := j.f.Write(Line(Entry{Version: Version, Cluster: cluster})); err != nil {
		return err
	}
	return errors.Join(j.f.Sync(), syncParent(j.f.Name()))
}

// noLine says whether a file has no whole line: its first was cut short.
func noLine(f *os.File) bool {
	data, err := io.ReadAll(io.NewSectionReader(f, 0, 4096))
	return err == nil && !bytes.Contains(data, []byte("\n"))
}

func syncParent(name string) error {
	d, err := os.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// append writes what the file does not say yet, durable on return. After an error the file must be opened anew.
func (j *file) append(entries []Entry) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.last != nil {
		return j.last
	}
	var text []byte
	for _, e := range entries {
		if !j.says(e) {
			text = append(text, Line(e)...)
		}
	}
	if len(text) == 0 {
		return nil
	}
	_, err := j.f.Write(text)
	if err == nil {
		err = j.f.Sync()
	}
	if err != nil {
		j.last = err
		return err
	}
	for _, e := range entries {
		j.note(e)
	}
	return nil
}

// note remembers what the file says; with mu held, or before anybody else has it.
func (j *file) note(e Entry) {
	if e.Member != nil {
		j.ways[e.Account] = e.Member
	} else if e.hasHolders() {
		j.holders[e.key()] = e.Holders
	} else {
		j.has[e.key()] = true
	}
}

func (j *file) says(e Entry) bool {
	if e.Member != nil {
		return e.Member.same(j.ways[e.Account])
	}
	if said, ok := j.holders[e.key()]; ok {
		return maps.Equal(said, e.Holders)
	}
	return j.has[e.key()]
}

func (j *file) close() { j.f.Close() }
