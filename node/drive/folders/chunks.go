package folders

import (
	"context"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/chunking"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
)

// Delta transfer: a client splits a file into chunks, names each with a keyed hash, and transfers only those that the
// other side lacks. The ledger indexes a few chunk names of each version, called samples, to find similar versions.
const (
	maxSimilar      = 256 // similar versions to search for one request
	maxTriesPerName = 8   // versions to try, per sample, to find one that the caller may read
)

// findWritable returns an entry that the caller may write to, and the drive that stores its contents.
func findWritable(tx authz.Reader, caller authtypes.Caller, id string) (entry driveview.Entry, owner authz.AccountID, err error) {
	entry, err = viewOf(tx, caller).Find(driveview.FolderID(id))
	if err == nil {
		err = entry.Require(drivetree.Write)
	}
	owner, _ = entry.ChildLocation()
	return entry, owner, err
}

// ChunkKeys returns the keys with which a client splits and names chunks for the drive that an entry belongs to.
func (f *Folders) ChunkKeys(ctx context.Context, caller authtypes.Caller, id string) (result api.ChunkKeys, err error) {
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		_, owner, err := findWritable(tx, caller, id)
		if err != nil {
			return err
		}
		result, err = f.chunkKeys(owner)
		return err
	})
	return result, err
}

// A similarVersion is a version that may contain some of the requested chunks.
type similarVersion struct {
	filerecords.Version
	file authz.FileID
}

// KnownChunks reports which of the named chunks the drive already has, in versions that the caller may read. It may
// miss some.
func (f *Folders) KnownChunks(
	ctx context.Context, caller authtypes.Caller, id string, q api.ChunkNames,
) (api.KnownChunks, error) {
	result := api.KnownChunks{Chunks: []api.KnownChunk{}}
	missing := map[chunking.ChunkName]bool{}
	for _, name := range q.Names {
		if len(name) != len(chunking.ChunkName{}) {
			return result, errkind.Invalidf("a chunk name must be 16 bytes long, not %d", len(name))
		}
		missing[chunking.ChunkName(name)] = true
	}

	var versions []similarVersion
	err := drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) (err error) {
		versions, err = findSimilar(tx, caller, id, missing)
		return err
	})
	if err != nil {
		return result, err
	}

	checker := f.Blobs.NewChunkChecker()
	for _, v := range versions {
		if len(missing) == 0 || ctx.Err() != nil {
			break
		}
		found, err := f.chunksIn(ctx, v, missing, checker)
		if err != nil { // not fatal: the client uploads the chunks instead
			f.Cluster.Log.InfoContext(ctx, "listing the chunks of a version failed", "file", string(v.file), "err", err)
		}
		for _, c := range found {
			delete(missing, chunking.ChunkName(c.Name))
		}
		result.Chunks = append(result.Chunks, found...)
	}
	return result, nil
}

// findSimilar returns the newest version of the file being replaced, followed by the versions that have one of the
// names as a sample.
func findSimilar(
	tx authz.Reader, caller authtypes.Caller, id string, names map[chunking.ChunkName]bool,
) (similar []similarVersion, err error) {
	entry, owner, err := findWritable(tx, caller, id)
	if err != nil {
		return nil, err
	}

	// addIfReadable appends a version unless its content (identified by Root) is already listed. It reports whether
	// the caller may read the version.
	addIfReadable := func(file authz.FileID, number uint32) bool {
		v, err := filerecords.VisibleVersion(tx, caller.Account, file, number)
		if err != nil {
			return false
		}
		if _, err := driveview.CheckReadable(tx, caller, string(file)); err != nil {
			return false
		}
		if !slices.ContainsFunc(similar, func(s similarVersion) bool { return s.Root == v.Root }) {
			similar = append(similar, similarVersion{v, file})
		}
		return true
	}

	if !entry.Folder {
		addIfReadable(entry.ID, entry.Version)
	}
	for name := range names {
		tried := 0
		for file, number := range filerecords.WithSample(tx, owner, name) {
			if len(similar) == maxSimilar {
				break
			}
			readable := addIfReadable(file, number)
			tried++
			if readable || tried == maxTriesPerName {
				break
			}
		}
	}
	return similar, nil
}

// chunksIn finds the named chunks in a version. It leaves out damaged ones, so that the device sends them.
func (f *Folders) chunksIn(
	ctx context.Context, v similarVersion, names map[chunking.ChunkName]bool, checker blobs.ChunkChecker,
) (found []api.KnownChunk, err error) {
	if damaged, err := checker.Damaged(v.Root); err != nil || damaged {
		return nil, err
	}
	file, err := f.openVersion(ctx, v.Version)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	const maxFound = 4 * api.MaxChunkNames // a chunk may occur many times
	var candidates []chunking.Chunk
	var blocks []cid.Cid
	number := -1
	for c, err := range file.Chunks() {
		if err != nil {
			return nil, err
		}
		number++
		if !names[c.Name] {
			continue
		}
		block, err := file.ChunkCID(number)
		if err != nil {
			return nil, err
		}
		candidates = append(candidates, c)
		blocks = append(blocks, block)
		if len(candidates) == maxFound {
			break
		}
	}

	for i, intact := range checker.Intact(ctx, blocks) {
		if c := candidates[i]; intact {
			known := api.KnownChunk{Name: c.Name[:], File: string(v.file), Version: v.Number, Offset: c.Offset}
			found = append(found, known)
		}
	}
	return found, nil
}

func (f *Folders) chunkKeys(owner authz.AccountID) (api.ChunkKeys, error) {
	scope, err := f.Cluster.Keys.ScopeKey(string(owner))
	keys := scope.ChunkKeys()
	return api.ChunkKeys{Cut: keys.Cut[:], Name: keys.Name[:]}, err
}

func (f *Folders) openVersion(ctx context.Context, v filerecords.Version) (*blockstore.File, error) {
	key, err := v.RootKey(f.Cluster.Keys)
	if err != nil {
		return nil, err
	}
	return f.Blobs.OpenFile(ctx, v.Root, key)
}

// ChunksOf lists the chunks of a version, up to api.MaxListedChunks.
func (f *Folders) ChunksOf(
	ctx context.Context, caller authtypes.Caller, id string, number uint32,
) (result api.VersionChunks, err error) {
	var v filerecords.Version
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		owner, err := driveview.CheckReadable(tx, caller, id)
		if err != nil {
			return err
		}
		if drivetree.RightOf(tx, caller.Account, owner) == driveview.NoRight {
			return nil // the keys belong to the whole drive, so the member of a single file gets an empty list
		}
		v, err = filerecords.VisibleVersion(tx, caller.Account, authz.FileID(id), number)
		if err != nil {
			return err
		}
		result.Keys, err = f.chunkKeys(owner)
		return err
	})
	result.Chunks = []api.Chunk{}
	if err != nil || !v.Root.Defined() {
		return result, err
	}

	file, err := f.openVersion(ctx, v)
	if err != nil {
		return result, err
	}
	defer file.Close()

	result.CID = v.Root.String()
	for c, err := range file.Chunks() {
		if err != nil || len(result.Chunks) == api.MaxListedChunks {
			return result, err
		}
		result.Chunks = append(result.Chunks, api.Chunk{Name: c.Name[:], Size: c.Size})
	}
	return result, nil
}
