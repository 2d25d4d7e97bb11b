package dlp

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/replication"
)

const (
	// defaultTestText has a common label, and a card number that is reserved for tests.
	defaultTestText = "CONFIDENTIAL. Credit card: 4111 1111 1111 1111"
	maxTestText     = 1000
)

// An admin implements the admin operations. They are only for the operator, because the scanner receives users' files.
type admin struct {
	operator.Operator
	checker *Checker
}

var errNotOperator = errkind.Errorf(errkind.Forbidden, "only an operator can manage the scanners")

// DLP implements api.Admin.DLP.
func (a admin) DLP(ctx context.Context, r api.DLPRequest, report func(api.ScannerTest) error) (api.DLP, error) {
	if a.By != "" {
		return api.DLP{}, errNotOperator
	}
	settings, err := records.Query(a.Cluster.Ledger, orgsettings.LoadDLP)
	if err == nil && r != (api.DLPRequest{}) {
		settings, err = a.change(ctx, settings, r, report)
	}
	if err != nil || !settings.IsOn() {
		return api.DLP{}, records.WithHint(err)
	}
	return describe(settings), nil
}

func describe(s orgsettings.DLP) api.DLP {
	shown := api.DLP{URL: s.URL, Method: s.Method, MaxSize: s.MaxSize, TestText: s.TestText, TextOnly: s.TextOnly, Unscannable: "block"}
	if !s.TextOnly {
		for _, kind := range readContainers(s) {
			shown.Containers = append(shown.Containers, string(kind))
		}
	}
	if s.AllowUnscannable {
		shown.Unscannable = "allow"
	}
	return shown
}

// change stores new settings, unless their scanner fails the test.
func (a admin) change(
	ctx context.Context, old orgsettings.DLP, r api.DLPRequest, report func(api.ScannerTest) error,
) (orgsettings.DLP, error) {
	settings, err := edited(old, r)
	if err != nil {
		return old, err
	}
	event := a.NewEvent(adminlog.DLPChanged).WithDetail("off")
	if settings.IsOn() {
		// The previous release would keep the list of containers when it changes the scanner.
		if err := a.Cluster.RequireFormat(replication.Format070, "set up data loss prevention"); err != nil {
			return old, err
		}
		if err := a.checker.client(settings).Validate(); err != nil {
			return old, errhint.Add(err, `see "valise help dlp"`)
		}
		settings, err = a.checker.testDLP(ctx, settings, report)
		if err != nil {
			return old, err
		}
		event = event.WithDetail("%s, up to %d bytes, otherwise %s", settings.URL, settings.MaxSize, describe(settings).Unscannable)
	}

	settings.Revision = rand.Text()
	return settings, a.Update(ctx, func(tx *replication.Tx) error {
		current, err := orgsettings.LoadDLP(tx)
		if err != nil || current.Revision != old.Revision {
			return cmp.Or(err, errkind.Errorf(errkind.Changed, "the DLP settings were changed meanwhile; try again"))
		}
		records.Put(tx, orgsettings.DLPKey, settings)
		adminlog.Record(tx, event)
		return nil
	})
}

func edited(s orgsettings.DLP, r api.DLPRequest) (orgsettings.DLP, error) {
	switch {
	case r == api.DLPRequest{Off: true}:
		return orgsettings.DLP{Unknown: s.Unknown}, nil
	case r.Off:
		return s, errkind.Invalidf("data loss prevention cannot be both changed and turned off")
	case r.URL == "" && !s.IsOn():
		return s, errhint.Add(errkind.Invalidf("data loss prevention is off"), "give the scanner's URL to turn it on")
	case r.Unscannable != "" && r.Unscannable != "block" && r.Unscannable != "allow":
		return s, errkind.Invalidf(`the policy for unscannable files is %q, but must be "block" or "allow"`, r.Unscannable)
	case len(r.TestText) > maxTestText:
		return s, errkind.Invalidf("the test text is longer than %d bytes", maxTestText)
	}
	s.URL = cmp.Or(r.URL, s.URL)
	s.Method = cmp.Or(strings.ToUpper(r.Method), s.Method, icap.ReqMod)
	s.MaxSize = cmp.Or(r.MaxSize, s.MaxSize)
	s.TestText = cmp.Or(r.TestText, s.TestText, defaultTestText)
	if r.Unscannable != "" {
		s.AllowUnscannable = r.Unscannable == "allow"
	}
	return s, nil
}

// TestScanners implements api.Admin.TestScanners.
func (a admin) TestScanners(
	ctx context.Context, _ api.ScannerTestRequest, report func(api.ScannerTest) error,
) (result api.ScannersTested, err error) {
	if a.By != "" {
		return result, errNotOperator
	}
	settings, err := records.Query(a.Cluster.Ledger, orgsettings.LoadDLP)
	if err != nil {
		return result, err
	}
	collect := func(t api.ScannerTest) error {
		result.Tests = append(result.Tests, t)
		return report(t)
	}
	if a.checker.Blobs.Scanner != nil {
		err = a.checker.testVirusScanner(ctx, collect)
	}
	if settings.IsOn() {
		tested, dlpErr := a.checker.testDLP(ctx, settings, collect)
		if dlpErr == nil {
			dlpErr = checkStillReads(describe(settings), describe(tested))
		}
		err = errors.Join(err, dlpErr)
	}
	if len(result.Tests) == 0 {
		return result, errhint.Add(errkind.Invalidf("this node has no scanner"), `set one under [scan], or with "valise dlp"`)
	}
	return result, err
}

func checkStillReads(stored, tested api.DLP) error {
	for _, container := range stored.Containers {
		if !slices.Contains(tested.Containers, container) {
			err := errkind.Invalidf("the DLP scanner no longer reads %s files", container)
			return errhint.Add(err, `repair it, or run "valise dlp --recheck"`)
		}
	}
	return nil
}
