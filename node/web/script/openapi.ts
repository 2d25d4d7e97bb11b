// Code generated from openapi.json by "make page". DO NOT EDIT.

/** Access describes who can currently read a file or folder, or upload to it. For a folder, it does not include the links and members of the entries inside. */
export type Access = {
  /** Closed means that a restore has closed the entry, so that some of its members cannot open it until it is reopened. */
  closed?: boolean
  entry: DriveEntry
  /** only 10,000 entries were checked for received files */
  incomplete?: boolean
  /** up to 1,000, newest first */
  links: AccessLink[]
  members: AccessMember[]
  /** number of links that are not listed */
  more_links?: number
  omitted?: Omission[]
  /** OnlyInternalLinks means that a folder forbids the caller links for outsiders, so that their links open only for colleagues. */
  only_internal_links?: boolean
  /** Partial is set for a file in "Shared with me". The caller sees neither its links nor the members of its folder. */
  partial?: boolean
  /** Resumable lists used-up links. The URL of a started download works for 24 hours, unless the link is revoked. */
  resumable?: AccessLink[]
}

/** An AccessAction is an action to preview. Exactly one field other than ID is set. */
export type AccessAction = {
  /** copy it, or move it to another drive */
  copy?: CopyRequest
  /** forbid a shared folder's links for outsiders, or with false, allow them again */
  forbid_outside_links?: boolean
  /** the file or folder that the other actions apply to */
  id?: string
  /** create a link to it, or send it */
  link?: boolean
  /** change or remove a member of the shared folder or file */
  member?: FolderMember
  /** with restricted: the members that the folder gets at the same time */
  members?: FolderMember[]
  /** create a file request for the folder */
  request?: boolean
  /** restrict a subfolder of a shared folder to its own members, or with false, end that */
  restricted?: boolean
  /** restore the folder to this time */
  rewind?: string
  /** convert the folder to a shared folder */
  share?: boolean
  /** a batch update */
  steps?: DriveStep[]
  /** store a new file in the folder, or a new version of the file */
  upload?: boolean
}

/** An AccessChange holds the side effects of an action on access. It omits the caller, and the members or link that the action itself names. */
export type AccessChange = {
  /** the locks that end because their holders can no longer edit the files */
  ended_locks?: FileLock[]
  /** can read something that they could not read before */
  gained: Audience
  /** only 10,000 entries were checked */
  incomplete?: boolean
  /** the members who lose files, but keep a copy of them in their trash */
  keep_copy?: AccessMember[]
  /** number of mailed links that keep their version of an overwritten file */
  kept?: number
  lost: Audience
  /** up to 1,000 messages that still offer the version that was sent of an overwritten file, each as one of its links with the recipients of all */
  mailed?: AccessLink[]
  omitted?: Omission[]
  /** links that keep working without later changes, also if their owners lose access */
  pinned?: AccessLink[]
  /** the other links that keep working, although members lose access or the place is restricted */
  remaining?: AccessLink[]
  /** the same in English; absent if there are no side effects */
  warnings?: string[]
}

/** An AccessLink is a working link. It never includes the URL. */
export type AccessLink = {
  /** its recipient can add files to the linked folder */
  allow_upload?: boolean
  /** Cause says why Valise has pinned the link: mailed (a working document, or a file that was mailed to different people), other_user, restored, recreated or no_access. It is "moved" for a link to a folder that awaits its owner's confirmation. */
  cause?: string
  /** no outsider can open it: it requires verification, and accepts only the addresses of colleagues */
  colleagues_only?: boolean
  created: string
  /** download limit */
  downloads?: number
  expires?: string
  /** the target is an enclosing folder */
  inherited?: boolean
  /** with proof: all colleagues can open it too */
  internal?: boolean
  /** link, mail, or request (holders can only upload) */
  kind: string
  /** its id */
  link: string
  /** OlderVersion is an earlier version that the link still serves, usually the one that was sent. */
  older_version?: number
  /** it is pinned, and the file has a newer version */
  outdated?: boolean
  /** the caller created it */
  own?: boolean
  /** its page shows a note or instructions */
  page_note?: boolean
  /** likewise: partners that have a recipient, or have served the link */
  partners?: string[]
  password?: boolean
  /** of the target */
  path: string
  /** it does not serve later changes */
  pinned?: boolean
  /** only its recipients can open it, after email verification */
  proof?: boolean
  sender: string
  /** id of the linked file or folder */
  target: string
  /** of a file request */
  title?: string
  /** the recipients; only for the caller's own links */
  to?: string[]
}

/** An AccessMember is a user or group with access. A member of both a file and its shared folder is listed twice. */
export type AccessMember = {
  /** or the name of a group */
  address: string
  /** Former marks, in a response, a member whose address has since been reassigned. The address's current owner gets no access from this entry. */
  former?: boolean
  group?: boolean
  /** a member of a folder above the nested folder */
  inherited?: boolean
  /** The access right: read, write, or manage, which includes changing the members. In a request, "none" removes the member. */
  may: string
  /** in a response: the user's display name */
  name?: string
  /** in a response: the address has no account; never set if suggestions are off */
  pending?: boolean
  /** owner, folder (a member of the shared folder) or file (a member of the file) */
  through: string
}

/** AccountInvited is an invitation. Keep it secret: anyone who opens the link can set the account's password. */
export type AccountInvited = {
  account: string
  expires: string
  link: string
  send_error?: string
  /** If the invitation was to be emailed, one of these is set. */
  sent_to?: string
  /** Slimmed counts the slimmed messages that a predecessor has left in the mailbox. */
  slimmed?: number
}

/** AccountRequest adds an account with its first address. */
export type AccountRequest = {
  address: string
  name?: string
  /** HTTP API only: also email the invitation */
  send?: boolean
  /** Successor reassigns the address from the account that currently has it, which must be disabled or offboarded. The old account keeps its files. If this was its last address, nobody can log in to it any more. */
  successor?: boolean
}

/** AccountStatus describes an account. */
export type AccountStatus = {
  account: string
  /** each mailbox address, followed by its aliases */
  addresses: string[]
  app_passwords: number
  created: string
  /** disabled by the directory, through SCIM */
  deactivated?: boolean
  /** addresses that were reassigned to another account */
  former?: string[]
  /** language of the text around links; empty: that of each message */
  language?: string
  /** with a browser */
  last_login?: string
  /** the links of an offboarded or deactivated account still work */
  links_kept?: boolean
  logins: number
  /** set only if a single account was requested */
  mailboxes?: MailboxStatus[]
  name?: string
  /** one of its mailboxes has no next hop */
  no_server?: boolean
  /** it is disabled because its user has left */
  offboarded?: boolean
  /** the role: administrator, auditor, both separated by a comma, or none */
  office: string
  passkeys: number
  /** whether a login password is set */
  password: boolean
  /** bytes; 0: unlimited */
  quota?: number
  /** whether an authenticator app is set up */
  second_factor?: boolean
  /** active, suspended, disabled, leaving */
  status: string
  /** bytes */
  stored: number
  /** unreachable nodes that may not know yet that the account is disabled */
  unheard?: string[]
}

/** AccountsResponse lists accounts, sorted by their first address. */
export type AccountsAnswer = {
  accounts: AccountStatus[]
}

