package linknotices

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file passes on the files of a restricted or expired link. The new people get a forward: a separate link of the same
// owner, which requires verification and serves one version of each file. It gives no access to the original message. The
// first link leads them to it, and revoking that link revokes its forwards.

const (
	maxForwards = 100 // of one link, so that one transaction can revoke them
	renewalDays = 30  // the lifetime of an expired link's forward, unless the policy has a default
)

// Errors of passing files on.
var (
	ErrCannotForward = errkind.Errorf(errkind.Forbidden, "the files of this link cannot be passed on")
	ErrNoneChosen    = errkind.Invalidf("no file or no new recipient was chosen")
	errLinkChanged   = errkind.Errorf(errkind.Conflict, "the link has just changed")
)

// forwardSharing returns the files and terms with which the notified user may pass a link on, or ErrCannotForward. g is the
// link or the forward of it through which the user has the files.
func (s *Notifier) forwardSharing(
	tx *replication.Tx, link *authz.Grant, q *question,
) (sharing links.Sharing, g *authz.Grant, err error) {
	if err := links.CheckLinksOpen(tx); err != nil {
		return sharing, nil, err
	}
	now := s.Core.Cluster.LinkTime()
	isOwner, hasExpired := q.Account == drivetree.Successor(tx, link.Account), !link.Ended(now).IsZero()
	g = link
	if !isOwner {
		g = grantForMailbox(tx, link, q.Address, now)
	}
	if g == nil || g.UploadOnly || len(link.Forwards) >= maxForwards {
		return sharing, nil, ErrCannotForward
	}
	// A recipient may not know the password, and must not multiply a limit.
	if !isOwner && (hasExpired || g.Password != "" || g.MaxDownloads > 0) {
		return sharing, nil, ErrCannotForward
	}

	if q.Account != g.Account && linkstate.HasFolder(g) { // only its owner can give access to a folder's future files
		return sharing, nil, ErrCannotForward
	}

	sharing = links.Sharing{
		SentMessage: authz.SentMessage{Account: g.Account, From: cmp.Or(currentAddress(tx, g.Account, g.Sender), g.Sender)},
		Mode:        authz.Following, // for folders; files are pinned to ExistingRoot
		Terms:       links.Terms{Verification: true, Origin: links.OutgoingMail, ForwardedBy: q.Account, Renewal: hasExpired},
	}
	if sent, err := authz.LoadSentMessage(tx, g.SentMessage); err == nil {
		sharing.SentMessage.SentAs = sent.SentAs
	}
	sharing.Terms.LinkSettings = linksettings.WithAccessOf(authz.LinkSettings{}, g.LinkSettings)
	sharing.Terms.MaxUploadBytes = 0 // a forward only gives read access
	if hasExpired {
		policy, err := links.PolicyFor(tx, g.Account)
		if err != nil {
			return sharing, nil, err
		}
		sharing.Terms.Expires = s.Core.Cluster.Now().AddDate(0, 0, cmp.Or(policy.DefaultExpiryDays, renewalDays))
	}
	sharing.Files, err = filesToForward(tx, g, isOwner, now)
	return sharing, g, err
}

// filesToForward returns the versions that a link serves. An expired link gives no version from after its expiry.
func filesToForward(tx authz.Reader, g *authz.Grant, isOwner bool, now time.Time) (files []links.File, err error) {
	end := g.Ended(now)
	state, err := linkstate.Of(tx, g, cmp.Or(end, now))
	if err != nil {
		return nil, err
	}
	for i, f := range state.Files {
		if !state.Serves(f.ID) {
			continue
		}
		if isOwner && !links.MayShare(tx, drivetree.Successor(tx, g.Account), g.Files[i]) {
			return nil, ErrCannotForward // the user was removed from its shared folder
		}
		if !links.MayLinkOutsiders(tx, g.Account, f.ID) {
			return nil, ErrCannotForward
		}
		if f.Folder.Folder && linkstate.HasSnapshot(g.Files[i]) {
			return nil, ErrCannotForward // a new link would also serve what was added since the folder was moved
		}
		version := f.Default()
		if !end.IsZero() && version.Created.After(end) {
			version = f.Sent
		}
		if version.Number > 0 || f.Folder.Folder {
			source := cmp.Or(g.Files[i].PassedOnFrom, g.SentMessage)
			files = append(files, links.File{Name: g.Files[i].Name, ExistingID: f.ID, ExistingRoot: version.Root, PassedOnFrom: source})
		}
	}
	if len(files) == 0 {
		return nil, ErrCannotForward
	}
	return files, nil
}

