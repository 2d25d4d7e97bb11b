//go:build external

package integration

import (
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// TestSharingModelWithDLP marks every other content of a history, and lets c-icap block that mark. After each step, it requests
// every route of every link twice. Whatever had the mark without DLP must be refused with it, and nothing else may change.
//
// DLP is off during the operations, so that marked files get links. Its verdicts are kept from step to step.
func TestSharingModelWithDLP(t *testing.T) {
	t.Parallel()
	settings := orgsettings.DLP{URL: icaptest.StartDLP(t, 1<<20), Method: icap.ReqMod, MaxSize: 1 << 20, Revision: "model"}
	histories := []string{"seed1", "replaced-and-requested"}
	if os.Getenv("VALISE_CHAOS") != "" {
		histories = nil
	}
	var refused, served atomic.Int64
	forSavedHistories(t, "sharing", func(t *testing.T, file string) {
		if histories != nil && !slices.ContainsFunc(histories, func(name string) bool { return historyFile("sharing", name) == file }) {
			return
		}
		s := newSharingModel(t, 0, &sync.Map{})
		s.ScannerAddr = must.Value[*url.URL](t)(url.Parse(settings.URL)).Host
		s.mark = icaptest.Mark
		s.afterStep = func() {
			requests := s.requestsOfOutsiders()
			before := s.responsesTo(requests)
			nodetest.WriteLedger(t, s.Node, func(tx *replication.Tx) error { records.Put(tx, orgsettings.DLPKey, settings); return nil })
			after := s.responsesTo(requests)
			nodetest.WriteLedger(t, s.Node, func(tx *replication.Tx) error { tx.Delete(orgsettings.DLPKey); return nil })

			for i, r := range requests {
				want := before[i]
				if want.isMarked && !r.isOwnMail {
					want = outsiderResponse{status: http.StatusForbidden}
					refused.Add(1)
				} else if want.status == http.StatusOK {
					served.Add(1)
				}
				if after[i] != want {
					t.Errorf("%+v gets %+v with DLP, want %+v", r, after[i], want)
				}
			}
		}
		s.replay(file, s.namedSteps)
	})
	t.Cleanup(func() {
		t.Logf("%d marked responses were refused, and %d others were served", refused.Load(), served.Load())
		if refused.Load() == 0 || served.Load() == 0 {
			t.Error("the histories must have links to marked and to other files")
		}
	})
}

type outsiderRequest struct {
	by        visitor
	path      string
	isOwnMail bool // the link is for incoming or slimmed mail, which DLP must not affect
}

type outsiderResponse struct {
	status   int
	isMarked bool
}

func (s *sharingModel) requestsOfOutsiders() (requests []outsiderRequest) {
	links := matching(s.sent, func(l *worldLink) bool { return !l.lost && !l.isRequest })
	for _, r := range s.kept.reshared {
		links = append(links, r.asLink())
	}
	for _, l := range links {
		v := l.intendedVisitor()
		isOwnMail := l.isIncoming || l.isSlimmed
		if l.limit > 0 || strings.HasSuffix(v.address, "@example.org") && !isOwnMail { // a limited link serves only its resume URLs
			continue
		}
		add := func(path string, queries ...string) {
			for _, query := range queries {
				requests = append(requests, outsiderRequest{v, path + query, isOwnMail})
			}
		}
		add("/m/"+tokenOf(l), "?dl=1")
		for _, f := range l.files {
			add(f.path, "", "?v=sent")
			if strings.HasSuffix(f.name, ".txt") {
				add(f.path, "?preview=text", "?v=sent&preview=text")
			}
			for _, name := range slices.Sorted(maps.Keys(s.kept.paths[f.path])) {
				add(f.path+"/"+escapePath(name), "")
			}
		}
		if l.hasOriginal && !strings.HasSuffix(l.addressee, "@example.org") {
			v.address = l.addressee
			add(l.files[0].path, "?v=message")
		}
	}
	for _, resume := range s.kept.resumeURLs {
		if !strings.HasSuffix(resume.by.address, "@example.org") {
			requests = append(requests, outsiderRequest{path: resume.path})
		}
	}
	return requests
}

func (s *sharingModel) responsesTo(requests []outsiderRequest) (responses []outsiderResponse) {
	for _, r := range requests {
		response, body := s.visit(r.by, s.newRequest(http.MethodGet, s.urlOf(r.path), ""))
		responses = append(responses, outsiderResponse{response.StatusCode, strings.Contains(body, s.mark)}) // archives are not compressed
	}
	return responses
}
