package links

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"mime"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// This file lists, stores and replaces the files that users share by link. Requests can name a file by its ID or by one
// of its links. A grant is the record behind a link, and a root is the hash of a version's content.
//
// Several messages can refer to the same file. A change that names a link normally affects only that link's recipients.
// With Everywhere, it affects every message in which the same content was sent.

// Files lists one page of the files in an account's Attachments folder, with the account's storage usage.
func (a Admin) Files(ctx context.Context, r apitypes.FilesRequest) (apitypes.FilesResponse, error) {
	account, err := a.ActingFor(ctx, r.Account, authz.List, authz.Attachments)
	if errors.Is(err, operator.ErrNoAccount) && a.IsSharedFolder(r.Account) {
		err = errhint.Add(fmt.Errorf("%s is a shared folder, not an account", r.Account),
			`list it with "valise files --folder ID"`)
	}
	if err != nil {
		return apitypes.FilesResponse{}, err
	}
	from, err := hex.DecodeString(r.After)
	if err != nil {
		return apitypes.FilesResponse{}, fmt.Errorf("after: %w", err)
	}

	resp := apitypes.FilesResponse{Files: []apitypes.FileStatus{}}
	err = a.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		files, next, err := drive.Page(tx, account, drive.Attachments, from, cmp.Or(r.Limit, math.MaxInt))
		resp.Next = hex.EncodeToString(next)
		if err != nil {
			return err
		}
		for _, f := range files {
			status := apitypes.FileStatus{
				File:    string(f.ID),
				Name:    f.Name,
				Version: f.Newest,
				Created: f.Created,
				Changed: f.Changed,
			}
			// From asks for the addresses from which each file was sent.
			if r.From {
				status.From, err = sentFrom(tx, f.ID)
				if err != nil {
					return err
				}
			}
			resp.Files = append(resp.Files, status)
		}
		resp.Space, err = SpaceOf(tx, account)
		return err
	})
	return resp, err
}

// resolveFile returns the file that text refers to, either as an id or as a link.
func (a Admin) resolveFile(ctx context.Context, text string) (authz.FileID, error) {
	id, _, err := a.fileAndLink(ctx, text)
	return id, err
}

// A changeTarget is a file to replace or delete, and where else its content was sent.
type changeTarget struct {
	file             authz.FileID
	otherSendCount   int            // number of other messages and shares with the same content
	sameContentFiles []authz.FileID // the other files that those refer to
}

// fileToChange is like resolveFile, for a file of the account that is about to be replaced or deleted. If text is a
// link and everywhere is false, it first splits off a file that only the link's recipients use.
func (a Admin) fileToChange(
	ctx context.Context, account authz.AccountID, text string, everywhere bool,
) (target changeTarget, err error) {
	id, grantID, err := a.fileAndLink(ctx, text)
	target.file = id
	if err != nil || grantID == (authz.GrantID{}) {
		return target, err
	}

	err = a.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, grantID)
		if err != nil {
			return err
		}
		if g.Account != account {
			return fmt.Errorf("file %s: %w", id, drive.ErrNoFile)
		}
		if everywhere {
			usage, err := a.Core.usageOf(tx, grantID, id)
			target.otherSendCount = usage.otherSendCount
			return err
		}
		if f, _, err := drive.NewestIncludingTrash(tx, id); err == nil && f.Account != account {
			return fmt.Errorf("file %s: %w", id, drive.ErrNoFile) // it is in a shared folder, and must not be split
		}
		return nil
	})
	if err != nil {
		return target, err
	}

	if !everywhere {
		target.file, target.otherSendCount, err = a.Core.splitFile(ctx, grantID, id)
		if err != nil {
			return target, err
		}
	}
	// Find the other files that have the same content.
	err = a.Core.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		var sendCount int
		target.sameContentFiles, sendCount, err = a.Core.filesWithSameContent(tx, grantID, target.file)
		if everywhere {
			sendCount += target.otherSendCount
		}
		target.otherSendCount = max(target.otherSendCount, sendCount)
		if target.file != id && !slices.Contains(target.sameContentFiles, id) {
			// Include the original file, which its owner keeps or has sent again.
			target.sameContentFiles = append(target.sameContentFiles, id)
		}
		return err
	})
	return target, err
}

// fileAndLink is like resolveFile, but also returns the grant's id if text is a link.
func (a Admin) fileAndLink(ctx context.Context, text string) (id authz.FileID, grantID authz.GrantID, err error) {
	if !strings.Contains(text, "/") {
		return authz.FileID(text), grantID, nil
	}

	token, err := operator.TokenOf(text)
	if err != nil {
		return "", grantID, err
	}
	claims, err := authz.VerifySignature(token, a.Core.Cluster.SigningKeys)
	if err != nil {
		return "", grantID, errhint.Add(fmt.Errorf("link: %w", err),
			"copy the whole link exactly as it appears in the message")
	}

	err = a.Core.Cluster.ViewFresh(ctx, authz.ErrNotFound, func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, claims.Grant)
		if err != nil {
			return err
		}
		for _, f := range g.Files {
			// If the grant has several files, the link names one by its root, after "/a/".
			root, err := cid.Cast(f.Root)
			if err == nil && (len(g.Files) == 1 || strings.Contains(textinput.Link(text), "/a/"+root.String()+"/")) {
				id = f.File
				return nil
			}
		}
		return errhint.Add(errors.New("the link has several files"),
			`use the link of a single file, from the page that this link opens, or a file id from "valise files"`)
	})
	return id, claims.Grant, err
}

