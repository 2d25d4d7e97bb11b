// Package linkaccess serves links to their recipients: it authorises requests, verifies addresses and passwords, and counts
// downloads. See ../DESIGN.md.
package linkaccess

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linknotices"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file decides what a link serves. It uses these terms:
//   - A grant is the record in the ledger (the replicated metadata database) that lists the files of a link.
//   - A token is the signed part of a link, and refers to its grant. authz.Claims are the token's fields.
//   - A verification is a cookie that lists the email addresses that a browser has verified.
//   - A download claim, unrelated to authz.Claims, reserves the download of one file.
//   - A root is the hash (CID) of a version's content.
//
// A request's Version selects the newest version of a file, the one that was sent (linktypes.AsSent), or the original
// email (linktypes.Message).

// grantWait is how long a request may wait for this node to catch up, if its grant or signing key is not known here.
const grantWait = 2 * time.Second

// downloadCatchUpWait is how long a download continues while this node fetches changes that it has missed.
const downloadCatchUpWait = 500 * time.Millisecond

// Library authorises and resolves requests for links, on behalf of the files server (see filesserver.Library). It uses only
// this node's copy of the ledger.
type Library struct {
	Core    *links.Links
	Notices *linknotices.Notifier

	codes, otherCodes codeQueue
	uses              usageBuffer
}

// New returns a Library. It sends no codes and writes no statistics until Start is called.
func New(core *links.Links, notices *linknotices.Notifier) *Library {
	return &Library{Core: core, Notices: notices, codes: make(codeQueue, CodeQueueSize), otherCodes: make(codeQueue, otherQueueSize)}
}

// Start starts the background tasks.
func (l *Library) Start() {
	l.Core.Lifecycle.Start("uses", l.runUsageFlusher)
	for range CodeMailers {
		for _, queue := range []codeQueue{l.codes, l.otherCodes} {
			l.Core.Lifecycle.Start("codes", func(ctx context.Context) error { return l.mailCodes(ctx, queue) })
		}
	}
}

// Open authorises a request for a link, and returns the file, folder or original message to serve.
func (l *Library) Open(ctx context.Context, r linktypes.Request) (*linktypes.Opened, error) {
	var o *linktypes.Opened
	resolve := l.resolve
	if r.Version == linktypes.Message {
		resolve = l.resolveMessage
	}
	err := l.viewChecked(ctx, r, func(tx *replication.Tx) (err error) {
		o, err = resolve(tx, r)
		return err
	})
	if err == nil && o.Folder != nil {
		o.Folder.All = func() ([]linktypes.ArchiveFile, error) { return l.archive(ctx, r) }
	}
	err = l.withReplacement(r, err)
	if linktypes.RestrictionOf(err).Forward != "" {
		return nil, err
	}
	l.auditDenied(r, err)
	return o, l.withRestriction(r, l.explainDenial(r, err))
}

// Landing returns the content of a link's landing page, which lists its files.
func (l *Library) Landing(ctx context.Context, r linktypes.Request) (*linktypes.Landing, error) {
	var landing *linktypes.Landing
	err := l.viewFresh(ctx, func(tx *replication.Tx) error {
		decision, err := l.decideLanding(tx, r)
		if err != nil {
			return err
		}
		sender, err := links.AuthorOf(tx, &decision.Grant)
		if err != nil {
			return err
		}
		landing = &linktypes.Landing{
			Incoming:     links.IsIncoming(tx, &decision.Grant),
			Sender:       sender,
			SenderName:   senderName(tx, &decision.Grant),
			PageNote:     l.Core.PageNote(tx, &decision.Grant),
			AllowsReply:  linkstate.UploadsOf(tx, &decision.Grant).Allowed,
			AddsFiles:    decision.Grant.UploadsToFolder,
			Sent:         blobs.MessageDate(tx, &decision.Grant),
			LinkSettings: servedSettings(decision.Claims, decision.Grant),
			Limited:      decision.Grant.MaxDownloads > 0,
		}

		for _, f := range decision.Files {
			file, served, err := landingFile(tx, &decision.Grant, f)
			if err != nil {
				return err
			}
			if served {
				landing.Files = append(landing.Files, file)
			}
		}

		sentCount, err := sentFileCount(tx, &decision.Grant)
		if err != nil {
			return err
		}
		landing.Withdrawn = len(landing.Files) < sentCount
		landing.InTrash = landing.Withdrawn && l.isOwner(tx, r, &decision.Grant) && requestsTrash(tx, r, &decision.Grant)

		// Message says whether the original email can be downloaded.
		landing.Message, err = l.offersOriginal(tx, r, &decision.Grant)
		return err
	})
	l.auditDenied(r, err)
	return landing, l.withRestriction(r, l.explainDenial(r, err))
}

