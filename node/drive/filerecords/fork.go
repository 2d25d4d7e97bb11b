package filerecords

import (
	"cmp"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// An attachment that was sent in several messages is stored as one file. To change it for the recipients of only one
// message, that message first gets its own copy of the file, called a fork. A root is the CID of a version's content.

// Fork creates the file forkID as a copy of sourceID for the sent message sentID. The copy has the versions with the
// given roots, followed by the newest version. Both files share the stored content. Fork is a no-op if forkID exists.
func Fork(tx Tx, sourceID, forkID authz.FileID, sentID authz.SentMessageID, at time.Time, roots ...cid.Cid) error {
	if _, exists := tx.Get(fileKey(forkID)); exists {
		return nil
	}
	_, newest, err := Newest(tx, sourceID)
	if err != nil {
		return err
	}
	return ForkVersions(tx, sourceID, forkID, sentID, at, append(roots, newest.Root))
}

// ForkVersions is Fork without the newest version: the new file, which must not exist yet, has exactly these roots.
func ForkVersions(tx Tx, sourceID, forkID authz.FileID, sentID authz.SentMessageID, at time.Time, roots []cid.Cid) error {
	source, err := loadFile(tx, sourceID)
	if err != nil {
		return err
	}

	fork := fileRecord{Account: source.Account, Container: Attachments, Name: source.Name, Created: at, SentMessage: string(sentID)}
	save(tx, listKey(authz.AccountID(fork.Account), fork.Container, fork.Name, forkID), listRecord{Created: at})

	var versions []Version
	for _, root := range roots {
		_, v, err := WithRoot(tx, sourceID, root)
		if err != nil {
			return err
		}
		versions = append(versions, v)
	}
	slices.SortFunc(versions, func(a, b Version) int { return cmp.Compare(a.Number, b.Number) })
	versions = slices.CompactFunc(versions, func(a, b Version) bool { return a.Number == b.Number })

	for _, v := range versions {
		root := v.Root
		fork.Newest++
		record := versionRecord{
			Root:      root.Bytes(),
			Size:      v.Size,
			MediaType: v.MediaType,
			KeyEpoch:  v.keyEpoch,
			Key:       v.wrappedKey,
			Created:   v.Created,

			Attributes: drivetree.Attributes{FromOutside: v.FromOutside},
		}
		if v.Number < source.Newest {
			record.setTeams(TeamsOf(tx, source.file(sourceID), v))
		}
		save(tx, VersionKey(forkID, fork.Newest), record)
		tx.Put(versionByRootKey(forkID, root), encodeNumber(fork.Newest))
		tx.Put(refKey(root, forkID), []byte{1})
		charge(tx, authz.AccountID(fork.Account), root, v.Size)
	}

	fork.Changed = source.Changed
	save(tx, fileKey(forkID), fork)
	drivetree.QueueAttachment(tx, forkID)
	return drivetree.CopyClosures(tx, drivetree.Resource{Drive: authz.AccountID(source.Account), ID: sourceID}, forkID)
}

// RootsOf returns the existing versions of a file that a grant serves or was sent with. The latter are also needed after
// the link has ended, to rebuild its message.
func RootsOf(tx authz.Reader, g *authz.Grant, file authz.FileID) (roots []cid.Cid, err error) {
	for _, granted := range g.Files {
		if granted.File != file {
			continue
		}
		granted, err := Decided(tx, g, granted)
		if err != nil {
			return nil, err
		}
		for _, binaryRoot := range [][]byte{granted.Root, granted.Kept} {
			if root, err := cid.Cast(binaryRoot); err == nil && HasContent(tx, file, root) {
				roots = append(roots, root)
			}
		}
	}
	return roots, nil
}

// MoveLinkToFork changes a grant from a file to its fork, which must have the result of RootsOf.
func MoveLinkToFork(tx authz.ReadWriter, link authz.GrantID, id, forkID authz.FileID) error {
	err := authz.ChangeGrantFile(tx, link, id, func(g *authz.Grant, granted *authz.GrantFile) error {
		decided, err := Decided(tx, g, *granted)
		if decided.Mode == authz.Pinned {
			*granted = decided
		} else if granted.LiveSince > 0 { // the fork has other numbers
			number, _ := tx.Get(append(versionByRootKey(forkID, cid.Undef), granted.Root...))
			granted.LiveSince = max(decodeNumber(number), 1)
		}
		return err
	})
	if err != nil {
		return err
	}
	return authz.MoveFile(tx, link, id, forkID)
}
