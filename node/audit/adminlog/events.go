package adminlog

// Actions that a node records in its own audit log. The values must not change.
const (
	FileShared         = "file.shared"     // a link was created for attachments or an uploaded file
	FileStored         = "file.stored"     // a file was added to a folder
	FileReceived       = "file.received"   // a file was uploaded through a link
	FilePreviewed      = "file.previewed"  // a file was shown in a browser
	FileCopied         = "file.copied"     // a user copied a file, or reused a part of it in an upload
	FileMoved          = "file.moved"      // a file or folder was moved into or out of a shared folder
	FileUndeleted      = "file.undeleted"  // an administrator or operator restored a user's deletion
	FileLocked         = "file.locked"     // a user locked a file by hand
	FileUnlocked       = "file.unlocked"   // a user ended their own lock by hand
	LockBroken         = "lock.broken"     // a user ended the lock of the event's account
	FileTrashed        = "file.trashed"    // a file or folder was moved to the trash
	FileReplaced       = "file.replaced"   // a file got a new version
	VersionDeleted     = "version.deleted" // one version of a file was deleted
	FolderRewound      = "folder.rewound"  // a folder was restored to the time given in the outcome
	FileRestored       = "file.restored"   // a file was restored from a backup
	FileRecovered      = "file.recovered"  // permanently deleted content was restored from a backup
	FileReturned       = "file.returned"   // a file or folder that was in no folder was put into one
	FileInfected       = "file.infected"   // an upload was rejected because it contains a virus
	FileUnscanned      = "file.unscanned"  // an upload was not fully scanned, and was rejected or let through
	FileBlocked        = "file.blocked"    // data loss prevention kept a file from outsiders
	FileUnchecked      = "file.unchecked"  // it let a file through that its scanner could not scan
	FileDownloaded     = "file.downloaded" // all or part of a file was downloaded
	MailDownloaded     = "mail.downloaded" // an original message was downloaded with its attachments
	MailSent           = "mail.sent"       // the next hop accepted the message
	MailUnknown        = "mail.unknown"    // the next hop did not reply; the links are kept
	MailAttached       = "mail.attached"   // stored files were sent as ordinary attachments
	MailLimited        = "mail.limited"    // an account reached its daily sending limit
	MailUnchanged      = "mail.unchanged"  // sent with its attachments, which could not be stored
	MailSentCopyFailed = "mail.uncopied"   // sent, but not copied to the Sent folder
	MailUndone         = "mail.undone"     // the message was not sent, and its links were revoked
	LinkRefused        = "link.refused"    // a link was rejected; invalid tokens are only counted
	LinkRequested      = "link.requested"  // a visitor asked its owner for access
	LinksSearched      = "links.searched"  // an administrator listed other users' links
	MailTraced         = "mail.traced"     // an administrator viewed the history of a message
	MailboxCodeSent    = "mailbox.asked"   // a verification code was mailed for a new mailbox
	NodeRolledBack     = "node.putback"    // the node's disk was rolled back; its unshipped events are lost
	LoginSucceeded     = "login.begun"     // a browser logged in
	LoginChanged       = "login.changed"   // a user changed their own credentials
	LoginRefused       = "login.refused"   // a login failed; only counted

	CodeRejected = "login.code_rejected" // someone passed the first factor, but not the second

	PartnerApproved   = "partner.approved"   // a partner was allowed to read one of our files
	PartnerDownloaded = "partner.downloaded" // a partner's file was downloaded through this node
	PartnerRefused    = "partner.refused"    // a partner's request broke the rules of the protocol
)
