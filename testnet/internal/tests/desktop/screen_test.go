//go:build external

package desktop

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A screen is an X server whose pixels the test can read.
type screen struct {
	t            *testing.T
	display, dir string
	prefix       string // of its pictures' names
}

func startScreen(t *testing.T, prefix string) *screen {
	t.Helper()
	s := &screen{t: t, dir: t.TempDir(), prefix: prefix}
	server := exec.Command("Xvfb", "-displayfd", "1", "-noreset", "-screen", "0", "900x600x24", "-fbdir", s.dir)
	output := must.Value[io.ReadCloser](t)(server.StdoutPipe())
	must.OK(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Signal(os.Interrupt)
		_ = server.Wait()
	})
	s.display = ":" + strings.TrimSpace(must.Value[string](t)(bufio.NewReader(output).ReadString('\n')))
	return s
}

func (s *screen) run(command ...string) (string, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "DISPLAY="+s.display)
	return proctest.Output(cmd)
}

// capture decodes the server's frame buffer, which is an XWD file with 32 bits for each pixel.
func (s *screen) capture() *image.RGBA {
	data := must.Value[[]byte](s.t)(os.ReadFile(filepath.Join(s.dir, "Xvfb_screen0")))
	field := func(i int) int { return int(binary.BigEndian.Uint32(data[4*i:])) }
	headerSize, width, height, stride, colours := field(0), field(4), field(5), field(12), field(19)
	pixels := data[headerSize+12*colours:]
	picture := image.NewRGBA(image.Rect(0, 0, width, height))
	for y := range height {
		for x := range width {
			p := pixels[y*stride+4*x:]
			picture.SetRGBA(x, y, color.RGBA{p[2], p[1], p[0], 0xff})
		}
	}
	return picture
}

// screenshot saves the screen if VALISE_PICTURES is set.
func (s *screen) screenshot(name string) {
	if dir := os.Getenv("VALISE_PICTURES"); dir != "" {
		f := must.Value[*os.File](s.t)(os.Create(filepath.Join(dir, s.prefix+"-"+name+".png")))
		defer f.Close()
		must.OK(s.t, png.Encode(f, s.capture()))
	}
}

// badges holds the colour of the icon's badge in each state.
var badges = map[string]color.RGBA{
	"in-sync": {0x1a, 0x7f, 0x37, 0xff}, "transferring": {0x0b, 0x63, 0xce, 0xff}, "paused": {0xf2, 0xb7, 0x05, 0xff},
	"offline": {0x4b, 0x4b, 0x4b, 0xff}, "attention": {0xcf, 0x22, 0x2e, 0xff},
}

// waitForIcon returns the position of the icon once it shows a state. The tray is at the bottom right.
func (s *screen) waitForIcon(state string) (at image.Point) {
	s.t.Helper()
	isNear := func(a, b uint8) bool { return max(a, b)-min(a, b) < 6 }
	defer s.screenshot("icon-" + state)
	eventually(s.t, "the icon "+state, func() bool {
		picture, want, matches := s.capture(), badges[state], 0
		for y := picture.Rect.Max.Y - 40; y < picture.Rect.Max.Y; y++ {
			for x := picture.Rect.Max.X - 100; x < picture.Rect.Max.X; x++ {
				if got := picture.RGBAAt(x, y); isNear(got.R, want.R) && isNear(got.G, want.G) && isNear(got.B, want.B) {
					at = image.Pt(x, y)
					matches++
				}
			}
		}
		return matches >= 6
	})
	return at
}

// The entries of the icon's menu.
const (
	menuStatus = iota
	menuFolder
	menuWebApp
	menuRecent
	menuPause
	menuSettings
	menuQuit
)

// choose opens the icon's menu, and clicks an entry. For menuRecent, it clicks the first one of the submenu.
func (s *screen) choose(state string, entry int) {
	s.t.Helper()
	at, closed := s.waitForIcon(state), s.capture()
	column := at.X - 100
	menuBounds := func() (top, bottom int) {
		picture := s.capture()
		for y := picture.Rect.Max.Y - 300; y < picture.Rect.Max.Y; y++ {
			if picture.RGBAAt(column, y) != closed.RGBAAt(column, y) {
				top, bottom = cmp.Or(top, y), y
			}
		}
		return top, bottom
	}
	xdotool := func(args ...any) {
		must.Value[string](s.t)(s.run(strings.Fields("xdotool " + fmt.Sprintln(args...))...))
	}

	xdotool("mousemove", at.X-3, at.Y-5, "click", 3)
	var top, bottom int
	eventually(s.t, "the menu", func() bool {
		previousTop, previousBottom := top, bottom
		top, bottom = menuBounds()
		return bottom-top > 100 && top == previousTop && bottom == previousBottom
	})
	// Each of the two separators is about a quarter of an entry high.
	position := float64(entry) + 0.5 + 0.25*float64(min(entry, 1)+entry/menuQuit)
	xdotool("mousemove", column, top+int(position/(menuQuit+1.5)*float64(bottom-top)), "sleep", 0.5) // GTK ignores an earlier click
	if entry == menuRecent {                                                                         // the submenu opens to the left
		xdotool("click", 1, "sleep", 1, "mousemove_relative", "--", -160, 0, "sleep", 0.5)
		state = "recent"
	}
	s.screenshot("menu-" + state)
	xdotool("click", 1, "mousemove", 0, 0)
	eventually(s.t, "the menu to close", func() bool {
		top, bottom := menuBounds()
		return bottom-top < 100
	})
}

func (s *screen) clipboard() string {
	text, _ := s.run("xclip", "-out", "-selection", "clipboard") // it fails while the clipboard is empty
	return text
}

func eventually(t testing.TB, description string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", description)
		}
	}
}
