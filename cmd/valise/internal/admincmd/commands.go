// Package admincmd has the commands with which an operator manages accounts, mailboxes, links, the audit log and the
// members of the cluster. They reach a running node through its admin socket.
package admincmd

import (
	"context"
	"reflect"
	"slices"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
)

// Commands returns the commands of this package.
func Commands() []cli.Command {
	return slices.Concat(
		declare(inviteCommand),
		declare(revokeTicketCommand),
		declare(removeCommand),
		declare(rolledBackCommand),
		declare(drainCommand),
		declare(undrainCommand),
		declare(capacityCommand),
		declare(witnessCommand),
		declare(leaveCommand),
		declare(moveCommand),
		declare(replicationCommand),
		declare(primarySiteCommand),
		declare(retentionCommand),
		declare(foldersCommand),
		declare(whoCanOpenCommand),
		declare(personAccessCommand),
		declare(undeleteCommand),
		declare(canStopMail(groupCommand)),
		declare(holdCommand),
		declare(accountAddCommand),
		declare(accountListCommand),
		declare(accountShowCommand),
		declare(accountInviteCommand),
		declare(accountPasswordCommand),
		declare(accountPasswordsCommand),
		declare(accountLoginsCommand),
		declare(accountRoleCommand),
		declare(canStopMail(accountQuotaCommand)),
		declare(accountLanguageCommand),
		declare(canStopMail(accountDisableCommand)),
		declare(accountEnableCommand),
		declare(accountMergeCommand),
		declare(canStopMail(accountOffboardCommand)),
		declare(canStopMail(accountDeleteCommand)),
		declare(canStopMail(accountImportCommand)),
		declare(loginPolicyCommand),
		declare(scimCommand),
		declare(ldapCommand),
		declare(canStopMail(domainAddCommand)),
		declare(domainListCommand),
		declare(canStopMail(domainRemoveCommand)),
		declare(domainSlimmingCommand),
		declare(providerAddCommand),
		declare(providerListCommand),
		declare(providerRemoveCommand),
		declare(partnerAddCommand),
		declare(partnerListCommand),
		declare(partnerTestCommand),
		declare(partnerRemoveCommand),
		declare(canStopMail(policyCommand)),
		declare(brandingCommand),
		declare(mailRulesCommand),
		declare(mailRulesAddCommand),
		declare(mailRulesEditCommand),
		declare(mailRulesRemoveCommand),
		declare(mailExplainCommand),
		declare(chatAddCommand),
		declare(chatListCommand),
		declare(chatRemoveCommand),
		declare(mailStatsCommand),
		declare(mailArchiveCommand),
		declare(dlpCommand),
		declare(scanTestCommand),
		declare(outboxRetryCommand),
		declare(outboxDropCommand),
		declare(outboxCommand),
		declare(canStopMail(mailboxAddCommand)),
		declare(mailboxListCommand),
		declare(mailboxTestCommand),
		declare(mailboxRotateCommand),
		declare(canStopMail(mailboxAliasCommand)),
		declare(canStopMail(mailboxRemoveCommand)),
		declare(mailboxSlimCommand),
		declare(mailboxUnslimCommand),
		declare(putCommand),
		declare(importCommand),
		declare(filesCommand),
		declare(shareCommand),
		declare(linksCommand),
		declare(linksUnlockCommand),
		declare(reopenCommand),
		declare(revokeCommand),
		declare(deleteCommand),
		declare(receiptCommand),
		declare(keysRotateCommand),
		declare(auditListCommand),
		declare(auditHeadCommand),
		declare(auditVerifyCommand),
		declare(auditEraseCommand),
	)
}

// A call is one invocation of a command. A command with flags of its own embeds it in a struct that holds their values.
type call struct{ *cli.Call }

func (c *call) attach(base *cli.Call) { c.Call = base }

// A command has no flags of its own.
type command = cli.Spec[*call]

// A callPointer points to a call, or to a struct that embeds one.
type callPointer interface{ attach(*cli.Call) }

// declare returns the command and its alias. Each invocation gets a new struct.
//
// The struct's type is not a type parameter, because Go would then compile all of its promoted methods a second time.
func declare[C callPointer](spec cli.Spec[C]) []cli.Command {
	newCall := func(base *cli.Call) C {
		c := reflect.New(reflect.TypeFor[C]().Elem()).Interface().(C)
		c.attach(base)
		return c
	}
	return cli.Commands(newCall, spec)
}

// canStopMail makes a command end with a warning about each setting that stops mail.
func canStopMail[C interface{ WarnAboutMail(context.Context) }](spec cli.Spec[C]) cli.Spec[C] {
	run := spec.Run
	spec.Run = func(ctx context.Context, c C) error {
		if err := run(ctx, c); err != nil {
			return err
		}
		c.WarnAboutMail(ctx)
		return nil
	}
	return spec
}
