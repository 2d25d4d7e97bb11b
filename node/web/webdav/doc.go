// Package webdav serves users' drives over WebDAV (RFC 4918, classes 1 to 3), with ownCloud's extensions. See
// docs/user/webdav.md for how to connect, and docs/benchmarks.md for measurements.
//
// A request looks up its resource by path, and then works with ids. Its preconditions, its lock checks and its change
// run in one ledger transaction (folders.Tx). A lock is therefore enforced on every node, even against an upload that
// started before it. Clients authenticate with a device token, as Basic or Bearer. Cookies are not accepted.
//
// # Paths
//
//   - /dav/ is the drive, or the folder that a token is restricted to. A node that is cut off from the cluster lists
//     its last known state.
//   - /remote.php/webdav/ and /remote.php/dav/files/USER/ are the same for ownCloud clients. Those delete local files
//     that a listing omits, so a listing either includes every committed change or fails with status 503.
//   - /remote.php/dav/uploads/USER/NAME/ receives their chunked uploads. Chunks must arrive in order, and may be
//     named by number, by offset or FIRST-LAST.
//
// Package nextcloud serves the other requests of these clients.
//
// # Drive semantics
//
//   - A file that is moved or copied over another becomes its newest version, so saving by renaming preserves history
//     and links. So does a new file that takes the name of one that was just deleted or set aside (saves.go).
//   - "Plan" and "plan" are the same name. A write with the other spelling gets status 409, unless it comes from
//     Windows or Finder.
//   - Copying a folder, or moving it into or out of a shared folder, takes several transactions. Rights, quota and
//     nesting are checked first, so a rejected request changes nothing. If the node stops midway, a partial copy
//     remains, the source is intact, and the replaced destination is in the trash.
//   - Shared folders and Attachments cannot be deleted.
//   - Setting the modification time or the executable bit adds no version. A time that is set on a folder is ignored.
//   - A file's ETag is derived from its content. A folder's ETag changes with anything below it, and includes the
//     history mark of that change, so no ETag is reused for different content after a rollback. Preconditions also
//     accept an ETag that a proxy has weakened or extended (package entitytag).
//   - oc:data-fingerprint changes with a restore, a recovery and "valise cluster rolled-back". Nextcloud's client
//     stores it only after a sync without errors, and rejects the Unix epoch as a date, so the built-in folders are
//     dated 1 January 2000.
//   - Nodes track the changes below each folder in memory (drivetree.ChangeTracker). After a restart, on another node,
//     or after 2,000 changes, ownCloud clients therefore list all folders once. Folders have no oc:size.
//   - If an upload declares a checksum, it is verified and stored.
//
// # Conflicts
//
// Each node remembers which version of a file a device last read in full or saved (given.go). A save succeeds and
// keeps the file's name. The version that it replaces is treated as follows (conflicts.go):
//
//   - If the device has it, or the request names it in a precondition, it is an ordinary older version.
//   - If the device has an earlier one, it becomes a conflict copy. That includes a save that first deletes or renames
//     the file, and then uses its name again within an hour. File managers' and editors' own files get no copy.
//   - If the node does not know, as after a restart, another user's version also becomes a conflict copy, unless the
//     request holds the file's lock. In "Shared with me", the save is refused instead.
//   - Otherwise it is exempt from pruning. So is a version that the same user saved elsewhere, if the device has only ever
//     written the file.
//
// # Locks
//
// A lock belongs to a file's id and to an account. It lasts at most an hour unless it is renewed, and ends when its
// holder loses the token or write access. A deep lock does not extend into shared folders.
//
// An exclusive lock on a file is the drive's lock (drivetree.FileLocks), which binds other users in every interface. Shared
// locks and those on folders are enforced only here and in package officeedit. A version that arrives in spite of a lock
// is kept as a conflict copy when the lock's holder saves.
//
// The locks inside a folder are read just before the transaction that deletes or moves it. A lock that is acquired in
// between does not stop that transaction.
//
// # Limits
//
//   - Request XML: 256 KiB, UTF-8 or UTF-16, 32 levels, no DOCTYPE.
//   - Dead properties: 100 per resource, and 32 KiB in total.
//   - Shared locks: 100 per resource.
//   - PROPFIND: depth 0 or 1, with any number of entries, sent a megabyte at a time.
//
// # Tests
//
// "make test-login" runs litmus from Debian 12 and Debian unstable, rclone, davfs2, cadaver, gvfs, LibreOffice,
// nextcloudcmd and owncloudcmd, and saves with Vim and LibreOffice on two mounts.
// The cluster tests cover the cases that litmus omits, and the requests that Windows,
// Office and Finder are reported to send.
package webdav
