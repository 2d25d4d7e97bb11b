package message_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"strings"

	"github.com/valise-mail/valise/mailgw/message"
)

// This example replaces a message's attachment with a link.
func Example() {
	const mail = `From: ann@example.org
To: bob@example.net
Subject: Plan
MIME-Version: 1.0
Content-Type: multipart/mixed; boundary=b

--b
Content-Type: text/plain

Here is the plan.
--b
Content-Type: application/pdf
Content-Disposition: attachment; filename=plan.pdf
Content-Transfer-Encoding: base64

JVBERi0xLjcK
--b--
`
	store := func(_ context.Context, a message.Attachment, content io.Reader) error {
		size, err := io.Copy(io.Discard, content)
		fmt.Println("stored", a.Name, "with", size, "bytes")
		return err
	}
	m, err := message.Read(context.Background(), strings.NewReader(mail), message.Options{}, store)
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close()

	const link = "https://files.example.org/plan"
	taken := m.Taken()[0]
	block := message.Block{Files: []message.File{{Name: taken.Name, Size: taken.Size, URL: link}}}
	var rewritten strings.Builder
	if err := m.WriteRewritten(&rewritten, nil, block); err != nil {
		log.Fatal(err)
	}
	fmt.Println("has the link:", strings.Contains(rewritten.String(), link))
	fmt.Println("has the attachment:", strings.Contains(rewritten.String(), "JVBERi0xLjcK"))
	// Output:
	// stored plan.pdf with 9 bytes
	// has the link: true
	// has the attachment: false
}
