// Package system adapts the app to the Windows or Linux desktop.
package system

import "github.com/atotto/clipboard"

// Copy puts text on the clipboard.
func Copy(text string) error { return clipboard.WriteAll(text) }
