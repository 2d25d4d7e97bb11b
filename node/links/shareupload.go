package links

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/storage/blobs"
)

// ShareUpload creates links to a new file, with the options in r.Terms. It calls upload only if the options are valid.
// The links get a sent-message record (authz.SentMessage), although no mail is sent.
func (l *Links) ShareUpload(
	ctx context.Context, actor operator.Operator, account authz.AccountID, r api.PutRequest,
	upload func() (blobs.PlacedContent, error),
) (api.PutDone, error) {
	from, err := actor.FirstAddress(account, r.Account)
	if err != nil {
		return api.PutDone{}, err
	}
	if !r.ForDraft {
		r.Terms = onlyForNamed(r.Terms)
	}
	terms, mode, err := l.parseTerms(r.Terms)
	if err != nil {
		return api.PutDone{}, err
	}
	terms.ofDraft = r.ForDraft
	sent := authz.SentMessage{ID: authz.SentMessageID(authz.NewID()), Account: account, From: from, Created: l.Cluster.Now()}
	sent.IsDraft = terms.mayBeReaddressed()
	if err := terms.prepare(ctx, l, sent); err != nil {
		return api.PutDone{}, l.offerOpenLink(err, account, r.Terms)
	}

	uploaded, err := upload()
	if err != nil {
		return api.PutDone{}, err
	}
	sent.Created = l.Cluster.Now()
	shared, err := l.Share(ctx, Sharing{
		Mode: mode, Terms: terms, SessionCheck: actor.Session, SentMessage: sent,
		Files: []File{{Name: authz.CleanName(r.Name), PlacedContent: uploaded}},
	})
	if err != nil {
		return api.PutDone{}, err
	}
	return api.PutDone{
		File:    string(shared.IDs[0]),
		Version: shared.versions[0],
		CID:     uploaded.Content.Root.String(),
		Size:    uploaded.Content.Size,
		Link:    shared.Files[0],
		Links:   shared.apiLinks(),
	}, nil
}