/** An Action is one request in an ActionBatch. Exactly one of Copy, Purge, Seen and Preview is set. */
export type Action = {
  /** as POST drive/{id}/copy */
  copy?: CopyRequest
  /** with Purge */
  force?: boolean
  /** of the entry, except with Preview */
  id?: string
  /** as POST access/preview */
  preview?: AccessAction
  /** as DELETE drive/{id} */
  purge?: boolean
  /** as POST shared/{id}/seen */
  seen?: boolean
}

/** An ActionBatch has independent actions, which run in no particular order. */
export type ActionBatch = {
  actions: Action[]
}

/** An ActionResult is the error of an action, or its response if it has one. */
export type ActionResult = {
  copy?: Arranged
  error?: Problem
  preview?: AccessChange
}

/** ActionResults answers an ActionBatch in its order. If that takes long, it answers only the first actions. The others have not begun. */
export type ActionResults = {
  results: ActionResult[]
}

/** Activities reports the activity on several drive entries. */
export type Activities = {
  entries: EntryActivity[]
}

/** BatchResult holds the resulting entry for each step of a batch update. */
export type Arranged = {
  entries: DriveEntry[]
  /** Links is the number of links that no longer serve the deleted files. To lists the recipients to whom the caller had sent them. */
  links?: number
  /** users and groups who had access as members */
  members?: string[]
  /** there may be more, because only 10,000 files were checked */
  more_links?: boolean
  /** Slimmed describes the messages whose attachments were deleted. Those files do not expire in the trash. */
  slimmed?: SlimmedMail
  /** the recipients to whom the caller had sent those links */
  to?: string[]
}

/** An Audience is a set of colleagues and links. */
export type Audience = {
  /** up to 1,000, newest first */
  links: AccessLink[]
  members: AccessMember[]
  /** number of links that are not listed */
  more_links?: number
}

/** A BlockedFile is one that a link does not serve, because data loss prevention has blocked its version. */
export type BlockedFile = {
  name: string
  reason: string
}

/** ChangeAccountRequest updates an account. Empty fields are left unchanged. */
export type ChangeAccountRequest = {
  /** an address or id */
  account: string
  /** Language is a tag such as "en", "fr" or "zh-TW", or "message" to use the language of each message. */
  language?: string
  /** Mailbox sets the mail servers of one of the account's mailboxes. Its Account field is ignored. */
  mailbox?: MailboxRequest
  /** the role, as in AccountStatus */
  office?: string
  /** a size such as 20GiB, "none" for unlimited, or "default" */
  quota?: string
  /** active or disabled */
  status?: string
}

/** ChangedContent is the content of the version with a CID. */
export type ChangedContent = {
  cid: string
  data: string
  /** of Data */
  sha256: string
}

/** ChatRequest configures a chat that links can be posted to. The meaning of the fields after Kind depends on Kind. */
export type ChatRequest = {
  /** the owner; empty: the whole organisation */
  account?: string
  /** ejabberd: the JID that posts */
  from?: string
  /** the chat service, such as "slack" */
  kind: string
  name: string
  /** Matrix: the room id; ejabberd: the JID of a user or room */
  room?: string
  /** a signing secret, a Matrix access token or an ejabberd password */
  secret?: string
  /** the incoming webhook, the Matrix homeserver or ejabberd's HTTP API */
  url: string
}

/** ChatStatus describes a chat. It omits the URL, because anyone who knows the URL can post to the chat. */
export type ChatStatus = {
  /** the chat service, such as "slack" */
  kind: string
  name: string
  /** the chat belongs to the account, not the organisation */
  own?: boolean
}

/** ChatsResponse lists chats by name, with the account's own chats first. */
export type ChatsAnswer = {
  chats: ChatStatus[]
}

/** A Chunk is a byte range of a version. */
export type Chunk = {
  name: string
  size: number
}

/** A ChunkBatch asks for the known chunks of many files at once. */
export type ChunkBatch = {
  files: FileChunkNames[]
}

/** ChunkKeys are the keys with which a client splits files into chunks and computes the chunks' names for one drive. See package node/storage/blockstore. */
export type ChunkKeys = {
  /** key that determines the chunk boundaries */
  cut: string
  /** key for computing chunk names */
  name: string
}

/** ChunkNames lists the chunks of a file on the client. */
export type ChunkNames = {
  /** 16 bytes each */
  names: string[]
}

/** Closed describes something that a restore has closed, because it differs from the later state in the revocation journal. */
export type Closed = {
  /** Differences has the users and groups who would regain access to a file or folder, or the files that a link to a folder no longer served with their restored content. More counts those that are not listed. */
  differences?: string[]
  /** for a ReopenRequest */
  id: string
  kind: string
  /** LinkedFolders has the names of the folders whose links would serve a file or folder again. */
  linked_folders?: string[]
  more?: number
  /** a path, the names of a link's files, or the name of a setting */
  name: string
  /** an address, or the name of a shared folder */
  owner?: string
  /** "deleted", "missing", "readers", "content", "settings", "undeleted" or "unrecorded" */
  reason: string
  since: string
  /** the difference, in a sentence */
  why: string
}

/** A ClosedList has what a user may reopen. */
export type ClosedList = {
  closed: Closed[]
}

/** A Colleague is another user of the organisation. */
export type Colleague = {
  address: string
  name?: string
}

/** Colleagues is the result of a search for users. */
export type Colleagues = {
  /** false if an administrator has turned suggestions off */
  enabled: boolean
  /** The query is an address that has no account. It is never set without Enabled. */
  no_account?: boolean
  /** If the query is an address: whether it has no account and is outside the organisation's domains. Without Enabled, only its domain counts. */
  outsider?: boolean
  /** up to 20 */
  users: Colleague[]
}

/** CopyRequest describes the destination of a copy. Existing folders are reused, and existing files with the same content are skipped. */
export type CopyRequest = {
  /** copy the source as it was at this time */
  at?: string
  /** id of a folder; absent: the root folder */
  in?: string
  /** move the source instead, like a step of a batch update; a folder is never merged with another */
  move?: boolean
  /** absent: the source's name */
  name?: string
  /** add a version to existing files that differ, instead of failing */
  replace?: boolean
  /** for a single file; absent: the newest */
  version?: number
}

/** A DownloadRequest lists the files of a batch download. */
export type DownloadRequest = {
  files: WantedVersion[]
}

/** DraftRecipients are the recipients with which a message is sent, for a link that a mail client has requested before. */
export type DraftRecipients = {
  /** there is also a list whose addresses the client does not know */
  has_list?: boolean
  /** including Cc and Bcc */
  to: string[]
}

