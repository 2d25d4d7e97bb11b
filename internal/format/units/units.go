// Package units parses and formats human-readable sizes and durations.
package units

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// A Size is a number of bytes, written as "256KiB", "1.5 GiB" or a plain number. GB is decimal; G alone means GiB, as
// in ls and du.
type Size int64

var sizeUnits = []struct {
	name   string
	factor int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// sizePattern captures the whole part, the fraction, the unit's prefix, and the "b" or "ib" after that.
var sizePattern = regexp.MustCompile(`^(\d+)(?:[.,](\d+))?[\s\p{Zs}]*(?:([kmgt])(i?b)?|b|bytes?)?$`)

// UnmarshalText parses a size.
func (s *Size) UnmarshalText(text []byte) error {
	errInvalid := errkind.Invalidf("%q is not a valid size; use a value such as 256KiB, 25MiB, 1GiB", text)
	parts := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(string(text))))
	if parts == nil {
		return errInvalid
	}

	whole := parts[1]
	fraction := parts[2]
	prefix := parts[3]
	// "1,500" and "1.500" are ambiguous: either mark can be a thousands separator.
	if len(fraction) == 3 && whole != "0" {
		return errkind.Invalidf("%q may be %s or %[2]s%s: write it without a thousands separator, or with fewer decimals",
			text, whole, fraction)
	}

	if prefix == "" && fraction != "" { // a fraction of a byte
		return errInvalid
	}

	exponent := map[string]int{"": 0, "k": 1, "m": 2, "g": 3, "t": 4}[prefix]
	base := int64(1024)
	if suffix := parts[4]; suffix == "b" {
		base = 1000
	}
	// Use exact arithmetic, because a float64 cannot represent every size.
	size, _ := new(big.Rat).SetString(whole + "." + fraction + "0")
	for range exponent {
		size.Mul(size, big.NewRat(base, 1))
	}
	bytes := new(big.Int).Quo(size.Num(), size.Denom())
	const maxSize = 1 << 62
	if bytes.Cmp(big.NewInt(maxSize)) > 0 {
		return errInvalid
	}
	*s = Size(bytes.Int64())
	return nil
}

// MarshalText writes the size with the largest unit that divides it.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

func (s Size) String() string {
	for _, u := range sizeUnits {
		if int64(s) != 0 && int64(s)%u.factor == 0 {
			return strconv.FormatInt(int64(s)/u.factor, 10) + u.name
		}
	}
	return "0"
}

// A Duration is a time.Duration that is written as text, such as "30s".
type Duration time.Duration

// UnmarshalText parses a non-negative duration.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	if err != nil {
		v, err = ParseSpan(string(text))
	}
	if err != nil || v < 0 {
		return errkind.Invalidf("%q is not a valid duration; use a value such as 30s or 5m", text)
	}
	*d = Duration(v)
	return nil
}

// String formats the duration as time.Duration does.
func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText writes the duration.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }
