package nodetest

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
)

// An SMTPSink is a submission server for tests of logins. It records the commands of mail transactions, and rejects
// them all.
type SMTPSink struct {
	Addr        string
	acceptLogin func(mech, secret string) bool

	Mu       sync.Mutex // guards the field below
	Commands []string
}

// NewSMTPSink starts a sink on loopback.
func NewSMTPSink(t *testing.T, acceptLogin func(mech, secret string) bool) *SMTPSink {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &SMTPSink{Addr: l.Addr().String(), acceptLogin: acceptLogin}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	t.Cleanup(func() { l.Close() })
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { s.serve(c) })
		}
	})
	return s
}

func (s *SMTPSink) serve(c net.Conn) {
	defer c.Close()
	fmt.Fprint(c, "220 sink\r\n")
	lines := bufio.NewScanner(c)
	for lines.Scan() {
		verb, rest, _ := strings.Cut(lines.Text(), " ")
		reply := "250 fine"
		switch verb {
		case "EHLO":
			reply = "250-sink\r\n250 AUTH PLAIN XOAUTH2"
		case "AUTH":
			mech, secret, _ := strings.Cut(rest, " ")
			decoded, _ := base64.StdEncoding.DecodeString(secret)
			reply = "535 5.7.8 no"
			if s.acceptLogin(mech, string(decoded)) {
				reply = "235 2.7.0 welcome"
			}
		case "QUIT", "NOOP":
		default:
			reply = "554 5.7.1 this server accepts no mail"
			s.Mu.Lock()
			s.Commands = append(s.Commands, lines.Text())
			s.Mu.Unlock()
		}
		fmt.Fprint(c, reply+"\r\n")
	}
}
