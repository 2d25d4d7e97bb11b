package integration

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// This file compares the administrators' two answers, and the audit log, with the world of TestSharingModel.

func (s *sharingModel) report(q api.AccessQuery) (rows []api.AccessRow) {
	q.Names = true
	must.Value[api.AccessAnswer](s.T)(s.Node.Admin().AccessReport(s.T.Context(), q, func(row api.AccessRow) error {
		if row.Blocked == "" {
			rows = append(rows, row)
		}
		return nil
	}))
	return rows
}

func (s *sharingModel) checkReports() {
	for _, e := range matching(s.entries, func(e *worldEntry) bool { return !e.deleted && !e.isBuiltIn() }) {
		s.checkHolders(e)
	}
	for _, u := range s.activeUsers() {
		s.checkRights(u)
	}
	s.checkLinksOf(customers[0])
}

// checkHolders checks who can open all of an entry. For a folder, the answer must also have each link to anything inside.
func (s *sharingModel) checkHolders(e *worldEntry) {
	rights, got, want := map[string]permission{}, map[string]bool{}, map[string]bool{}
	for _, row := range s.report(api.AccessQuery{Of: e.id}) {
		if row.Link != "" {
			got[s.linkName(row.Link)] = true
		} else if row.Target.ID == e.id {
			rights[row.Account] = max(rights[row.Account], parsePermission(row.Permission))
		}
	}
	for _, u := range s.people {
		if rights[u.id] != s.right(u, e) {
			s.T.Errorf("the answer for %s gives %s %s, want %s", e, u, rights[u.id], s.right(u, e))
		}
	}
	for _, f := range s.linkedEntries() {
		isAbout := f.entry.isWithin(e) && (s.isShownFor(f, f.entry) || s.isRequestFor(f, f.entry))
		if isAbout || s.isShownFor(f, e) {
			want[s.linkName(f.link.id)] = true
		}
	}
	if !maps.Equal(got, want) {
		s.T.Errorf("the answer for %s has the links %v, want %v", e, got, want)
	}
}

// checkRights checks that a user's answer explains their right to each entry outside the trash.
func (s *sharingModel) checkRights(u *worldUser) {
	rights := map[string]permission{}
	for _, row := range matching(s.report(api.AccessQuery{Person: u.id}), func(row api.AccessRow) bool { return row.Link == "" }) {
		rights[row.Target.ID] = max(rights[row.Target.ID], parsePermission(row.Permission))
	}
	for _, e := range matching(s.entries, func(e *worldEntry) bool { return e.isLive() && !e.isBuiltIn() }) {
		drive := e.drive().id
		if owner := e.drive().owner; owner != nil {
			drive = owner.id
		}
		if got := max(rights[drive], rights[e.id]); got != s.right(u, e) {
			s.T.Errorf("the answer for %s has %s for %s, want %s", u, got, e, s.right(u, e))
		}
	}
}

// checkLinksOf checks that a customer's answer has the working links that name them, and none that they cannot open.
func (s *sharingModel) checkLinksOf(customer string) {
	var wrong []*worldLink
	for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); { // the index of links lags
		rows := s.report(api.AccessQuery{Person: customer})
		wrong = matching(s.sent, func(l *worldLink) bool {
			isListed := slices.ContainsFunc(rows, func(row api.AccessRow) bool { return row.Link == l.id })
			opens := slices.ContainsFunc(l.files, s.isOpen) && l.admits(visitor{l.password, customer})
			if l.isRequest && !s.acceptsUploads(l) { // such as a leaver's
				opens = false
			}
			return isListed != opens && (isListed || len(l.recipients) > 0) // the world does not know who got an open link
		})
		if len(wrong) == 0 {
			return
		}
	}
	s.T.Errorf("the answer for %s is wrong about %s", customer, wrong)
}

// checkReadsAreAudited looks for each user's reads with their versions, and for those through links.
func (s *sharingModel) checkReadsAreAudited() {
	for _, e := range nodetest.AuditEvents(s.T, s.Node, api.AuditRequest{}) {
		for _, f := range matching(e.Files, func(f api.AuditFile) bool { return f.Version > 0 }) {
			delete(s.reads, e.Grant)
			if e.Grant == "" {
				delete(s.reads, fmt.Sprint(e.Account, " ", f.File, " ", f.Version))
			}
		}
	}
	if len(s.reads) > 0 {
		s.T.Errorf("the audit log lacks the reads %v", slices.Sorted(maps.Keys(s.reads)))
	}
	clear(s.reads)
}
