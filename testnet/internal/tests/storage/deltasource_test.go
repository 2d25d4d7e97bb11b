//go:build long

package storage

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
)

// A client asks which chunks the drive has, and then uploads a delta that refers to them. On a slow link, much time
// passes between the two requests. These tests make the delta's source unreadable in that time.

// smallUpload is a size with several chunks that a client still sends in one request.
const smallUpload = 7 << 20

// A deltaLab has one node, a client behind a proxy, and a stored file that deltas can refer to.
type deltaLab struct {
	*damageLab
	drive   *driveapi.Client
	proxy   *faultproxy.Proxy
	source  api.DriveEntry
	content []byte // of source
}

func newDeltaLab(t *testing.T, size int) *deltaLab {
	lab := &deltaLab{damageLab: newDamageLab(t, []string{"berlin"}, noScrub), content: clustertest.RandomBytes(size)}
	lab.drive = clustertest.DriveClients(t, lab.ctx, lab.Cluster, lab.user)[0]
	lab.proxy = faultproxy.Start(t, lab.drive.Site, lab.drive.HTTP.Transport)
	lab.drive.Site = lab.proxy.URL

	var err error
	lab.source, err = lab.drive.Store(lab.ctx, "", "source", "", bytes.NewReader(lab.content), 0)
	must.OK(t, err)
	return lab
}

// corruptSource damages the last chunk, which a delta always reads instead of linking to it.
func (lab *deltaLab) corruptSource() {
	fileBlocks := lab.blocksOf(lab.source.CID)
	lab.corrupt(fileBlocks[len(fileBlocks)-1])
}

func (lab *deltaLab) loseSource() {
	lab.corruptSource()
	lab.scrub(0)
	lab.awaitLost(1)
}

// syncFile uploads a new file as folder sync does, without retries.
func (lab *deltaLab) syncFile(name string, content []byte) {
	lab.t.Helper()
	local := filepath.Join(lab.t.TempDir(), name)
	must.OK(lab.t, os.WriteFile(local, content, 0o600))
	f, err := os.Open(local)
	must.OK(lab.t, err)
	defer f.Close()
	info, err := localfs.Describe(f)
	must.OK(lab.t, err)
	_, err = lab.drive.Put(lab.ctx, driveapi.File{File: f, Stamp: info.Stamp, In: api.DriveTop, Name: name})
	must.OK(lab.t, err)
}

func (lab *deltaLab) expectContent(name string, want []byte) {
	lab.t.Helper()
	entry, err := lab.drive.Find(lab.ctx, name)
	must.OK(lab.t, err)
	var got bytes.Buffer
	must.OK(lab.t, lab.drive.Get(lab.ctx, entry, &got))
	if !bytes.Equal(got.Bytes(), want) {
		lab.t.Errorf("%s has other content", name)
	}
}

// The comparison itself reveals the damage, so the file may be recorded as lost by the time the upload arrives.
func TestUploadRepairsAFileThatIsRecordedAsLostMeanwhile(t *testing.T) {
	t.Parallel()
	lab := newDeltaLab(t, smallUpload)
	lab.corruptSource()
	lab.proxy.Before(http.MethodPut, "/drive", func() {
		lab.scrub(0)
		lab.awaitLost(1)
	})

	lab.copyToDrive(lab.drive, lab.content, "source")
	lab.awaitLost(0)
	lab.expectContent("source", lab.content)
}

func TestUploadSucceedsIfASimilarFileIsUnreadable(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*deltaLab){
		"unnoticed damage": (*deltaLab).corruptSource,
		"recorded as lost": (*deltaLab).loseSource,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lab := newDeltaLab(t, smallUpload)
			lab.proxy.Before(http.MethodPut, "/drive", func() { damage(lab) })

			similar := slices.Concat([]byte("a new first line\n"), lab.content)
			lab.syncFile("similar", similar)
			lab.expectContent("similar", similar)
		})
	}
}

func TestLargeUploadKeepsItsProgressIfASimilarFileIsUnreadable(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // for the marker of the upload
	lab := newDeltaLab(t, 16<<20)
	lab.proxy.Before(http.MethodPatch, "/uploads/", lab.loseSource)

	const newBytes = 24 << 20
	similar := slices.Concat(clustertest.RandomBytes(newBytes), lab.content)
	lab.proxy.TransfersAtMost(int64(len(similar))+newBytes/2, func() { lab.syncFile("similar", similar) })
	lab.expectContent("similar", similar)
}
