package app

import (
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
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

// A DriveFolder is a folder in one of the drive's top two levels.
type DriveFolder struct {
	Path       string // as on this computer, slash-separated
	Size       int64  // so far
	IsWanted   bool
	Subfolders []DriveFolder
}

// Name returns the last element of the path.
func (f DriveFolder) Name() string { return path.Base(f.Path) }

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
	client          *driveapi.Client
	ctx             context.Context
	cancel          context.CancelFunc
	started, isDone chan struct{} // closed when the top level and everything have been listed

	mu    sync.Mutex
	sizes map[string]int64 // by path; "." for the root
	err   error
}

// A surveyJob is a folder to list. Its files count towards the given paths.
type surveyJob struct {
	id    string
	paths []string
	depth int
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
	s := a.startSurvey(client, foldersync.DriveFolderOf(dir))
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
		if parent := path.Dir(relPath); relPath != "." {
			isWanted := !rules.Match(parent, path.Base(relPath), true /* folder */)
			children[parent] = append(children[parent], DriveFolder{Path: relPath, Size: s.sizes[relPath], IsWanted: isWanted})
		}
	}
	overview := Overview{Folders: children["."], Size: s.sizes["."], IsComplete: isClosed(s.isDone)}
	for i, f := range overview.Folders {
		overview.Folders[i].Subfolders = largest(children[f.Path])
	}
	return overview, nil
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
func (a *App) startSurvey(client *driveapi.Client, root string) *survey {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s := a.survey; s != nil {
		if s.client == client && s.root == root && s.ctx.Err() == nil {
			return s
		}
		s.cancel()
	}
	s := &survey{root: root, client: client, started: make(chan struct{}), isDone: make(chan struct{}), sizes: map[string]int64{}}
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
	jobs := s.list(surveyJob{id: s.root, paths: []string{"."}})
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
	const offeredLevels = 2
	for entry, err := range s.client.List(s.ctx, job.id) {
		s.mu.Lock()
		switch {
		case err != nil && !driveapi.IsGone(err):
			s.err = err
		case err != nil:
		case entry.Folder:
			subfolder := surveyJob{id: entry.ID, paths: job.paths, depth: job.depth + 1}
			if job.depth < offeredLevels {
				relPath := path.Join(job.paths[job.depth], localfs.SystemNameRules().Substitute(entry.Name))
				subfolder.paths = append(slices.Clone(job.paths), relPath)
				s.sizes[relPath] = 0
			}
			subfolders = append(subfolders, subfolder)
		default:
			for _, relPath := range job.paths {
				s.sizes[relPath] += entry.Size
			}
		}
		s.mu.Unlock()
	}
	return subfolders
}
