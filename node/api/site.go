package api

import (
	"fmt"
	"strings"
	"time"
)

// Reloaded lists the configuration keys that differ after a reload, such as "mail.threshold".
type Reloaded struct {
	Changed []string `json:"changed"` // now in effect
	Restart []string `json:"restart"` // take effect after a restart
}

// Severity levels of a Finding.
const (
	Good    = "ok"
	Warning = "warning" // will cause problems, or affects some users
	Failure = "failure" // affects users now
)

// A Finding is the result of one health check.
type Finding struct {
	Check   string `json:"check"`             // such as "disk"
	About   string `json:"about,omitempty"`   // the host name, node or server that was checked
	Level   string `json:"level"`             // ok, warning or failure
	What    string `json:"what"`              // what the check found
	Why     string `json:"why,omitempty"`     // why it matters
	Mend    string `json:"mend,omitempty"`    // the fix: a command or a configuration line
	Cluster bool   `json:"cluster,omitempty"` // the finding is the same on every node
}

// Checked holds the results of all checks, most severe first.
type Checked struct {
	Findings []Finding `json:"findings"`
}

// Count returns the number of findings with the given level.
func (c Checked) Count(level string) (n int) {
	for _, f := range c.Findings {
		if f.Level == level {
			n++
		}
	}
	return n
}

// Health combines a node's status with the other data that the administration page and alerts need.
type Health struct {
	Status
	Checked
	Unready       string    // why attachments are not accepted; empty if they are
	Waiting       int       // messages in the outbox, counted up to 1,000
	Oldest        time.Time // when the oldest of them was queued
	Certificate   time.Time // expiry of the TLS certificate; zero without one
	RestoreTested time.Time `json:"Rehearsed"` // time of the last restore test
	Contact       string    // the operator's contact details

	BackupLag time.Duration // the age of the oldest change that this node's scheduled backup target lacks
}

// RestartReadiness reports whether a node can restart safely. Wait is the reason to wait, or empty if there is none.
type RestartReadiness struct {
	Wait string `json:"wait,omitempty"` // the reason to wait; empty if a restart is safe
}

// ExportRequest exports files and messages to the directory Dir.
type ExportRequest struct {
	Dir     string `json:"dir"`
	Account string `json:"account,omitempty"` // an address or id, or the id of a shared folder; empty: everything
}

// Exported summarises the contents of the export directory.
type Exported struct {
	Files    int      `json:"files"`
	Versions int      `json:"older_versions"`
	Deleted  int      `json:"deleted_files,omitempty"` // in the trash
	Messages int      `json:"messages"`
	Closed   int      `json:"closed,omitempty"` // those of the above that a restore has closed
	Written  int      `json:"written"`          // items written by this run; the others already existed
	Bytes    int64    `json:"bytes_written"`
	Failed   int      `json:"failed"`
	Problems []string `json:"problems"` // the first hundred
}

// Title returns the name of the check as people read it. Check itself is fixed, because programs read it.
func (f Finding) Title() string {
	switch f.Check {
	case "rehearsal":
		return "restore test"
	case "copies":
		return "replicas"
	}
	return f.Check
}

// FormatFinding formats a finding as plain text, for a terminal or an email.
func FormatFinding(f Finding) string {
	text := fmt.Sprintf("%-8s %s: %s\n", f.Level, f.Title(), strings.ReplaceAll(f.What, "\n", "\n           "))
	if f.Level != Good {
		text += fmt.Sprintf("         Why it matters: %s\n         How to fix it: %s\n", f.Why, f.Mend)
	}
	return text
}
