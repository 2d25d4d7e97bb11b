// Package precondition keeps a form from overwriting a change that was made after it was opened.
//
// The form carries the version of the value that it shows. The version reaches the service in the context, and the
// service compares it in the transaction that replaces the value. Commands send no version, and always apply.
package precondition

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// ErrChanged means that the stored value is not the one that the caller saw.
var ErrChanged = errkind.Errorf(errkind.Conflict, "the settings were changed after the form was opened")

// Version returns a digest of a value, which must have a JSON encoding and contain no secret.
func Version(value any) string {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("version of %T: %v", value, err))
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:12])
}

type versionKey struct{}

// With returns a context in which Check requires version. An empty version requires nothing.
func With(ctx context.Context, version string) context.Context {
	return context.WithValue(ctx, versionKey{}, version)
}

// Check returns ErrChanged unless stored has the required version. It accepts a replacement that equals stored, so a form
// can be submitted twice.
func Check(ctx context.Context, stored, replacement any) error {
	required, _ := ctx.Value(versionKey{}).(string)
	if required == "" {
		return nil
	}
	if current := Version(stored); current != required && current != Version(replacement) {
		return ErrChanged
	}
	return nil
}