// landingFile returns the line for a file or folder on a landing page, and whether the link still serves it.
func landingFile(tx authz.Reader, g *authz.Grant, f authz.GrantFile) (line linktypes.LandingFile, served bool, err error) {
	root, err := cid.Cast(f.Root)
	if err != nil {
		return line, false, fmt.Errorf("grant %s: %w", g.ID, err)
	}
	state, err := linkstate.Served(tx, g, f)
	if errors.Is(err, linktypes.ErrWithdrawn) {
		return line, false, nil
	}
	line = linktypes.LandingFile{CID: root.String(), Name: f.Name, Size: f.Size, Folder: linkstate.IsFolder(f), UsedUp: state.UsedUp}
	if state.Follows {
		line.Size = state.Newest.Size
	}
	return line, err == nil, err
}

// Still checks during a download that the link is still valid. The version linktypes.AsSent means that the download has
// the content that was sent, whichever version its URL names.
func (l *Library) Still(ctx context.Context, r linktypes.Request) error {
	ctx, cancel := context.WithTimeout(ctx, downloadCatchUpWait)
	defer cancel()
	if err := l.CheckFresh(ctx); err != nil {
		return err
	}
	return l.Core.Cluster.Ledger.View(func(tx *replication.Tx) error { return l.recheck(tx, r) })
}

func (l *Library) recheck(tx *replication.Tx, r linktypes.Request) error {
	if r.Version == linktypes.Message {
		_, _, err := l.decideMessage(tx, r)
		return err
	}

	d, err := l.decideRunning(tx, r)
	if err != nil {
		return err
	}
	if linkstate.IsFolder(d.File) {
		return recheckFolder(tx, &d)
	}
	state, err := linkstate.Served(tx, &d.Grant, d.File)
	if err == nil && r.Version == linktypes.AsSent && state.Sent.Number == 0 && state.HasOtherVersion() {
		return errSentWithdrawn
	}
	return err
}

var errSentWithdrawn = linkstate.Withdrawn("the version that was sent")

// viewFresh runs fn in a read-only transaction. If the token's grant or signing key is unknown, it waits until this
// node's ledger is up to date and runs fn again before it denies access.
func (l *Library) viewFresh(ctx context.Context, fn func(tx *replication.Tx) error) error {
	if err := l.CheckFresh(ctx); err != nil {
		return err
	}

	start := time.Now()
	err := l.Core.Cluster.Ledger.View(fn)
	if errors.Is(err, authz.ErrUnknownKey) {
		if err := l.awaitKeys(ctx, start); err != nil {
			return err
		}
		err = l.Core.Cluster.Ledger.View(fn)
	}
	if !errors.Is(err, authz.ErrUnknownGrant) {
		return err
	}

	wait, cancel := context.WithTimeout(ctx, grantWait)
	defer cancel()
	if err := l.Core.Cluster.Ledger.ReadIndex(wait); err != nil {
		return fmt.Errorf("%w: %w", linktypes.ErrGrantNotReplicated, err)
	}
	err = l.Core.Cluster.Ledger.View(fn)
	if errors.Is(err, authz.ErrUnknownGrant) {
		return fmt.Errorf("%w: %w", authz.ErrAccessDenied, err) // it was undone or deleted
	}
	return err
}