// grantForMailbox returns g or the forward of it that admits the mailbox of an address, or nil.
func grantForMailbox(tx authz.Reader, g *authz.Grant, address authz.Address, now time.Time) *authz.Grant {
	box, err := authz.FindMailbox(tx, address)
	if err != nil {
		return nil
	}
	for _, a := range links.AddressesOfMailbox(tx, g, box) {
		if admitting := links.GrantFor(tx, g, a, now); admitting != nil {
			return admitting
		}
	}
	return nil
}

// Forward passes some of d.Closed on to some of their people, and emails them. It returns the people who have got any
// files, even if it then fails.
func (s *Notifier) Forward(
	ctx context.Context, d Decision, chosenLinks, chosenPeople []string, check operator.SessionCheck,
) (people []authz.Address, err error) {
	news := &announcement{from: d.question.Address, at: s.Core.Cluster.Now(), forwards: map[authz.Address][]authz.GrantID{}}
	err = ErrNoneChosen
	for _, c := range d.Closed {
		to := slices.DeleteFunc(slices.Clone(c.People), func(a authz.Address) bool { return !slices.Contains(chosenPeople, string(a)) })
		if len(to) == 0 || !slices.Contains(chosenLinks, c.ID) {
			continue
		}
		err = s.giveAccess(ctx, &d.question, c, to, news, check)
		if err != nil {
			break
		}
	}
	s.announce(ctx, news)
	return slices.Sorted(maps.Keys(news.forwards)), err
}

// giveAccess passes a link on, except to the person for whom it is extended.
func (s *Notifier) giveAccess(
	ctx context.Context, q *question, c Choice, to []authz.Address, news *announcement, check operator.SessionCheck,
) error {
	others := slices.DeleteFunc(slices.Clone(to), func(a authz.Address) bool { return a == c.ExtendedFor })
	if len(others) < len(to) {
		if err := s.extendLink(ctx, q, c, news, check); err != nil || len(others) == 0 {
			return err
		}
	}
	return s.forwardLink(ctx, q, c.grant, others, news, check)
}

func (s *Notifier) forwardLink(
	ctx context.Context, q *question, link authz.GrantID, to []authz.Address, news *announcement, check operator.SessionCheck,
) error {
	now := s.Core.Cluster.LinkTime()
	plan := func(tx *replication.Tx) (links.Sharing, *authz.Grant, error) {
		g, err := authz.LoadGrant(tx, link)
		if err != nil || len(withoutAccess(tx, &g, to, now)) < len(to) {
			return links.Sharing{}, nil, cmp.Or(err, errLinkChanged)
		}
		return s.forwardSharing(tx, &g, q)
	}
	var sharing links.Sharing
	var source *authz.Grant
	err := s.Core.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		sharing, source, err = plan(tx)
		if err != nil {
			return err
		}
		if sharing.Terms.Renewal && acceptedRepliesFrom(tx, source, to) {
			sharing.Terms.MaxUploadBytes = source.MaxUploadBytes
		}
		sharing.SentMessage.ID = authz.SentMessageID(authz.NewID())
		sharing.SentMessage.Subject = s.Core.SealSubject(sharing.SentMessage.ID, s.Core.SubjectOf(tx, source.SentMessage))
		return nil
	})
	if err != nil {
		return err
	}
	sharing.SentMessage.Created = news.at
	sharing.Terms.To = to
	sharing.SessionCheck = check
	sharing.InTransaction = func(tx *replication.Tx, id authz.GrantID) error {
		_, current, err := plan(tx)
		if err != nil {
			return err
		}
		if current.ID != source.ID || current.LinkSettings != source.LinkSettings || !reflect.DeepEqual(current.Files, source.Files) {
			return errLinkChanged
		}
		for _, a := range to {
			key, n := news.noticeFor(a, id)
			records.Put(tx, key, n)
		}
		// The quoted link leads to the forward, which must also end with the user's own access.
		for _, parent := range slices.Compact([]authz.GrantID{link, source.ID}) {
			if err := authz.RecordQuotes(tx, parent, nil, id); err != nil {
				return err
			}
		}
		return nil
	}
	shared, err := s.Core.Share(ctx, sharing)
	if err != nil {
		return err
	}
	for _, a := range to {
		news.forwards[a] = append(news.forwards[a], shared.Grant)
	}
	return nil
}
