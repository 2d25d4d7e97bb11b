package foldersync

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file has what users and their programs do on a simulated computer. Each content is unique, and has the form
// "DOCUMENT version N". An operation that does not fit the folder's state is skipped, so any list of them can be played.

// A simDocument is open in an office program, which finds it by its path.
type simDocument struct {
	path, content string
	lock          *os.File
	saving        *simSave
}

// A simSave is between its two renames. The document's name does not exist meanwhile.
type simSave struct {
	folder                  *os.Root
	name, temporary, backup string
	keepsBackup             bool
}

// simSaveStyles are the names that programs use for the new and for the old content. %s is the document's name.
var simSaveStyles = map[string]struct{ temporary, backup string }{
	"Word":   {"~WRD%04[2]d.tmp", "~WRL%04[2]d.tmp"},
	"Excel":  {"A1B2%04[2]d", "9F8E%04[2]d.tmp"},
	"Vim":    {".%[1]s.swx", "%[1]s~"},
	"backup": {"%[1]s.%[2]d.tmp", "%[1]s.bak"},
}

func (c *simComputer) abs(relPath string) string { return filepath.Join(c.dir, relPath) }

func (c *simComputer) isFile(relPath string) bool {
	content := c.read(relPath)
	return content != "" && content != simFolder
}

func (c *simComputer) isReadOnly(relPath string) bool {
	info, err := os.Lstat(c.abs(relPath))
	return err == nil && info.Mode()&0o200 == 0
}

func (c *simComputer) isFree(relPath string) bool {
	return c.read(relPath) == "" && c.read(path.Dir(relPath)) == simFolder
}

// isInUse reports whether a path is the open document's, or that of a folder above it.
func (c *simComputer) isInUse(relPath string) bool {
	return c.document != nil && relPath != "" && isWithin(c.document.path, relPath)
}

func (c *simComputer) do(op simOp) {
	c.noteIfUnwatched(path.Dir(op.Path))
	if op.To != "" {
		c.noteIfUnwatched(path.Dir(op.To))
	}
	switch op.Do {
	case "reuse inodes":
		c.stop()
		c.reusesInodes = true
		c.start()
	case simConnected, simSlow, simOffline, simSilent, simLossy:
		c.network.set(op.Do)
		c.intent.isUnsure = c.intent.isUnsure || op.Do != simConnected && op.Do != simSlow
	case "start":
		c.start()
	case "stop":
		c.stop()
	case "crash":
		c.crash()
		c.intent.lacksEvents = true
		c.intent.isUnsure = true
	case "pause", "resume":
		c.setPaused(op.Do == "pause")
	case "open", "begin saving", "finish saving", "close":
		c.useOfficeProgram(op)
	default:
		if !c.isInUse(op.Path) && !c.isInUse(op.To) {
			c.changeFolder(op)
		}
	}
}

func (c *simComputer) changeFolder(op simOp) {
	old := c.read(op.Path)
	switch {
	case slices.Contains(simSharedNames, op.Path) && (op.Do == "move" || op.Do == "delete"):
	case op.Do == "create" && c.isFree(op.Path):
		c.createFile(c.abs(op.Path), c.newContent(op, ""))
		c.intent.unseen[c.read(op.Path)] = c.process == nil
	case op.Do == "make folder" && c.isFree(op.Path):
		c.reuseInode(c.abs(op.Path), true /* isFolder */)
		c.must(os.MkdirAll(c.abs(op.Path), 0o700))
	case strings.HasPrefix(op.Do, "edit") && c.isReadOnly(op.Path):
	case op.Do == "edit" && c.isFile(op.Path):
		c.write(c.abs(op.Path), c.newContent(op, old), time.Now())
	case op.Do == "edit keeping the date" && c.isFile(op.Path):
		c.editKeepingDate(op, old)
	case op.Do == "replace" && c.isFile(op.Path):
		temporary := c.abs(path.Join(path.Dir(op.Path), ".goutputstream-1"))
		c.createFile(temporary, c.newContent(op, old))
		c.renameOver(temporary, c.abs(op.Path))
		c.intent.replaced[documentOf(old)] = true
	case op.Do == "save" && c.isFile(op.Path):
		c.saveWithoutLock(op, old)
	case op.Do == "move" && old != "":
		c.move(op.Path, op.To)
	case op.Do == "delete" && old != "":
		c.delete(op.Path)
	case op.Do == "exclude", op.Do == "include":
		c.setExcluded(op.Path, op.Do == "exclude")
	}
}

