package objectstore

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
)

// builtForTests is set by the linker in the binary that tests run as a process.
var builtForTests string

var errNotLoopback = errors.New("tests may only use an S3 endpoint on loopback")

// checkTestEndpoint confines tests to loopback. A test that forgets its endpoint would otherwise connect to Amazon S3,
// with the credentials of the developer or the machine.
func checkTestEndpoint(endpoint *url.URL) error {
	isTestBinary := flag.Lookup("test.run") != nil // registered before TestMain runs
	if !isTestBinary && builtForTests == "" {
		return nil
	}
	if host := endpoint.Hostname(); host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return fmt.Errorf("%s: %w", endpoint, errNotLoopback)
	}
	return nil
}
