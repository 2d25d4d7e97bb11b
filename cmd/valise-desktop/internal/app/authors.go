package app

import (
	"context"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/i18n"
)

const (
	authorTimeout = time.Minute
	maxAuthors    = 1000
)

// A savedFile identifies one state of a local file.
type savedFile struct {
	path           string
	size, modified int64
}

// AuthorOf returns who has saved the present version of a synced file, or "" if that is unknown. It does not wait: the first
// call asks the server, and the State changes when that has answered.
func (a *App) AuthorOf(path string, size int64, modified time.Time) string {
	file := savedFile{path, size, modified.UnixNano()}
	a.mu.Lock()
	author, wasRequested := a.authors[file]
	if len(a.authors) >= maxAuthors {
		clear(a.authors)
	}
	a.authors[file] = author
	a.mu.Unlock()

	if !wasRequested {
		a.spawn(func() { a.fetchAuthor(file) })
	}
	return author
}

func (a *App) fetchAuthor(file savedFile) {
	ctx, cancel := context.WithTimeout(a.ctx, authorTimeout)
	defer cancel()
	author, err := a.newestAuthor(ctx, file.path)
	if err == nil {
		a.update(func() { a.authors[file] = i18n.Printable(author) })
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.authors, file) // the next page tries again
}

func (a *App) newestAuthor(ctx context.Context, path string) (author string, err error) {
	client, err := a.driveClient()
	if err != nil {
		return "", err
	}
	id, err := foldersync.Locate(ctx, path)
	if err != nil {
		return "", err
	}
	history, err := client.Versions(ctx, id)
	var newest uint32
	for _, v := range history.Versions {
		if v.Version > newest {
			newest = v.Version
			author = v.By
		}
	}
	return author, err
}
