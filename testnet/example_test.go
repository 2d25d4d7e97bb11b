package testnet_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/valise-mail/valise/testnet"
)

// This example sends a message through one node, and opens its link through another.
func Example() {
	ctx := context.Background()
	cluster, err := testnet.Open(ctx, testnet.Config{Sites: []string{"berlin", "paris"}})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()

	ann, err := cluster.AddUser(ctx, 0, "ann@example.org")
	if err != nil {
		log.Fatal(err)
	}
	const to = "bob@example.net"
	if err := cluster.Send(ctx, 0, ann, []string{to}, testnet.SampleMessage(ann.Address, to, time.Now())); err != nil {
		log.Fatal(err)
	}

	received, err := cluster.Mail.Next(ctx, 0)
	if err != nil {
		log.Fatal(err)
	}
	files, err := cluster.FileLinks(ctx, 1, testnet.Links(received.Data)[0])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(files), "files")
	// Output: 2 files
}
