package errkind

import "fmt"

// Errorf is like fmt.Errorf, but errors.Is also matches the result against kind. Use it instead of %w when the text of
// kind would add nothing to the message, as in "a port is required: invalid". kind is a Kind or a sentinel
// error, and overrides the kinds of the arguments.
func Errorf(kind error, format string, args ...any) error {
	return &kindError{err: fmt.Errorf(format, args...), kind: kind}
}

type kindError struct {
	err  error
	kind error
}

func (e *kindError) Error() string   { return e.err.Error() }
func (e *kindError) Unwrap() []error { return []error{e.kind, e.err} }