/** A DriveChange is an entry as it was right after the change. */
export type DriveChange = {
  at: string
  /** account */
  by: string
  changed?: string
  /** identifies the newest version in If-Match */
  cid?: string
  created?: string
  /** when it or an ancestor was moved to the trash */
  deleted?: string
  /** the address of the user who deleted it, if it is directly in the trash */
  deleted_by?: string
  /** id of the enclosing shared folder; set together with Path */
  drive?: string
  executable?: boolean
  folder?: boolean
  /** The file came from outside the organisation, as an upload through a link or in incoming mail. Its later versions and its copies keep this mark. */
  from_outside?: boolean
  /** never changes */
  id: string
  /** only in content searches */
  match?: SearchMatch
  /** in "Shared with me": the caller's right, read or write */
  may?: string
  /** according to the client's clock */
  modified?: string
  name: string
  /** only in listings and searches that request it */
  outsiders?: Outsiders
  /** in "Shared with me": the owner's name or address, unless a shared folder owns it */
  owner?: string
  /** set if Owner is a name */
  owner_address?: string
  /** id of the parent folder */
  parent?: string
  /** such as "Projects/plan.pdf"; absent in folder listings; in the trash, the original path */
  path?: string
  /** Only in an upload: the client has found another file under this name, and does not know whether it is an edit. The live links to the file are pinned. */
  recreated?: boolean
  /** the entry is a shared folder */
  shared?: boolean
  /** bytes of the newest version */
  size: number
  /** newest version number, starting at 1 */
  version?: number
  /** Was is the entry's location before the change. Only the history has it, and not for a new, restored or deleted entry. */
  was?: DriveLocation
  /** What is "changed" if the entry was created, restored, renamed, moved or updated, and "gone" if it was deleted with its contents. A client that mirrors the drive must list each folder that is new to it, and ignore changes inside folders that it does not know. */
  what: string
}

/** DriveChanges is a page of the change feed. Each change appears once, in order. */
export type DriveChanges = {
  /** Anew is set if the client must list the drive again. It is "old" if the cursor has expired, or "restored" if the cluster was reset to an earlier state, in which case missing entries may never have been deleted. Before deleting its copy of a missing entry, the client must look the entry up by id. */
  anew?: string
  changes: DriveChange[]
  /** Contents holds some of the changed files, if the request has content=1 and they are few and small. */
  contents?: ChangedContent[]
  /** position after these changes; valid on every node */
  cursor: string
  /** Locks is from the same moment as Changes. Unless there are More, a file that it shows as unlocked has had its holder's last save. */
  locks?: LockChanges
  more?: boolean
  /** Uploads lists some of the account's running uploads, whose content the caller can download as it arrives. */
  uploads?: RunningUpload[]
}

/** A DriveEntry is a file or folder. */
export type DriveEntry = {
  changed?: string
  /** identifies the newest version in If-Match */
  cid?: string
  created?: string
  /** when it or an ancestor was moved to the trash */
  deleted?: string
  /** the address of the user who deleted it, if it is directly in the trash */
  deleted_by?: string
  /** id of the enclosing shared folder; set together with Path */
  drive?: string
  executable?: boolean
  folder?: boolean
  /** The file came from outside the organisation, as an upload through a link or in incoming mail. Its later versions and its copies keep this mark. */
  from_outside?: boolean
  /** never changes */
  id: string
  /** only in content searches */
  match?: SearchMatch
  /** in "Shared with me": the caller's right, read or write */
  may?: string
  /** according to the client's clock */
  modified?: string
  name: string
  /** only in listings and searches that request it */
  outsiders?: Outsiders
  /** in "Shared with me": the owner's name or address, unless a shared folder owns it */
  owner?: string
  /** set if Owner is a name */
  owner_address?: string
  /** id of the parent folder */
  parent?: string
  /** such as "Projects/plan.pdf"; absent in folder listings; in the trash, the original path */
  path?: string
  /** Only in an upload: the client has found another file under this name, and does not know whether it is an edit. The live links to the file are pinned. */
  recreated?: boolean
  /** the entry is a shared folder */
  shared?: boolean
  /** bytes of the newest version */
  size: number
  /** newest version number, starting at 1 */
  version?: number
}

/** A DriveLocation is a name in a folder. */
export type DriveLocation = {
  name: string
  /** id of the folder */
  parent: string
}

/** A DriveStep is one operation of a batch update. Exactly one of Make, Move, Copy, Delete, Undelete and Touch is set. */
export type DriveStep = {
  /** id of a file whose newest version is copied to a new file */
  copy?: string
  /** id of an entry to move to the trash, with its contents */
  delete?: string
  /** with Move, Delete and Touch: fail unless the file has this CID */
  if?: string
  /** with Make, Move and Copy: id of the destination folder */
  in?: string
  /** folder path to create, such as "2026/June"; existing folders are reused */
  make?: string
  /** with Touch: the new modification time */
  modified?: string
  /** id of an entry to move or rename */
  move?: string
  /** with Move and Copy */
  name?: string
  /** with Make: fail if the folder exists */
  new?: boolean
  /** with Delete: fail if the folder has changed since this cursor */
  since?: string
  /** with Delete: id of a file onto which this file was moved; if this file has links, it goes to Attachments instead of the trash */
  successor?: string
  /** id of a file whose newest version gets another modification time */
  touch?: string
  /** id of an entry to restore from the trash */
  undelete?: string
  /** with Copy: the version to copy; the file may be in the trash */
  version?: number
}

/** EntryActivity holds the details of an entry that are too expensive to include in a folder listing. Request it only for the entries that are on screen. */
export type EntryActivity = {
  /** address of the newest version's author, unless that is the caller */
  by?: string
  /** the file is shared with the caller for writing */
  editor?: boolean
  favourite?: boolean
  id: string
  /** number of the caller's active links, up to 100 */
  links?: number
  /** absent unless the file is locked */
  lock?: FileLock
  /** number of users and groups that a file is shared with */
  members?: number
  /** other users who have the file open */
  open?: string[]
  /** number of active links that other members have created */
  others_links?: number
  outsiders?: Outsiders
}

/** Favourites lists the files and folders that a user has marked. */
export type Favourites = {
  entries: DriveEntry[]
}

/** FileChunkNames is one file of a ChunkBatch. */
export type FileChunkNames = {
  /** of the file to replace, or of the folder for a new one */
  id: string
  /** 16 bytes each */
  names: string[]
}

/** A FileLock says who has locked a file. The file is then read-only for everyone else. */
export type FileLock = {
  /** the user's address; absent if the file is not locked */
  by?: string
  /** its id */
  file: string
  /** Holders has the caller's own clients that keep the file locked while it is open. */
  holders?: LockHolder[]
  /** the user is the caller */
  own?: boolean
  /** absent in the change feed and for a single file */
  path?: string
  since?: string
}

/** FileLocks lists locked files. */
export type FileLocks = {
  locks: FileLock[]
}

/** A FileMembersChange sets the rights of some members of a file to read, write or none. */
export type FileMembersChange = {
  members: FolderMember[]
}

/** FileStatus describes a file. */
export type FileStatus = {
  changed: string
  created: string
  file: string
  /** mailboxes that the file was sent from, if requested */
  from?: string[]
  name: string
  /** newest version number, starting at 1 */
  version: number
}

/** A FileVersion describes one version of a file. */
export type FileVersion = {
  /** the author's address */
  by: string
  cid: string
  created: string
  /** the modification time that the storing device reported */
  modified?: string
  /** optional label; named versions are not pruned */
  name?: string
  size: number
  version: number
  /** label of the author's device */
  with?: string
}

/** FileVersions are the versions of a file. */
export type FileVersions = {
  /** only for managers */
  hidden?: HiddenVersion[]
  versions: FileVersion[]
}

