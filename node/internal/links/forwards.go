package links

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/internal/cluster/feature"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/mail/mailbox/notices"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// This file passes on the files of a restricted link. The new people get a forward: a separate link of the same owner,
// which requires verification and serves one version of each file. It gives no access to the original message. The
// quoted link leads them to it, and revoking that link revokes its forwards.

const maxForwards = 100 // of one link, so that one transaction can revoke them

// ErrCannotForward means that the user may not pass on a link's files.
var ErrCannotForward = errkind.Errorf(errkind.Forbidden, "the files of this link cannot be passed on")

// ErrNoneChosen means that none of the chosen addresses is waiting for access.
var ErrNoneChosen = errkind.Invalidf("no new recipient was chosen")

// forwardSharing returns the files and terms with which the notified user may pass a link on, or ErrCannotForward.
func (l *Links) forwardSharing(tx *replication.Tx, link *QuotedLink) (Sharing, error) {
	if err := checkLinksOpen(tx); err != nil {
		return Sharing{}, err
	}
	if !l.Cluster.Supports(feature.Forwards) {
		return Sharing{}, ErrCannotForward
	}
	g := grantForMailbox(tx, &link.grant, link.quote.Address)
	if g == nil || g.UploadOnly || link.quote.Derived || len(link.grant.Forwards) >= maxForwards && len(link.To) > 0 {
		return Sharing{}, ErrCannotForward
	}
	state, err := linkstate.Of(tx, g, l.Cluster.LinkTime())
	if err != nil {
		return Sharing{}, err
	}
	// A recipient may not know the password, and must not multiply a limit or give access to a folder's future files.
	isOwnersDecision := g.Password != "" || g.MaxDownloads > 0 || linkstate.HasFolder(g)
	if isOwnersDecision && link.Account != g.Account {
		return Sharing{}, ErrCannotForward
	}

	s := Sharing{
		Sending: authz.Sending{Account: g.Account, From: cmp.Or(currentAddress(tx, g.Account, g.Sender), g.Sender)},
		Mode:    authz.Following, // for folders; files are pinned to existingRoot
		Terms:   Terms{Proof: true, origin: outgoingMail, forwardedBy: link.Account},
	}
	s.Terms.LinkSettings = authz.LinkSettings{Expires: g.Expires, MaxDownloads: g.MaxDownloads, Password: g.Password}
	for i, f := range state.Files {
		if !state.Serves(f.ID) {
			continue
		}
		if link.Account == g.Account && !mayShare(tx, g.Account, g.Files[i]) {
			return Sharing{}, ErrCannotForward // the user was removed from its shared folder
		}
		if f.Folder.Folder && linkstate.HasSnapshot(g.Files[i]) {
			return Sharing{}, ErrCannotForward // a new link would also serve what was added since the folder was moved
		}
		version := f.Sent
		if f.Follows {
			version = f.Newest
		}
		s.Files = append(s.Files, File{Name: g.Files[i].Name, existingID: f.ID, existingRoot: version.Root})
	}
	if len(s.Files) == 0 {
		return Sharing{}, ErrCannotForward
	}
	return s, nil
}

// grantForMailbox returns g or the forward of it that admits the mailbox of an address, or nil.
func grantForMailbox(tx authz.Reader, g *authz.Grant, address authz.Address) *authz.Grant {
	box, err := authz.FindMailbox(tx, address)
	if err != nil {
		return nil
	}
	for _, a := range addressesOfMailbox(tx, g, box) {
		if admitting := grantFor(tx, g, a); admitting != nil {
			return admitting
		}
	}
	return nil
}

// grantFor returns g or the forward of it that admits an address, or nil.
func grantFor(tx authz.Reader, g *authz.Grant, a authz.Address) *authz.Grant {
	if g.Admits(tx, a) {
		return g
	}
	for _, forward := range forwardsOf(tx, g) {
		if !linkstate.IsRevoked(&forward) && forward.Names(a) && forward.Admits(tx, a) {
			return &forward
		}
	}
	return nil
}

// forwardsOf returns the forwards that still exist.
func forwardsOf(tx authz.Reader, g *authz.Grant) (forwards []authz.Grant) {
	for _, id := range g.Forwards {
		if forward, err := authz.LoadGrant(tx, id); err == nil {
			forwards = append(forwards, forward)
		}
	}
	return forwards
}

