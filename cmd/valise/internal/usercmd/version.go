package usercmd

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/base/release"
)

var versionCommand = command{
	Name: "version", Short: "print the version of Valise",
	Long: `
Prints the version of this binary. If the build recorded them, it also prints the
Go module version and the commit that the binary was built from.`,
	Examples: `
valise version`,
	Run: func(_ context.Context, c *call) error {
		info, _ := debug.ReadBuildInfo() // nil if there is none
		_, err := fmt.Fprintln(c.Stdout, "valise", release.Version+output.Build(info))
		return err
	},
}
