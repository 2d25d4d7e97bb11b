package integration

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links/linkaccess"
	"github.com/valise-mail/valise/replication"
)

// linkaccess.Library is the backend of the download server. Open resolves a link to one file, and Landing lists the files of
// a link for its landing page.

// The CID in a link is decoded before the token is checked, so an overlong one must be rejected cheaply.
func TestRootOfIsBounded(t *testing.T) {
	t.Parallel()
	newCID := func(kind uint64, length int) cid.Cid {
		sum, err := multihash.Sum(bytes.Repeat([]byte{7}, length), kind, -1)
		if err != nil {
			t.Fatal(err)
		}
		return cid.NewCidV1(cid.DagCBOR, sum)
	}
	ours := newCID(multihash.SHA2_256, 1)
	tests := map[string]struct {
		cid  string
		want []byte
	}{
		"ours":        {ours.String(), ours.Bytes()},
		"in capitals": {strings.ToUpper(ours.String()), nil},
		"none":        {"", nil},
		"too long":    {newCID(multihash.IDENTITY, 100).String(), nil},
	}
	for name, tt := range tests {
		if got := linkaccess.RootOf(tt.cid); !bytes.Equal(got, tt.want) {
			t.Errorf("%s: got %x, want %x", name, got, tt.want)
		}
	}
}

// If a key has not been wrapped for this node yet, the file is reported as unavailable, since another node can serve
// it.
func TestMissingKeyIsUnavailable(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	s := nodetest.PrepareShare(t, n, nodetest.AddSender(t, n), "a.txt", "hello")
	shared, err := n.Links.Share(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	r := linktypes.Request{Token: shared.Token, CID: s.Files[0].Content.Root.String(), Name: "a.txt"}
	if _, err := n.Library.Open(t.Context(), r); err != nil {
		t.Fatal(err)
	}

	// Drop the content key from the node's memory.
	n.Cluster.Keys.Replace(slices.DeleteFunc(n.Cluster.Keys.Secrets(), func(s keyring.Secret) bool {
		return s.Kind == keyring.Content
	}))
	_, err = n.Library.Open(t.Context(), r)
	if !errors.Is(err, errkind.ErrUnavailable) || !errors.Is(err, keyring.ErrNoKey) {
		t.Errorf("got %v, want %v", err, errkind.ErrUnavailable)
	}
}

// The landing page omits deleted files and shows the size of the version that each link serves, which for a pinned link
// is the version sent.
func TestLandingPageListsServedVersions(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	id := nodetest.AddSender(t, n)
	for mode, want := range map[authz.Mode]int64{authz.Following: 12, authz.Pinned: 5} {
		s := nodetest.PrepareShare(t, n, id, "changed.txt", "hello")
		s.Mode = mode
		s.Files = append(s.Files, nodetest.PrepareShare(t, n, id, "deleted.txt", "good bye").Files...)
		shared, err := n.Links.Share(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}

		// Replace the first file (5 bytes become 12) and delete the second.
		if _, _, err := n.Folders.Replace(t.Context(), n.Operator(), id, shared.IDs[0], "", strings.NewReader("hello, world")); err != nil {
			t.Fatal(err)
		}
		err = n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
			_, err := filerecords.Remove(tx, shared.IDs[1])
			return err
		})
		if err != nil {
			t.Fatal(err)
		}

		got, err := n.Library.Landing(t.Context(), linktypes.Request{Token: shared.Token})
		if err != nil || len(got.Files) != 1 || got.Files[0].Name != "changed.txt" || got.Files[0].Size != want {
			t.Errorf("mode %d: got %+v, %v; want changed.txt alone, of %d bytes", mode, got, err, want)
		}
		deleted := linktypes.Request{Token: shared.Token, CID: s.Files[1].Content.Root.String(), Name: "deleted.txt"}
		if _, err := n.Library.Open(t.Context(), deleted); !errors.Is(err, authz.ErrAccessDenied) {
			t.Errorf("mode %d: the deleted file: got %v, want %v", mode, err, authz.ErrAccessDenied)
		}
	}
}