// awaitKeys waits until the leader has confirmed this node's ledger after the given time, so that it has all signing
// keys that existed then. It sends no request of its own, because any client can present an unknown key, and
// confirmations arrive several times a second anyway.
func (l *Library) awaitKeys(ctx context.Context, at time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, grantWait)
	defer cancel()
	for {
		if s := l.Core.Cluster.Ledger.Status(); s.Confirmed && s.Age < time.Since(at) {
			return l.Core.Cluster.RefreshSigningKeys()
		}
		if !lifecycle.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("%w: the signing key is unknown, and the leader has not confirmed this node's ledger",
				linktypes.ErrGrantNotReplicated)
		}
	}
}

// CheckFresh fails if this node's ledger cannot be trusted to authorise a request: it has not been received yet, its
// disk is stalled, it is known to lack changes, or it is older than MaxStaleness.
func (l *Library) CheckFresh(ctx context.Context) error {
	if !l.Core.Cluster.HasSynced() {
		return fmt.Errorf("%w: no copy of the ledger yet", linktypes.ErrGrantNotReplicated)
	}
	if d := l.Core.Cluster.Ledger.Stalled(); d > 0 {
		return fmt.Errorf("%w: this node's disk has not responded for %s", linktypes.ErrStale, d.Round(time.Second))
	}
	if err := l.Core.Cluster.CheckCurrent(ctx); err != nil {
		return fmt.Errorf("%w: %v", linktypes.ErrStale, err)
	}

	limit := l.Core.Config.MaxStaleness
	if limit == 0 {
		return nil
	}
	if s := l.Core.Cluster.Ledger.Status(); !s.Confirmed || s.Age > limit {
		return fmt.Errorf("%w: %s", linktypes.ErrStale, s.Age.Round(time.Second))
	}
	return nil
}

// credentials returns a request with the addresses and the passwords that the client's cookies show.
func (l *Library) credentials(r linktypes.Request) authz.Request {
	verified, _ := l.verifiedAddresses(r)
	return authz.Request{
		Token:         r.Token,
		Root:          RootOf(r.CID),
		Name:          r.Name,
		Verified:      verified,
		KnowsPassword: func(g *authz.Grant) bool { return l.isUnlocked(r, g) },
	}
}

// decide authorises a request for a file. A claim for its content stands in for the client's cookies.
func (l *Library) decide(tx *replication.Tx, r linktypes.Request) (authz.Decision, error) {
	return l.decideWith(tx, r, func(d *authz.Decision) bool { return l.claimOpens(tx, r, d) })
}

// decideRunning is like decide, for a download that has started. That keeps its content even if the file changes.
func (l *Library) decideRunning(tx *replication.Tx, r linktypes.Request) (authz.Decision, error) {
	return l.decideWith(tx, r, func(*authz.Decision) bool { return true })
}

func (l *Library) decideWith(
	tx *replication.Tx, r linktypes.Request, acceptClaim func(*authz.Decision) bool,
) (authz.Decision, error) {
	if err := links.CheckLinksOpen(tx); err != nil {
		return authz.Decision{}, err
	}
	req := l.credentials(r)
	now := l.Core.Cluster.LinkTime()
	d, err := authz.Decide(tx, l.Core.Cluster.SigningKeys, req, now)
	if !errors.Is(err, authz.ErrNotVerified) && !errors.Is(err, authz.ErrPasswordRequired) {
		return d, l.checkTakenBack(tx, r.Token, err)
	}

	if c, _, ok := l.readClaim(r); ok {
		req.Verified = []authz.Address{authz.Address(c.Address)}
		req.KnowsPassword = func(g *authz.Grant) bool { return g.PasswordID() == c.Password }
		claimed, err := authz.Decide(tx, l.Core.Cluster.SigningKeys, req, now)
		if err == nil && c.covers(&claimed) && acceptClaim(&claimed) {
			return claimed, nil
		}
	}
	return d, l.checkTakenBack(tx, r.Token, err)
}

