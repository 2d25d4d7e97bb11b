package links

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file creates links. The content is uploaded first. One transaction then records the files, the message that they
// were sent with (an authz.SentMessage), and a grant for each link. A grant lists the files that its link may serve, each
// with the root (content hash) of the version that was sent.

// A Sharing describes the files and link options of one message or one direct share.
type Sharing struct {
	SentMessage  authz.SentMessage // the sent-message record to create
	Files        []File
	Mode         authz.Mode
	Terms        Terms
	To           *auditlog.Recipients // nil if no recipients are named
	Author       *auditlog.Recipients // for incoming mail; nil: the sender. Further ones are the Addressees.
	Message      *SentMessage
	archived     *blobs.Archived // for a message from an existing mailbox
	SessionCheck operator.SessionCheck
	// InTransaction, if set, runs before the first grant is stored, and can abort the transaction.
	InTransaction func(*replication.Tx, authz.GrantID) error
}

// A File is a file to share: either newly uploaded content with a name, or an existing entry of the drive.
type File struct {
	Name string // optional for an existing entry
	blobs.PlacedContent
	ExistingID   authz.FileID // set for an existing entry
	ExistingRoot cid.Cid      // selects one of its versions; undefined: the newest

	PassedOnFrom authz.SentMessageID // see authz.GrantFile
}

// Shared is the result of Share: the links to insert into a message.
type Shared struct {
	Issued                // the first link, usually the only one
	All          []Issued // all links, including the first
	IDs          []authz.FileID
	versions     []uint32 // newest version of each file
	Deduplicated []bool   // for each file: the content was already stored, and uses no more quota
}

// Share commits the files, versions, replica records, sent-message record and grants in one transaction. The links are
// valid from that commit on, but nobody has them until Share returns.
func (l *Links) Share(ctx context.Context, s Sharing) (Shared, error) {
	if err := l.prepareSharing(ctx, &s); err != nil {
		return Shared{}, err
	}
	return l.commitSharing(ctx, s)
}

// shareEach is like Share for many messages, which share transactions. It returns the error of each.
func (l *Links) shareEach(ctx context.Context, sharings []Sharing) []error {
	attempts := make([]*shareAttempt, len(sharings))
	rejections := make([]error, len(sharings))
	for i := range sharings {
		rejections[i] = l.prepareSharing(ctx, &sharings[i])
		if rejections[i] == nil {
			attempts[i], rejections[i] = l.newShareAttempt(sharings[i])
		}
	}

	errs := l.Cluster.Ledger.UpdateEach(ctx, len(sharings), func(tx *replication.Tx, i int) error {
		if rejections[i] != nil {
			return rejections[i]
		}
		return l.recordShare(tx, attempts[i])
	})
	for i, err := range errs {
		switch {
		case err == nil:
			l.finishShare(attempts[i])
		case blobs.IsOutdated(err) && rejections[i] == nil:
			_, errs[i] = l.commitSharing(ctx, sharings[i])
		default:
			errs[i] = blobs.QuotaError(err)
		}
	}
	return errs
}

var errNeedsOneFolder = errhint.Add(errkind.Invalidf("recipients can add files only through a link to one folder"),
	"let them reply with files instead")

// prepareSharing completes the terms and recipients of s, and waits for the scanners.
func (l *Links) prepareSharing(ctx context.Context, s *Sharing) (err error) {
	if s.Terms.uploadsToFolder && len(s.Files) != 1 {
		return errNeedsOneFolder
	}
	if err := l.limitToColleagues(s); err != nil {
		return err
	}
	if err := s.Terms.prepare(ctx, l, s.SentMessage); err != nil {
		return err
	}
	if s.Terms.pageNote != "" {
		s.SentMessage.PageNote, err = l.sealPageNote(s.SentMessage.ID, s.Terms.pageNote)
		if err != nil {
			return err
		}
	}
	if s.To == nil && len(s.Terms.To) > 0 {
		s.To, err = l.AuditLog.Recipients(operator.AddressStrings(s.Terms.To))
		if err != nil {
			return err
		}
	}

	for i, f := range s.Files {
		if f.ExistingID == "" && !f.Content.Root.Defined() {
			return errkind.Invalidf("the ID of a file is empty")
		}
		if err := l.Blobs.AwaitScan(ctx, s.SentMessage, i+1, s.Files[i].Name, &s.Files[i].PlacedContent); err != nil {
			return err
		}
	}
	return l.checkNewLink(ctx, s)
}

