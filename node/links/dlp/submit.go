package dlp

import (
	"context"
	"io"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/spoolfile"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/storage/containers"
)

// This file gets the verdict on one file. A file that the scanner passes is inspected for parts that it cannot have read.

func (c *Checker) client(s orgsettings.DLP) *icap.Client {
	return &icap.Client{URL: s.URL, Method: s.Method, MaxSize: s.MaxSize, TextOnly: s.TextOnly, Dial: c.Blobs.Config.Dial}
}

// A storedFile gives random access to content that has been sent to the scanner.
type storedFile interface {
	io.ReaderAt
	Size() int64
}

// submit sends a file to the scanner. An error is never a verdict.
func (c *Checker) submit(ctx context.Context, settings orgsettings.DLP, f icap.File, stored storedFile) (verdict, error) {
	answer, err := c.client(settings).Scan(ctx, f)
	if err != nil {
		lifecycle.Wake(c.scanFailed)
		return verdict{}, notChecked(err)
	}
	if answer == (icap.Verdict{}) {
		inspector := containers.Inspector{Reads: readContainers(settings), MaxSize: settings.MaxSize, SpoolDir: c.Blobs.Config.SpoolDir}
		answer.Unscanned, err = inspector.Inspect(ctx, stored, stored.Size())
		if err != nil {
			return verdict{}, notChecked(err)
		}
	}
	return judge(settings, answer), nil
}

// submitStream is like submit for content that can be read only once.
func (c *Checker) submitStream(ctx context.Context, settings orgsettings.DLP, f icap.File) (verdict, error) {
	file, err := spoolfile.New(c.Blobs.Config.SpoolDir)
	if err != nil {
		return verdict{}, notChecked(err)
	}
	defer file.Close()
	copied := &spool{File: file}
	f.Content = io.TeeReader(f.Content, copied)
	return c.submit(ctx, settings, f, copied)
}

// A spool is a storedFile that grows.
type spool struct {
	*spoolfile.File
	size int64
}

func (s *spool) Write(p []byte) (int, error) {
	n, err := s.File.Write(p)
	s.size += int64(n)
	return n, err
}

func (s *spool) Size() int64 { return s.size }

// readContainers returns the containers that the scanner has been shown to read.
func readContainers(s orgsettings.DLP) (kinds []containers.Kind) {
	switch {
	case s.TextOnly: // the client passes a message only if its parts are plain text
		return []containers.Kind{containers.Mail, containers.Nested}
	case len(s.Containers) == 0: // release 0.6.0 has tested the scanner
		return []containers.Kind{containers.ZIP}
	}
	for _, name := range s.Containers {
		kinds = append(kinds, containers.Kind(name))
	}
	return kinds
}
