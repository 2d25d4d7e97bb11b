package message

import (
	"testing"

	"github.com/valise-mail/valise/internal/types/mailreport"
)

func TestMessageWithSigFieldIsUnchanged(t *testing.T) {
	t.Parallel()
	file := filePart("a.pdf", "x")
	signed := "Sig: t=p;\r\n b=AAAA\r\n" + nested("mixed", hello, file)
	for name, in := range map[string]string{
		"as sent":      "Subject: [link] Papers\r\n" + mixed(signed),
		"with footer":  mixed(signed, hello),
		"after a file": mixed(file, signed),
		"one part":     mixed("sig: t=c; b=AAAA\r\n" + file),
	} {
		for _, o := range []Options{{}, {Delivered: true}, {Resigned: true, LinksRequested: true, DropSubjectTag: true}} {
			checkUnchanged(t, name, in, o, mailreport.Signed)
		}
	}
}