// newContent returns a new version of the document that has the content old, or a new document.
func (c *simComputer) newContent(op simOp, old string) string {
	document := fmt.Sprintf("doc%05d", op.N)
	if old != "" {
		document = documentOf(old)
		c.discarded[old] = true
	}
	content := fmt.Sprintf("%s version %05d", document, op.N)
	c.written[content] = true
	c.intent.handled[content] = true
	return content
}

// write sets the modification time, because the kernel's clock is not the simulated one.
func (c *simComputer) write(name, content string, modified time.Time) {
	c.must(os.WriteFile(name, []byte(content), 0o600))
	c.must(os.Chtimes(name, time.Time{}, modified))
}

func (c *simComputer) editKeepingDate(op simOp, old string) {
	dir, err := localfs.Open(c.dir)
	c.must(err)
	defer dir.Close()
	before, err := dir.Lookup(op.Path)
	c.must(err)
	content := c.newContent(op, old)
	for other := range c.each() { // an old copy now has the size and date of the new version, and may cause a conflict
		other.intent.handled[old] = true
	}
	for after := before; after.Changed == before.Changed; after, _ = dir.Lookup(op.Path) { // until the kernel's clock ticks
		c.write(c.abs(op.Path), content, time.Unix(0, before.Modified))
	}
}

func (c *simComputer) createFile(name, content string) {
	c.reuseInode(name, false /* isFolder */)
	c.write(name, content, time.Now())
}

// reuseInode puts the most recently deleted file or folder at a path, as a file system that reuses inodes would.
func (c *simComputer) reuseInode(name string, isFolder bool) {
	if free := c.freeInodes[isFolder]; len(free) > 0 {
		c.must(os.Rename(free[len(free)-1], name))
		if !isFolder && c.isReadOnly(strings.TrimPrefix(name, c.dir)) {
			c.must(os.Chmod(name, 0o600))
		}
		c.freeInodes[isFolder] = free[:len(free)-1]
	}
}

// remove deletes a file or folder. If inodes are reused, it keeps them outside the synced folder.
func (c *simComputer) remove(name string) {
	info, err := os.Lstat(name)
	if err != nil || !c.reusesInodes {
		c.must(os.RemoveAll(name))
		return
	}
	entries, _ := os.ReadDir(name)
	for _, entry := range entries {
		c.remove(filepath.Join(name, entry.Name()))
	}
	free := fmt.Sprintf("%s-free-%t-%d", c.dir, info.IsDir(), len(c.freeInodes[info.IsDir()]))
	c.must(os.Rename(name, free))
	c.freeInodes[info.IsDir()] = append(c.freeInodes[info.IsDir()], free)
}

func (c *simComputer) renameOver(from, to string) {
	if c.reusesInodes {
		c.remove(to)
	}
	c.must(os.Rename(from, to))
}

func (c *simComputer) move(from, to string) {
	isOntoFile := from != to && c.isFile(from) && c.isFile(to)
	if !isOntoFile && (!c.isFree(to) || isWithin(to, from)) {
		return
	}
	for _, content := range c.tree(from) {
		c.intent.moved[documentOf(content)] = true
	}
	if c.isFile(from) && (isOntoFile || path.Dir(from) != path.Dir(to)) && c.hasExclusions() { // its target may be excluded
		c.discarded[c.read(from)] = true
		c.intent.deleted[documentOf(c.read(from))] = true
	}
	c.noteLeaving(c.read(from))
	if isOntoFile {
		c.discarded[c.read(to)] = true
		c.intent.overwritten[documentOf(c.read(from))] = c.read(to)
		c.intent.deleted[documentOf(c.read(to))] = true
	}
	c.renameOver(c.abs(from), c.abs(to))
}

// noteLeaving is called before a file leaves its name.
func (c *simComputer) noteLeaving(content string) {
	c.intent.leftAt[documentOf(content)] = append(c.intent.leftAt[documentOf(content)], time.Now())
}

func (c *simComputer) hasExclusions() bool { return len(c.rules()) > 0 }

