package accounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Some links work only while their owner manages a shared folder. If a leaver's links are kept, this file passes those to the
// colleague, who must be allowed to create them.

// A teamMessage is a message or share with such links.
type teamMessage struct {
	grants  []authz.Grant
	folders []authz.AccountID // that their owner must manage
}

// teamMessagesOf returns those that work now, or would if they had not expired. It needs a read-only transaction.
func teamMessagesOf(tx authz.Reader, owner authz.AccountID) (messages []teamMessage, _ error) {
	positions := map[authz.SentMessageID]int{}
	for g, err := range authz.ListGrants(tx, owner) {
		if err != nil {
			return nil, err
		}
		folders := foldersToManage(tx, &g)
		if len(folders) == 0 {
			continue
		}
		if _, isKnown := positions[g.SentMessage]; !isKnown {
			positions[g.SentMessage] = len(messages)
			messages = append(messages, teamMessage{folders: folders})
		}
		m := &messages[positions[g.SentMessage]]
		m.grants = append(m.grants, g)
	}
	return messages, nil
}

func foldersToManage(tx authz.Reader, g *authz.Grant) (folders []authz.AccountID) {
	if linkstate.IsRevoked(g) || g.Archived {
		return nil
	}
	for _, f := range linkstate.RemainingFiles(g) {
		drive := driveOf(tx, f)
		needsManager := showsFolder(f) || !drivetree.MayLinkOutsiders(tx, "", drive)
		if needsManager && drive != g.Account && drivetree.RightOf(tx, g.Account, drive) == drivetree.Manage {
			folders = append(folders, drive)
		}
	}
	return folders
}

// hasLostItsFolders reports whether a link has only shared folders, none of which its owner manages any more.
func hasLostItsFolders(tx authz.Reader, g *authz.Grant) bool {
	return !slices.ContainsFunc(linkstate.RemainingFiles(g), func(f authz.GrantFile) bool {
		drive := driveOf(tx, f)
		_, err := drivetree.LoadOffboarding(tx, g.Account, drive) // exists if the folder has received the owner's files
		return !showsFolder(f) || err == nil || drivetree.RightOf(tx, g.Account, drive) == drivetree.Manage
	})
}

func showsFolder(f authz.GrantFile) bool { return linkstate.IsFolder(f) && !linkstate.HasSnapshot(f) }

func driveOf(tx authz.Reader, f authz.GrantFile) authz.AccountID {
	if e, err := drivetree.FindAny(tx, f.File); err == nil {
		return e.Drive
	}
	return authz.AccountID(f.File) // the top of a shared folder has the ID of its drive
}

// mayPassTo reports whether a colleague could create the links, once they also manage the given folders.
func (m teamMessage) mayPassTo(tx authz.Reader, colleague authz.AccountID, alsoManaged []authz.AccountID) (bool, error) {
	if hasLeft, err := authz.HasLeft(tx, colleague); hasLeft || err != nil {
		return false, ignoreNotFound(err)
	}
	address, err := firstAddress(tx, colleague)
	if err != nil || address == "" {
		return false, err
	}
	manages := func(drive authz.AccountID) bool {
		isHandedOver := slices.ContainsFunc(drivetree.TeamsOf(tx, drive), func(team authz.AccountID) bool { return slices.Contains(alsoManaged, team) })
		return isHandedOver || drivetree.RightOf(tx, colleague, drive) == drivetree.Manage
	}
	for _, folder := range m.folders {
		isRuled := func(drive authz.AccountID) bool { return drivetree.ForbidsOutsideLinks(tx, drive) && !manages(drive) }
		if !manages(folder) || slices.ContainsFunc(drivetree.Enclosing(tx, folder), isRuled) {
			return false, nil
		}
	}

	// The rest of the policy is the same for both, and does not apply to existing links.
	g := m.grants[0]
	before, beforeErr := links.PolicyFor(tx, g.Account)
	after, afterErr := links.PolicyFor(tx, colleague)
	return len(g.Recipients) > 0 || before.RequireVerification || !after.RequireVerification, errors.Join(beforeErr, afterErr)
}

func ignoreNotFound(err error) error {
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	return err
}

// describeLink names a link's first file and its recipients.
func describeLink(tx authz.Reader, g *authz.Grant) (string, error) {
	to, err := linkstate.Addressees(tx, g.SentMessage)
	recipients := cmp.Or(strings.Join(operator.AddressStrings(to), ", "), "anyone who has it")
	return fmt.Sprintf("The link to %q for %s", linkstate.RemainingFiles(g)[0].Name, recipients), err
}

// passOnLinks runs while both users manage the folders.
func (d departure) passOnLinks(ctx context.Context, o drivetree.Offboarding) error {
	if !o.KeepLinks {
		return nil
	}
	messages, err := records.Load(d.ledger, teamMessagesOf, o.Account)
	if err != nil {
		return err
	}
	for _, m := range messages {
		for batch := range slices.Chunk(m.grants, blobs.DeleteBatchSize) {
			err := d.updateOnce(ctx, o, func(tx *replication.Tx) error {
				mayPass, err := m.mayPassTo(tx, o.To, nil)
				switch {
				case err != nil:
					return err
				case mayPass:
					return passGrants(tx, o, batch)
				}
				return m.reportStopped(tx, o, d.at)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// passGrants first pins the links to files, as the loss of their owner's access would.
func passGrants(tx *replication.Tx, o drivetree.Offboarding, grants []authz.Grant) error {
	address, err := firstAddress(tx, o.To)
	if err != nil {
		return err
	}
	for _, listed := range grants {
		g, err := authz.LoadGrant(tx, listed.ID)
		if err != nil || g.Account != o.Account {
			if err := ignoreNotFound(err); err != nil {
				return err
			}
			continue
		}
		if err := filerecords.PinAll(tx, &g); err != nil {
			return err
		}
		if err := authz.PassGrant(tx, g.ID, o.To, address); err != nil {
			return err
		}
	}
	return nil
}

// reportStopped tells the colleague who loses a link.
func (m teamMessage) reportStopped(tx *replication.Tx, o drivetree.Offboarding, now time.Time) error {
	g := m.grants[0]
	if !g.Ended(now).IsZero() {
		return nil
	}
	to, err := firstAddress(tx, o.To)
	if err != nil || to == "" {
		return err
	}
	drivetree.QueueNotice(tx, drivetree.Notice{
		Drive: authz.AccountID(g.ID.String()), Topic: drivetree.TopicLinkStopped, To: to, About: o.Account, At: now,
	})
	return nil
}
