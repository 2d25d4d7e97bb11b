package folders

// The steps of maintenance that delete the results of an earlier scan.
var (
	DeleteIfAbandoned = (*Folders).deleteIfAbandoned
	PurgeExpired      = (*Folders).purgeExpired
	TrashUnchanged    = (*Folders).trashUnchanged
)
