package mailgw

import (
	"strings"
	"testing"
	"time"
)

// BenchmarkRelay sends messages through a gateway that searches them for quoted links. The store and the next hop discard
// everything.
func BenchmarkRelay(b *testing.B) {
	const line = "This line is part of an ordinary message, and is of the usual length.\r\n"
	text := simpleMessage + strings.Repeat(line, 10<<10/len(line))
	html := "Content-Type: text/html\r\nContent-Transfer-Encoding: quoted-printable\r\n" + simpleMessage +
		strings.Repeat(strings.Repeat("<p class=3Dtext>"+line[16:], 13)+"<a href=3D\"https://www.example.org/news\">\r\n", 10)
	login := postfixReceived("laptop", "\t(Authenticated sender: ann@example.org)\r\n")
	for _, tt := range []struct {
		name, msg string
		filter    bool
	}{
		{name: "Text10KiB", msg: text},
		{name: "HTML10KiB", msg: html},
		{name: "Filter10KiB", msg: login + text, filter: true},
		{name: "File5MiB", msg: messageWithAttachment(5 << 20)},
	} {
		b.Run(tt.name, func(b *testing.B) {
			hop := newFakeHop(b, hopOptions{discard: true, extensions: []string{"AUTH PLAIN"}})
			backend := newFakeBackend(hop)
			backend.configure = func(c *Config) {
				c.Publisher = discardBackend{backend}
				c.OwnLink = func(string) bool { return false }
			}
			var c *client
			if tt.filter {
				c = dial(b, startFilter(b, backend, hop, Port{Direction: Out, Login: InReceived})).greet()
			} else {
				c = dial(b, startGateway(b, backend, nil)).login()
			}
			c.SetDeadline(time.Time{})
			data := []byte(dotStuff(tt.msg) + ".\r\n")
			b.ReportAllocs()
			for b.Loop() {
				c.sendEnvelope().expect("354", "DATA")
				c.Write(data)
				if got := c.readReply(); !strings.HasPrefix(got, "250") {
					b.Fatal(got)
				}
			}
		})
	}
}
