// Package must shortens error checks in tests.
package must

import (
	"testing"
)

// OK ends the test if err is not nil.
func OK(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Value returns a function that takes the two results of a call. It returns the first, or ends the test if the error is
// not nil.
func Value[T any](t testing.TB) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		OK(t, err)
		return value
	}
}
