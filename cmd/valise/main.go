package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/localfs"
)

func main() {
	program := newProgram()
	program.Umask = localfs.OwnerOnly() // a node's folder holds its key, so new files are private by default
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := program.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func newProgram() *cli.Program {
	return &cli.Program{Commands: commands(), Groups: groups, Everyday: overviewGroups}
}
