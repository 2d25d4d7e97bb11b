package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file implements the commands that create and list links. Each link has a grant, the record that lists its files
// and recipients, and belongs to an authz.SentMessage, the record of the message or command that created it.

// checkAttachment returns filerecords.ErrNoFile unless the file is in the attachments container.
func (a Admin) checkAttachment(ctx context.Context, id authz.FileID) error {
	return a.Core.Cluster.ViewFresh(ctx, filerecords.ErrNoFile, func(tx *replication.Tx) error {
		f, _, err := filerecords.Newest(tx, id)
		if err == nil && f.Container != filerecords.Attachments {
			err = fmt.Errorf("file %s: %w among the attachments", id, filerecords.ErrNoFile)
		}
		return err
	})
}

// PageSize is the default number of links in a listing.
const PageSize = 100

// parseTerms validates and converts the link options of a request.
func (l *Links) parseTerms(t api.Terms) (Terms, authz.Mode, error) {
	settings, pageNote, err := linksettings.Parse(t, l.Cluster.Now())
	if err != nil {
		return Terms{}, 0, err
	}
	terms := Terms{
		LinkSettings: settings,
		Each:         t.Each,         // one link for each recipient
		Verification: t.Verification, // recipients must verify their email address
		Reshare:      t.Reshare,      // recipients may reshare the link
		followNewest: t.Newest,
		noExpiry:     t.NoExpiry,
		password:     t.Password,
		fileRequest:  t.FileRequest,
		title:        strings.TrimSpace(t.Title),
		pageNote:     pageNote,
	}
	if t.AllowUpload { // a link serves the uploads that were made through it, so it must be for one person
		terms.uploadsToFolder = true
		terms.Each = true
		terms.Verification = true
	}
	for _, text := range t.To {
		a, err := authz.ParseTypedAddress(text)
		if err != nil {
			return terms, 0, errhint.Add(err, "recipients must be email addresses, such as user@example.net")
		}
		terms.To = append(terms.To, a)
	}

	mode := authz.Following
	if t.Pinned {
		mode = authz.Pinned
	}
	return terms, mode, nil
}

// Share creates links to an existing file or folder, or posts one to a chat if r.ShareTo is set.
func (a Admin) Share(ctx context.Context, r api.ShareRequest) (api.ShareResponse, error) {
	const forMessage = false
	r.Terms = onlyForNamed(r.Terms)
	return a.share(ctx, r, forMessage)
}

func (a Admin) share(ctx context.Context, r api.ShareRequest, forMessage bool) (api.ShareResponse, error) {
	if r.ShareTo != "" {
		return a.shareToChat(ctx, r)
	}

	account, err := a.ActingFor(ctx, r.Account, authz.Share, authz.Attachments)
	if err != nil {
		return api.ShareResponse{}, err
	}
	from, err := a.FirstAddress(account, r.Account)
	if err != nil {
		return api.ShareResponse{}, err
	}
	id, err := a.resolveFile(ctx, r.File)
	// A caller that is limited to mail may share only attachments.
	if err == nil && a.mailOnly {
		err = a.checkAttachment(ctx, id)
	}
	if err != nil {
		return api.ShareResponse{}, err
	}
	terms, mode, err := a.Core.parseTerms(r.Terms)
	if err != nil {
		return api.ShareResponse{}, err
	}
	// An app password needs a link for a message after each upload, which already counts as a message.
	terms.forMessage = forMessage && !r.Terms.Reuse && !a.mailOnly
	terms.ofDraft = forMessage && !r.Terms.Open

	if r.Terms.Reuse {
		existing, err := a.Core.reusableLink(ctx, account, id)
		if err != nil || existing.Link != "" {
			return api.ShareResponse{File: string(id), Links: []api.SharedLink{existing}}, err
		}
	}
	links, err := a.Core.Share(ctx, Sharing{
		Mode: mode, Terms: terms, SessionCheck: a.Session, Files: []File{{ExistingID: id}},
		SentMessage: authz.SentMessage{
			ID:      authz.SentMessageID(authz.NewID()),
			Account: account,
			From:    from,
			Created: a.Core.Cluster.Now(),
			IsDraft: terms.mayBeReaddressed(),
		},
	})
	if err != nil {
		err = a.Core.offerOpenLink(err, account, r.Terms)
		return api.ShareResponse{}, records.WithHint(WithNoFileHint(err, a.Operator, r.Account, id))
	}
	return api.ShareResponse{File: string(id), Links: links.apiLinks()}, nil
}