/** FilesResponse lists files, sorted by name. */
export type FilesAnswer = {
  files: FileStatus[]
  /** cursor for the next page; only on the admin socket */
  next?: string
  /** bytes; 0: unlimited */
  quota?: number
  /** bytes */
  stored: number
}

/** A FolderEvent is a change to a file or folder. */
export type FolderEvent = {
  /** added, updated, renamed, moved, deleted or restored */
  action: string
  at: string
  /** the user's name or address; empty for an automatic change */
  by: string
  /** set if By is a name */
  by_address?: string
  id: string
  name: string
  old_name?: string
}

/** FolderEvents lists up to 100 changes in a folder, newest first. */
export type FolderEvents = {
  events: FolderEvent[]
}

/** A FolderLink describes a link into a shared folder. It omits the recipients, which only the sender may see. */
export type FolderLink = {
  created: string
  /** its holders can only upload */
  file_request?: boolean
  /** its id */
  link: string
  /** relative to the shared folder; empty for the folder itself */
  path: string
  sender: string
}

/** FolderLinks lists the links to a shared folder's contents, newest first. */
export type FolderLinks = {
  links: FolderLink[]
}

/** A FolderMember is a user or group with access to a shared folder. */
export type FolderMember = {
  /** or the name of a group */
  address: string
  /** Former marks, in a response, a member whose address has since been reassigned. The address's current owner gets no access from this entry. */
  former?: boolean
  /** The access right: read, write, or manage, which includes changing the members. In a request, "none" removes the member. */
  may: string
  /** in a response: the user's display name */
  name?: string
  /** in a response: the address has no account; never set if suggestions are off */
  pending?: boolean
}

/** FolderMembers lists the members of a shared folder or file, including addresses that have no account yet. */
export type FolderMembers = {
  /** except by its managers */
  forbids_outside_links?: boolean
  /** the members of the folders above it, unless it is restricted */
  inherited?: FolderMember[]
  members: FolderMember[]
  /** the folder is inside another shared folder */
  nested?: boolean
  /** Remaining, in the response to a change, is the member's access that exceeds the right that was set. */
  remaining?: RemainingAccess[]
  /** RemainingFiles, after a member was removed from a folder, has the paths of its files and subfolders that are still shared with them. Those of subfolders end in a slash. */
  remaining_files?: string[]
  /** it is nested, and has only Members */
  restricted?: boolean
}

/** SearchResult lists the matching entries with their paths. */
export type Found = {
  /** only in content searches */
  coverage?: SearchCoverage
  entries: DriveEntry[]
  more?: boolean
}

/** A FoundMessage is a message that carried a file. Correspondents have the form "Name <address>" or "address". */
export type FoundMessage = {
  date: string
  /** of a received or slimmed message */
  from?: string
  subject?: string
  to?: string[]
}

/** GroupNames are names of groups. */
export type GroupNames = {
  groups: string[]
}

/** A HiddenVersion is another team's history. It counts towards the quota, so a manager can delete it unread. */
export type HiddenVersion = {
  size: number
  version: number
}

/** A KnownChunk locates a chunk's bytes in the drive. */
export type KnownChunk = {
  file: string
  name: string
  offset: number
  version: number
}

/** KnownChunkBatch has one result for each file of a ChunkBatch, in the same order. */
export type KnownChunkBatch = {
  /** empty if a request for that file alone would fail */
  files: KnownChunks[]
}

/** KnownChunks lists the chunks that the drive already has, and that need not be uploaded. */
export type KnownChunks = {
  chunks: KnownChunk[]
}

/** A Lease keeps a device's automatic locks. It ends five to ten minutes after its last renewal. */
export type Lease = {
  /** changes if the lease had ended */
  id: number
}

/** Message is an email to send, with links to files in the drive. If each recipient gets a separate link, and all are in Bcc or may add files, each copy is addressed only to its recipient. */
export type Letter = {
  bcc?: string[]
  cc?: string[]
  /** ids of files and folders */
  files?: string[]
  /** one of the account's addresses; empty: the first */
  from?: string
  /** the names that recipients see, by file id; default: the one in the drive, to which an upload may have added a number */
  names?: Record<string, string>
  /** the mailbox's password, if the server does not store it */
  password?: string
  subject?: string
  /** link options; the recipients are those of the message */
  terms?: Terms
  text?: string
  /** such as "Anna <anna@example.net>" */
  to: string[]
}

/** MessagePreview is the body that a message's recipients would get. */
export type LetterPreview = {
  text: string
}

/** SendResult is the result of sending a Message. */
export type LetterSent = {
  message_id: string
  refused?: RefusedRecipient[]
}

/** A LinkChange changes the settings of a link whose fields are present. */
export type LinkChange = {
  /** True changes all links of the link's message, and false only this one. If it is absent, a new password replaces the old one in all those links that have it, and the other settings apply to this link. */
  all_recipients?: boolean
  allow_reply?: boolean
  /** download limit per file; 0: unlimited */
  downloads?: number
  expires?: string
  no_expiry?: boolean
  /** email the owner about the next download */
  notify?: boolean
  /** empty: remove it */
  password?: string
  /** bytes, for a link that accepts uploads */
  upload_limit?: number
}

/** LinkDetails describes one link for its owner. */
export type LinkDetails = {
  /** it was created with this option, so uploads go to its folder */
  allow_upload?: boolean
  /** after a change: those whose links it has changed too */
  also_changed?: string[]
  /** Verification codes cannot be sent, so only recipients who can log in can open it. Only in the list of links. */
  codes_failing?: boolean
  created: string
  /** false if it is revoked, or its owner can no longer share its files */
  editable: boolean
  expires?: string
  file_request?: boolean
  files: LinkFile[]
  /** recipients whose access was revoked */
  former?: string[]
  /** the user who passed on the files of another link */
  forwarded_by?: string
  /** it also opens for all colleagues who verify their address */
  internal?: boolean
  /** the grant's id, as accepted by "valise revoke" */
  link: string
  /** The password was lost in a restore from a backup. Nobody can open the link until its owner sets one. */
  locked?: boolean
  /** the link cannot be extended beyond this time */
  max_expiry?: string
  /** Message-ID of the message that carried the link */
  message_id?: string
  /** the owner will be emailed about the next download */
  notify?: boolean
  /** the original message is available */
  original?: boolean
  /** the recipients of the same message who have links of their own, unless those are revoked */
  other_recipients?: string[]
  /** as in Terms */
  page_note?: string
  /** a password is required */
  password?: boolean
  /** email verification is required */
  proof?: boolean
  /** people who got an open link with a later message, such as a forward */
  quoted_to?: string[]
  revoked?: string
  sender: string
  /** the From address, such as a shared mailbox, if it is not one of the owner's */
  sent_as?: string
  /** Open, expired, revoked, disabled (until its account is enabled), closed (by a restore), or unavailable (see its files). */
  state: string
  /** of the message; only in the owner's list of links */
  subject?: string
  to: string[]
  /** after a change: unreachable nodes, which may apply the old settings until they reconnect */
  unheard?: string[]
  /** bytes; 0 if the link accepts no uploads */
  upload_limit?: number
  /** includes unfinished uploads */
  uploaded_bytes?: number
  uploaded_files?: number
  /** absent unless the link is editable, and for a reshareable link */
  url?: string
  /** the reason for the revocation */
  why?: string
  /** the external sender, for attachments of incoming mail */
  writer?: string
}

