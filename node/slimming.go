package node

import (
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/mail/slim"
	"github.com/valise-mail/valise/node/internal/mail/slim/archive"
	"github.com/valise-mail/valise/replication"
)

func (n *Node) newSlimmingService() *slim.Service {
	return &slim.Service{
		Cluster:   n.cluster,
		Mailboxes: n.mailboxes,
		HasBackup: func(tx *replication.Tx) bool { return backups.Exists(tx, n.cluster.Now()) },
		Archive: archive.Config{
			Links:     n.links,
			Threshold: int64(n.cfg.Mail.Threshold),
			SpoolDir:  n.cfg.spoolDir(),
			Language:  n.cfg.Language,
		},
	}
}
