package api

import (
	"context"
	"net/http"
	"time"
)

// SiteAdmin is how an operator looks after a node that runs.
type SiteAdmin interface {
	// Reload reads the config again. One that is broken changes nothing.
	Reload(ctx context.Context) (Reloaded, error)
	// Check looks at everything now, which may take twenty seconds.
	Check(ctx context.Context) (Checked, error)
	// Turn asks whether this node may restart now. If so, no other is told that until this one is back, or for ten minutes.
	Turn(ctx context.Context) (Turn, error)
	// Rehearsed takes the operator's word that a backup was restored and read.
	Rehearsed(ctx context.Context) error
	// Export writes files and messages into a folder of this machine, as plain files.
	Export(ctx context.Context, r ExportRequest, progress func(BackupProgress)) (Exported, error)
}

// Reloaded names keys of the config, such as "mail.threshold".
type Reloaded struct {
	Changed []string `json:"changed"` // in force from now on
	Restart []string `json:"restart"` // different, and in force after a restart
}

// How bad a finding is.
const (
	Good    = "ok"
	Warning = "warning" // it will hurt, or hurts some
	Failure = "failure" // people meet it now
)

// A Finding is what one check has seen.
type Finding struct {
	Check   string `json:"check"`           // such as "disk"
	About   string `json:"about,omitempty"` // which name, node or server
	Level   string `json:"level"`
	What    string `json:"what"`
	Why     string `json:"why,omitempty"`     // it matters
	Mend    string `json:"mend,omitempty"`    // the command, or the line of the config
	Cluster bool   `json:"cluster,omitempty"` // every node sees the same
}

// Checked has the worst findings first.
type Checked struct {
	Findings []Finding `json:"findings"`
}

// Count is how many are of a level.
func (c Checked) Count(level string) (n int) {
	for _, f := range c.Findings {
		if f.Level == level {
			n++
		}
	}
	return n
}

// Health is a node's status, and what else administrators and alerts want to know.
type Health struct {
	Status
	Checked
	Unready     string    // why no attachment is taken; "" if they are
	Waiting     int       // letters in the outbox, counted up to 1,000
	Oldest      time.Time // of them
	Certificate time.Time // its end; zero without one
	Rehearsed   time.Time
	Contact     string // whom to call
}

// Turn says why a node should not restart yet; nothing where it may.
type Turn struct {
	Wait string `json:"wait,omitempty"`
}

// ExportRequest names the folder.
type ExportRequest struct {
	Dir     string `json:"dir"`
	Account string `json:"account,omitempty"` // an address or id, or the id of a shared folder; empty: everything
}

// Exported says what the folder has now.
type Exported struct {
	Files    int      `json:"files"`
	Versions int      `json:"older_versions"`
	Deleted  int      `json:"deleted_files,omitempty"` // in the trash, and under a legal hold or a retention period
	Messages int      `json:"messages"`
	Written  int      `json:"written"` // of all those; the others were there
	Bytes    int64    `json:"bytes_written"`
	Failed   int      `json:"failed"`
	Problems []string `json:"problems"` // the first hundred
}

func (s *server) siteRoutes(mux *http.ServeMux) {
	if site, ok := s.admin.(SiteAdmin); ok {
		mux.HandleFunc("POST /v1/export", func(w http.ResponseWriter, r *http.Request) { stream(s, w, r, maxRequest, site.Export) })
	}
}

// Reload has the node read its config again.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return callReload.ask(ctx, c, struct{}{})
}

// Check has the node look at everything.
func (c *Client) Check(ctx context.Context) (Checked, error) {
	return callCheck.ask(ctx, c, struct{}{})
}

// Turn asks whether the node may restart.
func (c *Client) Turn(ctx context.Context) (Turn, error) { return callTurn.ask(ctx, c, struct{}{}) }

// Rehearsed says that a rehearsal went well.
func (c *Client) Rehearsed(ctx context.Context) error {
	_, err := callRehearsed.ask(ctx, c, struct{}{})
	return err
}

// Export writes plain files, however long that takes.
func (c *Client) Export(ctx context.Context, r ExportRequest, progress func(BackupProgress)) (a Exported, err error) {
	return a, c.streamed(ctx, "/v1/export", r, progress, &a)
}