/** LinkFile is one file of a link. */
export type LinkFile = {
  /** other mailboxes that the same file was sent from */
  also?: string[]
  /** the file, or up to 100 files in the folder */
  blocked?: BlockedFile[]
  /** Cause says why Valise has pinned the link: mailed (a working document, or a file in several messages), other_user, restored, recreated or no_access. It is "moved" for a link to a folder that awaits its owner's confirmation. */
  cause?: string
  file: string
  /** the link serves the current contents of a folder */
  folder?: boolean
  /** download limit; 0: none */
  limit?: number
  name: string
  pinned?: boolean
  /** the link serves a newer version, and still offers the one that was sent */
  replaced?: boolean
  /** with revoked: the name of the file that the message serves instead */
  replaced_by?: string
  revoked?: boolean
  /** downloads counted against Limit */
  taken?: number
  /** why the link does not currently serve the file */
  unavailable?: string
  uses: LinkUse[]
  /** the version that was sent is withdrawn */
  withdrawn?: boolean
}

/** LinkPolicy is the sharing policy as it applies to one user. */
export type LinkPolicy = {
  /** 0: links do not expire by default */
  default_expiry_days: number
  /** 0: no limit */
  max_expiry_days: number
  /** email verification or a password */
  require_either: boolean
  require_password: boolean
  require_verification: boolean
}

/** LinkStatus describes a link's grant and its usage. */
export type LinkStatus = {
  /** it was created with this option, so uploads go to its folder */
  allow_upload?: boolean
  /** Verification codes cannot be sent, so only recipients who can log in can open it. Only in the list of links. */
  codes_failing?: boolean
  created: string
  expires?: string
  file_request?: boolean
  files: LinkFile[]
  /** recipients whose access was revoked */
  former?: string[]
  /** the user who passed on the files of another link */
  forwarded_by?: string
  /** it also opens for all colleagues who verify their address */
  internal?: boolean
  /** the grant's id, as accepted by "valise revoke" */
  link: string
  /** The password was lost in a restore from a backup. Nobody can open the link until its owner sets one. */
  locked?: boolean
  /** the link cannot be extended beyond this time */
  max_expiry?: string
  /** Message-ID of the message that carried the link */
  message_id?: string
  /** the owner will be emailed about the next download */
  notify?: boolean
  /** the original message is available */
  original?: boolean
  /** a password is required */
  password?: boolean
  /** email verification is required */
  proof?: boolean
  /** people who got an open link with a later message, such as a forward */
  quoted_to?: string[]
  revoked?: string
  sender: string
  /** the From address, such as a shared mailbox, if it is not one of the owner's */
  sent_as?: string
  /** Open, expired, revoked, disabled (until its account is enabled), closed (by a restore), or unavailable (see its files). */
  state: string
  /** of the message; only in the owner's list of links */
  subject?: string
  to: string[]
  /** bytes; 0 if the link accepts no uploads */
  upload_limit?: number
  /** includes unfinished uploads */
  uploaded_bytes?: number
  uploaded_files?: number
  /** the reason for the revocation */
  why?: string
  /** the external sender, for attachments of incoming mail */
  writer?: string
}

/** LinkUse counts one recipient's accesses to a file. Downloads started with the button on the link's page are counted separately from direct fetches of the URL, which include those by link scanners. */
export type LinkUse = {
  /** when the sender last sent the file again as an attachment */
  attached_at?: string
  downloaded: number
  /** when the last download completed */
  downloaded_at?: string
  /** number of completed direct fetches */
  fetched?: number
  /** when the last fetch completed */
  fetched_at?: string
  opened: number
  /** when the link was last opened */
  opened_at: string
  /** the partner organisation that served the file, if any */
  through?: string
  /** views of the link's page, which may include those by link scanners */
  viewed?: number
  viewed_at?: string
  /** the verified email address; empty: anonymous */
  who: string
}

/** LinksResponse lists links, newest first. */
export type LinksAnswer = {
  links: LinkStatus[]
  /** on the first page, for 30 days after a restore or a rollback: the messages to send again */
  lost?: LostSending[]
  /** there are older ones */
  more: boolean
  /** with More: the value of Before for the next page */
  next?: string
  /** unreachable nodes, which may serve revoked links until they reconnect */
  unheard?: string[]
}

/** Listings answers the first lookups of a LookupBatch, or all of them. */
export type Listings = {
  /** the lookups for the next request; the first continues the last listing if that has Next */
  remaining?: Lookup[]
  /** in the order of the lookups, followed by those of subfolders */
  results: LookupResult[]
}

/** LockChanges is the part of the change feed that concerns locks. */
export type LockChanges = {
  /** the present state of each file whose lock may have changed */
  locks?: FileLock[]
  /** Position is for the next request. It is valid for an hour, and while the caller's shared folders stay the same. */
  position: number
}

/** A LockHolder is a synced folder or a mount that holds an automatic lock. */
export type LockHolder = {
  /** the Lease.ID with which the lock ends */
  lease: number
  name: string
}

/** Listing is an entry and its children, sorted by name, ignoring case. The trash is sorted by deletion time, newest first. */
export type Looked = {
  entries: DriveEntry[]
  entry: DriveEntry
  /** cursor for the next page, if any */
  next?: string
}

/** A Lookup selects one listing of a LookupBatch. Its fields correspond to the parameters of a single listing. */
export type Lookup = {
  /** Next of the previous page */
  after?: string
  /** omit the children of a folder */
  entry_only?: boolean
  /** id of a folder or file; absent: the root folder */
  in?: string
  /** relative to In */
  path?: string
  /** also list each subfolder, after its parent */
  recursive?: boolean
  /** list the trash of the folder's drive instead of the folder */
  trash?: boolean
}

/** A LookupBatch requests many listings at once. */
export type LookupBatch = {
  /** list the state at this time */
  at?: string
  /** fail unless the result includes every committed change */
  fresh?: boolean
  lookups: Lookup[]
  /** set DriveEntry.Outsiders, unless At is set */
  outsiders?: boolean
}

/** A LookupResult is one page of a listing. */
export type LookupResult = {
  /** absent if the entry does not exist */
  listing?: Looked
}

/** LostSending is a message, or a share without one, whose links were lost in a restore or a rollback. */
export type LostSending = {
  created: string
  file_count: number
  /** up to five names of files that the backup has */
  files?: string[]
  /** the account received the message */
  incoming?: boolean
  message_id?: string
  recipients: number
  /** up to five recipients whom the backup knows */
  to?: string[]
}

/** MailboxRequest adds a mailbox to an account, or changes its mail servers. */
export type MailboxRequest = {
  /** an address or id of the account */
  account: string
  address: string
  /** host:port of the server for copies of sent messages; empty: no copies */
  imap?: string
  /** same values as TLS; empty: implicit */
  imap_tls?: string
  /** host:port */
  next_hop: string
  password?: string
  /** IMAP folder for the copies; empty: the server's Sent folder */
  sent?: string
  /** starttls, implicit, none (loopback only) */
  tls: string
  /** OAuth 2.0 settings, used instead of Password */
  tokens?: TokenAccess
  user?: string
}

