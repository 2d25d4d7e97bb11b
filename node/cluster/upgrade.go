package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/node/api"
)

// This file implements the rule for upgrades: a release runs beside the previous one. See DESIGN.md.

// RequireFormat refuses a new feature until the ledger has the format of the release that adds it, that is, until all
// full nodes have been upgraded. action names the feature in the error. Never call it for mail, downloads, saves,
// revocations or backups, which must not wait for an upgrade.
func (c *Cluster) RequireFormat(format uint64, action string) error {
	if c.Ledger.Status().Format >= format {
		return nil
	}

	var older []string
	for _, m := range c.Members.All() {
		if c.isOtherFullNode(m) && release.IsBefore(m.Program, release.Version) {
			older = append(older, c.Members.Label(m.ID))
		}
	}
	err := fmt.Errorf("%s: %w", action, api.ErrUpgradePending)
	if len(older) == 0 { // the leader has not heard from every node yet
		return errhint.Add(err, "try again when all nodes are online")
	}
	return errhint.Add(err, "install Valise "+release.Version+" on "+strings.Join(older, ", "))
}

// isTooOld reports whether a member's release is older than the previous one. Its record alone does not decide that,
// because an upgraded node must be admitted before it can update the record, and this node's ledger may be stale.
func (c *Cluster) isTooOld(m Member) bool {
	if m.ID == c.Identity.ID || !release.IsTooOld(m.Program) {
		return false
	}
	report, _ := c.Contacts.ReportOf(m.ID)
	return report.Release == "" || release.IsTooOld(report.Release) // releases before 0.6.0 report no name
}

// refuseOldMembers makes the network and the ledger treat the members that are too old as down.
func (c *Cluster) refuseOldMembers() {
	c.refusing.Lock()
	defer c.refusing.Unlock()
	var ids []peer.ID
	for _, m := range c.Members.All() {
		if c.isTooOld(m) {
			ids = append(ids, m.ID)
		}
	}
	c.Net.Refuse(ids)
}

// Refusal returns the reason why a running member is refused, or nil. A member that does not respond is only down.
func (c *Cluster) Refusal(m Member) error {
	_, isRunning := c.Contacts.reportSince(m.ID, time.Now().Add(-reachableWindow))
	if !isRunning || !c.isTooOld(m) {
		return nil
	}
	return release.TooOldError(c.Members.Label(m.ID), m.Program)
}

// logRefusals logs each member once when it is refused.
func (c *Cluster) logRefusals(ctx context.Context, logged map[peer.ID]bool) {
	for _, m := range c.Members.All() {
		err := c.Refusal(m)
		if err != nil && !logged[m.ID] {
			c.Log.ErrorContext(ctx, "a node is refused", "err", err, "hint", errhint.Of(err))
		}
		logged[m.ID] = err != nil
	}
}
