// Package cborfields preserves the unknown fields of CBOR records, so that a release can change a record that a newer
// one wrote. A record is a struct whose fields have integer keys. Callers choose the decoding limits and version rules.
package cborfields

import (
	"errors"
	"maps"
	"reflect"
	"strconv"
	"strings"

	"github.com/fxamacker/cbor/v2"
)

// A Codec encodes and decodes records with keys of type K.
type Codec[K int64 | uint64] struct {
	Encoder cbor.EncMode
	Strict  cbor.DecMode // rejects unknown fields
	Lax     cbor.DecMode // ignores them
}

// Marshal encodes a record together with its unknown fields. The record's own fields take precedence.
func (c Codec[K]) Marshal(record any, unknown map[K]cbor.RawMessage) ([]byte, error) {
	data, err := c.Encoder.Marshal(record)
	if err != nil || len(unknown) == 0 {
		return data, err
	}

	var known map[K]cbor.RawMessage
	if err := c.Lax.Unmarshal(data, &known); err != nil {
		return nil, err
	}
	merged := maps.Clone(unknown)
	maps.Copy(merged, known)
	return c.Encoder.Marshal(merged)
}

// Unmarshal decodes data into a pointer to a record. If the record or a nested one has unknown fields, it returns all
// top-level fields in encoded form, for Unknown. Otherwise it decodes only once, and returns nil.
func (c Codec[K]) Unmarshal(data []byte, record any) (fields map[K]cbor.RawMessage, err error) {
	err = c.Strict.Unmarshal(data, record)
	if _, hasUnknown := errors.AsType[*cbor.UnknownFieldError](err); !hasUnknown {
		return nil, err
	}
	if err := c.Lax.Unmarshal(data, record); err != nil {
		return nil, err
	}
	err = c.Lax.Unmarshal(data, &fields)
	return fields, err
}

// Unknown removes the fields that record, a pointer, declares. It returns the rest, or nil if there are none.
func Unknown[K int64 | uint64](fields map[K]cbor.RawMessage, record any) map[K]cbor.RawMessage {
	if len(fields) > 0 {
		deleteDeclared(fields, reflect.TypeOf(record).Elem())
	}
	if len(fields) == 0 {
		return nil
	}
	return fields
}

func deleteDeclared[K int64 | uint64](fields map[K]cbor.RawMessage, record reflect.Type) {
	for field := range record.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("cbor"), ",")
		key, err := strconv.ParseInt(name, 10, 64)
		switch {
		case err == nil && strings.Contains(options, "keyasint"):
			delete(fields, K(key))
		case field.Anonymous && field.Type.Kind() == reflect.Struct:
			deleteDeclared(fields, field.Type)
		}
	}
}
