package integration

import (
	"bytes"
	"context"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

const largeBackupSize = 48 << 20

// A largeBackup has one linked file, and counts the reads of its blocks.
type largeBackup struct {
	*nodetest.RestoreFixture
	options       restore.Options
	link, content string
	reads         atomic.Int64
}

// newLargeBackup applies the changes before it backs up.
func newLargeBackup(t *testing.T, changes ...func(b *largeBackup, owner nodetest.Employee, file string)) *largeBackup {
	t.Helper()
	data := make([]byte, largeBackupSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	b := &largeBackup{RestoreFixture: nodetest.NewRestoreFixture(t), content: string(data)}
	ann := nodetest.NewEmployee(t, b.Node, "ann")
	file := ann.Save("", "large.bin", b.content).ID
	b.link = ann.NewLink(file, api.Terms{})
	for _, change := range changes {
		change(b, ann, file)
	}
	b.Backup()

	counting := errorfs.Wrap(b.BackupFS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".car") {
			b.reads.Add(1)
		}
		return nil
	}))
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), b.Node.Admin())).Keys
	b.options = restore.Options{FS: counting, From: "/backup", Keys: keys, JournalFromBackup: true}
	b.Node.Close()
	return b
}

// crash returns the disk of a restore that lost power near its end.
func (b *largeBackup) crash(c node.Config) (crashed *vfs.MemFS) {
	b.T.Helper()
	disk := vfs.NewCrashableMem()
	c.TestHooks.FS = disk
	ctx, cancel := context.WithCancel(b.T.Context())
	defer cancel()
	o := b.options
	o.Progress = func(p api.BackupProgress) {
		if p.Bytes < largeBackupSize*5/6 || crashed != nil {
			return
		}
		if _, err := node.Restore(ctx, c, b.options); err == nil {
			b.T.Error("two restores ran in one directory")
		}
		crashed = disk.CrashClone(vfs.CrashCloneCfg{})
		cancel()
	}
	if _, err := node.Restore(ctx, c, o); crashed == nil {
		b.T.Fatalf("the restore ended early: %v", err)
	}
	return crashed
}

func (b *largeBackup) wantResumed(c node.Config) {
	b.T.Helper()
	b.reads.Store(0)
	restored := must.Value[restore.Result](b.T)(node.Restore(b.T.Context(), c, b.options))
	if reads := int(b.reads.Load()); reads == 0 || reads > restored.Blocks*3/4 || restored.Bytes < largeBackupSize {
		b.T.Errorf("%d reads for %d blocks of %d bytes", reads, restored.Blocks, restored.Bytes)
	}
	if got := nodetest.FetchLink(b.T, linkOn(nodetest.Start(b.T, c), b.link)); got != b.content {
		b.T.Errorf("the link serves %.40q", got)
	}
}

// corruptLargestFile overwrites some bytes near the end of a file, or near its start.
func corruptLargestFile(t *testing.T, disk vfs.FS, dir string, nearEnd bool) {
	t.Helper()
	var path string
	var size int64
	for _, name := range must.Value[[]string](t)(disk.List(dir)) {
		info, err := disk.Stat(dir + "/" + name)
		must.OK(t, err)
		if info.Size() > size {
			path = dir + "/" + name
			size = info.Size()
		}
	}
	f := must.Value[vfs.File](t)(disk.OpenReadWrite(path, vfs.WriteCategoryUnspecified))
	defer f.Close()
	offset := size / 10
	if nearEnd {
		offset = size - offset
	}
	_, err := f.WriteAt(bytes.Repeat([]byte("x"), 200), offset)
	must.OK(t, err)
}

func TestRestoreResumesOnDamagedDiskAfterPowerLoss(t *testing.T) {
	t.Parallel()
	b := newLargeBackup(t)
	c := b.Config()
	c.TestHooks.FS = b.crash(c)
	_, err := node.Open(t.Context(), c)
	if hint := errhint.Of(err); !strings.Contains(hint, "restore") || strings.Contains(hint, "valise join") {
		t.Errorf("starting the unfinished node: got %v, with the hint %q", err, hint)
	}
	corruptLargestFile(t, c.TestHooks.FS, "/node/store/packs", false)
	b.wantResumed(c)
}

func TestRestoreTestNeedsNoRoomForContent(t *testing.T) {
	t.Parallel()
	b := newLargeBackup(t)
	scratch := filepath.Join(t.TempDir(), "test")
	var peak int64
	b.options.Progress = func(api.BackupProgress) { peak = max(peak, packBytes(vfs.Default, scratch)) }
	_, read, err := node.RunRestoreTest(t.Context(), scratch, b.options)
	if err != nil || read.Files != 1 || peak == 0 || peak > largeBackupSize/2 {
		t.Fatalf("read %+v with %d bytes on the disk: %v", read, peak, err)
	}

	corruptLargestFile(t, b.BackupFS, "/backup/blocks", true)
	if _, _, err := node.RunRestoreTest(t.Context(), scratch, b.options); err == nil || !strings.Contains(err.Error(), "large.bin") {
		t.Errorf("damage beyond the sample: got %v", err)
	}
}

func packBytes(disk vfs.FS, dataDir string) (total int64) {
	names, _ := disk.List(dataDir + "/store/packs")
	for _, name := range names {
		if info, err := disk.Stat(dataDir + "/store/packs/" + name); err == nil {
			total += info.Size()
		}
	}
	return total
}