/** MailboxStatus describes a mailbox and its mail servers. */
export type MailboxStatus = {
  account?: string
  address: string
  aliases?: string[]
  /** the connector that serves its domain, if any: microsoft365 or google */
  connector?: string
  /** host:port of the server that stores copies of sent messages */
  imap?: string
  /** host:port; if empty, app passwords cannot send mail */
  next_hop?: string
  /** next hop for logins with the mailbox's own password; empty: not allowed */
  own?: string
  /** who verified the address: administrator or server */
  proven?: string
  /** IMAP folder for the copies; empty: the server's Sent folder */
  sent?: string
  /** as in MailboxRequest */
  tls?: string
  user?: string
}

/** MyShared lists the shared folders of the caller's account. */
export type MyShared = {
  /** the account's id */
  account: string
  /** EditableFiles has the IDs of the files that the account may edit although it may only view their folder. */
  editable_files?: string[]
  folders: MySharedFolder[]
  /** the account's quota in bytes; absent: unlimited */
  quota?: number
  /** bytes in the account's own drive; 0 for a folder-scoped token */
  stored: number
}

/** MySharedFolder is a shared folder as one member sees it. */
export type MySharedFolder = {
  changed?: string
  /** identifies the newest version in If-Match */
  cid?: string
  created?: string
  /** when it or an ancestor was moved to the trash */
  deleted?: string
  /** the address of the user who deleted it, if it is directly in the trash */
  deleted_by?: string
  /** id of the enclosing shared folder; set together with Path */
  drive?: string
  executable?: boolean
  folder?: boolean
  /** except by its managers */
  forbids_outside_links?: boolean
  /** The file came from outside the organisation, as an upload through a link or in incoming mail. Its later versions and its copies keep this mark. */
  from_outside?: boolean
  /** never changes */
  id: string
  /** the caller has access as a member of the folder above */
  inherited?: boolean
  /** only in content searches */
  match?: SearchMatch
  /** read, write or manage */
  may: string
  /** according to the client's clock */
  modified?: string
  name: string
  /** it is inside another shared folder */
  nested?: boolean
  /** the member has not marked the folder as seen yet */
  new?: boolean
  /** only in listings and searches that request it */
  outsiders?: Outsiders
  /** it is nested, but has its own usage and quota, not those of the folder above */
  own_quota?: boolean
  /** in "Shared with me": the owner's name or address, unless a shared folder owns it */
  owner?: string
  /** set if Owner is a name */
  owner_address?: string
  /** id of the parent folder */
  parent?: string
  /** such as "Projects/plan.pdf"; absent in folder listings; in the trash, the original path */
  path?: string
  /** bytes; absent: unlimited */
  quota?: number
  /** Only in an upload: the client has found another file under this name, and does not know whether it is an edit. The live links to the file are pinned. */
  recreated?: boolean
  /** it is nested, and has only its own members */
  restricted?: boolean
  /** the entry is a shared folder */
  shared?: boolean
  /** bytes of the newest version */
  size: number
  /** bytes, with versions and trash */
  stored: number
  /** newest version number, starting at 1 */
  version?: number
}

/** An Omission is content that links to the folders above it do not serve. */
export type Omission = {
  /** of that file or folder */
  id: string
  /** ids of the working links that omit it */
  links?: string[]
  /** likewise */
  path: string
  /** Reason is "shared" for a shared folder, "received" for the files that outsiders upload to a folder, or "restored" for a file or folder that has come back. The links omit that, or keep the version that they served, until their owners include it. */
  reason: string
}

/** Outsiders marks what people without an account can do with an entry. */
export type Outsiders = {
  /** instead of read: links serve the entry, but only colleagues can open them */
  colleagues_only?: boolean
  /** a link to an enclosing folder omits the entry, for this reason: shared, received or restored */
  omitted?: string
  /** through a link to it or to an enclosing folder */
  read?: boolean
  /** through a file request */
  upload?: boolean
}

/** A PassedOnLink is a link by which the files of another one were passed on. */
export type PassedOnLink = {
  /** it had no other file */
  ended?: boolean
  /** its id */
  link: string
  to: string[]
}

/** A Problem is an RFC 9457 error response, extended with a hint on what to do next. */
export type Problem = {
  /** Code names some causes: name_taken, subfolder (one inside may not be changed), not_manager, into_itself, no_history, same_content and blocked. */
  code?: string
  detail: string
  hint?: string
  /** Locks has up to 100 of the locks that a change would have to break first. */
  locks?: FileLock[]
  /** Slimmed is set if a deletion was rejected because these messages depend on it. */
  slimmed?: SlimmedMail
  status: number
  title: string
}

/** PutDone describes the stored file. Link is empty for a new version, because the existing links serve it. */
export type PutDone = {
  /** AsSent reports that the version that was sent is still available alongside the new one. RevokeRequest.AsSent withdraws it. */
  as_sent?: boolean
  cid: string
  file: string
  link?: string
  /** all links, if each recipient has their own */
  links?: SharedLink[]
  /** Others is, for a new version, the number of other messages and links that carried the same content. They keep serving their version unless PutRequest.Everywhere is set. */
  others?: number
  size: number
  version: number
}

/** A Receipt reports the progress of a file's deletion at the time of issue. A later receipt may include confirmations from more nodes. */
export type Receipt = {
  account: string
  /** backups from before the deletion, which may still contain the file */
  backups: ReceiptBackup[]
  /** a hash of the organisation's public key */
  cluster: string
  /** Complete means that no place that Valise has written to still has the file's keys, or the blocks of Contents. It does not cover decrypted copies, such as downloads and exports. */
  complete: boolean
  /** CIDs that are no longer referenced */
  contents: string[]
  deleted_at: string
  deleted_by: string
  /** places other than Nodes and Backups */
  elsewhere: ReceiptPlace[]
  file: string
  /** 0 once the keys are gone */
  grants_left: number
  issued_at: string
  /** from the ledger's records; Nodes reports on its files */
  keys_gone: boolean
  name: string
  nodes: ReceiptNode[]
  organisation: string
  /** Versions whose keys were deleted. */
  versions_without_key: number
}

/** ReceiptResponse holds the current deletion receipt of a file. */
export type ReceiptAnswer = {
  /** Also lists other files in which the same content was sent. DeleteRequest.Everywhere deletes them too. */
  also?: string[]
  /** after a deletion by link: messages and links that still serve the content */
  others?: number
  receipt: Receipt
  /** the receipt as a compact JWS (RFC 7515), signed by the organisation */
  signed: string
}

/** A ReceiptBackup is a backup that may still contain a deleted file's content and keys. The organisation's secrets can decrypt them. */
export type ReceiptBackup = {
  at: string
  /** random id of the backup directory */
  backup: string
  /** Changes means that the entry stands for the changes that were backed up continuously since At. The next backup prunes them. */
  changes?: boolean
  /** Condition is the known state of the generation, and Verified is when it was last read in full. Receipts omit both. */
  condition?: string
  /** the backup lacks blocks */
  incomplete?: boolean
  /** the node that wrote the backup */
  node: string
  /** PruneAt is set instead of Until for one of several generations. It estimates when the generation is removed, assuming daily backups. The generation is listed until its removal is confirmed, even after that time. */
  prune_at?: string
  /** sequence number of the backup in its directory */
  state: number
  /** end of its retention period; nil: none */
  until?: string
  verified?: string
}

