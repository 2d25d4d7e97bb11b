package freeport

import (
	"net"
	"os/exec"
	"strconv"
	"sync"
	"testing"
)

// A block is not handed out twice although nothing listens on it, and a block with a port in use is skipped.
func TestPortsAreGivenInTurn(t *testing.T) {
	t.Parallel()
	ip := LoopbackIP()
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "19007"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	// The range has 50 blocks of 6 ports. The block at 19006 contains the port in use, which leaves 49.
	ports := NewRange(19_000, 19_300, 6)
	given := map[int]bool{}
	for range 49 {
		base, err := ports.Take(ip)
		if err != nil {
			t.Fatal(err)
		}
		if given[base] || base == 19_006 {
			t.Fatalf("got block %d, want a free one that is not among %v", base, given)
		}
		given[base] = true
	}

	if base, err := NewRange(19_006, 19_012, 6).Take(ip); err == nil {
		t.Errorf("got %d from a range without a free block", base)
	}
}

func TestAddressesAreDistinctAndFree(t *testing.T) {
	t.Parallel()
	ip := LoopbackIP()
	if !net.ParseIP(ip).IsLoopback() {
		t.Fatalf("%s is not a loopback address", ip)
	}

	addrs := make([]string, 10)
	for i := range addrs {
		addr, err := Addr(ip)
		if err != nil {
			t.Fatal(err)
		}
		addrs[i] = addr
	}

	for _, addr := range addrs {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
	}
}

func TestReservedBlockIsSkippedByOtherProcesses(t *testing.T) {
	t.Parallel()
	ip := LoopbackIP()
	oneBlock := func() *Range { return NewRange(19_400, 19_404, 4) }
	base, release, err := oneBlock().Reserve(ip)
	if err != nil {
		t.Fatal(err)
	}
	for port := base; port < base+3; port++ {
		if err := Check(ip, port); err != nil {
			t.Errorf("a reserved port cannot be used: %v", err)
		}
	}
	if base, _, err := oneBlock().Reserve(ip); err == nil {
		t.Errorf("block %d was reserved twice", base)
	}

	release()
	_, release, err = oneBlock().Reserve(ip)
	if err != nil {
		t.Fatalf("reserve a released block: %v", err)
	}
	release()
}

// It is not parallel, because the other tests' listeners would be copied into its child processes.
func TestCheckedPortIsFreeWhileProgramsStart(t *testing.T) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for range 4 {
		wg.Go(func() {
			for t.Context().Err() == nil {
				_ = exec.Command("true").Run()
			}
		})
	}

	ip := LoopbackIP()
	for port := 2_000; port < 3_500; port++ {
		if Check(ip, port) != nil {
			continue // a server listens on all addresses
		}
		l, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