// commitSharing retries if, before the commit, the keys are rotated or a node may have dropped its replica of an upload.
func (l *Links) commitSharing(ctx context.Context, s Sharing) (Shared, error) {
	var uploads []*blobs.PlacedContent
	for i := range s.Files {
		if s.Files[i].ExistingID == "" {
			uploads = append(uploads, &s.Files[i].PlacedContent)
		}
	}
	if s.Message != nil {
		uploads = append(uploads, &s.Message.PlacedContent)
	}

	var attempt *shareAttempt
	commit := func() (err error) {
		attempt, err = l.newShareAttempt(s)
		if err != nil {
			return err
		}
		return l.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error { return l.recordShare(tx, attempt) })
	}
	err := l.Blobs.RetryIfHoldExpired(ctx, func() error { return l.Cluster.WithCurrentKeys(commit) }, uploads...)
	if err != nil {
		return Shared{}, blobs.QuotaError(err)
	}
	return l.finishShare(attempt), nil
}

// A shareAttempt holds the tokens and IDs for a Sharing, which are generated outside the transaction because that may
// be retried. It is valid until the keys are rotated.
type shareAttempt struct {
	Sharing
	signingEpoch uint32
	grants       []authz.Grant
	newIDs       []authz.FileID

	result       Shared
	roots, names []string // for the URLs
}

func (l *Links) newShareAttempt(s Sharing) (*shareAttempt, error) {
	s, err := l.rewrapUploads(s)
	if err != nil {
		return nil, err
	}
	key, epoch, err := l.Cluster.Keys.SigningKey()
	if err != nil {
		return nil, err
	}
	grants, links, err := s.Terms.grants(s.SentMessage, authz.Signer{ID: authz.KeyID(epoch), Key: key}, l.Cluster.Clock())
	if err != nil {
		return nil, err
	}
	newIDs := make([]authz.FileID, len(s.Files))
	for i := range newIDs {
		newIDs[i] = filerecords.NewFileID()
	}
	return &shareAttempt{
		Sharing:      s,
		signingEpoch: epoch,
		grants:       grants,
		newIDs:       newIDs,
		roots:        make([]string, len(s.Files)),
		names:        make([]string, len(s.Files)),
		result: Shared{
			All:          links,
			IDs:          make([]authz.FileID, len(s.Files)),
			versions:     make([]uint32, len(s.Files)),
			Deduplicated: make([]bool, len(s.Files)),
		},
	}, nil
}

// recordShare writes all records of an attempt.
func (l *Links) recordShare(tx *replication.Tx, s *shareAttempt) error {
	if err := s.SessionCheck.Check(tx); err != nil {
		return err
	}
	if _, undone := tx.Get(undoneKey(s.SentMessage.ID)); undone {
		return fmt.Errorf("sent message %s: %w", s.SentMessage.ID, ErrUndone)
	}
	if err := keyring.CheckEpoch(tx, keyring.Signing, s.signingEpoch); err != nil {
		return err
	}

	// The account may have been merged while the files were uploaded.
	s.SentMessage.Account = drivetree.CurrentAccount(tx, s.SentMessage.Account)

	// Store the uploaded files, and build the grant's entry for each file or folder.
	var files []authz.GrantFile
	usesQuota := s.Message != nil
	for i, f := range s.Files {
		id := f.ExistingID
		if id == "" {
			s.result.Deduplicated[i] = filerecords.Stores(tx, s.SentMessage.Account, f.Content.Root)
			usesQuota = usesQuota || !s.result.Deduplicated[i]
			f.Content.FromOutside = f.Content.FromOutside || s.Author != nil
			var err error
			id, err = l.attach(tx, s.newIDs[i], s.SentMessage, f)
			if err != nil {
				return err
			}
		}

		entry, err := s.grantEntry(tx, id, f.ExistingID != "")
		if err == nil && f.ExistingRoot.Defined() {
			err = entry.pin(tx, f)
			entry.file.Chosen = s.Terms.ForwardedBy != "" // as another message, it would stop edits from reaching the first
		}
		if linkstate.IsFolder(entry.file) {
			entry.file.PassedOnFrom = f.PassedOnFrom
		} else if err == nil && s.archived == nil {
			entry.file, err = filerecords.NewLink(tx, entry.file, s.record())
		}
		if err != nil {
			return err
		}
		if f.ExistingID != "" && !f.ExistingRoot.Defined() {
			entry.file.Name = cmp.Or(f.Name, entry.file.Name)
			entry.file.Name = distinctName(entry.file, files)
		}
		s.result.IDs[i] = id
		s.result.versions[i] = entry.version
		s.roots[i] = entry.root.String()
		s.names[i] = entry.file.Name
		files = append(files, entry.file)
	}

	if s.Message != nil || s.archived != nil {
		if err := l.recordMessage(tx, &s.Sharing, files); err != nil {
			return err
		}
	}
	if usesQuota {
		if err := blobs.EnforceQuota(tx, s.SentMessage.Account); err != nil {
			return err
		}
	}
	if s.InTransaction != nil {
		if err := s.InTransaction(tx, s.grants[0].ID); err != nil {
			return err
		}
	}
	return s.issueGrants(tx, s.grants, files)
}

