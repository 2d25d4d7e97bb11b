package authz

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// This file issues, lists and deletes grants. A grant is the record behind a link: it allows the link's holder to read
// certain files. The grants of one sent message, or of one act of sharing, belong to a SentMessage record. Grants are
// indexed by account, by SentMessage and by file.

// RecipientHash identifies a recipient within a grant: SHA-256(grant ID ‖ address). The ID acts as a salt, so the
// same recipient has different hashes in different grants.
func RecipientHash(id GrantID, a Address) [32]byte {
	return sha256.Sum256(append(id[:], a...))
}

// Names reports whether the grant was issued to address a, with or without required verification.
func (g Grant) Names(a Address) bool {
	hash := RecipientHash(g.ID, a)
	// Given is the recipient that the link was made for; Recipients are those who may verify their address.
	return g.Given == hash || slices.Contains(g.Recipients, hash)
}

// LoadGrant returns a grant, or ErrNotFound.
func LoadGrant(r Reader, id GrantID) (Grant, error) {
	data, ok := r.Get(GrantKey(id))
	if !ok {
		return Grant{}, fmt.Errorf("grant %s: %w", id, ErrNotFound)
	}
	return DecodeGrant(data)
}

// DecodeGrant decodes a grant record, for callers that watch GrantKey.
func DecodeGrant(data []byte) (Grant, error) {
	var g Grant
	if err := unmarshal(data, &g); err != nil {
		return Grant{}, fmt.Errorf("read grant: %w", err)
	}

	g.Created = utc(g.Created)
	g.Expires = utc(g.Expires)
	g.SignedExpiry = utc(g.SignedExpiry)
	g.RevokedAt = utc(g.RevokedAt)
	for i := range g.Files {
		f := &g.Files[i]
		f.RevokedAt = utc(f.RevokedAt)
		f.Withdrawn = utc(f.Withdrawn)
	}
	return g, nil
}

// LoadSentMessage returns a sent-message record, or ErrNotFound.
func LoadSentMessage(r Reader, id SentMessageID) (SentMessage, error) {
	var s SentMessage
	if err := load(r, idKey(sentMessagePrefix, id), &s, "sent message "+string(id)); err != nil {
		return SentMessage{}, err
	}
	s.Created = utc(s.Created)
	return s, nil
}

// IssueGrants stores a SentMessage and its grants, which become valid when the transaction commits.
// It sets each grant's Account and SentMessage from s, defaults its Sender and Created to those of s, and cleans its file
// names.
//
// It returns ErrNotYours if the sender address is not the account's, ErrDisabled if the account is not active,
// ErrExists for a duplicate ID, and ErrInvalid for a grant without a file, a token hash or an ID.
func IssueGrants(rw ReadWriter, s SentMessage, grants ...Grant) error {
	if err := checkID("sending", s.ID); err != nil {
		return err
	}
	if _, ok := rw.Get(idKey(sentMessagePrefix, s.ID)); ok {
		return fmt.Errorf("sent message %s: %w", s.ID, ErrExists)
	}

	if err := checkIssuer(rw, s, grants); err != nil {
		return err
	}
	for _, g := range grants {
		if err := issueGrant(rw, s, g); err != nil {
			return fmt.Errorf("grant %s: %w", g.ID, err)
		}
	}
	return save(rw, idKey(sentMessagePrefix, s.ID), &s)
}

// issueGrant completes g from s, validates it, and stores it with its index entries.
// checkIssuer requires an active account, except that files can be passed on for as long as their owner's links work.
func checkIssuer(r Reader, s SentMessage, grants []Grant) error {
	if len(grants) == 1 && grants[0].ForwardedBy != "" {
		return CheckSender(r, &Grant{Account: s.Account, Sender: s.From})
	}
	a, err := LoadAccount(r, s.Account)
	if err != nil {
		return err
	}
	if a.Status != Active {
		return fmt.Errorf("account %s: %w", a.ID, ErrDisabled)
	}
	return checkSenderAddress(r, s.Account, s.From)
}

func issueGrant(rw ReadWriter, s SentMessage, g Grant) error {
	g.Account = s.Account
	g.SentMessage = s.ID
	g.raiseVersion()
	if g.Sender == "" {
		g.Sender = s.From
	}
	if g.Created.IsZero() {
		g.Created = s.Created
	}
	g.Files = slices.Clone(g.Files)
	clean := CleanName
	if g.UploadOnly { // the name is the request's title, and is never part of a path
		clean = cleanTitle
	}
	for i := range g.Files {
		g.Files[i].Name = clean(g.Files[i].Name)
	}

	if err := checkGrant(rw, g); err != nil {
		return err
	}
	if _, ok := rw.Get(GrantKey(g.ID)); ok {
		return ErrExists
	}

	rw.Put(grantByAccountKey(&g), []byte{})
	rw.Put(grantBySentMessageKey(g.SentMessage, g.ID), []byte{})
	for _, f := range g.Files {
		rw.Put(grantByFileKey(f.File, g.ID), []byte{})
	}
	return save(rw, GrantKey(g.ID), &g)
}

