package extract

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/node/internal/drive/sandbox"
)

const (
	maxConverted   = 256 << 20 // bytes of a file that needs a converter
	convertTimeout = 2 * time.Minute
)

// A script reports a document's fault with these exit codes. Any other failure is the sandbox's.
const (
	exitDamaged   = 70
	exitEncrypted = 71
	exitLimit     = 72
)

// scriptStart limits the CPU time, and defines fail for a converter's exit code. The shell adds 128 to a signal's number.
const scriptStart = `ulimit -t 20; fail() { [ $1 -ne 137 ] || exit 72; exit 70; }; cat >in || exit; `

// ErrTimeout means that a converter did not finish, although it stayed within its CPU time.
var ErrTimeout = fmt.Errorf("%w: timed out", errSandbox)

// installed lists the converters. LibreOffice's components are packaged separately.
var installed = sync.OnceValue(func() []string {
	const script = `! command -v pdftotext >/dev/null || echo pdftotext; ` +
		`office=$(command -v soffice) && ls "$(dirname "$(readlink -f "$office")")/../share/registry/"`
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var found strings.Builder
	_ = sandbox.Run(ctx, &found, nil, script) // package preview logs why the sandbox does not work
	return strings.Fields(found.String())
})

// CanRead reports whether a format is supported, and this machine has the converter that it needs.
func (f Format) CanRead() bool {
	if f < PDF {
		return f != Unsupported
	}
	needs := [...]string{PDF: "pdftotext", LegacyWord: "writer.xcd", LegacyExcel: "calc.xcd", LegacyPowerPoint: "impress.xcd"}
	return slices.Contains(installed(), needs[f])
}

func readPDF(ctx context.Context, out *textBuilder, file *io.SectionReader) error {
	const script = `nice -n 5 pdftotext -enc UTF-8 in - 2>errors || { code=$?; ! grep -q 'Incorrect password' errors || exit 71; fail $code; }`
	return convert(ctx, file, script, "", func(r io.Reader) error {
		text, _ := io.ReadAll(io.LimitReader(r, maxSource+1))
		if err := out.add(text); err != nil || len(text) > maxSource {
			return errLimit
		}
		return nil
	})
}

// readLegacy converts to flat OpenDocument, and removes the lines of embedded images.
func readLegacy(ctx context.Context, out *textBuilder, format Format, file *io.SectionReader) error {
	const script = `nice -n 5 soffice -env:UserInstallation=file:///tmp/profile --headless --convert-to "$1" in >/dev/null && ` +
		`LC_ALL=C grep -avE '^ *[A-Za-z0-9+/]{72}$' "in.$1" || fail $?`
	target := map[Format]string{LegacyWord: "fodt", LegacyExcel: "fods", LegacyPowerPoint: "fodp"}[format]
	reader := xmlReader{out: out, remaining: maxXML}
	return convert(ctx, file, script, target, reader.readPart)
}

// convert runs a script on a file, and passes its output to consume.
func convert(ctx context.Context, file *io.SectionReader, script, arg string, consume func(io.Reader) error) error {
	if file.Size() > maxConverted {
		return errLimit
	}
	ctx, cancel := context.WithTimeout(ctx, convertTimeout)
	defer cancel()
	r, w := io.Pipe()
	defer r.Close()
	finished := make(chan error, 1)
	go func() {
		defer w.Close()
		finished <- sandbox.Run(ctx, w, file, scriptStart+script, arg)
	}()
	if err := consume(r); err != nil {
		cancel()
		r.Close()
		<-finished
		return err
	}

	err, code := <-finished, 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	}
	switch {
	case err == nil:
		return nil
	case code == exitDamaged:
		return errDamaged
	case code == exitEncrypted:
		return errEncrypted
	case code == exitLimit:
		return errLimit
	case ctx.Err() != nil:
		return ErrTimeout
	}
	return fmt.Errorf("%w: %w", errSandbox, err)
}