// Put stores content as a new file and creates links to it. If r.Replace is set, it stores content as a new version of
// that file instead.
func (a Admin) Put(ctx context.Context, r apitypes.PutRequest, content io.Reader) (apitypes.PutDone, error) {
	account, err := a.ActingFor(ctx, r.Account, authz.Put, authz.Attachments)
	if err != nil {
		return apitypes.PutDone{}, err
	}

	mediaType := mime.TypeByExtension(filepath.Ext(r.Name))
	if r.Replace != "" {
		return a.putVersion(ctx, account, r, mediaType, content)
	}
	return a.putNewFile(ctx, account, r, mediaType, content)
}

// putVersion replaces the file r.Replace and, with r.Everywhere, the other files in which its content was sent.
func (a Admin) putVersion(
	ctx context.Context, account authz.AccountID, r apitypes.PutRequest, mediaType string, content io.Reader,
) (apitypes.PutDone, error) {
	target, err := a.fileToChange(ctx, account, r.Replace, r.Everywhere)
	id := target.file
	if err != nil {
		return apitypes.PutDone{}, records.WithHint(a.withNoFileHint(err, r.Account, id))
	}
	a, err = a.withCondition(ctx, id, r.If) // checked before reading the content
	if err != nil {
		return apitypes.PutDone{}, err
	}

	f, uploaded, err := a.Core.Replace(ctx, account, id, mediaType, content, a.Session)
	if err != nil {
		return apitypes.PutDone{}, a.Core.PutError(a.withNoFileHint(err, r.Account, id))
	}
	done := apitypes.PutDone{
		File:    string(f.ID),
		Version: f.Newest,
		CID:     uploaded.Content.Root.String(),
		Size:    uploaded.Content.Size,
		Others:  target.otherSendCount,
	}
	if r.Everywhere {
		for _, other := range target.sameContentFiles {
			_, _, err := a.Core.newVersion(ctx, account, other, uploaded, a.Session)
			if err != nil && !errors.Is(err, drive.ErrNoFile) {
				return apitypes.PutDone{}, a.Core.PutError(err)
			}
		}
	}
	// AsSent tells the caller whether a link still serves an older version.
	done.AsSent, err = a.Core.servesOlderVersion(f.ID, uploaded.Content.Root)
	return done, err
}

// putNewFile stores a new file, and creates links to it with the options in r.Terms. The links get a sent-message
// record (authz.Sending), although no mail is sent.
func (a Admin) putNewFile(
	ctx context.Context, account authz.AccountID, r apitypes.PutRequest, mediaType string, content io.Reader,
) (apitypes.PutDone, error) {
	from, err := a.FirstAddress(account, r.Account)
	if err != nil {
		return apitypes.PutDone{}, err
	}
	terms, mode, err := a.Core.parseTerms(r.Terms)
	if err != nil {
		return apitypes.PutDone{}, err
	}
	// Reject unusable options before reading the content.
	err = terms.prepare(ctx, a.Core, authz.Sending{Account: account, From: from, Created: a.Core.Cluster.Now()})
	if err != nil {
		return apitypes.PutDone{}, err
	}

	uploaded, err := a.Core.Blobs.Upload(ctx, account, mediaType, content)
	if err != nil {
		return apitypes.PutDone{}, a.Core.PutError(err)
	}

	links, err := a.Core.Share(ctx, Sharing{
		Mode: mode, Terms: terms, sessionCheck: a.Session,
		Sending: authz.Sending{
			ID:      authz.SendingID(authz.NewID()),
			Account: account,
			From:    from,
			Created: a.Core.Cluster.Now(),
		},
		Files: []File{{Name: authz.CleanName(r.Name), PlacedContent: uploaded}},
	})
	if err != nil {
		return apitypes.PutDone{}, records.WithHint(err)
	}
	return apitypes.PutDone{
		File:    string(links.IDs[0]),
		Version: links.versions[0],
		CID:     uploaded.Content.Root.String(),
		Size:    uploaded.Content.Size,
		Link:    links.Files[0],
		Links:   links.apiLinks(),
	}, nil
}