func (s Shared) apiLinks() (links []api.SharedLink) {
	for _, link := range s.All {
		links = append(links, api.SharedLink{
			Link:    link.Files[0],
			To:      string(link.to),
			ID:      link.Grant.String(),
			Expires: link.Expires,

			Internal: link.forColleagues,
		})
	}
	return links
}

// Links returns one page of an account's links, newest first. The response lists, in Unheard, the unreachable nodes,
// whose download counts may be missing.
func (a Admin) Links(ctx context.Context, r api.LinksRequest) (api.LinksResponse, error) {
	resp := api.LinksResponse{Links: []api.LinkStatus{}, Unconfirmed: a.Core.Cluster.UnreachableFullNodes()}
	account, err := a.ActingFor(ctx, r.Account, authz.List, authz.Grants)
	if err != nil {
		return resp, err
	}

	limit := r.Limit
	if limit <= 0 {
		limit = PageSize
	}
	var last authz.Grant
	if r.Before != "" {
		last, err = parseCursor(r.Before)
		if err != nil {
			return resp, err
		}
	}

	now := a.Core.Cluster.Now()
	err = a.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		if _, err := authz.LoadAccount(tx, account); err != nil {
			return err
		}
		grants := authz.ListGrants(tx, account)
		if r.Before != "" {
			grants = authz.OlderGrants(tx, account, last.ID, last.Created)
		} else {
			resp.Lost, err = lostMessages(tx, account, now)
			if err != nil {
				return err
			}
		}
		d := newDescriber(tx, now)
		for g, err := range grants {
			if err != nil {
				return err
			}
			if g.Archived {
				break // these come last, and were sent to nobody
			}
			if !g.Ended(now).IsZero() && !r.All {
				continue
			}
			if r.To != "" {
				sent, err := d.delivery(g.SentMessage)
				if err != nil {
					return err
				}
				var recipients api.LinkStatus
				addRecipients(&g, sent.addresses, &recipients)
				if !recipients.HasRecipient(r.To) {
					continue
				}
			}
			if len(resp.Links) == limit {
				resp.More = true
				resp.Next = cursorAfter(last)
				return nil
			}
			status, err := a.listedStatus(d, &g)
			if err != nil {
				return err
			}
			resp.Links = append(resp.Links, status)
			last = g
		}
		return nil
	})
	return resp, err
}

// listedStatus is like StatusOf, with the fields that only lists have.
func (a Admin) listedStatus(d *describer, g *authz.Grant) (api.LinkStatus, error) {
	status, err := d.status(g)
	if err != nil {
		return status, err
	}
	status.CodesFailing = status.Verification && status.State == linkstate.Open && a.Core.Mailboxes.CannotSend(d.tx, g.Account, g.Sender)
	if a.withSubjects {
		status.Subject = a.Core.SubjectOf(d.tx, g.SentMessage)
	}
	return status, nil
}

// cursorAfter returns the page cursor that follows g. It stays valid if g is deleted.
func cursorAfter(g authz.Grant) string { return fmt.Sprintf("%d-%s", g.Created.Unix(), g.ID) }

func parseCursor(text string) (g authz.Grant, err error) {
	at, id, _ := strings.Cut(text, "-")
	seconds, err := strconv.ParseInt(at, 10, 64)
	if err == nil {
		g.ID, err = authz.ParseGrantID(id)
	}
	if err != nil {
		return g, errhint.Add(fmt.Errorf("%w: invalid page cursor %q", api.ErrNotFound, text),
			"use the cursor at the end of the previous page")
	}
	g.Created = time.Unix(seconds, 0)
	return g, nil
}

// StatusOf describes a grant for its owner.
func StatusOf(tx *replication.Tx, g *authz.Grant, now time.Time) (api.LinkStatus, error) {
	return newDescriber(tx, now).status(g)
}

// A describer describes grants in one snapshot of the ledger. It reads the records that they share only once.
type describer struct {
	tx         *replication.Tx
	now        time.Time
	deliveries map[authz.SentMessageID]*delivery
	senders    map[authz.FileID][]string
	blocks     map[authz.AccountID][]dlp.Block
}

