package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/fileimport/source"
)

// A Summary is the outcome of Check, Apply or CutOver.
type Summary struct {
	Files int   `json:"files"` // in the source, including special files
	Bytes int64 `json:"bytes"`
	// Outcomes counts the files. Their sum is Files.
	Outcomes map[importtypes.Status]int `json:"outcomes"`
	// FolderProblems counts the folders that failed or are in conflict.
	FolderProblems int `json:"folder_problems"`
	Renamed        int `json:"renamed"`
	Withheld       int `json:"withheld"` // files
	Notes          int `json:"notes"`    // entries that arrive with less access, or incomplete
	// Gone counts the files that have left the source, by their outcome.
	Gone map[importtypes.Status]int `json:"gone"`
	// Pending counts the files and folders that a cut-over would change.
	Pending int `json:"pending"`
	// Changes lists what has left the source or got other permissions. Only Check sets it.
	Changes  []string `json:"changes,omitempty"`
	Warnings []string `json:"warnings"`
}

// Check compares a plan with the source and the quotas, and changes nothing.
func (im Import) Check(ctx context.Context, plan Plan) (Summary, error) {
	w, err := im.newWalker(ctx, plan)
	if err != nil {
		return Summary{}, err
	}
	return w.run(ctx, io.Discard, true)
}

// Apply copies everything that is new or has changed, and writes a line for each file to report. After an error, it can be
// repeated.
func (im Import) Apply(ctx context.Context, plan Plan, report io.Writer) (Summary, error) {
	w, err := im.newWalker(ctx, plan)
	if err != nil {
		return Summary{}, err
	}
	return w.run(ctx, report, false)
}

// A walker decides where each entry goes. It reads the permissions again, because they may have changed since the plan was written.
type walker struct {
	Import
	*directory
	root       source.Entry
	plan       Plan
	rows       *rowMatcher
	managerRow *Row
	history    *history

	// In a cut-over: what the operator has confirmed, by key, and the leftovers that they were shown.
	confirmed       map[string]importtypes.Status
	listedLeftovers []job

	sender   *sender
	report   *report
	mirrors  map[string]importtypes.Key // by path
	usage    usage
	warnings []string
}

// newWalker checks a plan as far as that is possible without a walk.
func (im Import) newWalker(ctx context.Context, plan Plan) (*walker, error) {
	root, d, err := im.begin(ctx)
	if err != nil {
		return nil, err
	}
	w := &walker{Import: im, directory: d, root: root, plan: plan, mirrors: map[string]importtypes.Key{}, usage: usage{}}
	w.rows, err = im.matchRows(ctx, root, plan)
	if err != nil {
		return nil, err
	}
	if err := d.choose(plan); err != nil {
		return nil, err
	}
	if err := w.load(plan); err != nil {
		return nil, err
	}
	w.history, err = im.loadHistory(ctx, plan)
	if err != nil {
		return nil, err
	}

	var errs []error
	for _, row := range plan {
		if !w.rows.isMissing(row) || w.history.hasMatched(row) {
			continue
		}
		if folder := w.rows.hiddenBy(row); folder != "" {
			errs = append(errs, row.wrap(fmt.Errorf("cannot look for %q: %w", row.Source, w.rows.unlistable[folder])))
		} else {
			errs = append(errs, row.wrap(fmt.Errorf("the source has no %q", row.Source)))
		}
	}
	if len(errs) > 0 {
		return nil, errhint.Add(errors.Join(errs...), "nothing was copied; correct the source in each of these rows, or delete the row")
	}
	return w, nil
}

func (w *walker) run(ctx context.Context, out io.Writer, isDryRun bool) (Summary, error) {
	w.report = newReport(out, w.Progress, isDryRun)
	if w.report.writeErr != nil {
		return Summary{}, w.report.writeErr
	}
	w.report.holdsNumbered = w.confirmed != nil
	w.sender, ctx = newSender(ctx, w.Import, w.report)
	err := w.sender.finish(ctx, w.walk(ctx))
	summary, reportErr := w.report.finish()
	if isDryRun { // in a later run, a home's usage would include the files themselves
		w.warnings = append(w.warnings, w.usage.check(w.directory, w.plan)...)
	}
	summary.Warnings = slices.Concat(w.directory.warnings, w.warnings, summary.Warnings)
	return summary, cmp.Or(err, reportErr)
}

