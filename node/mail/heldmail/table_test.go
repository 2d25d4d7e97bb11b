package heldmail

import (
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/replication"
)

var noon = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)

var ignoreUnknown = cmpopts.IgnoreTypes(replication.Unknown{})

func deferredBy(node string, at time.Time) entry {
	return entry{
		Since: at,
		Last:  attempt{At: at, Cause: mailreport.CauseQuota, Node: node},
		Claim: claim{Round: 1, Node: node, At: at},
	}
}

func TestEntriesMergeInAnyOrder(t *testing.T) {
	t.Parallel()
	notified := deferredBy("rome", noon.Add(time.Second))
	notified.Notified = true
	entries := []entry{deferredBy("berlin", noon), deferredBy("paris", noon), notified, {Since: noon, Last: attempt{At: noon}}}
	for _, a := range entries {
		for _, b := range entries {
			merged := a.merge(b)
			if diff := cmp.Diff(merged, b.merge(a), ignoreUnknown); diff != "" {
				t.Errorf("the order matters:\n%s", diff)
			}
			if merged.hasNews(a) || merged.hasNews(b) {
				t.Errorf("%+v would be exchanged again and again", merged)
			}
		}
	}
}

func TestMessageIsHeldUntilTheRetriesStop(t *testing.T) {
	t.Parallel()
	e := deferredBy("berlin", noon)
	const postfixMaximalBackoff = 4000 * time.Second
	if !e.isHeld(noon.Add(postfixMaximalBackoff)) {
		t.Error("the message does not count as held between two retries")
	}
	if tomorrow := noon.AddDate(0, 0, 1); e.isHeld(tomorrow) || e.isExpired(tomorrow) {
		t.Error("after a day without a retry, the message must be remembered, but not count as held")
	}
}

func TestTableGolden(t *testing.T) {
	t.Parallel()
	e := deferredBy("berlin", noon)
	e.Account = "0123456789abcdef"
	e.Notified = true
	var got snapshot
	must.OK(t, replication.Unmarshal(must.Value[[]byte](t)(os.ReadFile("testdata/held-mail-v1")), &got))
	if diff := cmp.Diff(snapshot{table{7: e}}, got, ignoreUnknown); diff != "" {
		t.Error(diff)
	}
}
