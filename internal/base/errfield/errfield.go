// Package errfield attributes an error to a field of a request, so that a form can mark that field.
package errfield

import "errors"

type fieldError struct {
	error
	field string
}

func (e *fieldError) Unwrap() error { return e.error }

// Add attributes err to a field, without changing its text or kind. Services use the field's JSON name. Add returns nil
// if err is nil.
func Add(err error, field string) error {
	if err == nil {
		return nil
	}
	return &fieldError{err, field}
}

// Of returns the field to which err was last attributed, or "".
func Of(err error) string {
	if e, ok := errors.AsType[*fieldError](err); ok {
		return e.field
	}
	return ""
}

// Rename attributes an error of the field from to the field to. It returns other errors unchanged.
func Rename(err error, from, to string) error {
	if Of(err) != from {
		return err
	}
	return Add(err, to)
}