func (w *walker) walk(ctx context.Context) error {
	w.recordRows()
	root := w.root
	if root.Note != "" {
		w.report.addRemark(importtypes.Skipped, "note", root.Path, root.Note)
		root.Note = ""
	}
	w.history.used[string(mirrorKey(nil, root.Path))] = true // the manager keeps their folder

	w.retire(false) // first, so that the names are free
	l := w.list(ctx, root)
	if len(l.entries) == 0 { // such as a disk that is not mounted
		w.history.incomplete[pathID(root.Path)] = true
	}
	if err := w.visitFolder(ctx, root, l, &folder{drive: w.managerRow}); err != nil {
		return err
	}
	if w.confirmed != nil {
		if err := w.finishCutOver(ctx); err != nil {
			return err
		}
	}
	for _, j := range w.history.leftovers(root.Path) {
		w.sender.add(j)
	}
	return nil
}

// recordRows queues the records of the rows that match for the first time, and reports those that no longer do.
func (w *walker) recordRows() {
	for _, row := range w.plan {
		switch key := rowKey(row); {
		case w.rows.isMissing(row) && w.rows.hiddenBy(row) == "":
			w.warn(row, "is gone from the source")
			w.report.addRemark(importtypes.Gone, "row", row.Source, fmt.Sprintf("line %d of the plan no longer matches anything", row.line))
		case w.rows.matched[row.Source] == row && !w.history.rows[string(key)] && !w.report.isDryRun:
			w.sender.add(job{Path: row.Source, item: importtypes.Item{Action: importtypes.Remember, Key: key, Folder: true}, isQuiet: true})
		}
	}
}

// send queues an entry of the source. A dry run asks the node only about those that may have got other permissions.
func (w *walker) send(j job) {
	key := string(j.item.Key)
	earlierParent, isKnownFile := w.history.files[key]
	delete(w.history.files, key)
	if j.item.Folder {
		j.item.Trail = trailOf(j.Path)
		w.history.used[key] = true
	}
	if w.confirmed[key] == importtypes.Moved || w.confirmed[key] == importtypes.Updated {
		j.item.Action = importtypes.CutOver
	}

	mayDiffer := isKnownFile && earlierParent != string(j.item.Parent) || j.item.Sharing != nil && w.history.folders[key] != nil
	if w.report.isDryRun && !mayDiffer {
		w.report.add(j, importtypes.Result{Status: importtypes.Wanted})
		return
	}
	w.sender.add(j)
}

// load checks the rows of a plan against the directory.
func (w *walker) load(plan Plan) error {
	destinations := map[string]int{}
	for _, row := range plan {
		if row.Type == typeName {
			continue
		}
		if err := w.checkRow(row); err != nil {
			return row.wrap(err)
		}
		if row.Type == typeShared || row.Type == typeManager {
			name := filename.Fold(strings.TrimPrefix(row.Destination, "/"))
			if first, isTaken := destinations[name]; isTaken {
				return row.wrap(fmt.Errorf("line %d already has the destination %q, and folders are not merged", first, row.Destination))
			}
			destinations[name] = row.line
		}
		if row.Type == typeManager {
			w.managerRow = row
		}
	}
	if w.managerRow == nil {
		return errors.New("the plan has no row of type manager")
	}
	return nil
}

func (w *walker) checkRow(row *Row) error {
	if row.Type == typeSkip || row.Type == typeWithheld {
		return nil
	}
	for name := range row.Members {
		if _, err := w.find(name); err != nil {
			return errhint.Add(err, "correct the row; if the user has left, write the plan again with --manager")
		}
	}
	if row.Type == typeHome {
		owner, folder := w.home(row)
		if owner == nil {
			return fmt.Errorf("the destination %q does not start with a user's address", row.Destination)
		}
		if folder != "" {
			return filename.Check(folder)
		}
	} else if row.Destination != "" {
		if err := filename.Check(strings.TrimPrefix(row.Destination, "/")); err != nil {
			return errhint.Add(err, "a shared folder is at the top level, so write one name, such as /Sales")
		}
	}
	_, err := w.quotaOf(row)
	return err
}

