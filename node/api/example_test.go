package api_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/valise-mail/valise/node/api"
)

// This example lists the warnings of the node that uses a data directory.
func ExampleDial() {
	status, err := api.Dial("/var/lib/valise-example").Status(context.Background())
	switch {
	case errors.Is(err, api.ErrNotRunning):
		fmt.Println("the node is not running")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("warnings:", status.Warnings)
	}
	// Output: the node is not running
}
