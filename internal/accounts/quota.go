package accounts

import (
	"context"

	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

// Quota implements api.Admin.
func (a Admin) Quota(ctx context.Context, r api.QuotaRequest) (out api.QuotaAnswer, err error) {
	if r.Quota != "" {
		bytes, err := contents.ParseQuota(r.Quota)
		if err != nil {
			return out, err
		}
		changed := a.Act(acts.QuotaChanged).Saying("%s for everybody without one of their own", r.Quota)
		if err := a.Update(ctx, func(tx *replication.Tx) error {
			acts.Record(tx, changed)
			records.Put(tx, contents.QuotaKey, contents.QuotaRecord{Bytes: max(bytes, 0)})
			return nil
		}); err != nil {
			return out, hint.Ledger(err)
		}
	}
	err = a.All.Cluster.Ledger.View(func(tx *replication.Tx) error {
		var r contents.QuotaRecord
		_, err := records.Get(tx, contents.QuotaKey, &r)
		out.Quota = r.Bytes
		return err
	})
	return out, err
}
