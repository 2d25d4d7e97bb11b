package console

import (
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/membership"
)

// This file serves the pages of groups. They count a group's folders and files.

type groupsView struct {
	Find       string
	Groups     []groupRow
	MaxCounted int
	Pager      pager
}

type groupRow struct {
	api.GroupSummary
	Uses []string
}

type groupView struct {
	groupRow
	userList
}

func groupURL(name string) string { return withQuery("/admin/groups/group", "name", name) }

func describeGroup(r *request, name string) (groupRow, error) {
	g, err := r.ops.DescribeGroup(r.Context(), api.GroupName{Name: name})
	return groupRowOf(r, g), err
}

func groupRowOf(r *request, g api.GroupSummary) groupRow {
	row := groupRow{GroupSummary: g}
	if g.Folders > 0 {
		row.Uses = append(row.Uses, r.T("console.groups.use.folders", "count", g.Folders))
	}
	if g.Files > 0 {
		row.Uses = append(row.Uses, r.T("console.groups.use.files", "count", g.Files))
	}
	for _, rule := range g.MailRules {
		row.Uses = append(row.Uses, r.T("console.groups.use.rule", "name", rule))
	}
	if g.PublicLinks {
		row.Uses = append(row.Uses, r.T("console.groups.use.public_links"))
	}
	return row
}

func showGroups(r *request) error {
	query := api.GroupQuery{Find: r.query("find"), Offset: r.offset(), Limit: pageSize}
	found, err := r.ops.FindGroups(r.Context(), query)
	if err != nil {
		return err
	}
	view := groupsView{Find: query.Find, MaxCounted: api.MaxCountedMembers, Pager: r.offsetPager(found.Total)}
	for _, g := range found.Groups {
		view.Groups = append(view.Groups, groupRowOf(r, g))
	}
	return r.render("groups.html", r.T("console.groups.title"), view)
}

func showGroup(r *request) error {
	if r.query("name") == "" {
		return showGroups(r)
	}
	g, err := describeGroup(r, r.query("name"))
	if errors.Is(err, drivetree.ErrNoGroup) && r.problem != nil {
		r.report(translatedError(r.T("console.groups.error.gone", "name", r.query("name"))))
		return showGroups(r)
	}
	if err != nil {
		return err
	}
	members, err := findUsers(r, g.Name)
	if err != nil {
		return err
	}
	return r.render("groups_group.html", g.Name, groupView{g, members})
}

func showNewGroup(r *request) error {
	return r.render("groups_new.html", r.T("console.groups.create"), nil)
}

func createGroup(r *request) error {
	group := api.GroupRequest{Name: r.field("name"), Add: pastedAddresses(r.field("add"))}
	if err := r.ops.CreateGroup(r.Context(), group); err != nil {
		return err
	}
	return r.done(groupURL(group.Name))
}

// pastedAddresses splits a list as it is typed, or copied from a mail client or from the rows of a spreadsheet. An item
// without an address is returned as it is, so that the error names it.
func pastedAddresses(text string) (addresses []string) {
	for _, item := range textinput.List(text) {
		words := slices.DeleteFunc(strings.Fields(item), func(word string) bool { return !strings.Contains(word, "@") })
		if _, err := authz.ParseTypedAddress(item); err == nil || len(words) == 0 {
			words = []string{item}
		}
		addresses = append(addresses, words...)
	}
	return addresses
}

// addToGroup adds users to an existing group. ChangeGroup alone would turn a typing mistake into a new one.
func addToGroup(r *request, name string, users []string) error {
	if _, err := describeGroup(r, name); err != nil {
		return err
	}
	_, err := r.ops.ChangeGroup(r.Context(), api.GroupRequest{Name: name, Add: users})
	return err
}

func addMembers(r *request) error {
	users := pastedAddresses(r.field("add"))
	if len(users) == 0 {
		return invalid("add", r.T("common.invalid_email"))
	}
	if err := addToGroup(r, r.field("name"), users); err != nil {
		return blame(err, "add")
	}
	return r.done(groupURL(r.field("name")))
}

func removeMembers(r *request) error {
	users := pastedAddresses(r.field("remove"))
	if len(users) == 0 {
		return invalid("remove", r.T("common.invalid_email"))
	}
	g, err := describeGroup(r, r.field("name"))
	if err != nil {
		return err
	}
	if !r.confirmed() {
		title := r.T("console.groups.remove.question", "user", users[0], "name", g.Name)
		if len(users) > 1 {
			title = r.T("console.groups.remove.question_many", "count", len(users), "name", g.Name)
		}
		return r.confirm(confirmation{Title: title, Effects: leavingEffects(r, g), Button: r.T("common.remove")})
	}

	result, err := r.ops.ChangeGroup(r.Context(), api.GroupRequest{Name: g.Name, Remove: users})
	if err != nil {
		return blame(err, "remove")
	}
	if len(result.Remaining) > 0 {
		r.notice = r.T("console.groups.remove.remaining")
		return showGroup(r)
	}
	if _, err := describeGroup(r, g.Name); errors.Is(err, drivetree.ErrNoGroup) { // it went with its last member
		return r.done("/admin/groups")
	}
	return r.done(groupURL(g.Name))
}

// leavingEffects describes what users lose with their membership.
func leavingEffects(r *request, g groupRow) []string {
	if len(g.Uses) == 0 {
		return []string{r.T("console.groups.unused")}
	}
	effects := []string{r.T("console.groups.effect.uses", "uses", strings.Join(g.Uses, ", "))}
	if g.Folders > 0 {
		effects = append(effects, r.T("console.groups.effect.folders"))
	}
	return effects
}

func renameGroup(r *request) error {
	change := api.RenameGroupRequest{Name: r.field("name"), To: r.field("to")}
	if err := r.ops.RenameGroup(r.Context(), change); err != nil {
		return err
	}
	return r.done(groupURL(change.To))
}

func deleteGroup(r *request) error {
	g, err := describeGroup(r, r.field("name"))
	if err != nil {
		return err
	}
	if !r.confirmed() {
		effects := append([]string{r.T("console.groups.effect.members", "count", g.Members)}, leavingEffects(r, g)...)
		if g.PublicLinks {
			effects = append(effects, r.T("console.groups.effect.public_links"))
		}
		title := r.T("console.groups.delete.question", "name", g.Name)
		return r.confirm(confirmation{Title: title, Effects: effects, Button: r.T("console.groups.delete.submit")})
	}
	if err := r.ops.DeleteGroup(r.Context(), api.GroupName{Name: g.Name}); err != nil {
		return err
	}
	return r.done("/admin/groups")
}

func groupMessage(lang i18n.Lang, err error) string {
	if errors.Is(err, operator.ErrNoAccount) {
		return lang.T("console.groups.error.unknown", "error", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return translate(lang, err, []translation{
		{drivetree.ErrNoGroup, i18n.Key("settings.error.group")},
		{drivetree.ErrDirectoryGroup, i18n.Key("console.groups.read_only")},
		{membership.ErrGroupExists, i18n.Key("console.groups.error.exists")},
	})
}