func (w *walker) warn(row *Row, format string, args ...any) {
	w.warnings = append(w.warnings, fmt.Sprintf("line %d: %s %s", row.line, row.Source, fmt.Sprintf(format, args...)))
}

// A folder is a folder of the source, with its place in Valise.
type folder struct {
	source.Entry
	parent *folder
	route  route // including the folder

	drive    *Row // the home or outermost shared folder; the manager's row if it is withheld; nil if it is skipped
	key      importtypes.Key
	members  rights // according to the plan
	baseline rights // an entry that gives anyone less is withheld
	leftOut  rights // what the source gives the users who have less in Valise

	omission importtypes.Result // of its files, if drive is nil
}

var skippedByPlan = importtypes.Result{Status: importtypes.Skipped, Detail: "the plan skips it"}

// refuse warns of a row that widens access without saying so, and returns the outcome of its files.
func (w *walker) refuse(row *Row, users []*user) importtypes.Result {
	problem := "gives more access than the source"
	if len(users) > 0 {
		problem += " to " + listUsers(users)
	}
	w.warn(row, `%s, so it is not imported; change the row, or write "yes" in the column "widen"`, problem)
	return importtypes.Result{Status: importtypes.Failed, Detail: fmt.Sprintf("line %d of the plan %s", row.line, problem)}
}

func (w *walker) visitFolder(ctx context.Context, e source.Entry, l listing, parent *folder) error {
	if err := l.fatal(ctx); err != nil {
		return err
	}
	f := &folder{Entry: e, parent: parent, route: parent.route.through(e.ACL)}
	w.place(f)

	if err := w.rows.unlistable[e.Path]; err != nil {
		l = listing{err: err}
	}
	w.history.paths[pathID(e.Path)] = e.Path
	if l.err != nil || f.drive == nil {
		w.history.incomplete[pathID(e.Path)] = true
	}
	if l.err != nil && f.drive != nil {
		w.report.add(job{Entry: e, isUnlistable: true}, importtypes.Result{Status: importtypes.Failed, Detail: "list folder: " + l.err.Error()})
		w.warnings = append(w.warnings, fmt.Sprintf("cannot list %s: %v", e.Path, l.err))
	}
	if l.err == nil && len(l.entries) == 0 && f.drive == w.managerRow {
		w.mirror(e.Path)
	}

	comparisons := map[*source.ACL]comparison{}
	for _, entry := range l.entries {
		if entry.IsDir() {
			continue
		}
		if _, isKnown := comparisons[entry.ACL]; !isKnown {
			_, note := w.findLeftOut(entry, f, f)
			comparisons[entry.ACL] = comparison{isStricter: w.isStricter(entry, e.ACL, f.baseline), note: note}
		}
		w.visitFile(entry, f, comparisons[entry.ACL])
		if err := w.sender.sendFullBatches(ctx); err != nil {
			return err
		}
	}
	for subfolder, l := range w.subfolders(ctx, l.entries) {
		if err := w.visitFolder(ctx, subfolder, l, f); err != nil {
			return err
		}
	}
	return w.sender.sendFullBatches(ctx)
}

// A comparison is how the permissions of a file differ from those of its folder in Valise.
type comparison struct {
	isStricter bool
	note       string
}

// findLeftOut returns the rights that the source gives to users who have less as members of f. e is f itself or one of its files, and
// is in parent. The note names those who were not yet named for parent.
func (w *walker) findLeftOut(e source.Entry, f, parent *folder) (leftOut rights, note string) {
	if f.drive == nil || f.drive == w.managerRow {
		return nil, ""
	}
	leftOut = rights{}
	var added []*user
	for _, rule := range e.ACL.Rules {
		if rule.Deny || rule.Permissions&source.Read == 0 {
			continue
		}
		m := w.match(rule.Principal)
		users := m.users()
		// An owner has a rule, and often a group of their own, only because they created the entry.
		isOwner := withoutDomain(rule.Name) == withoutDomain(e.ACL.Owner.Name)
		if rule.Everyone && users == nil {
			users = []*user{w.standIn(source.Principal{Everyone: true})}
		} else if m == (match{}) && !rule.System && !isOwner {
			users = []*user{w.standIn(rule.Principal)}
		}
		for _, u := range users {
			level := w.entryRight(e, parent.ACL, u)
			if level <= max(f.members[u], leftOut[u]) || !e.ACL.IsWindows && !w.canPass(parent.route, u) {
				continue
			}
			leftOut[u] = level
			if level > parent.leftOut[u] {
				added = append(added, u)
			}
		}
	}
	if len(added) > 0 {
		note = "less access than in the source for " + listUsers(added)
	}
	return leftOut, note
}

