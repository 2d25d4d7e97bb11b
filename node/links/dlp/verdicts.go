package dlp

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// verdictPrefix, followed by the sender's account, a zero byte and a root, is the key of a verdict.
const verdictPrefix = "nBv"

// A verdict says whether outsiders may get a version.
type verdict struct {
	Revision  string `cbor:"1,keyasint"` // of the settings under which it was given
	Passed    bool   `cbor:"2,keyasint,omitempty"`
	Unscanned bool   `cbor:"3,keyasint,omitempty"` // the settings have decided, because the scanner could not
	Reason    string `cbor:"4,keyasint,omitempty"`
	// IsInspected is false in the verdicts of release 0.6.0, which passed encrypted files and untested containers.
	IsInspected bool `cbor:"5,keyasint,omitempty"`
	replication.Unknown
}

func (v Version) key(prefix string) []byte {
	return slices.Concat([]byte(prefix), []byte(v.Account), []byte{0}, v.Root.Bytes())
}

func judge(settings orgsettings.DLP, answer icap.Verdict) verdict {
	isUnscanned := answer.Unscanned != ""
	return verdict{
		Revision:  settings.Revision,
		Passed:    answer.Blocked == "" && (!isUnscanned || settings.AllowUnscannable),
		Unscanned: isUnscanned,
		Reason:    cmp.Or(answer.Blocked, answer.Unscanned),

		IsInspected: true,
	}
}

// countsUnder reports whether a stored verdict is still valid.
func (v verdict) countsUnder(settings orgsettings.DLP) bool {
	return v.Revision == settings.Revision && (v.IsInspected || !v.Passed)
}

// refusal returns the error for the sender of a blocked file.
func (v verdict) refusal(number int, name string) error {
	why := "is blocked by data loss prevention: "
	if v.Unscanned {
		why = "cannot be checked for data loss prevention: "
	}
	return api.WithCode(api.CodeBlocked, &errkind.FileError{Number: number, File: name, Why: why + v.Reason, DLPReason: v.Reason})
}

// verdictOn returns the verdict on a version, from the ledger or from a scan whose result has not got there.
func (c *Checker) verdictOn(tx authz.Reader, settings orgsettings.DLP, v Version) (known verdict, ok bool, err error) {
	ok, err = records.Get(tx, v.key(verdictPrefix), &known)
	if err != nil || ok && known.countsUnder(settings) {
		return known, err == nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.scans[idOf(settings, v)]; s != nil && !s.finished.IsZero() && s.err == nil {
		return s.verdict, true, nil
	}
	return verdict{}, false, nil
}

// Prune deletes the verdicts of earlier settings, and those whose content or account has been deleted.
func (c *Checker) Prune(ctx context.Context) error {
	for keys, err := range paging.Pages(ctx, c.ledger.View, []byte(verdictPrefix), obsoleteVerdicts) {
		if err == nil && len(keys) > 0 {
			// A verdict that has been renewed meanwhile only costs another scan.
			err = c.ledger.Update(ctx, func(tx *replication.Tx) error {
				for _, key := range keys {
					tx.Delete(key)
					tx.Delete(append([]byte(blockPrefix), key[len(verdictPrefix):]...))
				}
				return nil
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func obsoleteVerdicts(tx *replication.Tx, from []byte) (keys [][]byte, next []byte, err error) {
	const pageSize = 200
	settings, err := orgsettings.LoadDLP(tx)
	if err != nil {
		return nil, nil, err
	}
	seen := 0
	for key, value := range tx.Scan(from, replication.PrefixEnd([]byte(verdictPrefix))) {
		if seen == pageSize {
			return keys, bytes.Clone(key), nil
		}
		seen++
		id, rawRoot, _ := bytes.Cut(key[len(verdictPrefix):], []byte{0})
		root, rootErr := cid.Cast(rawRoot)
		account, accountErr := authz.LoadAccount(tx, authz.AccountID(id))
		var v verdict
		isReadable := errors.Join(rootErr, accountErr, replication.Unmarshal(value, &v)) == nil
		if !isReadable || !v.countsUnder(settings) || account.Status == authz.Gone || !filerecords.IsReferenced(tx, root) {
			keys = append(keys, bytes.Clone(key))
		}
	}
	return keys, nil, nil
}
