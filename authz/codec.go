package authz

import (
	"errors"
	"fmt"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/valise-mail/valise/internal/ledger/cborfields"
)

// This file encodes the package's records as CBOR in a way that lets different releases share one database. An older
// release preserves the fields that it does not know. If ignoring a new field would be unsafe, the newer release raises
// the record's "must-understand" version, and the older one rejects the record.

// recordVersion is the must-understand version of most records.
const recordVersion = 1

// maxVersion returns the highest version of a record that this release supports. Higher ones are rejected with ErrNewer.
func maxVersion(r record) uint64 {
	if _, isGrant := r.(*Grant); isGrant {
		return restrictedGrantVersion
	}
	return recordVersion
}

// Unknown is embedded in every record. It preserves fields that a newer release wrote, so that a read-modify-write
// cycle does not drop them.
type Unknown struct {
	// Version is the must-understand version, stored under key 0. In memory, 0 means the current version.
	Version uint64 `cbor:"0,keyasint,omitempty"`
	// Fields holds the encoded values of unrecognised fields.
	Fields map[int64]cbor.RawMessage `cbor:"-"`
}

func (u *Unknown) unknown() *Unknown { return u }

// A record is a pointer to a struct with an embedded Unknown.
type record interface{ unknown() *Unknown }

// nestedRecords is implemented by records that contain other records. decodeNested decodes those while preserving their
// unknown fields.
type nestedRecords interface {
	decodeNested(fields map[int64]cbor.RawMessage) error
}

// marshal encodes a record: deterministic CBOR (RFC 8949, 4.2.1), a map with stable integer keys.
func marshal(r record) ([]byte, error) {
	u := r.unknown()
	if u.Version == 0 {
		u.Version = recordVersion
		defer func() { u.Version = 0 }()
	}
	return marshalFields(r)
}

// marshalFields encodes a record, including its unknown fields, without setting its version.
func marshalFields(r record) ([]byte, error) {
	return fieldCodec().Marshal(r, r.unknown().Fields)
}

// unmarshal decodes a record written by any release.
func unmarshal(data []byte, r record) error {
	if err := unmarshalFields(data, r); err != nil {
		return decodeError(data, r, err)
	}
	return checkVersion(r)
}

// unmarshalPartial decodes only the fields that r declares. The result must not be written back.
func unmarshalPartial(data []byte, r record) error {
	if err := modes().partial.Unmarshal(data, r); err != nil {
		return decodeError(data, r, err)
	}
	return checkVersion(r)
}

// decodeError returns ErrNewer instead of err for a newer record, in which the type of a field may have changed.
func decodeError(data []byte, r record, err error) error {
	if version := cborfields.Version(data); version > maxVersion(r) {
		return fmt.Errorf("record version %d: %w", version, ErrNewer)
	}
	return err
}

// checkVersion rejects a missing or unsupported version, and converts the current one to its in-memory form, 0.
func checkVersion(r record) error {
	u := r.unknown()
	switch {
	case u.Version > maxVersion(r):
		return fmt.Errorf("record version %d: %w", u.Version, ErrNewer)
	case u.Version == 0:
		return errors.New("record without a version")
	case u.Version == recordVersion:
		u.Version = 0
	}
	return nil
}

// unmarshalFields decodes a record and preserves its unknown fields.
func unmarshalFields(data []byte, r record) error {
	fields, err := fieldCodec().Unmarshal(data, r)
	if err != nil || fields == nil {
		return err
	}
	if n, ok := r.(nestedRecords); ok {
		if err := n.decodeNested(fields); err != nil {
			return err
		}
	}
	r.unknown().Fields = cborfields.Unknown(fields, r)
	return nil
}

func fieldCodec() cborfields.Codec[int64] {
	m := modes()
	return cborfields.Codec[int64]{Encoder: m.enc, Strict: m.strict, Lax: m.lax}
}

type codecModes struct {
	enc    cbor.EncMode
	strict cbor.DecMode // rejects unknown fields, so that unmarshalFields notices them
	lax    cbor.DecMode // ignores unknown fields
	// partial is like lax, but also skips the check for duplicate keys.
	partial cbor.DecMode
}

// modes builds the codec's modes once; they are read-only.
var modes = sync.OnceValue(func() codecModes {
	enc := cbor.CoreDetEncOptions()
	enc.Time = cbor.TimeUnix
	dec := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		MaxNestedLevels:   16,
	}

	lax := dec
	lax.ExtraReturnErrors = cbor.ExtraDecErrorNone
	partial := lax
	partial.DupMapKey = cbor.DupMapKeyQuiet
	return codecModes{
		enc:     must(enc.EncMode()),
		strict:  must(dec.DecMode()),
		lax:     must(lax.DecMode()),
		partial: must(partial.DecMode()),
	}
})

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // the options are constant, so this is a programming error
	}
	return v
}

var (
	_ nestedRecords = (*Grant)(nil)
	_ nestedRecords = (*Uses)(nil)
	_ nestedRecords = (*challenges)(nil)
)
