package node_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

// This example runs the first node of a new cluster inside another program.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "valise")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	config := node.DefaultConfig(0)
	config.Dir = dir
	config.Organisation = "example.org"
	config.Site = "berlin"
	const anyPort = "127.0.0.1:0"
	config.Listen = node.Listen{SMTP: anyPort, Files: anyPort, App: anyPort, Metrics: anyPort, Libp2p: anyPort, Ledger: anyPort}
	if err := node.Init(ctx, config); err != nil {
		log.Fatal(err)
	}
	n, err := node.Open(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()

	if _, err := n.Admin().AddAccount(ctx, api.AccountRequest{Address: "ann@example.org"}); err != nil {
		log.Fatal(err)
	}
	found, err := n.Admin().Accounts(ctx, api.AccountsRequest{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(found.Accounts), "account")
	// Output: 1 account
}
