package freeport

import (
	"net"
	"testing"
)

func TestPortIsFreeAlthoughItsDescriptorWasCopied(t *testing.T) {
	t.Parallel()
	ip := LoopbackIP()
	l, err := listen(ip, 19_500)
	if err != nil {
		t.Fatal(err)
	}
	copied, err := l.(*net.TCPListener).File() // like the descriptor of a forked child
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()

	if err := closeListener(l); err != nil {
		t.Fatal(err)
	}
	if err := Check(ip, 19_500); err != nil {
		t.Error(err)
	}
}