// place decides where a folder goes, and queues its creation.
func (w *walker) place(f *folder) {
	parent := f.parent
	if parent.drive == nil { // its files are still listed in the report
		f.omission = parent.omission
		return
	}
	row := w.rows.matched[f.Path]
	kind := typeInherit
	if row != nil {
		kind = row.Type
	} else if w.isStricter(f.Entry, parent.ACL, parent.baseline) {
		kind = typeWithheld
		w.warnings = append(w.warnings, f.Path+" has no row and is stricter than its folder, so it is withheld")
	}
	isNested := kind == typeRestricted || kind == typeInherit && row != nil && len(row.Members) > 0
	if isNested && parent.drive.Type != typeShared {
		w.warn(row, "is withheld, because it is not inside a shared folder; give it the type shared")
		kind = typeWithheld
	}
	if kind == typeSkip {
		f.omission = skippedByPlan
		return
	}
	if kind == typeWithheld || kind == typeInherit && parent.drive == w.managerRow {
		f.drive = w.managerRow
		return
	}

	item := importtypes.Item{Folder: true, Parent: parent.key, Name: validName(path.Base(f.Path))}
	f.drive = parent.drive
	f.members = parent.members
	f.baseline = parent.baseline
	switch {
	case kind == typeHome:
		f.drive = row
		item = w.placeHome(f, row)
	case kind == typeShared:
		f.drive = row
		item, _ = outermostItem(row)
		f.members = w.rightsOf(row, nil)
	case kind == typeRestricted:
		item.Sharing = &importtypes.Sharing{Members: row.Members, Restricted: true}
		f.members = w.rightsOf(row, nil)
	case isNested:
		item.Sharing = &importtypes.Sharing{Members: row.Members}
		f.members = w.rightsOf(row, parent.members)
		kind = kindMoreMembers
	}
	var gainers []*user
	if row != nil {
		var widens bool
		gainers, widens = w.widens(f, row)
		if widens && !row.Widen {
			f.drive = nil
			f.omission = w.refuse(row, gainers)
			w.report.add(job{Entry: f.Entry}, f.omission)
			return
		}
		w.setBaseline(f)
		item.Widen = row.Widen
	}

	item.Key = folderKey(kind, item, f.Path)
	f.key = item.Key
	j := job{Entry: f.Entry, item: item, drive: f.drive}
	f.leftOut = parent.leftOut
	if row != nil || f.ACL != parent.ACL {
		f.leftOut, j.note = w.findLeftOut(f.Entry, f, parent)
	}
	if len(gainers) > 0 {
		j.note = joinDetails("more access than in the source for "+listUsers(gainers), j.note)
	}
	w.send(j)
}

// placeHome returns the item of a home, which is the root of a user's drive or a folder in it.
func (w *walker) placeHome(f *folder, row *Row) importtypes.Item {
	owner, _ := w.home(row)
	f.members = rights{owner: write}
	item, driveRoot := outermostItem(row)
	if driveRoot != nil {
		w.send(job{Entry: f.Entry, item: *driveRoot, drive: row})
	}
	return item
}

// rightsOf returns the users among a row's members, together with inherited ones.
func (w *walker) rightsOf(row *Row, inherited rights) rights {
	members := rights{}
	maps.Copy(members, inherited)
	for name, level := range row.Members {
		m, _ := w.find(name) // load has checked it
		for _, u := range m.users() {
			members[u] = max(members[u], min(write, right(slices.Index(rightNames, level))))
		}
	}
	return members
}

// widens reports whether a folder's row gives more access than the source, and to whom, as far as that is known. Inherited
// members count only if the folder is stricter than the one above, whose row has already been checked.
func (w *walker) widens(f *folder, row *Row) (users []*user, widens bool) {
	planned := f.members
	if row.Type == typeInherit {
		planned = w.rightsOf(row, f.parent.baseline)
	}
	for u, level := range planned {
		isReachable := w.canPass(f.parent.route, u) || row.Type == typeInherit && f.parent.members[u] > noRight
		if level == noRight || w.folderRight(f.ACL, u) >= level && (isReachable || u.isStandIn()) {
			continue
		}
		widens = true
		if !u.isStandIn() {
			users = append(users, u)
		}
	}
	return users, widens
}

