package errkind

import "io"

// Invalidf is Errorf with the kind Invalid.
func Invalidf(format string, args ...any) error { return Errorf(Invalid, format, args...) }

// InInput marks an error from reading or checking a client's input as Invalid, unless it has another kind than
// Internal. It returns nil and io.EOF unchanged.
func InInput(err error) error {
	if err == nil || err == io.EOF || Of(err) != Internal {
		return err
	}
	return &kindError{err: err, kind: Invalid}
}

// InputReader applies InInput to the errors of r, so that a truncated upload does not count as a server fault.
func InputReader(r io.Reader) io.Reader { return inputReader{r} }

type inputReader struct{ r io.Reader }

func (in inputReader) Read(p []byte) (int, error) {
	n, err := in.r.Read(p)
	return n, InInput(err)
}
