package linktypes

import "errors"

// A Restriction is a denial with details that help the visitor.
type Restriction struct {
	Err      error
	Internal bool // the link opens for all colleagues, and for nobody else
	// Forward is the path to open instead, if any. With ErrWithdrawn, it is the file that has replaced the requested one.
	// Otherwise, it is the link by which the files were passed on to this visitor.
	Forward string
}

func (r Restriction) Error() string { return r.Err.Error() }
func (r Restriction) Unwrap() error { return r.Err }

// RestrictionOf returns the zero value if err has no Restriction.
func RestrictionOf(err error) Restriction {
	r, _ := errors.AsType[Restriction](err)
	return r
}
