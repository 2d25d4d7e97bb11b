package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strconv"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/brand"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

type policyCall struct {
	call
	settings api.SettingsChange
}

var policyCommand = cli.Spec[*policyCall]{
	Name: "sharing policy", Short: "show or set the rules for new links",
	Long: `
Shows the organisation's sharing policy, after applying any changes. It applies to
every new link, however it is created. Existing links are not changed.

A public link is one without email verification. A mail client cannot choose link
options, so the mail gateway applies the expiry itself, and uses email verification
wherever the policy requires any protection.

Mail that goes only to colleagues gets links that need a login, or a code sent to
an address of the organisation, so a reply that adds an outsider does not reveal
the files. If neither is possible, the files stay attached. To give such mail
public links, use --protect-internal=false.

With --mail-fallback, a message whose attachments cannot be stored, or exceed the
sender's quota, is sent unchanged if it fits the mail server's size limit and
nothing requires a link. A maximum expiry and required protection both require
links.`,
	Examples: `
valise sharing policy --default-expiry 30d --max-expiry 90d
valise sharing policy --require either --public-links group:Marketing`,
	RemovesAccess: true,
	Flags: func(c *policyCall) {
		change := &c.settings
		c.DirAndJSONFlags()
		c.Flags.Func("default-expiry", "the `DAYS` after which a link expires by default, such as 30d, or \"never\"",
			cli.Optional(&change.DefaultExpiryDays, parseDays))
		c.Flags.Func("max-expiry", "the maximum lifetime of a link in `DAYS`, or \"never\" for no limit",
			cli.Optional(&change.MaxExpiryDays, parseDays))
		c.Flags.Func("require", "the `PROTECTION` that links require: none, verification, password or either",
			cli.Optional(&change.Require, asText[api.Protection]))
		c.Flags.Func("public-links", "`WHO` may create public links: everyone, nobody or group:NAME",
			cli.Optional(&change.PublicLinks, asText[string]))
		c.Flags.BoolFunc("suggest-colleagues", "let users find colleagues by name; add =false to turn that off",
			cli.Optional(&change.SuggestColleagues, strconv.ParseBool))
		c.Flags.BoolFunc("mail-fallback", "send mail unchanged if it cannot be stored; add =false to turn that off",
			cli.Optional(&change.MailFallback, strconv.ParseBool))
		c.Flags.BoolFunc("user-slimming", "let users slim their own mailboxes; add =false to turn that off",
			cli.Optional(&change.UserSlimming, strconv.ParseBool))
		c.Flags.BoolFunc("protect-internal", "restrict links in mail between colleagues to colleagues; add =false to turn that off",
			cli.Optional(&change.ProtectInternal, strconv.ParseBool))
		c.Flags.BoolFunc("access-requests", "let visitors ask for access to restricted and expired links; add =false to turn that off",
			cli.Optional(&change.AccessRequests, strconv.ParseBool))
	},
	Run: func(ctx context.Context, c *policyCall) error {
		s, err := c.applySettings(ctx, c.settings)
		if err != nil || c.JSON {
			return c.PrintResult(s, err)
		}
		fmt.Fprintf(c.Stdout, "Default expiry:      %s\n", formatDays(cmp.Or(s.DefaultExpiryDays, s.MaxExpiryDays)))
		fmt.Fprintf(c.Stdout, "Maximum expiry:      %s\n", formatDays(s.MaxExpiryDays))
		protection := string(s.Require)
		if protection == "either" {
			protection = "either a password or email verification"
		}
		fmt.Fprintf(c.Stdout, "Required protection: %s\n", protection)
		fmt.Fprintf(c.Stdout, "Public links:        %s\n", s.PublicLinks)
		fmt.Fprintf(c.Stdout, "Suggest colleagues:  %s\n", cli.YesOrNo(s.SuggestColleagues))
		fmt.Fprintf(c.Stdout, "Mail fallback:       %s\n", describeFallback(s))
		fmt.Fprintf(c.Stdout, "User slimming:       %s\n", cli.YesOrNo(s.UserSlimming))
		fmt.Fprintf(c.Stdout, "Protect internal:    %s\n", cli.YesOrNo(s.ProtectInternal))
		fmt.Fprintf(c.Stdout, "Access requests:     %s\n", cli.YesOrNo(s.AccessRequests))
		return nil
	},
}

