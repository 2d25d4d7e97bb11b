package cluster

import "testing"

// A node's response to a probe may include a Report, whose Level is the version of the access rules that it enforces.
func TestOlderReleaseIsDetectedFromLastReport(t *testing.T) {
	var contacts Contacts
	if contacts.isOlder("node") {
		t.Error("a member that never answered counts as older")
	}

	steps := []struct {
		report *Report
		older  bool
	}{
		{report: nil, older: true}, // a release that sends no report
		{report: &Report{Level: currentLevel}, older: false},
		{report: &Report{}, older: true}, // a release that reports no level
	}
	for _, step := range steps {
		contacts.recordResponse("node", step.report)
		if got := contacts.isOlder("node"); got != step.older {
			t.Errorf("after the report %+v: isOlder = %v, want %v", step.report, got, step.older)
		}
	}
}
