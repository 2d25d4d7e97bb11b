package nodecmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/valise-mail/valise/testnet"
)

var demoCommand = command{
	Name: "demo", Short: "try Valise on a temporary three-node cluster",
	Long: `
Starts three nodes at two sites in a temporary directory, and sends an email with
attachments through the first node. It reports what the recipient's mail server
received, and downloads each attachment through a node that has no replica of it.

It then prints a login for a drive with sample files and for the administration
console, and the settings for a mail client. It keeps running until you press
Ctrl-C. The nodes listen only on this machine, no mail leaves it, and all data is
deleted on exit.

With --partner, it also starts the recipient's organisation, and makes the two
partners. It downloads the attachments there, and then revokes the link.`,
	Examples: `
valise demo

# Send your own message, and save the original and the delivered version
valise demo --once --message test.eml --keep ./out`,
	Flags: func(c *call) {
		c.Flags.BoolVar(&c.opt.demoOnce, "once", false,
			"exit after the test message, with status 0 on success and 1 on failure")
		c.Flags.BoolVar(&c.opt.demoPartner, "partner", false, "open the link at a second organisation")
		c.Flags.StringVar(&c.opt.message, "message", "", "send the message in this .eml `FILE` instead of the sample")
		c.Flags.StringVar(&c.opt.keep, "keep", "", "save the message, as sent and as delivered, in this `DIRECTORY`")
		c.Flags.BoolVar(&c.JSON, "json", false, "print only the result, as one JSON object; implies --once")
		c.Flags.BoolVar(&c.opt.verbose, "v", false, "show the nodes' logs")
	},
	Run: runDemo,
}

// runDemo starts a temporary cluster, sends the test message, and then lets the user explore until ctx ends.
func runDemo(ctx context.Context, c *call) error {
	cfg := testnet.DemoConfig{Keep: c.opt.keep, Out: c.Stdout}
	if c.JSON {
		cfg.Out = io.Discard
	}
	if c.opt.verbose {
		cfg.Logger = c.logger(slog.LevelInfo)
	}
	if c.opt.message != "" {
		message, err := os.ReadFile(c.opt.message)
		if err != nil {
			return err
		}
		cfg.Message = message
	}

	dir, err := os.MkdirTemp("", "valise-demo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	demo, err := testnet.OpenDemo(ctx, dir, cfg)
	if err != nil {
		return err
	}
	defer demo.Close()

	var result testnet.DemoResult
	var partner *testnet.Demo
	if c.opt.demoPartner {
		result, partner, err = demo.RunWithPartner(ctx, dir)
	} else {
		result, err = demo.Run(ctx)
	}
	if partner != nil {
		defer partner.Close()
	}
	if c.JSON {
		if jsonErr := c.PrintJSON(result); err == nil {
			err = jsonErr
		}
	}
	if err != nil || c.JSON || c.opt.demoOnce {
		return err
	}
	return exploreDemo(ctx, c, demo, partner)
}

// exploreDemo prints what to try, and shows incoming mail until ctx ends. partner may be nil.
func exploreDemo(ctx context.Context, c *call, demo, partner *testnet.Demo) error {
	consoleURL, err := demo.AddSampleOrganisation(ctx)
	if err != nil {
		return err
	}
	login, err := demo.AddSampleFiles(ctx)
	if err != nil {
		return err
	}
	fmt.Fprint(c.Stdout, "\nWhat to try:\n\n  Open the drive, which has some sample files:\n")
	fmt.Fprintf(c.Stdout, "    %s\n    Email:    %s\n    Password: %s\n", login.URL, login.Email, login.Password)
	fmt.Fprintf(c.Stdout, "\n  This login is an administrator's. See the mail that the demo has sent in the console:\n    %s\n", consoleURL)
	if partner != nil {
		instructions, err := demo.InviteToPartner(ctx, partner)
		if err != nil {
			return err
		}
		fmt.Fprint(c.Stdout, instructions)
	}
	fmt.Fprint(c.Stdout, demo.Addresses(os.Args[0]))
	fmt.Fprint(c.Stdout, "\nPress Ctrl-C to stop the demo and delete its data.\n")
	demo.Watch(ctx)
	fmt.Fprintln(c.Stdout, "Stopping.")
	return nil
}
