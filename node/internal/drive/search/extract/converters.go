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
	maxConversions = 200       // of the files in an archive or a message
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
	const script = `for p in pdftotext tesseract; do ! command -v $p >/dev/null || echo $p; done; ` +
		`office=$(command -v soffice) && ls "$(dirname "$(readlink -f "$office")")/../share/registry/"`
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var found strings.Builder
	_ = sandbox.Run(ctx, &found, nil, script) // package preview logs why the sandbox does not work
	return strings.Fields(found.String())
})

// CanRead reports whether a format is supported, and this machine has the converter that it needs.
func (f Format) CanRead() bool {
	return f != Unsupported && (f.converter() == "" || slices.Contains(installed(), f.converter()))
}

func (f Format) converter() string {
	return [...]string{PDF: "pdftotext", LegacyWord: "writer.xcd", LegacyExcel: "calc.xcd", LegacyPowerPoint: "impress.xcd", TIFF: "tesseract"}[f]
}

func (r *reader) readConverted(ctx context.Context, format Format, file *io.SectionReader) error {
	switch r.conversions++; {
	case r.Pass == Direct:
		r.postpone(Conversion)
		return nil
	case !format.CanRead():
		return errNoConverter
	case r.conversions > maxConversions:
		return errLimit
	case format == PDF:
		return r.readPDF(ctx, file)
	}
	return r.readLegacy(ctx, format, file)
}

// readLegacy converts to flat OpenDocument, and removes the lines of embedded images.
func (r *reader) readLegacy(ctx context.Context, format Format, file *io.SectionReader) error {
	const script = `nice -n 5 soffice -env:UserInstallation=file:///tmp/profile --headless --convert-to "$1" in >/dev/null && ` +
		`LC_ALL=C grep -avE '^ *[A-Za-z0-9+/]{72}$' "in.$1" || fail $?`
	target := map[Format]string{LegacyWord: "fodt", LegacyExcel: "fods", LegacyPowerPoint: "fodp"}[format]
	r.xml.reset()
	return convert(ctx, file, script, target, r.xml.readPart)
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
		finished <- sandbox.Run(ctx, w, io.NewSectionReader(file, 0, file.Size()), scriptStart+script, arg)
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