/** A ReceiptNode is one node's part of a Receipt. */
export type ReceiptNode = {
  /** for a blocks-only node: the full node that recorded its confirmation */
  asked_by?: string
  dropped_at?: string
  name: string
  node: string
  site: string
  /** dropped (no keys or blocks left), waiting (for garbage collection), or unreachable */
  state: string
}

/** A ReceiptPlace may still have a part of a deleted file, and reports no erasure. */
export type ReceiptPlace = {
  /** other-file, removed-node or replaced-cluster (keys and blocks); backup-blocks or partner (only blocks) */
  kind: string
  /** of the node or the partner, the date of the restore, or the id of the file or the backup directory */
  name: string
}

/** RejectedRecipient is a recipient to whom the message could not be sent. */
export type RefusedRecipient = {
  address: string
  why: string
}

/** RemainingAccess is one source of access to a shared folder that a change did not affect. */
export type RemainingAccess = {
  /** the user; or the name of a changed group, meaning some of its members */
  address: string
  /** the id of the shared folder or file */
  folder: string
  /** the group that gives the access; absent: it was given to the user directly */
  group?: string
  /** instead, it comes from the folder above */
  inherited?: boolean
  /** read, write or manage */
  may: string
  /** the name it was created with */
  name: string
}

/** A ReopenRequest reopens the subjects with the given IDs, or all of them. */
export type ReopenRequest = {
  /** All omits permanently deleted data, and also settings unless Restored or Later is set. */
  all?: boolean
  ids?: string[]
  later?: boolean
  /** Restored and Later choose the value of each setting: that of the backup, or that of the later state. */
  restored?: boolean
}

/** Reopened is the response to a ReopenRequest. */
export type Reopened = {
  count: number
  /** what is still closed */
  remaining: Closed[]
}

/** A Replacement gives a message the right file, and takes the wrong one from its recipients. */
export type Replacement = {
  /** the wrong file's id, or its name in the message; optional if there is only one */
  file?: string
  /** the name that recipients see; default: the one in the drive, to which an upload may have added a number */
  name?: string
  /** id of the right file; the message serves its current version */
  with: string
}

/** ReplacementResult describes a finished Replacement. */
export type ReplacementResult = {
  /** id of the file that the message now serves */
  file: string
  /** number of links that serve it */
  links: number
  name: string
  old_name: string
  /** Passed-on links have lost the wrong file, and do not get the right one. */
  passed_on?: PassedOnLink[]
  /** unreachable nodes, which may serve the wrong file until they reconnect, and whose downloads may be missing from uses */
  unheard?: string[]
  /** Views and downloads of the wrong file, also through passed-on links. Those of a personal link name its recipient. */
  uses: LinkUse[]
}

/** RevokeResponse reports what was revoked. */
export type Revoked = {
  files?: string[]
  /** id of the link's grant */
  grant?: string
  /** number of revoked links */
  links: number
  /** known recipients who keep access, if only one was removed and Links is 0 */
  still?: string[]
  /** links that served only the withdrawn version */
  unavailable?: string[]
  /** unreachable nodes, which may serve the links until they reconnect */
  unheard?: string[]
}

/** RewindResult reports how many files and folders were restored. */
export type Rewound = {
  /** number of restored files and folders */
  back: number
}

/** A RunningUpload is a resumable upload that has not created its file yet. */
export type RunningUpload = {
  id: string
  /** the destination folder, or the file to replace */
  in: string
  /** empty if In is a file */
  name?: string
  size: number
}

/** SearchCoverage says which of the caller's documents a content search could not look into. */
export type SearchCoverage = {
  /** false if the node has no index, or the token may not read files */
  contents: boolean
  /** not indexed yet */
  pending: number
  /** without text or a converter, unsupported, encrypted, damaged or too large */
  unreadable: number
}

/** A SearchMatch says why a content search found an entry. */
export type SearchMatch = {
  /** of the last modification, or of the message for a slimmed attachment */
  date: string
  /** the matches in Passage, in order */
  marks?: TextRange[]
  /** one of the caller's own */
  message?: FoundMessage
  /** plain text from the file */
  passage?: string
  reason?: string
  /** Both are as in Searchability, and are set only in a list of unread documents. */
  state?: string
}

/** Searchability says whether a search finds a file by its contents. */
export type Searchability = {
  /** For partial: too_large, damaged, unsupported or scanned. For no_text: scanned, if no node can recognise scans. */
  reason?: string
  /** searchable, partial, pending, no_text, encrypted, damaged, too_large, unsupported, no_converter or disabled */
  state: string
}

/** A SenderAddress is an address that an account can send from. */
export type SenderAddress = {
  address: string
  /** each message needs the mailbox's password */
  password?: boolean
}

/** Senders lists the addresses that an account can send from. */
export type Senders = {
  senders: SenderAddress[]
}

/** Settings are the organisation's sharing policy and branding. */
export type Settings = {
  /** #rrggbb; empty: the default */
  accent_colour: string
  /** visitors can ask for access to restricted and expired links */
  access_requests: boolean
  /** 0: links do not expire by default */
  default_expiry_days: number
  /** empty: the name from the configuration */
  display_name: string
  has_logo: boolean
  /** mail is sent unchanged if its attachments cannot be stored and nothing requires a link */
  mail_fallback: boolean
  /** 0: no limit */
  max_expiry_days: number
  /** mail that goes only to colleagues gets links that open only for colleagues */
  protect_internal: boolean
  /** who may create links without email verification: everyone, nobody or group:NAME */
  public_links: string
  /** none, verification, password or either */
  require: string
  /** users can search for colleagues by name */
  suggest_colleagues: boolean
  /** users can slim their own mailboxes */
  user_slimming: boolean
}

/** A SettingsChange changes the Settings whose fields are present. */
export type SettingsChange = {
  accent_colour?: string
  access_requests?: boolean
  default_expiry_days?: number
  display_name?: string
  /** a PNG, JPEG, GIF or WebP image */
  logo?: string
  mail_fallback?: boolean
  max_expiry_days?: number
  protect_internal?: boolean
  public_links?: string
  remove_logo?: boolean
  require?: string
  suggest_colleagues?: boolean
  user_slimming?: boolean
}

/** ShareFolderRequest creates a shared folder. */
export type ShareFolderRequest = {
  /** instead of Name: id of a folder that the caller owns or manages; it keeps its ids, versions and links */
  folder?: string
  /** whether only managers can give outsiders links to anything in Folder; absent: unchanged, but true once it is restricted */
  forbid_outside_links?: boolean
  /** in addition to the caller, who becomes a manager */
  members?: FolderMember[]
  name?: string
  /** for a folder inside a shared one: whether it has only its own members, among them the caller; absent: unchanged */
  restricted?: boolean
}

