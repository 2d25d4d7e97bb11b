package authz

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"github.com/fxamacker/cbor/v2"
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
	data, err := modes().enc.Marshal(r)
	if err != nil || len(r.unknown().Fields) == 0 {
		return data, err
	}

	merged := map[int64]cbor.RawMessage{}
	if err := modes().strict.Unmarshal(data, &merged); err != nil {
		return nil, err
	}
	for k, v := range r.unknown().Fields {
		if _, known := merged[k]; !known {
			merged[k] = v
		}
	}
	return modes().enc.Marshal(merged)
}

// unmarshal decodes a record written by any release.
func unmarshal(data []byte, r record) error {
	err := unmarshalFields(data, r)
	if err != nil {
		// A newer release may have changed the type of a field. In that case, report the version instead.
		var head struct {
			Version uint64 `cbor:"0,keyasint"`
		}
		if modes().lax.Unmarshal(data, &head) == nil && head.Version > maxVersion(r) {
			return fmt.Errorf("record version %d: %w", head.Version, ErrNewer)
		}
		return err
	}
	return checkVersion(r)
}

// unmarshalPartial decodes only the fields that r declares. The result must not be written back.
func unmarshalPartial(data []byte, r record) error {
	if err := modes().partial.Unmarshal(data, r); err != nil {
		return err
	}
	return checkVersion(r)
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
	err := modes().strict.Unmarshal(data, r)
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*cbor.UnknownFieldError](err); !ok {
		return err
	}

	// The record has unknown fields. Decode it again leniently, and once more as raw fields.
	if err := modes().lax.Unmarshal(data, r); err != nil {
		return err
	}
	fields := map[int64]cbor.RawMessage{}
	if err := modes().lax.Unmarshal(data, &fields); err != nil {
		return err
	}
	if n, ok := r.(nestedRecords); ok {
		if err := n.decodeNested(fields); err != nil {
			return err
		}
	}

	// Keep the raw fields that the struct does not declare.
	for _, k := range knownKeys(reflect.TypeOf(r).Elem()) {
		delete(fields, k)
	}
	if len(fields) > 0 { // empty if only a nested record had unknown fields
		r.unknown().Fields = fields
	}
	return nil
}

// knownKeys returns the integer keys in a record's field tags, including those of embedded structs.
func knownKeys(t reflect.Type) []int64 {
	var keys []int64
	for i := range t.NumField() {
		f := t.Field(i)
		if f.Anonymous {
			keys = append(keys, knownKeys(f.Type)...)
			continue
		}
		tag, _, _ := strings.Cut(f.Tag.Get("cbor"), ",")
		if k, err := strconv.ParseInt(tag, 10, 64); err == nil && tag != "-" {
			keys = append(keys, k)
		}
	}
	return keys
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
