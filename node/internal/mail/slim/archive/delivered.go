package archive

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/spoolfile"
	"github.com/valise-mail/valise/mailgw/message"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/slim/imapslim"
	"github.com/valise-mail/valise/replication"
)

// The mail gateway records no hash of what it writes, and servers add header fields afterwards. A message is therefore
// matched by rewriting the stored original again. The bodies must be identical, and the message keeps its own header.

// originalByLink restores a message for which one of the links in it was created.
func (a *Archive) originalByLink(ctx context.Context, m imapslim.Message, current header) (imapslim.Result, error) {
	result := imapslim.Result{Skip: imapslim.NotSlimmed}
	parsed, found, err := a.links.FindLinks(m.Reader())
	if err != nil {
		return result, err
	}
	for _, link := range found {
		var sent authz.Sending
		var block message.Block
		err := a.links.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			sent, block, err = a.links.SentBlock(tx, a.config.Account, link)
			return err
		})
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return result, err
		}
		// A server adds a Message-ID to a message that has none.
		hasSameID := sent.MessageID == links.MessageID(parsed)
		if err != nil || !sent.OfMessage() || !hasSameID && sent.MessageID != "" {
			continue
		}

		original, matches, err := a.match(ctx, m, current, sent.ID, block)
		switch {
		case err != nil && hasSameID:
			result, _ = unavailable(ctx, err)
		case err == nil && matches:
			return original.result(sent.ID, len(block.Files)), nil
		case hasSameID:
			a.unrestored.Store(sent.ID, true)
			result = imapslim.Result{Skip: Modified, Retry: true}
		}
	}
	return result, context.Cause(ctx)
}

// match returns the restored message if m is what rewriting a stored original gives.
func (a *Archive) match(
	ctx context.Context, m imapslim.Message, current header, id authz.SendingID, block message.Block,
) (original rebuilt, matches bool, err error) {
	original, err = a.rebuild(id)
	if err != nil {
		return original, false, err
	}
	parsed, err := a.parseAgain(ctx, original, block.Files)
	if err != nil {
		return original, false, err
	}
	defer parsed.Close()
	originalHeader, err := readHeader(parsed.Original())
	if err != nil || len(parsed.Taken()) != len(block.Files) {
		return original, false, err
	}
	body, err := sumOf(io.NewSectionReader(m.Content, current.size(), m.Size-current.size()))
	if err != nil {
		return original, false, err
	}

	for _, variant := range a.variantsOf(block) {
		written, writtenBody, err := a.render(parsed, variant)
		if err != nil {
			return original, false, err
		}
		if writtenBody == body && current.isDeliveryOf(written) {
			original.header = []byte(current.restore(written, originalHeader))
			original.from = originalHeader.size()
			return original, true, nil
		}
	}
	return original, false, nil
}

// parseAgain extracts the given files from an original, whatever the rules are now.
func (a *Archive) parseAgain(ctx context.Context, original rebuilt, files []message.File) (*message.Message, error) {
	r, err := original.open(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	wish := func(p message.Attachment) message.Decision {
		if slices.ContainsFunc(files, func(f message.File) bool { return f.Name == authz.CleanName(p.Name) }) {
			return message.Link
		}
		return message.Leave
	}
	options := message.Options{SpoolDir: a.config.SpoolDir, Delivered: true, LinksRequested: true, Wish: wish}
	return message.Read(ctx, r, options, discard)
}

// variantsOf returns b in each language, with and without the organisation's text and colour.
func (a *Archive) variantsOf(b message.Block) (variants []message.Block) {
	for _, b.Intro = range []map[string]string{a.config.Intro, nil} {
		for _, b.Accent = range slices.Compact([]string{a.accent(), ""}) {
			for _, b.Lang = range message.Languages() {
				variants = append(variants, b)
			}
		}
	}
	return variants
}

// render returns the header of a rewritten message, and the SHA-256 of the remainder.
func (a *Archive) render(m *message.Message, b message.Block) (h header, body [32]byte, err error) {
	spool, err := spoolfile.New(a.config.SpoolDir)
	if err != nil {
		return nil, body, err
	}
	defer spool.Close()
	if err := m.WriteRewritten(spool, nil, b); err != nil {
		return nil, body, err
	}
	h, err = readHeader(io.NewSectionReader(spool, 0, math.MaxInt64))
	if err != nil {
		return nil, body, err
	}
	body, err = sumOf(io.NewSectionReader(spool, h.size(), math.MaxInt64))
	return h, body, err
}