// A delivery is a sent-message record with the addresses of its recipients.
type delivery struct {
	authz.SentMessage
	addresses []string
}

func newDescriber(tx *replication.Tx, now time.Time) *describer {
	return &describer{
		tx: tx, now: now,
		deliveries: map[authz.SentMessageID]*delivery{}, senders: map[authz.FileID][]string{}, blocks: map[authz.AccountID][]dlp.Block{},
	}
}

// delivery treats a missing record as an empty one.
func (d *describer) delivery(id authz.SentMessageID) (*delivery, error) {
	if cached := d.deliveries[id]; cached != nil {
		return cached, nil
	}
	sent, err := authz.LoadSentMessage(d.tx, id)
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return nil, err
	}
	sent.ID = id
	addresses, err := addressesOf(d.tx, sent)
	d.deliveries[id] = &delivery{sent, addresses}
	return d.deliveries[id], err
}

// otherSenders returns the addresses that a file was sent from, except for one.
func (d *describer) otherSenders(id authz.FileID, except authz.Address) (senders []string, err error) {
	if d.senders[id] == nil {
		d.senders[id], err = SentFrom(d.tx, id)
	}
	return slices.DeleteFunc(slices.Clone(d.senders[id]), func(a string) bool { return a == string(except) }), err
}

func (d *describer) status(g *authz.Grant) (api.LinkStatus, error) {
	tx := d.tx
	state, err := linkstate.Of(tx, g, d.now)
	if err != nil {
		return api.LinkStatus{}, err
	}
	status := api.LinkStatus{
		Link:         g.ID.String(),
		Sender:       string(g.Sender),
		Created:      g.Created,
		State:        state.Name,
		To:           []string{},
		Verification: len(g.Recipients) > 0,

		MaxExpiry:   g.TokenExpiry(),
		FileRequest: g.UploadOnly,
		AllowUpload: g.UploadsToFolder,
		Internal:    len(g.Internal) > 0,
	}
	if g.ForwardedBy != "" {
		status.ForwardedBy = lastAddress(tx, g.ForwardedBy)
	}
	if g.MaxUploadBytes > 0 {
		usage := authz.LoadUploadUsage(tx, g.ID)
		status.UploadedFiles = usage.Finished
		status.UploadedBytes = usage.Bytes
	}

	sent, err := d.delivery(g.SentMessage)
	if err != nil {
		return status, err
	}
	status.QuotedTo, err = addressesOf(tx, authz.SentMessage{To: g.QuotedTo})
	if err != nil {
		return status, err
	}
	status.MessageID = sent.MessageID
	status.SentAs = string(sent.SentAs)
	// By is set only for incoming mail, and identifies its outside author.
	if sent.By != nil {
		status.Writer, err = AuthorOf(tx, g)
		if err != nil {
			return status, err
		}
	}

	addressOf := addRecipients(g, sent.addresses, &status)

	status.Original, err = blobs.HasOriginal(tx, g.Account, g.SentMessage)
	if err != nil {
		return status, err
	}
	status.Revoked, status.Why = linkstate.Revocation(g)

	for i, f := range g.Files {
		file, err := describeFile(tx, g, f, addressOf)
		if err != nil {
			return status, err
		}
		file.Also, err = d.otherSenders(f.File, g.Sender)
		if err != nil {
			return status, err
		}
		file.Blocked, err = d.blockedIn(g, f.Name, state.Files[i])
		if err != nil {
			return status, err
		}
		file.Pinned = !file.Folder && !state.Files[i].Live && (file.Pinned || state.Files[i].Newest.Number > 0)
		file.Cause = string(state.Files[i].Cause)
		file.Unavailable = state.Files[i].Unavailable
		file.Replaced = state.Files[i].Sent.Number > 0 && state.Files[i].HasOtherVersion()
		file.Withdrawn = linkstate.IsSentWithdrawn(f)
		file.ReplacedBy = linkstate.ReplacedBy(g, f)
		status.Files = append(status.Files, file)
	}
	linksettings.Show(g.LinkSettings, &status)
	return status, nil
}

