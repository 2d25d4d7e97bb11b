package authz

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// This file records how often the files behind a link were opened and downloaded, and enforces download limits. A grant
// is the record that lists a link's files.

// A Use holds one recipient's access statistics for one file of a grant. Downloads started with a button are counted
// separately from direct fetches of the link, which may come from a tool such as curl or from a link scanner.
type Use struct {
	Unknown
	Recipient    [32]byte  `cbor:"1,keyasint,omitzero"`  // RecipientHash; zero if no address was verified
	Opened       uint32    `cbor:"2,keyasint,omitempty"` // requests for the file by a person
	OpenedFirst  time.Time `cbor:"3,keyasint,omitzero"`
	OpenedLast   time.Time `cbor:"4,keyasint,omitzero"`
	Downloads    uint32    `cbor:"5,keyasint,omitempty"` // completed downloads by a person
	DownloadLast time.Time `cbor:"6,keyasint,omitzero"`
	Fetched      uint32    `cbor:"7,keyasint,omitempty"` // completed direct fetches
	FetchedLast  time.Time `cbor:"8,keyasint,omitzero"`
	Through      string    `cbor:"9,keyasint,omitempty"`  // the partner organisation that served the file, if any
	Viewed       uint32    `cbor:"10,keyasint,omitempty"` // views of the link's page
	ViewedLast   time.Time `cbor:"11,keyasint,omitzero"`
	AttachedLast time.Time `cbor:"12,keyasint,omitzero"` // when the sender last sent the file again as an attachment
}

// maxTrackedRecipients is the maximum number of recipients tracked per file. Further ones share the anonymous entry.
const maxTrackedRecipients = 200

// Uses holds the access statistics for one file of a grant.
type Uses struct {
	Unknown
	By []Use `cbor:"1,keyasint,omitempty"` // one entry per recipient and partner
}

// MarshalCBOR preserves unknown fields. Its counterpart is Uses.decodeNested.
func (u Use) MarshalCBOR() ([]byte, error) { return marshalFields((*useFields)(&u)) }

// useFields is Use without its method, so that the codec sees a plain struct.
type useFields Use

var _ cbor.Marshaler = Use{}

// decodeNested decodes the entries of By (CBOR key 1) one at a time, so that each keeps its unknown fields.
func (u *Uses) decodeNested(fields map[int64]cbor.RawMessage) error {
	var encoded []cbor.RawMessage
	if err := modes().lax.Unmarshal(fields[1], &encoded); err != nil {
		return err
	}
	u.By = make([]Use, len(encoded))
	for i, data := range encoded {
		if err := unmarshalFields(data, (*useFields)(&u.By[i])); err != nil {
			return err
		}
	}
	return nil
}

// merge adds the statistics in v to u.
func (u *Use) merge(v Use) {
	u.Opened += v.Opened
	u.Downloads += v.Downloads
	u.Fetched += v.Fetched
	u.Viewed += v.Viewed
	u.ViewedLast = later(u.ViewedLast, v.ViewedLast)
	u.AttachedLast = later(u.AttachedLast, v.AttachedLast)
	u.FetchedLast = later(u.FetchedLast, v.FetchedLast)
	openedEarlier := !v.OpenedFirst.IsZero() && v.OpenedFirst.Before(u.OpenedFirst)
	if u.OpenedFirst.IsZero() || openedEarlier {
		u.OpenedFirst = v.OpenedFirst
	}
	u.OpenedLast = later(u.OpenedLast, v.OpenedLast)
	u.DownloadLast = later(u.DownloadLast, v.DownloadLast)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// AddUses adds to the statistics of a granted file. It is a no-op if the grant no longer exists.
func AddUses(rw ReadWriter, id GrantID, f FileID, more ...Use) error {
	if _, ok := rw.Get(GrantKey(id)); !ok {
		return nil
	}

	u, err := LoadUses(rw, id, f)
	if err != nil {
		return err
	}
	for _, m := range more {
		u.Add(m)
	}
	return save(rw, useKey(id, f), &u)
}

// Add merges v into the entry for its recipient.
func (u *Uses) Add(v Use) { u.entry(v.Recipient, v.Through).merge(v) }

// entry finds or creates a recipient's entry. If the list is full, it returns the anonymous entry.
func (u *Uses) entry(recipient [32]byte, through string) *Use {
	for i := range u.By {
		if u.By[i].Recipient == recipient && u.By[i].Through == through {
			return &u.By[i]
		}
	}

	var anonymous [32]byte
	if len(u.By) >= maxTrackedRecipients && recipient != anonymous {
		return u.entry(anonymous, through)
	}
	u.By = append(u.By, Use{Recipient: recipient, Through: through})
	return &u.By[len(u.By)-1]
}

// LoadUses returns the statistics of a granted file. They are empty if it was never accessed.
func LoadUses(r Reader, id GrantID, f FileID) (Uses, error) {
	var u Uses
	if err := loadIfPresent(r, useKey(id, f), &u, "uses of grant "+id.String()); err != nil {
		return Uses{}, err
	}
	for i := range u.By {
		use := &u.By[i]
		use.OpenedFirst = utc(use.OpenedFirst)
		use.OpenedLast = utc(use.OpenedLast)
		use.DownloadLast = utc(use.DownloadLast)
		use.FetchedLast = utc(use.FetchedLast)
		use.ViewedLast = utc(use.ViewedLast)
	}
	return u, nil
}

// ConsumeDownload counts a download against the grant's limit for a file, and makes the transaction fail if none is
// left. It is a no-op for grants without a limit.
func ConsumeDownload(w Writer, g *Grant, f FileID) {
	if g.MaxDownloads > 0 {
		// Add 1 to the counter, which must stay between 0 and the limit.
		w.AddWithin(downloadsKey(g.ID, f), 1, 0, int64(g.MaxDownloads))
	}
}

// DownloadsUsed returns the number of downloads of a file that have been counted against the grant's limit.
func DownloadsUsed(r Reader, id GrantID, f FileID) uint32 {
	v, ok := r.Get(downloadsKey(id, f))
	if !ok || len(v) != 8 {
		return 0
	}
	return uint32(binary.BigEndian.Uint64(v))
}

// removeUses deletes the statistics and the download counter of a granted file.
func removeUses(w Writer, id GrantID, f FileID) {
	w.Delete(useKey(id, f))
	w.Delete(downloadsKey(id, f))
}

func useKey(id GrantID, f FileID) []byte { return append(append([]byte(usePrefix), id[:]...), f...) }

func downloadsKey(id GrantID, f FileID) []byte {
	return append(append([]byte(downloadsPrefix), id[:]...), f...)
}

// AddDownloads counts downloads that have already happened, whatever the grant's limit.
func AddDownloads(w Writer, id GrantID, f FileID, count int64) {
	w.AddWithin(downloadsKey(id, f), count, 0, math.MaxUint32)
}
