package orgsettings

import (
	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/replication"
)

// DLPKey holds the DLP settings.
var DLPKey = []byte("nic")

// DLP describes the scanner for data loss prevention, which must pass a version before outsiders get it.
type DLP struct {
	URL              string `cbor:"1,keyasint,omitempty"` // of its ICAP service; empty while DLP is off
	Method           string `cbor:"2,keyasint,omitempty"`
	MaxSize          int64  `cbor:"3,keyasint,omitempty"` // bytes
	TestText         string `cbor:"4,keyasint,omitempty"`
	AllowUnscannable bool   `cbor:"5,keyasint,omitempty"`
	// Revision changes with the settings, and only its verdicts count. It is random, so that a restore cannot repeat one.
	Revision string `cbor:"6,keyasint,omitempty"`
	TextOnly bool   `cbor:"7,keyasint,omitempty"` // the scanner has missed the test text in a ZIP file
	// Containers names those in which the scanner has found the test text. Release 0.6.0 tested only ZIP, and listed none.
	Containers []string `cbor:"8,keyasint,omitempty"`

	replication.Unknown
}

// IsOn reports whether a scanner is set.
func (d DLP) IsOn() bool { return d.URL != "" }

// LoadDLP returns the zero value if DLP was never turned on.
func LoadDLP(tx authz.Reader) (d DLP, err error) {
	_, err = records.Get(tx, DLPKey, &d)
	return d, err
}