// withNoFileHint adds a hint to drive.ErrNoFile. For an operator, it points out if the file is in a shared folder or
// belongs to the address's previous owner.
func (a Admin) withNoFileHint(err error, account string, file authz.FileID) error {
	if !errors.Is(err, drive.ErrNoFile) {
		return err
	}

	hint := `"valise files" lists the files of an account or a shared folder with their ids; ` +
		`for a deleted file, run "valise receipt"`
	_ = a.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		f, _, err := drive.Newest(tx, file)
		if err != nil || a.By != "" { // users must not learn about the address's previous owner
			return err
		}
		if folder, err := drivetree.LoadShared(tx, f.Account); err == nil {
			hint = fmt.Sprintf(`the file is in the shared folder %q, where its members can change it; `+
				`"valise delete --folder %s" deletes it`,
				folder.Name, folder.Drive)
			return nil
		}

		owner, err := authz.LoadAccount(tx, f.Account)
		address, parseErr := authz.ParseTypedAddress(account)
		if err == nil && parseErr == nil && slices.Contains(owner.Former, address) {
			hint = fmt.Sprintf("the file belongs to the previous owner of that address: use --account %s", f.Account)
		}
		return err
	})
	return errhint.Add(err, hint)
}

// withCondition returns a copy of the Admin whose transactions fail unless the file meets the condition. It does so by
// extending the session check, which every transaction runs. It also checks the condition immediately.
func (a Admin) withCondition(ctx context.Context, id authz.FileID, c *apitypes.Condition) (Admin, error) {
	if c == nil {
		return a, nil
	}

	prevCheck := a.Session
	a.Session = func(tx authz.Reader) error {
		if err := prevCheck.Check(tx); err != nil {
			return err
		}
		_, newest, err := drive.Newest(tx, id)
		if err == nil && !c.Allows(newest.Root.String()) {
			err = errhint.Add(fmt.Errorf("%w: its newest version is %s", apitypes.ErrChanged, newest.Root),
				"download the file again, and reapply your change")
		}
		return err
	}

	err := a.Core.Cluster.ViewFresh(ctx, apitypes.ErrChanged, func(tx *replication.Tx) error {
		return a.Session.Check(tx)
	})
	return a, err
}

// PutError rewrites an upload error for the operator. The individual nodes' errors are already in the log.
func (l *Links) PutError(err error) error {
	if !errors.Is(err, copies.ErrNotDurable) {
		return records.WithHint(err)
	}

	reason := "other nodes did not store them in time"
	var unreachable []string
	for _, m := range l.Cluster.Members.All() {
		storesReplicas := m.EffectiveWeight() != cluster.NoShare
		if storesReplicas && l.Cluster.IsUnreachable(m.ID) {
			unreachable = append(unreachable, l.Cluster.Members.Label(m.ID))
		}
	}
	switch len(unreachable) {
	case 0:
	case 1:
		reason = unreachable[0] + " is unreachable"
	default:
		last := len(unreachable) - 1
		reason = strings.Join(unreachable[:last], ", ") + " and " + unreachable[last] + " are unreachable"
	}

	lostNodeHint := `If a node is permanently lost, remove it with "valise cluster remove --force NODE"`
	if !l.quorumReachable() {
		lostNodeHint = records.RecoverHint
	}
	text := fmt.Sprintf("too few replicas could be written: %s; nothing was stored", reason)
	return errhint.Add(&errhint.Summary{Text: text, Err: err},
		`run the command again when more nodes are up: "valise status" shows which are missing, `+
			`and this node's log has their errors. `+lostNodeHint)
}

// quorumReachable reports whether a majority of the voters is reachable now. The ledger's own status lags behind.
func (l *Links) quorumReachable() bool {
	voters, reached := 0, 0
	for _, s := range l.Cluster.Ledger.Status().Servers {
		if !s.Voter {
			continue
		}
		voters++
		if s.ID == l.Cluster.Identity.ID || l.Cluster.Reaches(s.ID) {
			reached++
		}
	}
	return 2*reached > voters
}

// FilesOf lists the files in an account's Attachments folder, by name.
func (l *Links) FilesOf(account string) ([]drive.File, error) {
	var files []drive.File
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for f, err := range drive.List(tx, authz.AccountID(account), drive.Attachments) {
			if err != nil {
				return err
			}
			files = append(files, f)
		}
		return nil
	})
	return files, err
}

// SpaceOf returns an account's storage usage and quota.
func SpaceOf(tx *replication.Tx, id authz.AccountID) (s apitypes.Space, err error) {
	s.Stored = drive.Space(tx, id)
	s.Quota, err = blobs.QuotaOf(tx, id)
	return s, err
}

// IsOwnLink reports whether a URL points to this cluster's files server, or to a partner's, and has a token that the
// cluster signed. The link need not still be active.
func (l *Links) IsOwnLink(link string) bool {
	u, err := url.Parse(link)
	origins, _ := l.Cluster.PublicNames()
	sameHost := func(origin *url.URL) bool { return strings.EqualFold(u.Host, origin.Host) }
	if err != nil || !slices.ContainsFunc(append(origins, l.Origin()), sameHost) && !l.isAtPartner(link) {
		return false
	}

	token, err := operator.TokenOf(link)
	if err != nil {
		return false
	}
	_, err = authz.VerifySignature(token, l.Cluster.SigningKeys)
	return err == nil
}
