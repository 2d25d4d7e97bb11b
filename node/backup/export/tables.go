package export

import (
	"cmp"
	"encoding/csv"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/csvtext"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/replication"
)

// A table is a CSV file in a drive's directory.
type table struct {
	file io.WriteCloser
	rows *csv.Writer
	err  error // from creating the file; if set, only close may be called
}

func (e *Export) createTable(dir driveDir, name string, header ...string) *table {
	file, err := e.Target.Index(path.Join(dir.path, name))
	if err != nil {
		return &table{err: err}
	}
	t := &table{file: file, rows: csv.NewWriter(file)}
	t.write(header...)
	return t
}

// write adds a row. close reports any error.
func (t *table) write(cells ...string) { _ = t.rows.Write(cells) }

// writeText is like write, but no cell becomes a formula in a spreadsheet.
func (t *table) writeText(cells ...string) {
	for i, cell := range cells {
		cells[i] = csvtext.Cell(cell)
	}
	t.write(cells...)
}

func (t *table) close() error {
	if t.err != nil {
		return t.err
	}
	t.rows.Flush()
	return cmp.Or(t.rows.Error(), t.file.Close())
}

// listFolderMembers adds a shared folder's members to members.csv, including those that it inherits. A closed folder has none.
func (e *Export) listFolderMembers(dir driveDir, relPath string) error {
	if dir.isClosed {
		return nil
	}
	folder, folderPath := dir.drive, dir.pathIn("files", relPath)
	return e.view(func(tx *replication.Tx) error {
		own, ownErr := drivetree.Grantees(tx, folder)
		inherited, inheritedErr := drivetree.InheritedGrantees(tx, folder)
		if err := cmp.Or(ownErr, inheritedErr); err != nil {
			return err
		}
		nested, _ := drivetree.Nested(tx, folder)
		outsideLinks := ""
		if drivetree.ForbidsOutsideLinks(tx, folder) {
			outsideLinks = "managers only"
		}
		if len(own)+len(inherited) == 0 { // without a row, it would seem to have the members of the folder above
			e.members.writeText(folderPath, strconv.FormatBool(nested.Restricted), "", "", "", outsideLinks)
		}
		return e.listGrantees(tx, folderPath, nested.Restricted, outsideLinks, slices.Concat(own, inherited))
	})
}

func (e *Export) listGrantees(tx authz.Reader, itemPath string, restricted bool, outsideLinks string, grantees []drivetree.Grantee) error {
	for _, grantee := range grantees {
		name := grantee.Name
		if grantee.Account != "" {
			name = driveview.DisplayName(tx, grantee.Account)
		}
		var users []string
		if grantee.Group {
			accounts, err := drivetree.GroupMembers(tx, grantee.Name)
			if err != nil {
				return err
			}
			for _, account := range accounts {
				users = append(users, driveview.DisplayName(tx, account))
			}
			slices.Sort(users)
		}
		e.members.writeText(itemPath, strconv.FormatBool(restricted), name, grantee.Right.String(), strings.Join(users, " "), outsideLinks)
	}
	return nil
}
