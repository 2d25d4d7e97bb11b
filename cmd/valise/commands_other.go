//go:build !linux

package main

import (
	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/usercmd"
)

// commands returns only the commands for users, so that the client contains no node.
func commands() []cli.Command { return usercmd.Commands() }
