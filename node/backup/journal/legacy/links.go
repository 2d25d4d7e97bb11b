package legacy

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/links/lostlinks"
	"github.com/valise-mail/valise/replication"
)

// revokedByDeletion is the reason of a link whose last file was deleted.
const revokedByDeletion = "deleted"

// activeGrant returns a grant of the later state, unless it is missing or revoked.
func (b *builder) activeGrant(grant string) (_ *authz.Grant, isActive bool) {
	id, err := authz.ParseGrantID(grant)
	if !b.ok(err) {
		return nil, false
	}
	g, err := authz.LoadGrant(b.later, id)
	return &g, b.ok(err) && !linkstate.IsRevoked(&g)
}

func (b *builder) closeLink(g *authz.Grant, reason closure.Reason) {
	if !linkstate.IsRevoked(g) {
		b.close(closure.Closure{Subject: closure.Link, ID: g.ID.String(), Reason: reason})
	}
}

// filesOf returns those of a grant's files that have an ID, or got it when the link later moved to a copy.
func (b *builder) filesOf(g *authz.Grant, id authz.FileID) []authz.GrantFile {
	return slices.DeleteFunc(linkstate.RemainingFiles(g), func(f authz.GrantFile) bool {
		ids := []authz.FileID{f.File}
		for i := 0; i < len(ids); i++ {
			for _, kind := range []string{"link", "filed"} {
				if l := b.bySubject[subject(kind, g.ID.String(), string(ids[i]))]; l != nil && !slices.Contains(ids, l.move().To) {
					ids = append(ids, l.move().To)
				}
			}
		}
		return !slices.Contains(ids, id)
	})
}

func (l *line) move() *linkEvent { return cmp.Or(l.LinkMoved, l.LinkFiled) }

func (b *builder) restrictLinks() {
	for _, l := range b.lines {
		switch {
		case l.RevokedGrant != "" && !(b.afterAttack && l.Reason == revokedByDeletion):
			b.revoke(l)
		case l.Restricted != nil:
			b.withdraw(l)
		case l.Edited != nil:
			b.restrictSettings(l)
		case l.Downloaded != nil:
			b.countDownloads(l.Downloaded)
		}
	}
	for _, l := range b.lines {
		if l.Setting != nil && strings.HasPrefix(l.Setting.Name, "link ") {
			b.noteSent(strings.TrimPrefix(l.Setting.Name, "link "), l.Setting.Value)
		}
	}
}

func (b *builder) revoke(l *line) {
	g, isActive := b.activeGrant(l.RevokedGrant)
	if isActive && l.File == "" {
		b.ok(authz.RevokeGrant(b.later, g.ID, l.At, l.Reason))
	} else if isActive {
		for _, f := range b.filesOf(g, l.File) {
			b.ok(authz.RevokeGrantFile(b.later, g.ID, f.File, l.At, l.Reason))
		}
	}
}

// withdraw repeats the withdrawal of sent versions, and the removal of recipients.
func (b *builder) withdraw(l *line) {
	g, isActive := b.activeGrant(l.Restricted.Grant)
	if !isActive {
		return
	}
	for id, at := range l.Restricted.Withdrawn {
		for _, f := range b.filesOf(g, id) {
			if b.offersOnlySent(f) { // the link would serve the withdrawn content as the newest version
				b.closeLink(g, closure.OlderContent)
			}
			b.ok(authz.WithdrawSent(b.later, g.ID, f.File, at))
		}
	}
	isListed := func(recipient [32]byte) bool {
		return slices.Contains(l.Restricted.Recipients, digest(string(g.TokenHash[:])+string(recipient[:])))
	}
	b.ok(authz.KeepRecipients(b.later, g.ID, isListed, l.At, erasedBy))
}

// offersOnlySent reports whether a link offers the version that it was sent with, and the ledger has no newer one.
func (b *builder) offersOnlySent(f authz.GrantFile) bool {
	_, newest, err := filerecords.NewestIncludingTrash(b.ledger, f.File)
	return b.ok(err) && !linkstate.IsSentWithdrawn(f) && bytes.Equal(newest.Root.Bytes(), f.Root)
}

