package brand

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"image"
	_ "image/gif"  // a format of logos
	_ "image/jpeg" // a format of logos
	"image/png"
	"math"

	"golang.org/x/image/draw"
	_ "golang.org/x/image/webp" // a format of logos

	"github.com/valise-mail/valise/internal/base/errkind"
)

// Limits of an uploaded logo.
const (
	MaxLogoSize   = 10 << 20 // bytes
	maxLogoPixels = 17_000_000
)

// A stored logo has up to twice the size at which it is shown.
const maxLogoWidth, maxLogoHeight = 400, 96

// ErrLogo means that a file cannot be used as a logo.
var ErrLogo = errkind.Invalidf("the logo must be a PNG, JPEG, GIF or WebP image of up to 10 MB and 16 megapixels; " +
	"SVG is not supported, because mail clients do not show it")

// PrepareLogo scales an image down for pages and mail, and returns it as a PNG file without metadata.
func PrepareLogo(data []byte) ([]byte, error) {
	config, _, err := image.DecodeConfig(bytes.NewReader(data))
	pixels := int64(config.Width) * int64(config.Height)
	if err != nil || len(data) > MaxLogoSize || pixels < 1 || pixels > maxLogoPixels {
		return nil, ErrLogo
	}
	original, _, err := image.Decode(bytes.NewReader(data))
	if err != nil || original.Bounds().Empty() {
		return nil, ErrLogo
	}

	width, height := float64(original.Bounds().Dx()), float64(original.Bounds().Dy())
	scale := min(1, maxLogoWidth/width, maxLogoHeight/height)
	scaled := image.NewNRGBA(image.Rect(0, 0, max(1, int(math.Round(width*scale))), max(1, int(math.Round(height*scale)))))
	draw.CatmullRom.Scale(scaled, scaled.Rect, original, original.Bounds(), draw.Src, nil)
	var out bytes.Buffer
	err = png.Encode(&out, scaled)
	return out.Bytes(), err
}

// HashLogo identifies a logo in its URL. It returns "" if there is none.
func HashLogo(logo []byte) string {
	if len(logo) == 0 {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(logo))
}
