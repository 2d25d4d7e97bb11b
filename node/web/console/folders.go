package console

import (
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
	"github.com/valise-mail/valise/node/cluster/operator"
)

// This file serves the tree of shared folders, and changes the selected ones.

const (
	maxIndent       = 4
	maxNamedMembers = 5
	maxStoppedLinks = 100 // that the confirmation names
)

type foldersView struct {
	Find      string
	Unmanaged bool
	MayChange bool
	Folders   []folderRow
	Pager     pager
}

type folderRow struct {
	api.FolderSummary
	Above, Name string // the parts of the path
	Indent      int
	Members     []folderMember
	MoreMembers int
	IsSelected  bool
}

type folderMember struct {
	api.AccessMember
	Right string
}

func showFolders(r *request) error {
	query := api.FolderQuery{Find: r.query("find"), Unmanaged: r.query("unmanaged") != "", Offset: r.offset(), Limit: pageSize}
	found, err := r.ops.FindFolders(r.Context(), query)
	if err != nil {
		return err
	}
	view := foldersView{
		Find: query.Find, Unmanaged: query.Unmanaged, MayChange: r.caller.May(authz.Change, authz.Nodes), Pager: r.offsetPager(found.Total),
	}
	for _, f := range found.Folders {
		cut := strings.LastIndex(f.Path, "/") + 1
		row := folderRow{
			FolderSummary: f, Above: f.Path[:cut], Name: f.Path[cut:], Indent: min(f.Depth, maxIndent),
			MoreMembers: max(0, len(f.Access)-maxNamedMembers), IsSelected: slices.Contains(r.PostForm["id"], f.ID),
		}
		for _, m := range f.Access[:len(f.Access)-row.MoreMembers] {
			row.Members = append(row.Members, folderMember{m, apitext.RightName(r.lang, m.Permission)})
		}
		view.Folders = append(view.Folders, row)
	}
	return r.render("folders.html", r.T("console.folders.title"), view)
}

func changeFolders(r *request) error {
	folders, err := selectedFolders(r)
	if err != nil {
		return err
	}
	var change api.FoldersChange
	var paths []string
	for _, f := range folders {
		change.Folders = append(change.Folders, f.ID)
		paths = append(paths, i18n.Printable(f.Path))
	}

	var c confirmation
	switch r.field("do") {
	case "quota":
		change.Quota, err = r.field("quota"), checkQuotaUnit(r)
		c.Title = r.T("console.folders.quota.question", "quota", change.Quota, "count", len(folders))
	case "manager":
		change.Manager = r.field("manager")
		if change.Manager == "" {
			err = invalid("manager", r.T("common.invalid_email"))
		}
		c.Title = r.T("console.folders.manager.question", "email", change.Manager, "count", len(folders))
		c.Effects = []string{r.T("console.folders.manager.effect")}
	case "links":
		change.ForbidOutsideLinks = true
		c.Title = r.T("console.folders.links.question", "count", len(folders))
		if !r.confirmed() {
			c.Effects, err = stoppedLinks(r, folders)
		}
	default:
		return errBadForm
	}
	if err != nil {
		return err
	}
	if !r.confirmed() {
		change.DryRun = true
		planned, err := r.ops.ChangeFolders(r.Context(), change)
		switch skipped := describeSkipped(r, change, planned.Skipped); {
		case err != nil:
			return err
		case len(planned.Skipped) == len(folders):
			return translatedError(skipped)
		case len(planned.Skipped) > 0:
			c.Effects = append(c.Effects, skipped)
		}
		c.Effects = slices.Concat([]string{strings.Join(paths, r.T("format.separator"))}, c.Effects, mailEffects(r, r.T("console.folders.notified")))
		c.Button = r.T("common.save")
		r.PostForm.Del("all") // the confirmation applies to the folders that it names
		r.PostForm["id"] = change.Folders
		return r.confirm(c)
	}

	result, err := r.ops.ChangeFolders(r.Context(), change)
	if err != nil {
		return err
	}
	if len(result.Skipped) > 0 {
		changed := r.T("console.folders.changed", "count", len(folders)-len(result.Skipped))
		return translatedError(changed + " " + describeSkipped(r, change, result.Skipped))
	}
	return r.done(r.pageURL())
}

// selectedFolders returns the ticked folders, or all that the filters match.
func selectedFolders(r *request) ([]api.FolderSummary, error) {
	query := api.FolderQuery{IDs: r.PostForm["id"], Brief: true}
	if r.field("all") != "" {
		query = api.FolderQuery{Find: r.query("find"), Unmanaged: r.query("unmanaged") != "", Brief: true}
	} else if len(query.IDs) == 0 {
		return nil, translatedError(r.T("console.folders.select_some"))
	}
	found, err := r.ops.FindFolders(r.Context(), query)
	if err == nil && len(found.Folders) == 0 {
		err = translatedError(r.T("console.folders.select_some"))
	}
	return found.Folders, err
}

// stoppedLinks describes the effects of forbidding links for outsiders.
func stoppedLinks(r *request, folders []api.FolderSummary) ([]string, error) {
	var stopped []string
	seen := map[[2]string]bool{}
	for _, f := range folders {
		_, err := r.ops.AccessReport(r.Context(), accessQuery(r, api.AccessQuery{Of: f.ID}), func(row api.AccessRow) error {
			if key := [2]string{row.Link, row.Target.ID}; row.Forbiddable && !seen[key] {
				seen[key] = true
				parts := append([]string{apitext.TargetName(r.lang, row.Target), apitext.RowSource(r.lang, row)}, row.To...)
				stopped = append(stopped, i18n.Printable(strings.Join(parts, " · ")))
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	effects := []string{r.T("console.folders.links.effect"), r.T("console.folders.links.stopped", "count", len(stopped))}
	return append(effects, stopped[:min(len(stopped), maxStoppedLinks)]...), nil
}

func describeSkipped(r *request, change api.FoldersChange, paths []string) string {
	names := i18n.Printable(strings.Join(paths, r.T("format.separator")))
	if change.Manager != "" {
		return r.T("console.folders.manager.skipped", "email", change.Manager, "folders", names)
	}
	return r.T("console.folders.quota.skipped", "folders", names)
}

// mailEffects qualifies an effect that promises an email, if there may be no way to send it.
func mailEffects(r *request, effect string) []string {
	if sender, err := r.ops.SystemSender(r.Context()); err == nil && sender.Address != "" && sender.Problem == "" {
		return []string{effect}
	}
	return []string{effect, r.T("console.folders.no_sender")}
}

func folderMessage(lang i18n.Lang, err error) string {
	switch {
	case errors.Is(err, operator.ErrNoAccount):
		return lang.T("console.links.no_owner")
	case errfield.Of(err) == "since":
		return lang.T("console.undelete.bad_period")
	}
	return ""
}