// distinctName numbers a file's name if another file of its link has the same name and content. The two would otherwise
// have the same URL, which opens only the first.
func distinctName(f authz.GrantFile, others []authz.GrantFile) string {
	for n := 1; ; n++ {
		name := filename.Numbered(f.Name, n)
		hasSameURL := func(other authz.GrantFile) bool {
			return other.File != f.File && other.Name == name && bytes.Equal(other.Root, f.Root)
		}
		if !slices.ContainsFunc(others, hasSameURL) {
			return name
		}
	}
}

// finishShare audits a committed attempt, and returns its links.
func (l *Links) finishShare(s *shareAttempt) Shared {
	links := s.result.All
	for i := range links {
		links[i].setURLs(l, s.roots, s.names)
		if s.Terms.fileRequest {
			links[i].Files[0] = linktypes.UploadURL(l.Origin(), links[i].Token)
		}
	}
	s.result.Issued = links[0]

	// The uploaded bytes are now part of the account's recorded usage.
	for _, f := range s.Files {
		l.Blobs.CountUnrecorded(s.SentMessage.Account, -f.Content.Size)
	}
	if s.Message != nil {
		l.Blobs.CountUnrecorded(s.SentMessage.Account, -s.Message.Content.Size)
	}
	l.auditShared(s.Sharing, s.result)
	return s.result
}

// rewrapUploads returns a copy of s in which the keys of all uploads are encrypted with the current generation (epoch)
// of the organisation's content key.
func (l *Links) rewrapUploads(s Sharing) (Sharing, error) {
	s.Files = slices.Clone(s.Files)
	for i := range s.Files {
		if s.Files[i].ExistingID != "" {
			continue
		}
		if err := l.Blobs.Rewrap(&s.Files[i].PlacedContent); err != nil {
			return s, err
		}
	}
	if s.Message != nil {
		message := *s.Message
		if err := l.Blobs.Rewrap(&message.PlacedContent); err != nil {
			return s, err
		}
		s.Message = &message
	}
	return s, nil
}

// A grantedEntry is a file or folder as a new grant lists it.
type grantedEntry struct {
	file    authz.GrantFile
	root    cid.Cid // for the URL
	version uint32  // 0 for a folder
}

// pin makes the entry refer to the version and the name that f had as an attachment.
func (e *grantedEntry) pin(tx authz.Reader, f File) error {
	_, v, err := filerecords.WithRoot(tx, f.ExistingID, f.ExistingRoot)
	e.root = f.ExistingRoot
	e.file = authz.GrantFile{File: f.ExistingID, Name: f.Name, Root: e.root.Bytes(), Mode: authz.Pinned, Size: v.Size}
	return err
}

// grantEntry checks that the sender may share a file or folder, and describes it. fromDrive is true if the sender
// chose an existing entry instead of uploading one.
func (s *Sharing) grantEntry(tx *replication.Tx, id authz.FileID, fromDrive bool) (grantedEntry, error) {
	file, newest, err := filerecords.Newest(tx, id)
	if errors.Is(err, filerecords.ErrNoFile) && fromDrive {
		folder, err := s.grantFolder(tx, id)
		return grantedEntry{file: folder, root: FolderRoot(id)}, err
	}
	if err != nil {
		return grantedEntry{}, err
	}

	if s.Terms.fileRequest {
		return grantedEntry{}, errkind.Invalidf("a file request needs a folder, not a file")
	}
	if s.Terms.uploadsToFolder {
		return grantedEntry{}, errNeedsOneFolder
	}
	limit := drivetree.LimitOf(tx, s.SentMessage.Account, file.Resource())
	if limit.Apply(drivetree.Read) == 0 && s.Terms.ForwardedBy == "" {
		return grantedEntry{}, fmt.Errorf("file %s: %w", id, cmp.Or(limit.Check(), filerecords.ErrNoFile))
	}
	// It must be in one of the sender's shared folders, unless the link that is being passed on serves it.
	if file.Account != s.SentMessage.Account && s.Terms.ForwardedBy == "" {
		if drivetree.RightOf(tx, s.SentMessage.Account, file.Account) == 0 {
			if right, _ := drivetree.SharedFileRight(tx, s.SentMessage.Account, id); right > 0 {
				return grantedEntry{}, errhint.As(errors.New("only the file's owner can create a link to it"), api.ErrForbidden)
			}
			return grantedEntry{}, fmt.Errorf("file %s: %w", id, filerecords.ErrNoFile)
		}
	}
	// Clients upload local files to Attachments before they mail them, and identical ones become one file there.
	isAttachment := file.Container == filerecords.Attachments && s.record().IsForPeople() || s.Terms.forMessage
	granted := authz.GrantFile{
		File:   id,
		Name:   file.Name,
		Root:   newest.Root.Bytes(),
		Mode:   s.Mode,
		Size:   newest.Size,
		Chosen: fromDrive && !isAttachment,
		Newest: s.Terms.followNewest,
	}
	return grantedEntry{file: granted, root: newest.Root, version: file.Newest}, nil
}

