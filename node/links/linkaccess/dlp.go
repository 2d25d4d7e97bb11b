package linkaccess

import (
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file enforces data loss prevention (DLP). The Library returns nothing that can read a version, or release its key,
// before requirePassed has accepted that version. Pages, previews, archives and partners therefore need no check of their own.

// How long a request waits for the scanner. A browser then gets a page that reloads itself. Other clients wait for as long
// as reverse proxies usually allow.
const (
	shortScanWait = 2 * time.Second
	longScanWait  = 50 * time.Second
)

// requirePassed fails if a link may give versions to an outsider, and the scanner has not passed all of them. It must run
// under viewChecked.
func (l *Library) requirePassed(tx authz.Reader, r linktypes.Request, g *authz.Grant, versions ...dlp.Version) error {
	settings, err := dlp.Settings(tx)
	if err == nil && !settings.IsOn() {
		return nil
	}
	if r.Through == nil { // a request through a partner always counts as an outsider's
		if isForOutsiders, err := linkstate.AdmitsOutsiders(tx, g); err != nil || !isForOutsiders {
			return err
		}
	}
	return l.Core.DLP.Require(tx, versions...)
}

// requireSentPassed is requirePassed for the files of an original message. Its recipients have received the rest by mail.
func (l *Library) requireSentPassed(tx authz.Reader, r linktypes.Request, g *authz.Grant) error {
	var versions []dlp.Version
	for _, f := range g.Files {
		state, err := linkstate.Served(tx, g, f)
		if err != nil {
			return err
		}
		versions = append(versions, l.toCheck(g, f.File, f.Name, state.Sent))
	}
	return l.requirePassed(tx, r, g, versions...)
}

// requireClaimable is requirePassed for a claim, so that no download is used up for a file that is not served.
func (l *Library) requireClaimable(tx *replication.Tx, r linktypes.Request, d *authz.Decision) error {
	if d.Grant.MaxDownloads == 0 || linkstate.IsFolder(d.File) {
		return nil
	}
	choice, err := chooseVersion(tx, r, d)
	if err != nil {
		return err
	}
	return l.requirePassed(tx, r, &d.Grant, l.toCheck(&d.Grant, d.File.File, d.File.Name, choice.version))
}

// toCheck describes a version that a link serves under a name.
func (l *Library) toCheck(g *authz.Grant, file authz.FileID, name string, v filerecords.Version) dlp.Version {
	return dlp.Version{Account: g.Account, Sender: g.Sender, Name: name, File: file, Root: v.Root, Size: v.Size, Key: l.keyOf(v)}
}

// viewChecked is like viewFresh, and waits for the verdicts that fn lacks. It then runs fn again, because the link or its
// files may have changed meanwhile.
func (l *Library) viewChecked(ctx context.Context, r linktypes.Request, fn func(tx *replication.Tx) error) error {
	deadline := time.Now().Add(shortScanWait)
	if r.CanWait {
		deadline = time.Now().Add(longScanWait)
	}
	for {
		err := l.viewFresh(ctx, fn)
		pending, isPending := errors.AsType[*dlp.Pending](err)
		if !isPending {
			return err
		}
		wait, cancel := context.WithDeadline(ctx, deadline)
		err = l.Core.DLP.Await(wait, pending)
		cancel()
		if err != nil {
			return err
		}
	}
}
