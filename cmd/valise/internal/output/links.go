package output

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/valise-mail/valise/node/api"
)

// Link prints a link's state, recipients and downloads. settings continues the line with its state.
func Link(w io.Writer, link api.LinkStatus, settings string) {
	to := strings.Join(link.To, ", ")
	if to == "" {
		to = "anyone with the link"
	}
	from := "from " + link.Sender
	if link.Writer != "" { // the author of an incoming message
		from = "received from " + link.Writer
	}
	fmt.Fprintf(w, "%s  %s\n  %s to %s: %s\n", link.Link, formatTime(link.Created), from, to, formatLinkState(link)+settings)
	if len(link.Former) > 0 {
		fmt.Fprintf(w, "  revoked for %s\n", strings.Join(link.Former, ", "))
	}

	// List each file with its download limit, and how each recipient has used it.
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, f := range link.Files {
		if f.Limit > 0 {
			fmt.Fprintf(t, "  %s\t%d of %d downloads used\n", f.Name, f.Taken, f.Limit)
		} else {
			fmt.Fprintf(t, "  %s\n", f.Name)
		}
		if f.Revoked {
			fmt.Fprintln(t, "    not served: it was withdrawn")
		}
		if f.Unavailable != "" {
			fmt.Fprintf(t, "    not served: %s\n", f.Unavailable)
		} else if f.Withdrawn && !f.Revoked {
			fmt.Fprintln(t, "    the version that was sent is withdrawn")
		}
		for _, blocked := range f.Blocked {
			fmt.Fprintf(t, "    not served: data loss prevention blocked %q: %s\n", blocked.Name, blocked.Reason)
		}
		for _, use := range f.Uses {
			printLinkUse(t, use)
		}
	}
	_ = t.Flush() // write errors are ignored, as for the lines above
}

// LinkState names a link's state in one word.
func LinkState(link api.LinkStatus) string {
	switch {
	case link.UsedUp():
		return "used-up"
	case link.Full():
		return "full"
	}
	return link.State
}

// formatLinkState describes whether a link works, until when, and on what condition.
func formatLinkState(link api.LinkStatus) string {
	state := LinkState(link)
	switch {
	case link.Revoked != nil:
		state = "revoked " + formatTime(*link.Revoked)
	case link.Expires != nil:
		state += ", expires " + formatTime(*link.Expires)
	}
	if link.State == "disabled" {
		state = "disabled until the account is enabled" + strings.TrimPrefix(state, link.State)
	}
	if link.State == "closed" {
		state = "closed since a restore" + strings.TrimPrefix(state, link.State)
	}
	if link.ForwardedBy != "" {
		state += ", passed on by " + link.ForwardedBy
	}
	if link.Internal {
		state += ", for all colleagues"
	}
	if link.Verification {
		state += ", requires email verification"
	}
	if link.CodesFailing {
		state += ", but codes cannot be sent"
	}
	return state
}

// printLinkUse prints how often one recipient has accessed a file.
func printLinkUse(w io.Writer, use api.LinkUse) {
	recipient := cmp.Or(use.Visitor, "anonymous")
	if use.Through != "" {
		recipient += " through " + use.Through
	}
	if !use.AttachedAt.IsZero() {
		fmt.Fprintf(w, "    %s\treceived as an attachment %s\n", recipient, formatTime(use.AttachedAt))
	}
	if use.Fetched > 0 {
		fmt.Fprintf(w, "    %s\tfetched by a program %s, last %s\n", recipient, Times(use.Fetched),
			formatTime(*use.FetchedAt))
	}
	if use.Opened == 0 && use.Downloaded == 0 {
		if use.Viewed > 0 {
			fmt.Fprintf(w, "    %s\tviewed %s, last %s\n", recipient, Times(use.Viewed), formatTime(use.ViewedAt))
		}
		return
	}

	downloads := "not downloaded completely"
	if use.At != nil {
		downloads = fmt.Sprintf("downloaded %s, last %s", Times(use.Downloaded), formatTime(*use.At))
	}
	fmt.Fprintf(w, "    %s\topened %s, %s\n", recipient, Times(use.Opened), downloads)
}

func formatTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04") }

// Times formats a count as "once" or "n times".
func Times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// Revoked describes the result of revoking a link for one recipient, or for all if recipient is empty. resp.Links
// counts the links that were revoked entirely, and resp.Still lists the recipients who keep their access.
func Revoked(recipient string, resp api.RevokeResponse) string {
	files := strings.Join(resp.Files, ", ")
	switch {
	case recipient == "":
		return "Revoked: " + files
	case resp.Links > 0:
		return fmt.Sprintf("%s can no longer open %s. The link no longer works for anyone.", recipient, files)
	case len(resp.Still) == 0:
		return fmt.Sprintf("%s can no longer open %s; the link's other recipients still can.", recipient, files)
	}
	return fmt.Sprintf("%s can no longer open %s; %s still can.", recipient, files, strings.Join(resp.Still, ", "))
}

// Withdrawn prints the result of withdrawing a file or, with asSent, the version that was sent.
func Withdrawn(w io.Writer, asSent bool, resp api.RevokeResponse) {
	if !asSent {
		fmt.Fprintf(w, "Withdrew %s from the message (%s).\n", strings.Join(resp.Files, ", "), Plural(resp.Links, "link"))
		return
	}
	fmt.Fprintf(w, "Withdrew the sent version of %s.", strings.Join(resp.Files, ", "))
	if !slices.Contains(resp.Unavailable, resp.Grant) {
		fmt.Fprint(w, " The link still serves the version that replaced it.")
	}
	fmt.Fprintln(w)
	if resp.Links > 1 {
		fmt.Fprintf(w, "The same version was also withdrawn from %s.\n", Plural(resp.Links-1, "other link"))
	}
	for _, id := range resp.Unavailable {
		fmt.Fprintf(w, "Link %s served only that version, and no longer serves the file.\n", id)
	}
}
