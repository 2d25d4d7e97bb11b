package mail_test

import (
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestSlimmingWaitsForTheScheduledBackup(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup" // which is not mounted yet
	n := nodetest.InitAndStart(t, c)
	o := newSlimOperator(t, n)
	o.addUser("ann")
	o.setMaster()
	original := o.server.holds(annAddress)

	must.OK(t, o.start(apitypes.SlimRequest{}))
	nodetest.Eventually(t, "the run to say that it waits", func() bool { return o.status(annAddress).Run.AwaitsBackup })
	nodetest.WantEqual(t, "the mailbox meanwhile", o.server.holds(annAddress), original)

	must.OK(t, c.Seams.FS.MkdirAll("/backup", 0o700))
	n.Schedule.TryNow()
	run := o.awaitEnd(annAddress)
	nodetest.WantEqual(t, "the run", run.State, apitypes.SlimDone)
	nodetest.WantEqual(t, "the mailbox afterwards", o.server.holds(annAddress), "slimmed")
}