func (b *builder) restrictSettings(l *line) {
	g, isActive := b.activeGrant(l.Edited.Grant)
	if !isActive {
		return
	}
	// Revision 1 is an unedited link. The revisions of different histories cannot be compared.
	if l.Edited.Revision > 1 && (l.Edited.Revision > g.Revision || !b.isOwnHistory(l)) {
		settings := linksettings.OnlyRestrictions(g.LinkSettings, l.Edited.applyTo(g))
		b.ok(authz.EditGrant(b.later, g.ID, settings, max(g.Revision, l.Edited.Revision)))
	}
	if unused := min(g.MaxUploadBytes, l.Edited.MaxUploadBytes) - authz.LoadUploadUsage(b.later, g.ID).Bytes; l.Full && unused > 0 {
		authz.CountUploadedBytes(b.later, g.ID, unused)
	}
}

func (b *builder) countDownloads(e *linkEvent) {
	if g, isActive := b.activeGrant(e.Grant); isActive {
		for _, f := range b.filesOf(g, e.File) {
			if used := authz.DownloadsUsed(b.later, g.ID, f.File); e.Count > used {
				authz.AddDownloads(b.later, g.ID, f.File, int64(e.Count-used))
			}
		}
	}
}

// noteSent handles the line that each working link has. Its value is a lostlinks.Sent, or empty once the grant is deleted.
func (b *builder) noteSent(grant string, value []byte) {
	var sent lostlinks.Sent
	if len(value) == 0 {
		if g, isActive := b.activeGrant(grant); isActive && !b.afterAttack {
			b.closeLink(g, closure.Missing)
		}
		return
	}
	id, err := authz.ParseGrantID(grant)
	if !b.ok(err) || !b.ok(replication.Unmarshal(value, &sent)) {
		return
	}
	_, exists := b.ledger.Get(authz.GrantKey(id))
	hasFile := sent.FileCount > len(sent.Files) || slices.ContainsFunc(sent.Files, func(f authz.FileID) bool { return !b.isDeleted(f) })
	hasEnded := !hasFile || b.bySubject[subject("revoked", grant, "")] != nil ||
		b.bySubject[subject("left", b.finalAccount(sent.Account))] != nil
	if !hasEnded && (!exists || sent.HasLostReplacement(b.ledger, id)) {
		b.later.Sent[id] = sent
	}
}

// closeMovedLink closes a link that moved to a copy of its file, unless it serves only what the copy still offers.
func (b *builder) closeMovedLink(l *line) {
	move := l.move()
	g, isActive := b.activeGrant(move.Grant)
	if !isActive {
		return
	}
	for _, f := range b.filesOf(g, move.From) {
		_, copyIsLive := ancestors(move.To, b.laterPlace)
		isRepeated := l.LinkFiled != nil && f.Moves >= move.Number
		isSafe := l.LinkMoved != nil && b.offersOnlySent(f) && copyIsLive && !b.lostContent(move.To, f.File)
		if !isRepeated && !isSafe {
			b.closeLink(g, closure.OlderContent)
		}
	}
}

// editedSettings has a link's settings that affect access, with the authz.PasswordID in place of the password's hash.
type editedSettings struct {
	Grant    string `json:"grant"`
	Revision uint32 `json:"revision"`
	authz.LinkSettings
}

// applyTo returns the settings of a grant after the edit. A link whose password was set after the backup is locked.
func (e *editedSettings) applyTo(g *authz.Grant) authz.LinkSettings {
	s := linksettings.WithAccessOf(g.LinkSettings, e.LinkSettings)
	if g.Password != "" && e.Password == fmt.Sprintf("%x", g.PasswordID()) {
		s.Password = g.Password
	} else if e.Password != "" {
		s.Password = authz.LockedPassword
	}
	return s
}