// forwardsOfMessage returns the forwards of a message's links, and theirs in turn.
func forwardsOfMessage(tx authz.Reader, id authz.SendingID) (map[authz.GrantID]bool, error) {
	var pending []authz.Grant
	for g, err := range authz.GrantsOfSending(tx, id) {
		if err != nil {
			return nil, err
		}
		pending = append(pending, forwardsOf(tx, &g)...)
	}
	forwards := map[authz.GrantID]bool{}
	for len(pending) > 0 {
		forwards[pending[0].ID] = true
		pending = append(pending[1:], forwardsOf(tx, &pending[0])...)
	}
	return forwards, nil
}

// Forward passes a quoted link's files on to some of its new people, and emails them. It returns those people.
func (l *Links) Forward(ctx context.Context, link QuotedLink, chosen []string, check operator.SessionCheck) ([]authz.Address, error) {
	to := slices.DeleteFunc(slices.Clone(link.To), func(a authz.Address) bool { return !slices.Contains(chosen, string(a)) })
	if len(to) == 0 || link.Exposed {
		return nil, ErrNoneChosen
	}
	var s Sharing
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		s, err = l.forwardSharing(tx, &link)
		s.Sending.ID = authz.SendingID(authz.NewID())
		s.Sending.Subject = l.SealSubject(s.Sending.ID, l.subjectOf(tx, link.grant.Sending))
		return err
	})
	if err != nil {
		return nil, err
	}
	s.Sending.Created = l.Cluster.Now()
	s.Terms.To = to
	s.sessionCheck = check
	var queued []notices.Notice
	s.inTransaction = func(tx *replication.Tx, id authz.GrantID) error {
		queued = l.queueForwardNotices(tx, id, link.quote.Address, to, s.Sending.Created)
		return recordForward(tx, link, id)
	}
	if _, err := l.Share(ctx, s); err != nil {
		return nil, err
	}
	l.announceForward(ctx, queued)
	return to, nil
}

// ErrLinkChanged means that the link was changed or passed on at the same time.
var ErrLinkChanged = errkind.Errorf(errkind.Conflict, "the link has just changed")

// recordForward fails unless the quoted link is still as it was when the user's right to pass it on was checked.
func recordForward(tx *replication.Tx, link QuotedLink, id authz.GrantID) error {
	current, err := authz.LoadGrant(tx, link.grant.ID)
	if err != nil {
		return err
	}
	current.Quotes = link.grant.Quotes
	if !reflect.DeepEqual(current, link.grant) || grantForMailbox(tx, &current, link.quote.Address) == nil {
		return ErrLinkChanged
	}
	return authz.RecordQuotes(tx, current.ID, nil, id)
}

// grantOf returns the grant of a token that the cluster signed. It authorises nothing.
func (l *Links) grantOf(tx authz.Reader, token authz.Token) (authz.Grant, error) {
	claims, err := authz.VerifySignature(token, l.Cluster.SigningKeys)
	if err != nil {
		return authz.Grant{}, err
	}
	return authz.LoadGrant(tx, claims.Grant)
}

// tokenFor returns the token of the forward that admits an address, if the link itself does not. Otherwise it returns
// the given token.
func (l *Links) tokenFor(tx authz.Reader, token authz.Token, a authz.Address) authz.Token {
	g, err := l.grantOf(tx, token)
	if err != nil || len(g.Forwards) == 0 || token.Hash() != g.TokenHash {
		return token
	}
	forward := grantFor(tx, &g, a)
	if forward == nil || forward.ID == g.ID || !forward.Ended(l.Cluster.LinkTime()).IsZero() {
		return token
	}
	forwarded, _ := l.tokenOf(forward)
	return cmp.Or(forwarded, token)
}

// withRestriction adds a linktypes.Restriction to an error that asks for verification.
func (l Library) withRestriction(r linktypes.Request, denial error) error {
	if !errors.Is(denial, linktypes.ErrVerificationRequired) || r.Version == linktypes.Message {
		return denial
	}
	verified, _ := l.verifiedAddresses(r)
	return records.ViewOr(l.Core.Cluster.Ledger, denial, func(tx *replication.Tx) (error, error) {
		for _, a := range verified {
			if token := l.Core.tokenFor(tx, r.Token, a); token != r.Token {
				forward, err := l.Core.grantOf(tx, token)
				if err != nil {
					return nil, err
				}
				path := strings.TrimPrefix(l.Core.urlWith(&forward, token), linktypes.BaseURL(l.Core.Origin()))
				return linktypes.Restriction{Err: denial, Forward: path}, nil
			}
		}
		g, err := l.Core.grantOf(tx, r.Token)
		return linktypes.Restriction{Err: denial, Internal: len(g.Internal) > 0 && len(g.Forwards) == 0}, err
	})
}
