package authz

import (
	"bytes"
	"slices"
	"time"
)

// This file tells which sent-message records belong to the same message, and changes which file or version an existing
// link serves. A grant is the record behind a link.

// Origin returns a key that is equal for all deliveries of one message within an account, and differs for unrelated
// records. Each delivery has its own SentMessage.
func (s SentMessage) Origin() string {
	if s.MessageID == "" {
		return string(s.ID)
	}
	return s.MessageID + " " + string(s.Message) // Message is a fingerprint, since message IDs can be reused
}

// SameMessage reports whether two records are deliveries of the same message.
func (s SentMessage) SameMessage(other SentMessage) bool {
	return s.Account == other.Account && s.Origin() == other.Origin()
}

// OfMessage reports whether s records a mail message, as opposed to a file that a user shared directly.
func (s SentMessage) OfMessage() bool { return s.MessageID != "" || len(s.Message) > 0 }

// IsForPeople reports whether s records a message, or a share that names its recipients.
func (s SentMessage) IsForPeople() bool { return s.OfMessage() || len(s.To) > 0 }

// MoveFile replaces one file of a grant with another, and carries over its statistics and download counter. It is a
// no-op if the grant no longer includes from.
func MoveFile(rw ReadWriter, id GrantID, from, to FileID) error {
	g, err := LoadGrant(rw, id)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(g.Files, func(f GrantFile) bool { return f.File == from }) {
		return nil
	}

	for i := range g.Files {
		if g.Files[i].File == from {
			g.Files[i].File = to
		}
	}

	// Move the index entry, the statistics and the download counter.
	rw.Delete(grantByFileKey(from, id))
	rw.Put(grantByFileKey(to, id), []byte{})
	moveValue(rw, useKey(id, from), useKey(id, to))
	moveValue(rw, downloadsKey(id, from), downloadsKey(id, to))
	return save(rw, GrantKey(id), &g)
}

// moveValue moves the value under oldKey, if there is one, to newKey.
func moveValue(rw ReadWriter, oldKey, newKey []byte) {
	if value, ok := rw.Get(oldKey); ok {
		rw.Put(newKey, bytes.Clone(value))
		rw.Delete(oldKey)
	}
}

// WithdrawSent stops a grant from serving the sent version of a file. The link, with its original name and CID, still
// opens the newest version.
func WithdrawSent(rw ReadWriter, id GrantID, f FileID, at time.Time) error {
	g, err := LoadGrant(rw, id)
	if err != nil {
		return err
	}

	for i := range g.Files {
		if g.Files[i].File == f && g.Files[i].Withdrawn.IsZero() {
			g.Files[i].Withdrawn = at
			if bytes.Equal(g.Files[i].Kept, g.Files[i].Root) {
				g.Files[i].Kept = nil
			}
		}
	}
	return saveRestricted(rw, &g)
}
