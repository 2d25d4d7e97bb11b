package errhint

// Summary replaces the text of Err with one sentence for users. Err remains available to errors.Is and errors.As.
type Summary struct {
	Text string
	Err  error
}

func (e *Summary) Error() string { return e.Text }

func (e *Summary) Unwrap() error { return e.Err }

// A Kind is an error that also matches a sentinel error, usually from another package, without changing its text.
type Kind struct {
	error
	kind error
}

func (e *Kind) Unwrap() []error { return []error{e.kind, e.error} }

// As wraps err so that errors.Is also matches kind.
func As(err, kind error) error { return &Kind{err, kind} }