// describeFallback says whether the mail fallback applies, which the other settings can prevent.
func describeFallback(s api.Settings) string {
	switch {
	case !s.MailFallback:
		return "no"
	case s.MaxExpiryDays > 0:
		return "on, but ruled out by the maximum expiry"
	case s.Require != "none":
		return "on, but ruled out by the required protection"
	case s.PublicLinks == "nobody":
		return "on, but ruled out because nobody may create public links"
	case s.PublicLinks != "everyone":
		return "only for those who may create public links"
	}
	return "yes"
}

type brandingCall struct {
	call
	settings api.SettingsChange
	logoFile *string
}

var brandingCommand = cli.Spec[*brandingCall]{
	Name: "branding", Short: "show or set the organisation's name, logo and colour",
	Long: `
Shows the branding of the recipients' pages, the web app and mail, after applying
any changes. An empty value restores the default. The colour is darkened or
lightened where text would be hard to read.`,
	Examples: `
valise branding --name "Example Ltd" --logo logo.png --colour 0057b8
valise branding --logo ""`,
	Flags: func(c *brandingCall) {
		change := &c.settings
		c.DirAndJSONFlags()
		c.Flags.Func("name", "the display `NAME`", cli.Optional(&change.DisplayName, asText[string]))
		c.Flags.Func("colour", "the accent `COLOUR`, in hexadecimal", cli.Optional(&change.AccentColour, asText[string]))
		c.Flags.Func("logo", "a PNG, JPEG, GIF or WebP `FILE` of up to 10 MB", cli.Optional(&c.logoFile, asText[string]))
	},
	Run: func(ctx context.Context, c *brandingCall) (err error) {
		if file := c.logoFile; file != nil && *file == "" {
			c.settings.RemoveLogo = true
		} else if file != nil {
			c.settings.Logo, err = readLogo(*file)
			if err != nil {
				return err
			}
		}
		s, err := c.applySettings(ctx, c.settings)
		if err != nil || c.JSON {
			return c.PrintResult(s, err)
		}
		fmt.Fprintf(c.Stdout, "Display name:  %s\nAccent colour: %s\nCustom logo:   %s\n",
			cmp.Or(s.DisplayName, "default"), cmp.Or(s.AccentColour, "default"), cli.YesOrNo(s.HasLogo))
		return nil
	},
}

// applySettings only reads the settings if no flag changes them, which works without a quorum.
func (c *call) applySettings(ctx context.Context, change api.SettingsChange) (api.Settings, error) {
	if reflect.ValueOf(change).IsZero() {
		return c.Client().Settings(ctx)
	}
	return c.Client().ChangeSettings(ctx, change)
}

// readLogo scales the image down, so that it fits into a request.
func readLogo(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, brand.MaxLogoSize+1))
	if err != nil {
		return nil, err
	}
	return brand.PrepareLogo(data)
}

func asText[T ~string](text string) (T, error) { return T(text), nil }

func parseDays(text string) (int, error) {
	const day = 24 * time.Hour
	if text == "never" {
		return 0, nil
	}
	if days, err := strconv.Atoi(text); err == nil && days > 0 {
		return days, nil
	}
	span, err := units.ParseSpan(text)
	if err != nil || span <= 0 || span%day != 0 {
		return 0, errors.New(`expected whole days, such as 30d, or "never"`)
	}
	return int(span / day), nil
}

func formatDays(days int) string {
	if days == 0 {
		return "never"
	}
	return output.Plural(days, "day")
}
