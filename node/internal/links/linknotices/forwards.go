package linknotices

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/internal/cluster/feature"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/mail/mailbox/notices"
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
func (s *Notifier) forwardSharing(tx *replication.Tx, link *QuotedLink) (links.Sharing, error) {
	if err := links.CheckLinksOpen(tx); err != nil {
		return links.Sharing{}, err
	}
	if !s.Core.Cluster.Supports(feature.Forwards) {
		return links.Sharing{}, ErrCannotForward
	}
	g := grantForMailbox(tx, &link.grant, link.quote.Address)
	if g == nil || g.UploadOnly || link.quote.Derived || len(link.grant.Forwards) >= maxForwards && len(link.To) > 0 {
		return links.Sharing{}, ErrCannotForward
	}
	state, err := linkstate.Of(tx, g, s.Core.Cluster.LinkTime())
	if err != nil {
		return links.Sharing{}, err
	}
	// A recipient may not know the password, and must not multiply a limit or give access to a folder's future files.
	isOwnersDecision := g.Password != "" || g.MaxDownloads > 0 || linkstate.HasFolder(g)
	if isOwnersDecision && link.Account != g.Account {
		return links.Sharing{}, ErrCannotForward
	}

	sharing := links.Sharing{
		Sending: authz.Sending{Account: g.Account, From: cmp.Or(currentAddress(tx, g.Account, g.Sender), g.Sender)},
		Mode:    authz.Following, // for folders; files are pinned to ExistingRoot
		Terms:   links.Terms{Proof: true, Origin: links.OutgoingMail, ForwardedBy: link.Account},
	}
	if sent, err := authz.LoadSending(tx, g.Sending); err == nil {
		sharing.Sending.SentAs = sent.SentAs
	}
	sharing.Terms.LinkSettings = authz.LinkSettings{Expires: g.Expires, MaxDownloads: g.MaxDownloads, Password: g.Password}
	for i, f := range state.Files {
		if !state.Serves(f.ID) {
			continue
		}
		if link.Account == g.Account && !links.MayShare(tx, g.Account, g.Files[i]) {
			return links.Sharing{}, ErrCannotForward // the user was removed from its shared folder
		}
		if f.Folder.Folder && linkstate.HasSnapshot(g.Files[i]) {
			return links.Sharing{}, ErrCannotForward // a new link would also serve what was added since the folder was moved
		}
		version := f.Sent
		if f.Follows {
			version = f.Newest
		}
		sharing.Files = append(sharing.Files, links.File{Name: g.Files[i].Name, ExistingID: f.ID, ExistingRoot: version.Root})
	}
	if len(sharing.Files) == 0 {
		return links.Sharing{}, ErrCannotForward
	}
	return sharing, nil
}

// grantForMailbox returns g or the forward of it that admits the mailbox of an address, or nil.
func grantForMailbox(tx authz.Reader, g *authz.Grant, address authz.Address) *authz.Grant {
	box, err := authz.FindMailbox(tx, address)
	if err != nil {
		return nil
	}
	for _, a := range links.AddressesOfMailbox(tx, g, box) {
		if admitting := links.GrantFor(tx, g, a); admitting != nil {
			return admitting
		}
	}
	return nil
}

// Forward passes a quoted link's files on to some of its new people, and emails them. It returns those people.
func (s *Notifier) Forward(ctx context.Context, link QuotedLink, chosen []string, check operator.SessionCheck) ([]authz.Address, error) {
	to := slices.DeleteFunc(slices.Clone(link.To), func(a authz.Address) bool { return !slices.Contains(chosen, string(a)) })
	if len(to) == 0 || link.Exposed {
		return nil, ErrNoneChosen
	}
	var sharing links.Sharing
	err := s.Core.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		sharing, err = s.forwardSharing(tx, &link)
		sharing.Sending.ID = authz.SendingID(authz.NewID())
		sharing.Sending.Subject = s.Core.SealSubject(sharing.Sending.ID, s.Core.SubjectOf(tx, link.grant.Sending))
		return err
	})
	if err != nil {
		return nil, err
	}
	sharing.Sending.Created = s.Core.Cluster.Now()
	sharing.Terms.To = to
	sharing.SessionCheck = check
	var queued []notices.Notice
	sharing.InTransaction = func(tx *replication.Tx, id authz.GrantID) error {
		queued = s.queueForwardNotices(tx, id, link.quote.Address, to, sharing.Sending.Created)
		return recordForward(tx, link, id)
	}
	if _, err := s.Core.Share(ctx, sharing); err != nil {
		return nil, err
	}
	s.announceForward(ctx, queued)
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
