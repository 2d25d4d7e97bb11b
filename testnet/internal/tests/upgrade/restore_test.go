//go:build long

package upgrade

import (
	"context"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The first node writes the journal to a scheduled target and to a file, while nodes of both releases also back up to that target.
// After each step, the first generation is restored without the access that has been removed so far.
func TestJournalsAreContinuedDuringARollingUpgrade(t *testing.T) {
	t.Parallel()
	released, current := proctest.BinaryOf(t, proctest.LatestRelease), proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	o := newOffice(t, ctx, proctest.StartWith(t, ctx, released, nil, threeSites, len(threeSites)))

	steps := []struct {
		name, removes string
		run           func()
	}{
		{"old cluster", "revoked link", func() {}},
		{"a new node backs up beside the old writer", "removed member", func() {
			o.restart(1, current)
			o.adminOn(1, "backup", o.target)
		}},
		{"new writer", "member of a group", func() { o.restart(0, current) }},
		{"an old node backs up beside the new writer", "disabled account", func() { o.adminOn(2, "backup", o.target) }},
		{"the writer returns to the old release", "link without a password", func() { o.restart(0, released) }},
		{"new cluster", "role", func() {
			o.restart(0, current)
			o.restart(2, current)
			waitForFormat(t, ctx, o.Cluster, replication.NewestFormat, 0, 1, 2)
		}},
	}
	names := []string{"untouched link", "untouched member"}
	for _, step := range steps {
		names = append(names, step.removes)
	}
	all := o.grant(names...)
	o.configureBackup("dir", o.target)
	waitForScheduledBackup(t, ctx, o.Cluster) // which must not collide with the manual ones

	list := accessList{names[0]: all[names[0]], names[1]: all[names[1]]}
	for _, step := range steps {
		step.run()
		list[step.removes] = all[step.removes]
		accesses[step.removes].remove(o, all[step.removes])
		list.check(o)
		for _, flag := range []string{"--revocations-from-backup", "--revocations=" + o.journalFile} {
			isRemoved := func(restored *office) bool { return !accesses[step.removes].exists(restored, list[step.removes]) }
			if !t.Run(step.name, func(t *testing.T) { list.check(o.restoreWhenWritten(t, current, flag, isRemoved)) }) {
				return
			}
		}
	}
	o.admin("backup", o.target)
	o.Run(t, ctx, "", current, "backup", "verify", o.target)
	o.Finish(t, ctx)
}

// restoreWhenWritten repeats a trial restore until the journal has the removal of an access.
func (o *office) restoreWhenWritten(t *testing.T, binary, flag string, isRemoved func(*office) bool) (restored *office) {
	must.OK(t, o.Wait(o.ctx, "the journal to have the removal", func() (bool, error) {
		if restored != nil {
			restored.KillNodes(0)
		}
		restored, _ = o.restore(t, binary, flag, "--trial")
		return isRemoved(restored), nil
	}))
	return restored
}

// The procedure of the manual: the previous release restores its last generation with the journal of the current one.
func TestUpgradeIsReverted(t *testing.T) {
	t.Parallel()
	released, current := proctest.BinaryOf(t, proctest.LatestRelease), proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	o := newOffice(t, ctx, proctest.StartWith(t, ctx, released, nil, []string{"berlin"}, 1))
	list := o.grant("untouched link", "revoked link", "removed member", "member of a group", "disabled account", "role", "deleted file",
		"deletion without a hold", "file that left a shared folder")
	o.restart(0, current)
	waitForFormat(t, ctx, o.Cluster, replication.NewestFormat, 0)
	list.remove(o)
	o.admin("backup", o.target)
	o.StopNode(t, 0)

	for _, flag := range []string{"--revocations-from-backup", "--revocations=" + o.journalFile} {
		reverted, _ := o.restore(t, released, flag)
		list.check(reverted)
		reverted.StopNode(t, 0)
	}
}