// setBaseline sets the rights that the entries below a row must give.
func (w *walker) setBaseline(f *folder) {
	f.baseline = rights{}
	isWider := len(f.members) == 0
	for u, planned := range f.members {
		f.baseline[u] = min(planned, w.folderRight(f.ACL, u))
		isWider = isWider || f.baseline[u] < planned || !w.canPass(f.parent.route, u)
	}
	if !isWider {
		return
	}

	// The source says nothing about these members, so they get only what is open to all who can open the folder.
	for _, rule := range f.ACL.Rules {
		standIn := w.standIn(rule.Principal)
		f.baseline[standIn] = w.folderRight(f.ACL, standIn)
	}
}

// mirror queues the folder that stands for one of the source in the manager's shared folder, and returns its key.
func (w *walker) mirror(folder string) importtypes.Key {
	if key := w.mirrors[folder]; key != nil {
		return key
	}
	item, _ := outermostItem(w.managerRow)
	item.Widen = true // the source has no say in who manages it
	if folder != w.root.Path {
		item = importtypes.Item{Folder: true, Parent: w.mirror(parentPath(folder)), Name: validName(path.Base(folder))}
	}
	item.Key = mirrorKey(item.Parent, folder)
	w.mirrors[folder] = item.Key
	w.send(job{Path: folder, item: item, drive: w.managerRow})
	return item.Key
}

func (w *walker) visitFile(e source.Entry, f *folder, c comparison) {
	row, isWithheld := w.rows.matched[e.Path], c.isStricter
	if e.Mode()&fs.ModeIrregular != 0 { // a junction or a DFS link, which may lead to the same files
		w.history.incomplete[pathID(e.Path)] = true
	}
	if e.Mode().IsRegular() {
		defer delete(w.history.files, string(fileKey(e.Path))) // it has not left, even if it is not sent
	}
	var omission importtypes.Result
	switch reason := whySkipped(e); {
	case f.drive == nil:
		omission = f.omission
	case row != nil && row.Type == typeSkip:
		omission = skippedByPlan
	case reason != "":
		omission = importtypes.Result{Status: importtypes.Skipped, Detail: reason}
	case row != nil && row.Type == typeInherit && isWithheld && !row.Widen:
		omission = w.refuse(row, nil)
	}
	if omission.Status != "" {
		if _, isImported := w.history.files[string(fileKey(e.Path))]; isImported && e.Mode().IsRegular() {
			omission.Detail += "; its copy from an earlier run stays in Valise"
		}
		w.report.add(job{Entry: e}, omission)
		return
	}
	if row != nil {
		isWithheld = row.Type != typeInherit || len(row.Members) > 0
		if isWithheld && row.Type != typeWithheld {
			w.warn(row, "is withheld, because a file cannot have a destination or members")
		}
	}

	j := job{Entry: e, drive: f.drive, note: c.note, item: importtypes.Item{
		Key: fileKey(e.Path), Parent: f.key, Name: validName(e.Name()),
		Size: e.Size(), Modified: unixNano(e.ModTime()), Executable: e.Mode()&0o100 != 0,
	}}
	if author := w.match(e.ACL.Owner).user; author != nil {
		j.item.Author = author.address()
	}
	if isWithheld || f.drive == w.managerRow {
		j.drive = w.managerRow
		j.item.Parent = w.mirror(f.Path)
		j.item.Widen = true // the manager receives whatever has no other place
		j.note = "withheld, so only the manager can open it"
	}
	w.usage[j.drive] += e.Size()
	w.send(j)
}

// unixNano is like t.UnixNano, but gives a time before 1678 the value 0, and one after 2262 the largest.
func unixNano(t time.Time) int64 {
	switch {
	case t.Before(time.Unix(0, math.MinInt64)):
		return 0
	case t.After(time.Unix(0, math.MaxInt64)):
		return math.MaxInt64
	}
	return t.UnixNano()
}
