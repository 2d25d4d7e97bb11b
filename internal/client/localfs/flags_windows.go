package localfs

import (
	"os"

	"golang.org/x/sys/windows"
)

// This file sets the metadata that only Windows has. It is a courtesy, so errors are ignored: FAT and many network
// drives cannot store all of it.

func addFlags(path *uint16, added uint32) {
	if flags, err := windows.GetFileAttributes(path); err == nil && flags&added != added {
		_ = windows.SetFileAttributes(path, flags&^windows.FILE_ATTRIBUTE_NORMAL|added)
	}
}

// Hide hides a file or folder from Explorer.
func Hide(path string) { addFlags(widePath(path), windows.FILE_ATTRIBUTE_HIDDEN) }

// InheritFlags makes an entry hidden or read-only if the file that it has replaced is.
func (d *Dir) InheritFlags(name string, oldDir *Dir, oldName string) {
	if flags, err := windows.GetFileAttributes(widePath(oldDir.Name(), oldName)); err == nil {
		addFlags(widePath(d.Name(), name), flags&(windows.FILE_ATTRIBUTE_HIDDEN|windows.FILE_ATTRIBUTE_READONLY))
	}
}

// MarkFromInternet gives a file the Mark of the Web, so that Office opens it in Protected View and blocks its macros.
// That changes the file's modification time.
func MarkFromInternet(f *os.File) {
	const internetZone = "[ZoneTransfer]\r\nZoneId=3\r\n"
	var features uint32
	err := windows.GetVolumeInformationByHandle(windows.Handle(f.Fd()), nil, 0, nil, nil, &features, nil, 0)
	if err == nil && features&windows.FILE_NAMED_STREAMS == 0 { // Wine would create a separate file
		return
	}
	_ = os.WriteFile(f.Name()+":Zone.Identifier", []byte(internetZone), 0o600)
}
