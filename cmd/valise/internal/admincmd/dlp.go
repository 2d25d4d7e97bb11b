package admincmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

type dlpCall struct {
	call
	request api.DLPRequest
	maxSize string
}

var dlpCommand = cli.Spec[*dlpCall]{
	Name: "dlp", Args: "[URL]", Short: "show or set the scanner for data loss prevention",
	Long: `
Shows or sets the cluster's scanner for data loss prevention (DLP). While one is set,
no version of a file reaches an outsider before that scanner has passed it. This also
applies to existing links. URL is icap://HOST[:PORT]/SERVICE, or icaps:// for TLS.

Before a change is saved, the scanner must pass a harmless file, and block a small
and a large file with the test text. The large one has the size of --max-size.
It then gets that text in several containers, such as ZIP, tar and mail. Encrypted
files and all other containers count as unscannable. If the scanner misses the text
in a ZIP file, so does all but plain text.
Every change discards the stored verdicts. Omitted options keep their values.`,
	Examples: `
valise dlp --max-size 30MiB icaps://dlp.example.org/reqmod
valise dlp --recheck
valise dlp --off`,
	Flags: func(c *dlpCall) {
		c.DirFlag()
		c.Flags.StringVar(&c.maxSize, "max-size", "", "the `size` up to which the scanner reads a file; required at first")
		c.Flags.StringVar(&c.request.Method, "method", "", "the ICAP `method`: REQMOD (at first) or RESPMOD")
		c.Flags.StringVar(&c.request.TestText, "test-text", "",
			"a `text` that the scanner's rules block; at first, the word CONFIDENTIAL and a card number")
		c.Flags.StringVar(&c.request.Unscannable, "unscannable", "",
			"the `policy` for files that cannot be scanned: block (at first) or allow")
		c.Flags.BoolVar(&c.request.Recheck, "recheck", false, "discard the stored verdicts, after the scanner's rules have changed")
		c.Flags.BoolVar(&c.request.Off, "off", false, "stop checking files; links then serve blocked files too")
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *dlpCall) error {
		if c.Flags.NArg() > 1 {
			return c.UsageError("expected at most one URL")
		}
		c.request.URL = c.Flags.Arg(0)
		if c.maxSize != "" {
			var size units.Size
			if err := size.UnmarshalText([]byte(c.maxSize)); err != nil || size <= 0 {
				return c.UsageError("--max-size needs a size such as 30MiB")
			}
			c.request.MaxSize = int64(size)
		}
		settings, err := c.Client().DLP(ctx, c.request, scannerTestPrinter(&c.call))
		switch {
		case err != nil:
			return err
		case c.JSON:
			return c.PrintJSON(settings)
		case settings.URL == "":
			fmt.Fprintln(c.Stdout, "Data loss prevention is off.")
			return nil
		}
		unscannable := "blocked"
		if settings.Unscannable == "allow" {
			unscannable = "allowed"
		}
		others := "encrypted files and containers other than " + strings.Join(settings.Containers, ", ")
		if settings.TextOnly {
			others = "all but plain text, since this scanner does not read documents or archives"
		}
		fmt.Fprintf(c.Stdout, "Files for outsiders must pass %s (%s).\nUnscannable files are %s: those above %s, and %s.\n",
			settings.URL, settings.Method, unscannable, units.FormatBinary(settings.MaxSize), others)
		return nil
	},
}

var scanTestCommand = cli.Spec[*call]{
	Name: "scan test", Short: "send test files to the virus and DLP scanners",
	Long: `
Sends a harmless file, and a small and a large marked file, from this node to its virus
scanner and to the scanner for data loss prevention (DLP). It reports what happened to
each, and fails unless exactly the marked files were blocked. The DLP scanner also gets
marked containers, such as a ZIP file.

The mark for the virus scanner is the harmless EICAR test file, which may raise an alert
there. The large file has the size of the scanner's stated limit.`,
	Examples: `
valise scan test`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		result, err := c.Client().TestScanners(ctx, api.ScannerTestRequest{}, scannerTestPrinter(c))
		if err != nil || !c.JSON {
			return err
		}
		return c.PrintJSON(result)
	},
}

func scannerTestPrinter(c *call) func(api.ScannerTest) error {
	out := c.Stdout
	if c.JSON {
		out = c.Stderr
	}
	return func(t api.ScannerTest) error {
		kind, result := "harmless", t.Result
		if t.Marked {
			kind = "marked"
		}
		if t.Container != "" {
			kind += " " + t.Container
		}
		if t.Reason != "" {
			result += " (" + t.Reason + ")"
		}
		_, err := fmt.Fprintf(out, "%s scanner, %s file of %s: %s\n", t.Scanner, kind, units.FormatBinary(t.Size), result)
		return err
	}
}