// decideHolder checks a link, its password and its recipient. It does not authorise reading.
func (l *Library) decideHolder(tx *replication.Tx, r linktypes.Request) (authz.Landing, error) {
	if err := links.CheckLinksOpen(tx); err != nil {
		return authz.Landing{}, err
	}
	d, err := authz.DecideHolder(tx, l.Core.Cluster.SigningKeys, l.credentials(r), l.Core.Cluster.LinkTime())
	return d, l.checkLanding(tx, r.Token, &d, err)
}

// decideLanding authorises a request for a link's list of files.
func (l *Library) decideLanding(tx *replication.Tx, r linktypes.Request) (authz.Landing, error) {
	if err := links.CheckLinksOpen(tx); err != nil {
		return authz.Landing{}, err
	}
	d, err := authz.DecideListing(tx, l.Core.Cluster.SigningKeys, l.credentials(r), l.Core.Cluster.LinkTime())
	return d, l.checkLanding(tx, r.Token, &d, err)
}

// markInactive adds ErrLinkInactive to a denial that only a genuine token can get. The client does not learn the exact
// reason.
func markInactive(err error) error {
	if errors.Is(err, authz.ErrAccessDenied) && !errors.Is(err, authz.ErrBadToken) && !errors.Is(err, authz.ErrUnknownKey) {
		return fmt.Errorf("%w: %w", linktypes.ErrLinkInactive, err)
	}
	return err
}

// markVerificationRequired adds ErrVerificationRequired to a denial that email verification could resolve.
func markVerificationRequired(err error) error {
	if errors.Is(err, authz.ErrNotVerified) {
		return fmt.Errorf("%w: %w", linktypes.ErrVerificationRequired, err)
	}
	return err
}

// maxCID limits the length of a CID in a link. Valise's CIDs have 59 characters. Without a limit, a client could send
// 60,000 characters of base 36, which take half a second to decode.
const maxCID = 100

// RootOf returns the binary form of a link's CID, or nil if it is too long, malformed or not canonical.
func RootOf(s string) []byte {
	if len(s) > maxCID {
		return nil
	}
	c, err := cid.Decode(s)
	if err != nil || c.String() != s {
		return nil
	}
	return c.Bytes()
}

// A versionChoice is the version of a file that a request gets.
type versionChoice struct {
	linkstate.File
	version  filerecords.Version
	isAsSent bool // it has the content that was sent
	isNewest bool
}

// chooseVersion selects the newest version of a file, unless the request or the link asks for the one that was sent.
func chooseVersion(tx *replication.Tx, r linktypes.Request, decision *authz.Decision) (versionChoice, error) {
	state, err := linkstate.Served(tx, &decision.Grant, decision.File)
	if err != nil {
		return versionChoice{}, err
	}
	version := state.Default()
	if r.Version == linktypes.AsSent {
		version = state.Sent
	}
	if version.Number == 0 {
		return versionChoice{}, errSentWithdrawn
	}
	return versionChoice{
		File:     state,
		version:  version,
		isAsSent: bytes.Equal(version.Root.Bytes(), decision.File.Root),
		isNewest: version.Number == state.Newest.Number,
	}, nil
}