func (c *simComputer) delete(relPath string) {
	isExcluded := c.rules().MatchPath(relPath, !c.isFile(relPath))
	for _, content := range c.tree(relPath) {
		c.discarded[content] = true
		if !isExcluded || c.intent.moved[documentOf(content)] { // the engine may not have seen it move there
			c.intent.deleted[documentOf(content)] = true
		}
	}
	c.remove(c.abs(relPath))
}

// setExcluded does what SetExcluded does, without a request for the status.
func (c *simComputer) setExcluded(relPath string, excluded bool) {
	if !excluded && !c.hasLoadedRules() || excluded && c.read(relPath) != simFolder {
		return
	}
	text, name, _ := readIgnoreFile(c.dir)
	if text, err := ignore.Set(text, relPath, excluded); err == nil {
		c.must(writeIgnoreFile(c.dir, name, text))
	}
}

// hasLoadedRules gives a connected client the time to load the ignore file, and reports whether there is one.
func (c *simComputer) hasLoadedRules() bool {
	if c.process == nil || c.isPaused || c.network.condition != simConnected {
		return false
	}
	c.advance(2 * requestTimeout)
	return true
}

func (c *simComputer) saveWithoutLock(op simOp, old string) {
	// Without events, the engine recognises a running save only by the inode of a file that the drive has.
	isUnwatched := c.intent.lacksEvents || c.hasExclusions() || c.isPaused
	if isUnwatched && c.intent.replaced[documentOf(old)] {
		c.intent.deleted[documentOf(old)] = true
	}
	save := c.beginSave(op, op.Path, old)
	c.advance(op.Gap)
	if other, err := save.folder.ReadFile(save.name); err == nil && isUnwatched {
		c.discarded[string(other)] = true
		c.intent.deleted[documentOf(string(other))] = true
	}
	c.finishSave(save)
}

func (c *simComputer) beginSave(op simOp, relPath, old string) *simSave {
	folder, err := os.OpenRoot(c.abs(path.Dir(relPath)))
	c.must(err)
	name, style := path.Base(relPath), simSaveStyles[op.Style]
	save := &simSave{folder: folder, name: name, keepsBackup: op.Style == "backup"}
	save.temporary = fmt.Sprintf(style.temporary, name, op.N)
	save.backup = fmt.Sprintf(style.backup, name, op.N)

	dir := path.Dir(relPath)
	c.createFile(c.abs(path.Join(dir, save.temporary)), c.newContent(op, old))
	c.discarded[c.read(path.Join(dir, save.backup))] = true
	c.intent.handled[old] = true
	c.noteLeaving(old)
	c.intent.replaced[documentOf(old)] = true
	c.renameOver(c.abs(relPath), c.abs(path.Join(dir, save.backup)))
	return save
}

func (c *simComputer) finishSave(save *simSave) {
	defer save.folder.Close()
	if err := save.folder.Rename(save.temporary, save.name); err != nil {
		c.failf("rule 1: %s cannot finish saving %s: %v", c.name, save.name, err)
	}
	if dir, err := save.folder.Open("."); err == nil && !save.keepsBackup {
		c.remove(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), save.backup)) // the folder may have been renamed
		dir.Close()
	}
}

func (c *simComputer) useOfficeProgram(op simOp) {
	d := c.document
	switch {
	case op.Do == "open" && d == nil && c.isFile(op.Path):
		lock, err := os.Create(c.abs(path.Join(path.Dir(op.Path), "~$"+path.Base(op.Path))))
		c.must(err)
		c.document = &simDocument{path: op.Path, content: c.read(op.Path), lock: lock}
	case op.Do == "open" || d == nil:
	case d.saving == nil && c.read(d.path) != d.content:
		c.failf("rule 4: %s is open on %s, but was moved or changed", d.path, c.name)
		d.lock.Close()
		c.document = nil
	case op.Do == "begin saving" && d.saving == nil:
		d.saving = c.beginSave(op, d.path, d.content)
		d.content = c.read(path.Join(path.Dir(d.path), d.saving.temporary))
	case op.Do != "begin saving" && d.saving != nil:
		c.finishSave(d.saving)
		d.saving = nil
		c.useOfficeProgram(op)
	case op.Do == "close":
		d.lock.Close()
		c.must(os.Remove(d.lock.Name()))
		c.document = nil
	}
}