// record returns the sent-message record with its recipients and author.
func (s *Sharing) record() authz.SentMessage {
	sent := s.SentMessage
	if s.To != nil {
		sent.To = s.To.IDs()
	}
	if authors := s.Author.IDs(); len(authors) > 0 {
		sent.By, sent.Addressees = authors[0], authors[1:]
	}
	return sent
}

// issueGrants stores the sent-message record with its recipients and author, and the grants for the given files.
func (s *Sharing) issueGrants(tx *replication.Tx, grants []authz.Grant, files []authz.GrantFile) error {
	grants = slices.Clone(grants)
	for i := range grants {
		grants[i].Files = files
	}

	s.To.Record(tx)
	s.Author.Record(tx)
	sent := s.record()
	if err := authz.IssueGrants(tx, sent, grants...); err != nil {
		return err
	}

	var limited []authz.GrantFile
	for i, f := range s.Files {
		if !MayLinkOutsiders(tx, sent.Account, f.ExistingID) {
			limited = append(limited, files[i])
		}
	}
	for _, g := range grants {
		if err := checkPermitted(tx, g.ID, limited...); err != nil {
			return err
		}
	}
	return nil
}

// attach adds uploaded content to the account's attachments container.
func (l *Links) attach(tx *replication.Tx, newID authz.FileID, sent authz.SentMessage, f File) (authz.FileID, error) {
	if err := keyring.CheckEpoch(tx, keyring.Content, f.Content.Epoch()); err != nil {
		return "", err
	}
	id, err := filerecords.Attach(tx, newID, sent, f.Name, f.Content)
	if err != nil {
		return "", err
	}
	return id, l.Blobs.Replicas.Record(tx, f.Placed)
}

// ErrUndone means that Undo was called for the message before Share committed.
var ErrUndone = errkind.Invalidf("the message was cancelled")

// Undo reverts Share for a message that was not sent. It keeps files that existed before or that another grant refers
// to. It is idempotent.
//
// A Share with an unknown outcome may still be on its way into the Raft log, where no read can see it. If Undo finds no
// record, it therefore writes a tombstone that makes that Share fail.
func (l *Links) Undo(ctx context.Context, id authz.SentMessageID) error {
	// A message can have more grants than one transaction can remove, so remove the excess in batches first.
	err := paging.UpdateUntilDone(ctx, l.Cluster.Ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		return authz.TrimGrants(tx, id)
	})
	if err != nil {
		return err
	}

	now := l.Cluster.Now()
	return l.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		s, err := authz.LoadSentMessage(tx, id)
		if errors.Is(err, authz.ErrNotFound) {
			records.Put(tx, undoneKey(id), UndoneRecord{At: now})
			return nil
		}
		if err != nil {
			return err
		}

		if err := blobs.DropMessage(tx, blobs.MessageKey(s.Account, id)); err != nil {
			return err
		}
		orphans, err := authz.Undo(tx, id)
		if err != nil {
			return err
		}

		for _, file := range orphans {
			if err := l.removeUnsentAttachment(tx, file); err != nil {
				return err
			}
		}
		return nil
	})
}

// removeUnsentAttachment removes a file that has no links left, if a message created it and it is unmodified.
func (l *Links) removeUnsentAttachment(tx *replication.Tx, id authz.FileID) error {
	f, _, err := filerecords.Newest(tx, id)
	if errors.Is(err, filerecords.ErrNoFile) {
		return nil
	}
	if err != nil {
		return err
	}
	// Newest is the number of the newest version, so it is 1 for an unmodified file.
	if f.SentMessage == "" || f.Newest != 1 || f.Container != filerecords.Attachments {
		return nil
	}

	roots, err := filerecords.Remove(tx, id)
	if err != nil {
		return err
	}
	for _, root := range roots {
		if err := l.Blobs.Replicas.Forget(tx, root); err != nil {
			return err
		}
	}
	return nil
}

// UndonePrefix, followed by the ID of a sent message, is the key of an UndoneRecord.
var UndonePrefix = []byte("nu")

// An UndoneRecord is a tombstone that stops a delayed Share from committing.
type UndoneRecord struct {
	At time.Time `cbor:"1,keyasint"`
	replication.Unknown
}

func undoneKey(id authz.SentMessageID) []byte { return append(slices.Clone(UndonePrefix), id...) }
