//go:build !unix

package nodedir

import "time"

// OwnerWarning returns "", because nodes do not run on this platform.
func OwnerWarning(string, int) string { return "" }

// Explain returns err unchanged.
func Explain(err error, _ string, _ int) error { return err }

// SwitchToOwner does nothing.
func SwitchToOwner(string) error { return nil }

// Owner returns "".
func Owner(string) string { return "" }

// GiveToOwner does nothing.
func GiveToOwner(string, time.Time) error { return nil }
