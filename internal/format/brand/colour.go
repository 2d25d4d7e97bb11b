package brand

import (
	"encoding/hex"
	"math"
	"strings"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// DefaultAccent is Valise's own accent colour.
const DefaultAccent = "#7a4a1d"

// minContrast is the ratio that text needs against its background (WCAG 2.2, criterion 1.4.3).
const minContrast = 4.5

// ErrColour means that a text is not a hexadecimal colour.
var ErrColour = errkind.Invalidf("expected a hexadecimal colour, such as #0057b8")

// A Colour has red, green and blue components in sRGB.
type Colour [3]uint8

var (
	black = Colour{}
	white = Colour{255, 255, 255}
)

// ParseColour accepts three or six hexadecimal digits, with or without a leading "#".
func ParseColour(text string) (Colour, error) {
	digits := strings.TrimPrefix(strings.TrimSpace(text), "#")
	if len(digits) == 3 {
		digits = string([]byte{digits[0], digits[0], digits[1], digits[1], digits[2], digits[2]})
	}
	components, err := hex.DecodeString(digits)
	if err != nil || len(components) != len(Colour{}) {
		return Colour{}, ErrColour
	}
	return Colour(components), nil
}

// String returns the colour as #rrggbb.
func (c Colour) String() string { return "#" + hex.EncodeToString(c[:]) }

// mix moves c towards other by a fraction between 0 and 1.
func (c Colour) mix(other Colour, fraction float64) Colour {
	for i := range c {
		c[i] = uint8(math.Round(float64(c[i])*(1-fraction) + float64(other[i])*fraction))
	}
	return c
}

// luminance returns the relative luminance as WCAG 2.2 defines it.
func (c Colour) luminance() (sum float64) {
	for i, weight := range []float64{0.2126, 0.7152, 0.0722} {
		v := float64(c[i]) / 255
		if v <= 0.04045 {
			sum += weight * v / 12.92
		} else {
			sum += weight * math.Pow((v+0.055)/1.055, 2.4)
		}
	}
	return sum
}

func contrast(a, b Colour) float64 {
	first, second := a.luminance()+0.05, b.luminance()+0.05
	return max(first/second, second/first)
}

// A Palette has the colours of one colour scheme.
type Palette struct {
	Paper, Card, Tint Colour // backgrounds
	Line              Colour
	Accent, Strong    Colour // readable on all backgrounds
	OnAccent          Colour // readable on Accent and Strong
}

// Light returns a palette with light backgrounds. It darkens the accent colour if text would be hard to read.
func (b Brand) Light() Palette {
	return b.palette(Palette{Paper: Colour{244, 245, 246}, Card: white, Line: Colour{222, 224, 227}, OnAccent: white}, black)
}

// Dark returns a palette with dark backgrounds. It lightens the accent colour if necessary.
func (b Brand) Dark() Palette {
	return b.palette(Palette{Paper: Colour{20, 21, 22}, Card: Colour{30, 31, 33}, Line: Colour{54, 56, 59}}, white)
}

func (b Brand) palette(p Palette, ink Colour) Palette {
	accent, err := ParseColour(b.Accent)
	if err != nil {
		accent, _ = ParseColour(DefaultAccent)
	}
	for fraction := 0.0; ; fraction += 0.02 {
		p.Accent = accent.mix(ink, fraction)
		p.Tint = p.Card.mix(p.Accent, 0.1)
		if min(contrast(p.Accent, p.Paper), contrast(p.Accent, p.Tint)) > minContrast {
			p.Strong = p.Accent.mix(ink, 0.25)
			return p
		}
	}
}
