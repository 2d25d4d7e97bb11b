package userapi

// These routes let a client transfer only the changed chunks of a file. The client names its chunks with the drive's
// keys and asks which of them the drive already has. It then uploads a delta, which consists of new data and of
// references to stored files.

import (
	"context"
	"errors"
	"io"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/delta"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
)

func (s *userServer) versionChunks(r *http.Request, c authtypes.Caller) (api.VersionChunks, error) {
	n, err := parseVersion(r)
	if err != nil {
		return api.VersionChunks{}, err
	}
	return s.Folders.ChunksOf(r.Context(), c, r.PathValue("id"), n)
}

func (s *userServer) knownChunks(r *http.Request, c authtypes.Caller, req api.ChunkNames) (api.KnownChunks, error) {
	if len(req.Names) > api.MaxChunkNames {
		return api.KnownChunks{}, errkind.Invalidf("too many chunk names: got %d, the limit is %d", len(req.Names), api.MaxChunkNames)
	}
	return s.Folders.KnownChunks(r.Context(), c, r.PathValue("id"), req)
}

func (s *userServer) knownChunkBatch(r *http.Request, c authtypes.Caller, req api.ChunkBatch) (api.KnownChunkBatch, error) {
	if len(req.Files) > api.MaxBatchFiles {
		return api.KnownChunkBatch{}, errTooManyFiles
	}
	result := api.KnownChunkBatch{Files: make([]api.KnownChunks, len(req.Files))}
	var group errgroup.Group
	group.SetLimit(batchReaders)
	for i, file := range req.Files {
		group.Go(func() error {
			result.Files[i], _ = s.Folders.KnownChunks(r.Context(), c, file.ID, file.ChunkNames) // the upload reports an error
			return nil
		})
	}
	return result, group.Wait()
}

// expandDelta returns the content that a delta describes. The delta can copy only from files that the caller may
// download.
func (s *userServer) expandDelta(ctx context.Context, c authtypes.Caller, target string, body api.UploadBody) api.UploadBody {
	ctx, cancel := context.WithCancel(ctx)
	r := delta.NewReader(body.Reader, func(source delta.Source) (io.ReadSeekCloser, error) {
		if !c.May(authz.Get, authz.Drive) {
			return nil, api.ErrForbidden
		}
		open := s.Folders.OpenToCopy
		if source.File == target {
			open = s.Folders.OpenUnrecorded
		}
		content, err := open(ctx, c, source.File, source.Version)
		if err != nil {
			return nil, sourceError(source, err)
		}
		return deltaSource{content, source}, nil
	})
	stop := func() {
		cancel()
		body.Stop()
	}
	return api.UploadBody{Reader: r, Closer: closers{r, body}, Checked: body.Checked, Stop: stop}
}

// A deltaSource reads a version that a delta copies from.
type deltaSource struct {
	io.ReadSeekCloser
	version delta.Source
}

// Read implements io.Reader.
func (s deltaSource) Read(p []byte) (int, error) {
	n, err := s.ReadSeekCloser.Read(p)
	return n, sourceError(s.version, err)
}

// sourceError treats an unreadable version as deleted. Clients then send the bytes themselves, which may also repair
// that version.
func sourceError(s delta.Source, err error) error {
	if !errors.Is(err, errkind.ErrUnavailable) && !errors.Is(err, errkind.ErrDamaged) {
		return err
	}
	return errkind.Errorf(errkind.NotFound, "cannot copy from version %d of file %s: %v", s.Version, s.File, err)
}

// closers are closed together.
type closers [2]io.Closer

// Close implements io.Closer.
func (c closers) Close() error { return errors.Join(c[0].Close(), c[1].Close()) }
