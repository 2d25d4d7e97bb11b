//go:build linux

package netlab

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxPacket   = 60_000 // bytes
	maxInFlight = 10_000 // packets per site; enough that none is dropped when the test process is short of CPU time
)

type packet struct {
	data    []byte
	arrival time.Time
}

// startRelay creates a site's uplink device. Until the lab is closed, it reads the packets that leave the device, and
// returns them to the hub after the link's delay.
func (l *Lab) startRelay(from *site) error {
	var tun *os.File
	err := inNamespace(l.Namespace(hub), func() (err error) {
		tun, err = openTUN(from.uplink())
		return err
	})
	if err != nil {
		return fmt.Errorf("create TUN device for %s: %w", from.name, err)
	}
	context.AfterFunc(l.ctx, func() { tun.Close() })

	inFlight := make(chan packet, maxInFlight)
	l.wg.Go(func() {
		defer close(inFlight)
		buf := make([]byte, maxPacket)
		for {
			n, err := tun.Read(buf)
			if err != nil {
				return
			}
			if delay, ok := l.admit(from, buf[:n]); ok {
				inFlight <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
			}
		}
	})
	l.wg.Go(func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.arrival))
			_, _ = tun.Write(p.data) // a failure is a lost packet
		}
	})
	return nil
}

// admit counts a packet, and decides whether and when it arrives.
func (l *Lab) admit(from *site, data []byte) (delay time.Duration, ok bool) {
	from.sent.Add(int64(len(data)))
	to := l.destination(data)
	l.mu.Lock()
	defer l.mu.Unlock()
	if to == nil || l.cuts[route{from.name, to.name}] {
		return 0, false
	}
	if rand.Float64() < from.link.Loss {
		l.lost.Add(1)
		return 0, false
	}
	to.received.Add(int64(len(data)))
	return from.link.Delay, true
}

// destination returns the site to whose public network an IPv4 packet is addressed (RFC 791, section 3.1), or nil.
func (l *Lab) destination(data []byte) *site {
	if len(data) < 20 || data[0]>>4 != 4 {
		return nil
	}
	for _, s := range l.sites {
		if [3]byte(data[16:]) == [3]byte{10, 77, byte(s.number)} {
			return s
		}
	}
	return nil
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}