// resolve authorises a request and selects the version to serve, in one ledger snapshot.
func (l *Library) resolve(tx *replication.Tx, r linktypes.Request) (_ *linktypes.Opened, err error) {
	decision, err := l.decide(tx, r)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err == nil {
			l.recordView(r, &decision)
		}
	}()
	if linkstate.IsFolder(decision.File) {
		return l.resolveFolder(tx, r, &decision)
	}

	choice, claimed, err := l.chooseClaimedVersion(tx, r, &decision)
	if err != nil {
		return nil, err
	}
	version := choice.version
	if err := l.requirePassed(tx, r, &decision.Grant, l.toCheck(&decision.Grant, decision.File.File, decision.File.Name, version)); err != nil {
		return nil, err
	}

	key, err := version.RootKey(l.Core.Cluster.Keys)
	if errors.Is(err, keyring.ErrNoKey) {
		return nil, fmt.Errorf("%w: %w", errkind.ErrUnavailable, err) // nodes that hold the key can serve it
	}
	if err != nil {
		return nil, err
	}
	sender, err := links.AuthorOf(tx, &decision.Grant)
	if err != nil {
		return nil, err
	}

	opened := &linktypes.Opened{
		Limited:      decision.Grant.MaxDownloads > 0,
		Left:         choice.Left,
		Claimed:      claimed,
		Reshare:      decision.Claims.Reshare, // the link may be reshared
		Siblings:     hasSiblings(&decision),
		Name:         decision.File.Name,
		MediaType:    version.MediaType,
		Size:         version.Size,
		Root:         version.Root.String(),
		File:         decision.File.File,
		Version:      version.Number,
		AsSent:       choice.isAsSent,
		Newest:       choice.isNewest,
		Pinned:       !choice.Live && !choice.HasOtherVersion(),
		Withdrawn:    !decision.MaySent || linkstate.IsReplacement(decision.File),
		Incoming:     links.IsIncoming(tx, &decision.Grant),
		Sender:       sender,
		SenderName:   senderName(tx, &decision.Grant),
		PageNote:     l.pageNoteFor(tx, r, &decision.Grant),
		AllowsReply:  linkstate.UploadsOf(tx, &decision.Grant).Allowed,
		Sent:         blobs.MessageDate(tx, &decision.Grant),
		LinkSettings: servedSettings(decision.Claims, decision.Grant),
		Modified:     version.Created,
		RootKey:      func() ([32]byte, error) { return key, nil },
		Content: func(ctx context.Context) (io.ReadSeekCloser, error) {
			return l.Core.Blobs.Open(ctx, version.Root, key)
		},
	}
	opened.Pinned = opened.Pinned && !opened.Withdrawn // it is not the version that was sent
	if r.Resumes && r.Version != linktypes.AsSent && !l.claimNames(r, "", version.Root.Bytes()) {
		opened.Changed = choice.HasChanged(&decision.Grant)
	}
	if r.ForPage || opened.Limited && !claimed { // without a claim, a browser gets the page
		if err := l.describeForPage(tx, r, &decision.Grant, choice, opened); err != nil {
			return nil, err
		}
	}
	return opened, nil
}

// describeForPage adds the facts that only a page shows. They depend on the link's other files, which a download
// does not read.
func (l *Library) describeForPage(
	tx *replication.Tx, r linktypes.Request, g *authz.Grant, choice versionChoice, opened *linktypes.Opened,
) (err error) {
	opened.Updatable = opened.Pinned && choice.Cause != "" && choice.Cause != authz.PinnedByLostAccess
	if r.ForPage && choice.Sent.Number == 0 {
		opened.Withdrawn = true // or deleted
	}
	opened.Message, err = l.offersOriginal(tx, r, g)
	return err
}

// linkExpiry returns the earlier of the grant's and the token's expiry, or zero if neither has one.
func linkExpiry(c authz.Claims, g authz.Grant) time.Time {
	if c.Expires.IsZero() || !g.Expires.IsZero() && g.Expires.Before(c.Expires) {
		return g.Expires
	}
	return c.Expires
}

// servedSettings returns a link's settings for the web server.
func servedSettings(c authz.Claims, g authz.Grant) authz.LinkSettings {
	s := g.LinkSettings
	s.Expires = linkExpiry(c, g)
	s.Password = ""
	return s
}

// pageNoteFor spares downloads and previews the lookup.
func (l *Library) pageNoteFor(tx authz.Reader, r linktypes.Request, g *authz.Grant) string {
	if !r.ForPage {
		return ""
	}
	return l.Core.PageNote(tx, g)
}