func checkGrant(r Reader, g Grant) error {
	switch {
	case g.ID == GrantID{}:
		return errkind.Errorf(ErrInvalid, "the grant has no ID")
	case g.TokenHash == [32]byte{}:
		return errkind.Errorf(ErrInvalid, "the grant has no token hash")
	case len(g.Files) == 0:
		return errkind.Errorf(ErrInvalid, "the grant has no files")
	}
	for _, f := range g.Files {
		if err := checkID("file", f.File); err != nil {
			return err
		}
		knownMode := f.Mode >= Following && f.Mode <= Folder
		if len(f.Root) == 0 || f.Size < 0 || !knownMode {
			return errkind.Errorf(ErrInvalid, "invalid file %s: root of %d bytes, size %d, %v",
				f.File, len(f.Root), f.Size, f.Mode)
		}
	}
	return checkSenderAddress(r, g.Account, g.Sender)
}

// checkSenderAddress checks that an account may issue links from an address. The address must be its own or, if the
// account has no mailboxes left, one of its former addresses.
func checkSenderAddress(r Reader, id AccountID, sender Address) error {
	_, err := MailboxOf(r, id, sender)
	if !errors.Is(err, ErrNotYours) {
		return err
	}

	if hasMailbox(r, id) {
		return err
	}
	if a, loadErr := LoadAccount(r, id); loadErr == nil && slices.Contains(a.Former, sender) {
		return nil
	}
	return err
}

func hasMailbox(r Reader, id AccountID) bool {
	for range mailboxesByAddress(r, id) {
		return true
	}
	return false
}

// ListGrants yields an account's grants, newest first, including revoked and expired ones. Archived grants come
// last. It stops after the first error.
func ListGrants(r Reader, id AccountID) iter.Seq2[Grant, error] {
	return listGrants(r, ownedPrefix(grantByAccountPrefix, id))
}

// OlderGrants resumes ListGrants after the grant with the given ID and creation time. That grant need not exist any
// more.
func OlderGrants(r Reader, account AccountID, id GrantID, created time.Time) iter.Seq2[Grant, error] {
	last := grantByAccountKey(&Grant{ID: id, Account: account, Created: created})
	from := append(last, 0) // the smallest key after last
	to := prefixEnd(ownedPrefix(grantByAccountPrefix, account))
	return grantsBetween(r, from, to)
}

// GrantsOfSentMessage yields the grants of a sent message.
func GrantsOfSentMessage(r Reader, id SentMessageID) iter.Seq2[Grant, error] {
	return listGrants(r, ownedPrefix(grantBySentMessagePrefix, id))
}

// GrantsOfFile yields the grants that include a file.
func GrantsOfFile(r Reader, id FileID) iter.Seq2[Grant, error] {
	return listGrants(r, ownedPrefix(grantByFilePrefix, id))
}

// CountGrantsOfFile returns the number of grants that include a file. It reads only their index.
func CountGrantsOfFile(r Reader, id FileID) (count int) {
	prefix := ownedPrefix(grantByFilePrefix, id)
	for range r.Scan(prefix, prefixEnd(prefix)) {
		count++
	}
	return count
}

// listGrants yields the grants of an index whose keys end in a grant ID.
func listGrants(r Reader, prefix []byte) iter.Seq2[Grant, error] {
	return grantsBetween(r, prefix, prefixEnd(prefix))
}

func grantsBetween(r Reader, from, to []byte) iter.Seq2[Grant, error] {
	return func(yield func(Grant, error) bool) {
		for k := range r.Scan(from, to) {
			idOffset := len(k) - len(GrantID{})
			g, err := LoadGrant(r, GrantID(k[idOffset:]))
			if !yield(g, err) || err != nil {
				return
			}
		}
	}
}

// EraseFile removes every trace of a file from up to limit grants. It deletes a grant that has no other file, and
// revokes one whose other files are all revoked. Links to a deleted grant are denied. EraseFile returns the number of
// grants that it processed; fewer than limit means that none remain.
func EraseFile(rw ReadWriter, id FileID, limit int, at time.Time) (int, error) {
	var grants []Grant
	for g, err := range GrantsOfFile(rw, id) {
		if err != nil {
			return 0, err
		}
		if len(grants) == limit {
			break
		}
		grants = append(grants, g)
	}

	for _, g := range grants {
		if err := eraseSubject(rw, g.SentMessage); err != nil {
			return 0, err
		}
		recordTerms(rw, &g, id)
		otherFiles := slices.DeleteFunc(slices.Clone(g.Files), func(f GrantFile) bool { return f.File == id })
		if len(otherFiles) == 0 {
			removeGrant(rw, &g)
			continue
		}

		rw.Delete(grantByFileKey(id, g.ID))
		removeUses(rw, g.ID, id)
		g.Files = otherFiles
		g.revokeIfNoFileLeft(at, RevokedByDeletion)
		if err := save(rw, GrantKey(g.ID), &g); err != nil {
			return 0, err
		}
	}
	return len(grants), nil
}