// lastAddress names a user who may have left since.
func lastAddress(tx authz.Reader, id authz.AccountID) string {
	name := string(id)
	if account, err := authz.LoadAccount(tx, id); err == nil && len(account.Former) > 0 {
		name = string(account.Former[len(account.Former)-1])
	}
	return cmp.Or(auditlog.AddressOf(tx, string(id)), name)
}

// describeRecipients adds a link's current and former recipients to status. The grant stores only their hashes, so it
// matches those against the recipients of the message. It returns the address for each hash.
func describeRecipients(
	tx *replication.Tx, g *authz.Grant, sent authz.SentMessage, status *api.LinkStatus,
) (map[[32]byte]string, error) {
	sentTo, err := addressesOf(tx, sent)
	return addRecipients(g, sentTo, status), err
}

// addRecipients is like describeRecipients, for the given recipients of the message.
func addRecipients(g *authz.Grant, sentTo []string, status *api.LinkStatus) map[[32]byte]string {
	isPersonalLink := g.Given != [32]byte{} // Given is the hash of its only recipient
	addressOf := map[[32]byte]string{}
	for _, address := range sentTo {
		hash := authz.RecipientHash(g.ID, authz.Address(address))
		addressOf[hash] = address
		switch {
		case isPersonalLink && g.Given != hash: // this recipient has a different link
		case len(g.Recipients) > 0 && !slices.Contains(g.Recipients, hash):
			status.Former = append(status.Former, address)
		default:
			status.To = append(status.To, address)
		}
	}
	return addressOf
}

// addressesOf returns the recipients of a message, except for those that were erased.
func addressesOf(tx authz.Reader, sent authz.SentMessage) (addresses []string, err error) {
	for _, id := range sent.To {
		var person auditlog.PersonRecord
		found, err := records.Get(tx, auditlog.PersonKey(id), &person)
		if err != nil {
			return nil, err
		}
		if found {
			addresses = append(addresses, person.Address)
		}
	}
	return addresses, nil
}

// describeFile describes one file of a link, with its access counts.
func describeFile(
	tx *replication.Tx, g *authz.Grant, f authz.GrantFile, addressOf map[[32]byte]string,
) (api.LinkFile, error) {
	uses, err := authz.LoadUses(tx, g.ID, f.File)
	if err != nil {
		return api.LinkFile{}, err
	}
	file := api.LinkFile{
		File:    string(f.File),
		Name:    f.Name,
		Pinned:  linkstate.IsPinned(f),
		Revoked: linkstate.IsRemoved(f),
		Folder:  linkstate.IsFolder(f),
		Taken:   int(authz.DownloadsUsed(tx, g.ID, f.File)),
		Uses:    []api.LinkUse{},
	}

	// Opened counts presses of the download button, Downloads the completed downloads after one, and Fetched those
	// without one, such as by a link scanner.
	for _, u := range uses.By {
		use := api.LinkUse{
			Visitor:    addressOf[u.Recipient],
			Through:    u.Through,
			Opened:     int(u.Opened),
			OpenedAt:   u.OpenedLast,
			Downloaded: int(u.Downloads),
			Fetched:    int(u.Fetched),
			Viewed:     int(u.Viewed),
			ViewedAt:   u.ViewedLast,
			AttachedAt: u.AttachedLast,
		}
		if !u.ViewedLast.IsZero() {
			use.Viewed = max(use.Viewed, 1)
		}
		if u.Recipient == authz.RecipientHash(g.ID, g.Sender) {
			use.Visitor = string(g.Sender)
		}
		if !u.DownloadLast.IsZero() {
			use.At = &u.DownloadLast
		}
		if u.Fetched > 0 {
			use.FetchedAt = &u.FetchedLast
		}
		file.Uses = append(file.Uses, use)
	}
	return file, nil
}

// maxSenderScan limits the grants that SentFrom reads per file, to keep file listings cheap.
const maxSenderScan = 50

// SentFrom returns the sorted addresses that a file was sent from.
func SentFrom(tx *replication.Tx, id authz.FileID) (senders []string, err error) {
	seen := 0
	for g, err := range authz.GrantsOfFile(tx, id) {
		if err != nil {
			return nil, err
		}
		if from := string(g.Sender); !g.Archived && !slices.Contains(senders, from) {
			senders = append(senders, from)
		}
		seen++
		if seen == maxSenderScan {
			break
		}
	}
	slices.Sort(senders)
	return senders, nil
}
