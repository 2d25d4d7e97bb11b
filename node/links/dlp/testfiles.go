package dlp

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/zipstream"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/storage/containers"
)

// This file tests scanners. One that is misconfigured passes everything, or everything above a size, and no reply shows
// that. The large test file therefore has the size of the stated limit, and its mark at the very end.

const harmlessText = "This file tests the connection between Valise and its scanner.\n"

// A scannerTest sends a harmless file, and a small and a large marked one.
type scannerTest struct {
	scanner      string
	scan         func(context.Context, icap.File) (icap.Verdict, error)
	small, large icap.File
	missedHint   string // if the small file passes
	limitHint    string // if only the large one is not blocked
}

func (t scannerTest) run(ctx context.Context, report func(api.ScannerTest) error) error {
	const connectionHint = "check the scanner's address, its service and its log"
	steps := []struct {
		file          icap.File
		problem, hint string
	}{
		{textFile(harmlessText), "did not pass a harmless file", connectionHint},
		{t.small, "did not block the small test file", t.missedHint},
		{t.large, "did not block the large test file", t.limitHint},
	}
	var failure error
	for i, step := range steps {
		result := t.send(ctx, step.file, api.ScannerTest{Marked: i > 0})
		if err := report(result); err != nil {
			return err
		}
		if !result.IsCorrect() {
			failure = cmp.Or(failure, errhint.Add(errkind.Invalidf("the %s scanner %s", t.scanner, step.problem), step.hint))
		}
		if result.Result == "failed" {
			break
		}
	}
	return failure
}

func (t scannerTest) send(ctx context.Context, f icap.File, result api.ScannerTest) api.ScannerTest {
	result.Scanner, result.Size, result.Result = t.scanner, f.Size, "passed"
	switch answer, err := t.scan(ctx, f); {
	case err != nil:
		result.Result, result.Reason = "failed", err.Error()
	case answer.Blocked != "":
		result.Result, result.Reason = "blocked", answer.Blocked
	case answer.Unscanned != "":
		result.Result, result.Reason = "unscanned", answer.Unscanned
	}
	return result
}

// testDLP also finds out which containers the scanner reads, and returns the settings with that result.
func (c *Checker) testDLP(ctx context.Context, settings orgsettings.DLP, report func(api.ScannerTest) error) (orgsettings.DLP, error) {
	settings.TextOnly = false
	settings.Containers = nil
	mark := "\n" + settings.TestText + "\n"
	large := textFile(mark)
	large.Content = io.MultiReader(filler(settings.MaxSize-large.Size), large.Content)
	large.Size = settings.MaxSize
	test := scannerTest{
		scanner: "DLP", scan: c.client(settings).Scan, small: textFile(harmlessText + mark), large: large,
		missedHint: "set --test-text to a text that its rules block, or try the other --method",
		limitHint:  "lower --max-size, or raise the scanner's own limit",
	}
	if err := test.run(ctx, report); err != nil {
		return settings, err
	}

	text := []byte(strings.Repeat(harmlessText, 100) + mark) // the repetitions make sure that it is compressed
	for _, container := range testContainers {
		content, err := container.pack(text)
		if err != nil {
			return settings, err
		}
		file := icap.File{Name: container.name, Size: int64(len(content)), Content: bytes.NewReader(content)}
		result := test.send(ctx, file, api.ScannerTest{Marked: true, Container: string(container.kind)})
		if err := report(result); err != nil {
			return settings, err
		}
		switch {
		case result.Result == "blocked":
			settings.Containers = append(settings.Containers, string(container.kind))
		case container.kind != containers.ZIP:
		case result.Result == "failed":
			return settings, errkind.Invalidf("the DLP scanner failed on a ZIP file: %s", result.Reason)
		default: // ZIP is the format of most documents
			settings.TextOnly = true
			return settings, nil
		}
	}
	return settings, nil
}

func (c *Checker) testVirusScanner(ctx context.Context, report func(api.ScannerTest) error) error {
	// Scanners recognise the EICAR test file only as a whole, so the large file is an archive that ends with it.
	entries := []zipstream.Entry{{Path: "filler.txt"}, {Path: "eicar.com", Size: int64(len(eicar()))}}
	entries[0].Size = c.Blobs.Config.Scan.MaxSize - 1024 // leaves room for the archive's headers
	entries[0].Open = func(context.Context) (io.ReadCloser, error) { return io.NopCloser(filler(entries[0].Size)), nil }
	entries[1].Open = func(context.Context) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(eicar())), nil }
	archive, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		w.CloseWithError(zipstream.Write(ctx, w, entries))
	}()
	defer func() {
		archive.Close()
		<-written
	}()

	scan := func(ctx context.Context, f icap.File) (icap.Verdict, error) {
		v, err := c.Blobs.Scanner.Engine.Scan(ctx, f.Content)
		return icap.Verdict{Blocked: v.Signature, Unscanned: v.Unfinished}, err
	}
	return scannerTest{
		scanner: "virus", scan: scan, small: textFile(eicar()), large: icap.File{Size: zipstream.Length(entries), Content: archive},
		missedHint: "check that the service scans for viruses, and has its signatures",
		limitHint:  "raise the scanner's own limit, or lower clamd-max-size or icap-max-size under [scan]",
	}.run(ctx, report)
}

// eicar returns the standard test file for virus scanners. It is stored backwards, so that they do not report Valise itself.
func eicar() string {
	text := []byte(`*H+H$!ELIF-TSET-SURIVITNA-DRADNATS-RACIE$}7)CC7)^P(45XZP\4[PA@%P!O5X`)
	slices.Reverse(text)
	return string(text)
}

func textFile(text string) icap.File {
	return icap.File{Name: "valise-test.txt", Size: int64(len(text)), Content: strings.NewReader(text)}
}

// filler returns size bytes of harmless text.
func filler(size int64) io.Reader {
	return io.LimitReader(repeater(strings.Repeat(harmlessText, 1000)), size)
}

type repeater string

func (r repeater) Read(p []byte) (int, error) { return copy(p, r), nil }
