package main

import (
	"slices"

	"github.com/valise-mail/valise/cmd/valise/internal/admincmd"
	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/nodecmd"
	"github.com/valise-mail/valise/cmd/valise/internal/sitecmd"
	"github.com/valise-mail/valise/cmd/valise/internal/usercmd"
)

// commands returns all commands, because nodes run on Linux.
func commands() []cli.Command {
	return slices.Concat(sitecmd.Commands(), nodecmd.Commands(), admincmd.Commands(), usercmd.Commands())
}