func eraseSubject(rw ReadWriter, id SentMessageID) error {
	var s SentMessage
	err := loadIfPresent(rw, idKey(sentMessagePrefix, id), &s, "sent message")
	if err != nil || s.Subject == nil && s.PageNote == nil && s.Names == nil {
		return err
	}
	s.Subject = nil
	s.PageNote = nil
	s.Names = nil
	return save(rw, idKey(sentMessagePrefix, id), &s)
}

// Undo deletes a SentMessage and its grants. It returns those of their files that no other grant refers to; the caller
// decides whether they arrived with this message and should be deleted too. Undo is idempotent.
func Undo(rw ReadWriter, id SentMessageID) ([]FileID, error) {
	grants, err := collect(GrantsOfSentMessage(rw, id))
	if err != nil {
		return nil, err
	}

	// Find the files that only these grants refer to.
	removed := map[GrantID]bool{}
	var files []FileID
	for _, g := range grants {
		removed[g.ID] = true
		for _, f := range g.Files {
			files = append(files, f.File)
		}
	}
	slices.Sort(files)
	files = slices.Compact(files)
	files = slices.DeleteFunc(files, func(f FileID) bool { return isReferenced(rw, f, removed) })

	for _, g := range grants {
		removeGrant(rw, &g)
	}
	rw.Delete(idKey(sentMessagePrefix, id))
	return files, nil
}

// trimBatchSize limits the grants plus granted files that one TrimGrants call deletes, to bound the transaction's size.
const trimBatchSize = 2000

// TrimGrants deletes a batch of a SentMessage's grants, always keeping the first, and reports whether more remain to be
// deleted. Call it before Undo: a message with a separate link for each recipient can have more grants than one
// transaction can delete.
func TrimGrants(rw ReadWriter, id SentMessageID) (more bool, err error) {
	budget := trimBatchSize
	var removed []Grant
	first := true
	for g, err := range GrantsOfSentMessage(rw, id) {
		if err != nil {
			return false, err
		}
		if first {
			first = false
			continue
		}
		budget -= len(g.Files) + 1
		// Delete at least one grant even if it exceeds the budget, so that every call makes progress.
		if budget < 0 && len(removed) > 0 {
			more = true
			break
		}
		removed = append(removed, g)
	}

	for _, g := range removed {
		removeGrant(rw, &g)
	}
	return more, nil
}

// removeGrant deletes a grant, its index entries and its access statistics.
func removeGrant(rw ReadWriter, g *Grant) {
	for _, f := range g.Files {
		rw.Delete(grantByFileKey(f.File, g.ID))
		removeUses(rw, g.ID, f.File)
	}
	removeUploadCounters(rw, g)
	rw.Delete(grantBySentMessageKey(g.SentMessage, g.ID))
	rw.Delete(grantByAccountKey(g))
	rw.Delete(GrantKey(g.ID))
}

// isReferenced reports whether any grant that is not in removed includes the file.
func isReferenced(r Reader, f FileID, removed map[GrantID]bool) bool {
	for grantID := range scan(r, ownedPrefix(grantByFilePrefix, f)) {
		if !removed[GrantID(grantID)] {
			return true
		}
	}
	return false
}

// collect reads a whole sequence, so that the caller can then modify the records in it.
func collect[T any](seq iter.Seq2[T, error]) ([]T, error) {
	var items []T
	for v, err := range seq {
		if err != nil {
			return nil, err
		}
		items = append(items, v)
	}
	return items, nil
}

// take reads up to *remaining elements of a sequence, and subtracts their number from *remaining.
func take[T any](seq iter.Seq2[T, error], remaining *int) ([]T, error) {
	var items []T
	for v, err := range seq {
		if err != nil {
			return nil, err
		}
		if *remaining <= 0 {
			break
		}
		items = append(items, v)
		*remaining--
	}
	return items, nil
}

// GrantPrefix returns the key prefix of all grants, for watching or scanning. DecodeGrant decodes the values.
func GrantPrefix() []byte { return []byte(grantPrefix) }

// SentMessagePrefix returns the key prefix of all sent-message records, for watching. The record's ID follows it.
func SentMessagePrefix() []byte { return []byte(sentMessagePrefix) }

// DecodeSentMessage decodes a value under SentMessagePrefix.
func DecodeSentMessage(data []byte) (SentMessage, error) {
	var s SentMessage
	if err := unmarshal(data, &s); err != nil {
		return SentMessage{}, fmt.Errorf("read sent message: %w", err)
	}
	s.Created = utc(s.Created)
	return s, nil
}