/** ShareFolderResponse is a folder that was shared. */
export type ShareFolderResponse = {
  changed?: string
  /** identifies the newest version in If-Match */
  cid?: string
  created?: string
  /** when it or an ancestor was moved to the trash */
  deleted?: string
  /** the address of the user who deleted it, if it is directly in the trash */
  deleted_by?: string
  /** id of the enclosing shared folder; set together with Path */
  drive?: string
  executable?: boolean
  folder?: boolean
  /** The file came from outside the organisation, as an upload through a link or in incoming mail. Its later versions and its copies keep this mark. */
  from_outside?: boolean
  /** never changes */
  id: string
  /** only in content searches */
  match?: SearchMatch
  /** in "Shared with me": the caller's right, read or write */
  may?: string
  /** according to the client's clock */
  modified?: string
  name: string
  /** only in listings and searches that request it */
  outsiders?: Outsiders
  /** in "Shared with me": the owner's name or address, unless a shared folder owns it */
  owner?: string
  /** set if Owner is a name */
  owner_address?: string
  /** id of the parent folder */
  parent?: string
  /** such as "Projects/plan.pdf"; absent in folder listings; in the trash, the original path */
  path?: string
  /** Only in an upload: the client has found another file under this name, and does not know whether it is an edit. The live links to the file are pinned. */
  recreated?: boolean
  /** Remaining is the access of the requested members that exceeds the rights that were set. */
  remaining?: RemainingAccess[]
  /** the entry is a shared folder */
  shared?: boolean
  /** bytes of the newest version */
  size: number
  /** newest version number, starting at 1 */
  version?: number
}

/** ShareResponse holds the newly created links. */
export type Shared = {
  file: string
  links: SharedLink[]
  /** what a folder link omits, or who can read a request's uploads */
  warnings?: string[]
}

/** SharedLink is a newly created link. */
export type SharedLink = {
  expires?: string
  id?: string
  /** only colleagues can open it */
  internal?: boolean
  link: string
  /** the link existed already */
  reused?: boolean
  /** the recipient, if the link is for only one */
  to?: string
}

/** SlimmedMail describes the slimmed messages whose attachments exist only as certain files. */
export type SlimmedMail = {
  count: number
  /** up to 10, and only from the caller's own mailboxes */
  messages?: SlimmedMessage[]
}

/** A SlimmedMessage identifies a message to its owner. */
export type SlimmedMessage = {
  date: string
  from: string
  subject: string
}

/** Terms are the options for sharing a file. The zero value creates one link that anyone can use, that serves the newest version and that never expires, unless the organisation's sharing policy says otherwise. */
export type Terms = {
  /** holders of the link may send files back */
  allow_reply?: boolean
  /** for one folder: recipients may add files to it, and see those that they added. It implies Each and Proof. */
  allow_upload?: boolean
  /** download limit per file; 0: unlimited */
  downloads?: number
  /** create a separate link for each recipient */
  each?: boolean
  /** nanoseconds; lifetime; 0: the default. The HTTP API also accepts "30d" or an RFC 3339 time */
  expires?: number
  /** for a folder: holders may upload to it, and see nothing */
  file_request?: boolean
  /** keep recipients up to date: serve later versions of any file, including those that its other editors save */
  newest?: boolean
  /** ignore the organisation's default expiry */
  no_expiry?: boolean
  /** email the owner about the first download */
  notify?: boolean
  /** with To: anyone who has the link may use it */
  open?: boolean
  /** plain text of up to 2,000 characters that the link's page shows; for a file request, the instructions */
  page_note?: string
  /** holders of the link may derive more restricted links */
  pass_on?: boolean
  /** at least 8 characters */
  password?: string
  /** always serve the current version, never a later one */
  pinned?: boolean
  /** require email verification */
  proof?: boolean
  /** Return the caller's link without recipients that serves the newest version, preferring one with a password. Otherwise create one, or fail with 409 if an unrevoked link was more restricted. It cannot be combined with other options. */
  reuse?: boolean
  /** of a file request; default: the folder's name */
  title?: string
  /** the recipients' email addresses; outside a message, this implies Proof */
  to?: string[]
  /** total bytes that may be uploaded; 0: 10 GB */
  upload_limit?: number
}

/** A TextRange is a part of a text, counted in Unicode code points from 0. It excludes its end. */
export type TextRange = {
  end: number
  start: number
}

/** TokenAccess holds the OAuth 2.0 settings for refreshing a mailbox's access token (RFC 6749, section 6). */
export type TokenAccess = {
  /** Valise's client ID at the provider */
  client_id: string
  client_secret?: string
  refresh_token: string
  /** the token endpoint; must be https except on loopback */
  url: string
}

/** An UploadResult has either the stored file or the error that a single upload would have returned. */
export type UploadResult = {
  entry?: DriveEntry
  error?: Problem
}

/** UploadResults has one result for each file of a batch upload, in the same order. */
export type UploadResults = {
  files: UploadResult[]
}

/** UploadState reports the progress of a resumable upload. */
export type UploadState = {
  /** the file, once the upload is complete */
  entry?: DriveEntry
  expires: string
  id: string
  /** bytes that have been received and stored durably */
  offset: number
  /** negative: not known yet */
  size: number
}

/** VersionChunks lists a version's chunks, so that a client can download only those that it lacks. Keys do not reproduce the chunk names of content that was stored under an older key or copied from another drive. */
export type VersionChunks = {
  /** in order, from the first */
  chunks: Chunk[]
  cid: string
  keys: ChunkKeys
}

/** A WantedVersion is one file of a DownloadRequest. */
export type WantedVersion = {
  /** if set, the version must have this CID */
  cid?: string
  id: string
  /** 0: the newest */
  version?: number
}

export type moments = {
  at: string
}

export type named = {
  name: string
}

export type nothing = Record<string, never>

export type sharing = {
  /** holders of the link may send files back */
  allow_reply?: boolean
  /** for one folder: recipients may add files to it, and see those that they added. It implies Each and Proof. */
  allow_upload?: boolean
  /** download limit per file; 0: unlimited */
  downloads?: number
  /** create a separate link for each recipient */
  each?: boolean
  /** nanoseconds; lifetime; 0: the default. The HTTP API also accepts "30d" or an RFC 3339 time */
  expires?: number
  /** for a folder: holders may upload to it, and see nothing */
  file_request?: boolean
  /** keep recipients up to date: serve later versions of any file, including those that its other editors save */
  newest?: boolean
  /** ignore the organisation's default expiry */
  no_expiry?: boolean
  note?: string
  /** email the owner about the first download */
  notify?: boolean
  /** with To: anyone who has the link may use it */
  open?: boolean
  /** plain text of up to 2,000 characters that the link's page shows; for a file request, the instructions */
  page_note?: string
  /** holders of the link may derive more restricted links */
  pass_on?: boolean
  /** at least 8 characters */
  password?: string
  /** always serve the current version, never a later one */
  pinned?: boolean
  /** require email verification */
  proof?: boolean
  /** Return the caller's link without recipients that serves the newest version, preferring one with a password. Otherwise create one, or fail with 409 if an unrevoked link was more restricted. It cannot be combined with other options. */
  reuse?: boolean
  share_to?: string
  /** of a file request; default: the folder's name */
  title?: string
  /** the recipients' email addresses; outside a message, this implies Proof */
  to?: string[]
  /** total bytes that may be uploaded; 0: 10 GB */
  upload_limit?: number
}

export type steps = {
  steps: DriveStep[]
}
