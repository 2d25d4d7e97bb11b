package linktypes

import "errors"

// A Restriction is an error that describes a link whose visitor must verify their address.
type Restriction struct {
	Err      error  // matches ErrVerificationRequired
	Internal bool   // the link opens for all colleagues, and for nobody else
	Forward  string // the path of the link by which the files were passed on to this visitor, if any
}

func (r Restriction) Error() string { return r.Err.Error() }
func (r Restriction) Unwrap() error { return r.Err }

// RestrictionOf returns the zero value if err has no Restriction.
func RestrictionOf(err error) Restriction {
	r, _ := errors.AsType[Restriction](err)
	return r
}
