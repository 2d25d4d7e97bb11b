// Package icon draws the app's icon: the web app's suitcase, with a badge for the sync state. Each badge has its own
// symbol, so that colour is never the only difference.
package icon

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
	"image/png"
	"math"
)

// A Badge is the mark in the icon's corner.
type Badge int

// The badges.
const (
	None Badge = iota
	Tick
	Arrows
	Pause
	Slash
	Exclamation
)

// A shape reports whether it covers a point of the canvas, which is 32 units wide and high.
type shape func(x, y float64) bool

type layer struct {
	rgb    uint32
	shapes []shape
}

func box(left, top, right, bottom, radius float64) shape {
	return func(x, y float64) bool {
		dx, dy := max(left+radius-x, x-right+radius, 0), max(top+radius-y, y-bottom+radius, 0)
		return math.Hypot(dx, dy) <= radius
	}
}

// line has round ends, so one of length 0 is a disc.
func line(x1, y1, x2, y2, width float64) shape {
	dx, dy := x2-x1, y2-y1
	return func(x, y float64) bool {
		along := min(max(((x-x1)*dx+(y-y1)*dy)/max(dx*dx+dy*dy, 1e-9), 0), 1)
		return math.Hypot(x-x1-along*dx, y-y1-along*dy) <= width/2
	}
}

// arrowhead points from the middle of its base at (cx, base) to (cx, tip).
func arrowhead(cx, base, tip, width float64) shape {
	return func(x, y float64) bool {
		fromTip := (y - tip) / (base - tip)
		return fromTip >= 0 && fromTip <= 1 && math.Abs(x-cx) <= fromTip*width/2
	}
}

func layers(badge Badge) []layer {
	const white, black = 0xffffff, 0x22201c
	body, straps := uint32(0xb0763c), uint32(0x8a5a2b)
	if badge == Slash {
		body, straps = 0x9a9a9a, 0x757575
	}
	suitcase := []layer{
		{straps, []shape{line(11, 9, 11, 4.5, 2.6), line(11, 4.5, 21, 4.5, 2.6), line(21, 4.5, 21, 9, 2.6)}},
		{body, []shape{box(1, 8, 31, 28, 4)}},
		{straps, []shape{box(7, 8, 10.5, 28, 0), box(21.5, 8, 25, 28, 0)}},
		{0xf3dfc2, []shape{box(13.5, 15.5, 18.5, 20, 0)}},
	}
	with := func(background, foreground uint32, symbol ...shape) []layer {
		disc := func(diameter float64) []shape { return []shape{line(22, 22, 22, 22, diameter)} }
		return append(suitcase, layer{white, disc(20)}, layer{background, disc(17.6)}, layer{foreground, symbol})
	}
	switch badge {
	case Tick:
		return with(0x1a7f37, white, line(17.4, 22.4, 20.6, 25.6, 2.8), line(20.6, 25.6, 26.6, 18.8, 2.8))
	case Arrows:
		return with(0x0b63ce, white, box(17.8, 20, 20.2, 27, 0), arrowhead(19, 21, 16, 7),
			box(23.8, 17, 26.2, 24, 0), arrowhead(25, 23, 28, 7))
	case Pause:
		return with(0xf2b705, black, box(18, 17, 21, 27, 0.5), box(23, 17, 26, 27, 0.5))
	case Slash:
		return with(0x4b4b4b, white, line(18, 26, 26, 18, 3))
	case Exclamation:
		return with(0xcf222e, white, line(22, 16.8, 22, 22.4, 3.2), line(22, 27, 22, 27, 3.4))
	}
	return suitcase
}

// colourAt returns the colour of the top layer at a point.
func colourAt(layers []layer, x, y float64) (rgb uint32, isCovered bool) {
	for i := len(layers) - 1; i >= 0; i-- {
		for _, covers := range layers[i].shapes {
			if covers(x, y) {
				return layers[i].rgb, true
			}
		}
	}
	return 0, false
}

// PNG returns the icon with a width and height of size pixels.
func PNG(badge Badge, size int) []byte {
	const samples = 4 // in each direction of a pixel
	drawing, step := layers(badge), 32/float64(size*samples)
	picture := image.NewNRGBA(image.Rect(0, 0, size, size))
	for pixel := range size * size {
		x, y := pixel%size, pixel/size
		var red, green, blue, covered uint32
		for i := range samples * samples {
			rgb, isCovered := colourAt(drawing, (float64(x*samples+i%samples)+0.5)*step, (float64(y*samples+i/samples)+0.5)*step)
			if isCovered {
				red += rgb >> 16
				green += rgb >> 8 & 0xff
				blue += rgb & 0xff
				covered++
			}
		}
		if covered > 0 {
			alpha := covered * 0xff / (samples * samples)
			picture.Set(x, y, color.NRGBA{uint8(red / covered), uint8(green / covered), uint8(blue / covered), uint8(alpha)})
		}
	}
	var file bytes.Buffer
	_ = png.Encode(&file, picture) // a buffer takes every write
	return file.Bytes()
}

// ICO returns a Windows icon file with images of the given sizes, which are at most 256.
func ICO(badge Badge, sizes ...int) []byte {
	const headerSize, entrySize, planes, bitsPerPixel = 6, 16, 1, 32
	directory := []byte{0, 0, 1, 0, byte(len(sizes)), 0}
	var images []byte
	for _, size := range sizes {
		picture := PNG(badge, size)
		directory = append(directory, byte(size), byte(size), 0, 0, planes, 0, bitsPerPixel, 0) // 0 stands for 256
		directory = binary.LittleEndian.AppendUint32(directory, uint32(len(picture)))
		directory = binary.LittleEndian.AppendUint32(directory, uint32(headerSize+entrySize*len(sizes)+len(images)))
		images = append(images, picture...)
	}
	return append(directory, images...)
}
