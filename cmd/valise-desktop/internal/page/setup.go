package page

import (
	"cmp"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/valise-mail/valise/cmd/valise-desktop/internal/app"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/format/filename"
)

// A selectionView is the choice of subfolders, for a new or an existing synced folder.
type selectionView struct {
	app.Location
	app.Overview
	IsNew, IsUsable bool
}

// Parent returns the directory in which the user starts to look for another location.
func (s selectionView) Parent() string { return filepath.Dir(s.Dir) }

func isSynced(s app.State, dir string) bool {
	return slices.ContainsFunc(s.Folders, func(f app.Folder) bool { return f.Dir == dir })
}

func (p *Pages) showSelection(w http.ResponseWriter, r *http.Request) {
	v := p.begin(r)
	if !v.IsLoggedIn {
		p.redirect(w, r, "login", nil)
		return
	}
	location, err := app.CheckLocation(cmp.Or(r.FormValue("dir"), app.LocationIn(r.FormValue("in"))))
	s := selectionView{Location: location, IsNew: !isSynced(v.State, location.Dir)}
	if err == nil || !s.IsNew {
		s.Overview, err = p.app.Survey(r.Context(), location.Dir)
	}
	if err != nil && foldersync.CauseOf(err) == foldersync.LoggedOut {
		p.redirect(w, r, "login", err)
		return
	}
	s.IsUsable = err == nil

	v.Title = v.Lang.T("desktop.folders.title")
	if s.IsNew {
		v.Title = v.Lang.T("desktop.setup.title")
	}
	v.Failure = cmp.Or(problemOf(err, v.Lang), v.Failure)
	v.IsLive = s.IsUsable && !s.IsComplete
	v.Content = s
	p.render(w, "folders.html", v)
}

func (p *Pages) saveSelection(w http.ResponseWriter, r *http.Request) {
	dir := r.PostFormValue("dir")
	wanted := app.Selection{}
	for _, relPath := range r.PostForm["shown"] {
		wanted[relPath] = false
	}
	for _, relPath := range r.PostForm["wanted"] {
		wanted[relPath] = true
	}

	save := p.app.StartSyncing
	if isSynced(p.app.State(), dir) {
		save = p.app.ChangeSelection
	}
	if err := save(r.Context(), dir, wanted); err != nil {
		p.redirect(w, r, "folders?"+url.Values{"dir": {dir}}.Encode(), err)
		return
	}
	p.redirect(w, r, "", nil)
}

// A directoryView lets the user pick a directory, because a web page cannot open the system's dialog for that.
type directoryView struct {
	Dir, Result string
	Above       string // "" at the top
	Below       []string
	Disks       []string // at the top on Windows
}

func (p *Pages) showDirectories(w http.ResponseWriter, r *http.Request) {
	v := p.begin(r)
	d := directoryView{Dir: foldersync.RealPath(r.FormValue("dir"))}
	d.Result = app.LocationIn(d.Dir)
	if above := filepath.Dir(d.Dir); above != d.Dir {
		d.Above = above
	} else if runtime.GOOS == "windows" {
		d.Disks = disks()
	}

	entries, err := os.ReadDir(d.Dir)
	slices.SortFunc(entries, func(a, b os.DirEntry) int { return filename.Compare(a.Name(), b.Name()) })
	for _, entry := range entries {
		if isHidden := strings.IndexAny(entry.Name(), ".$") == 0; entry.IsDir() && !isHidden {
			d.Below = append(d.Below, filepath.Join(d.Dir, entry.Name()))
		}
	}
	v.Title = v.Lang.T("desktop.browse.title")
	v.Failure = problemOf(err, v.Lang)
	v.Content = d
	p.render(w, "browse.html", v)
}

func disks() (roots []string) {
	for letter := 'C'; letter <= 'Z'; letter++ {
		if _, err := os.Stat(string(letter) + `:\`); err == nil {
			roots = append(roots, string(letter)+`:\`)
		}
	}
	return roots
}
