package app

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/i18n"
)

// The server does not know the sizes of folders, so a survey lists the whole drive. That can take minutes, during which the
// user can already choose.

const (
	surveyWorkers    = 8
	subfolderTimeout = 2 * time.Second // once the top level is known
	maxSubfolders    = 200             // of one folder; the smaller ones are not offered
)

// A DriveFolder is a folder in one of the drive's top two levels, or a deeper one that is excluded.
type DriveFolder struct {
	Path       string // as on this computer, slash-separated
	Size       int64  // so far
	IsWanted   bool
	Subfolders []DriveFolder
}

// Name returns the path without its top-level folder, unless that is all of it.
func (f DriveFolder) Name() string { return f.Path[strings.IndexByte(f.Path, '/')+1:] }

// HasExclusions reports whether a subfolder is not wanted.
func (f DriveFolder) HasExclusions() bool {
	return slices.ContainsFunc(f.Subfolders, func(sub DriveFolder) bool { return !sub.IsWanted })
}

// An Overview is the result of a survey so far.
type Overview struct {
	Folders    []DriveFolder
	Size       int64
	IsComplete bool
}

type survey struct {
	root            string // the drive ID
	rules           ignore.Rules
	client          *driveapi.Client
	ctx             context.Context
	cancel          context.CancelFunc
	started, isDone chan struct{} // closed when the top level and everything have been listed

	mu    sync.Mutex
	sizes map[string]int64 // by path; "." for the root
	err   error
}

// A surveyJob is a folder to list.
type surveyJob struct {
	id, path string
	totals   []string // the paths towards which its files count
}

// Survey returns the subfolders of the drive folder with which dir is or would be synced.
func (a *App) Survey(ctx context.Context, dir string) (Overview, error) {
	client, err := a.driveClient()
	if err != nil {
		return Overview{}, err
	}
	rules, err := foldersync.IgnoreRules(dir)
	if err != nil {
		return Overview{}, err
	}
	s := a.startSurvey(client, foldersync.DriveFolderOf(dir), rules)
	select {
	case <-s.started:
	case <-ctx.Done():
		return Overview{}, ctx.Err()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		s.cancel()
		return Overview{}, explain(s.err, i18n.Key("desktop.error.offline"))
	}
	children := map[string][]DriveFolder{}
	for _, relPath := range slices.SortedFunc(maps.Keys(s.sizes), filename.Compare) {
		top, _, isSubfolder := strings.Cut(relPath, "/")
		if !isSubfolder {
			top = "."
		}
		if relPath != "." {
			isWanted := !isExcluded(rules, relPath)
			children[top] = append(children[top], DriveFolder{Path: relPath, Size: s.sizes[relPath], IsWanted: isWanted})
		}
	}
	overview := Overview{Folders: children["."], Size: s.sizes["."], IsComplete: isClosed(s.isDone)}
	for i, f := range overview.Folders {
		overview.Folders[i].Subfolders = largest(children[f.Path])
	}
	return overview, nil
}

// isExcluded reports whether a rule matches a folder itself.
func isExcluded(rules ignore.Rules, relPath string) bool {
	return rules.Match(path.Dir(relPath), path.Base(relPath), true /* folder */)
}

// largest keeps the order of the folders, and all that are excluded.
func largest(folders []DriveFolder) []DriveFolder {
	if len(folders) <= maxSubfolders {
		return folders
	}
	var sizes []int64
	for _, f := range folders {
		sizes = append(sizes, f.Size)
	}
	slices.Sort(sizes)
	tooSmall := sizes[len(sizes)-maxSubfolders-1]
	return slices.DeleteFunc(folders, func(f DriveFolder) bool { return f.IsWanted && f.Size <= tooSmall })
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// startSurvey returns the current survey of a drive folder, or a new one.
func (a *App) startSurvey(client *driveapi.Client, root string, rules ignore.Rules) *survey {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := a.survey; s != nil {
		if s.client == client && s.root == root && s.ctx.Err() == nil {
			return s
		}
		s.cancel()
	}
	s := &survey{
		root: root, rules: rules, client: client,
		started: make(chan struct{}), isDone: make(chan struct{}), sizes: map[string]int64{},
	}
	s.ctx, s.cancel = context.WithCancel(a.ctx)
	a.survey = s
	if a.ctx.Err() == nil {
		a.tasks.Go(func() { s.run(func() { a.update(func() {}) }) })
	}
	return s
}

// forgetFinishedSurvey makes the next Survey list the drive again, unless that is still in progress.
func (a *App) forgetFinishedSurvey() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.survey != nil && isClosed(a.survey.isDone) {
		a.survey.cancel()
	}
}

func (a *App) endSurvey() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.survey != nil {
		a.survey.cancel()
		a.survey = nil
	}
}

// run lists the drive level by level, and calls onProgress after each folder.
func (s *survey) run(onProgress func()) {
	jobs := s.list(surveyJob{id: s.root, path: ".", totals: []string{"."}})
	start := sync.OnceFunc(func() { close(s.started) })
	defer time.AfterFunc(subfolderTimeout, start).Stop()

	for len(jobs) > 0 && s.ctx.Err() == nil {
		found := make([][]surveyJob, len(jobs))
		var listing sync.WaitGroup
		slots := make(chan struct{}, surveyWorkers)
		for i, job := range jobs {
			slots <- struct{}{}
			listing.Go(func() {
				found[i] = s.list(job)
				onProgress()
				<-slots
			})
		}
		listing.Wait()
		jobs = slices.Concat(found...)
	}
	if s.ctx.Err() == nil {
		close(s.isDone)
	}
	start()
	onProgress()
}

// list adds up the files in a folder, and returns its subfolders.
func (s *survey) list(job surveyJob) (subfolders []surveyJob) {
	for entry, err := range s.client.List(s.ctx, job.id) {
		s.mu.Lock()
		switch {
		case err != nil && !driveapi.IsGone(err):
			s.err = err
		case err != nil:
		case entry.Folder:
			relPath := path.Join(job.path, localfs.SystemNameRules().Substitute(entry.Name))
			subfolder := surveyJob{id: entry.ID, path: relPath, totals: job.totals}
			// An exclusion follows its folder to any depth, and the user must be able to end it there.
			if strings.Count(relPath, "/") < 2 || s.rules.Mention(relPath) && isExcluded(s.rules, relPath) {
				subfolder.totals = append(slices.Clone(job.totals), relPath)
				s.sizes[relPath] = 0
			}
			subfolders = append(subfolders, subfolder)
		default:
			for _, relPath := range job.totals {
				s.sizes[relPath] += entry.Size
			}
		}
		s.mu.Unlock()
	}
	return subfolders
}
