package savenames

import "testing"

func TestBackupNamesAreToldFromRenames(t *testing.T) {
	t.Parallel()
	for document, test := range map[string]struct{ backups, renames []string }{
		"Offer.pdf": {
			backups: []string{
				"Offer.pdf~", "Offer.pdf.bak", "Offer.BAK", "Offer.pdf.old", "Offer.pdf.orig", "Offer.pdf.1", "Offer.pdf.~2~",
				"Offer.pdf-bak", ".Offer.pdf.Xy12Ab", "~WRL0001.tmp", "9F8E7D61.tmp", "A1B2C100",
				"Offer.pdf~RF1a2b3c.TMP", "Offer.pdf.sb-1a2b3c4d-XyZ123", "Offer.pdf___jb_old___", "Backup of Offer.wbk",
			},
			renames: []string{
				"Offer.pdf", "offer.pdf", "Offer Miller.pdf", "Offer.old.pdf", "Offer (1).pdf", "Offer - Copy.pdf", "Offer.2026.pdf",
				"Offer.pdf Miller.pdf", "Offer.pdf.Miller", "Offer.pdf.pdf", "Offer.pdf-old.pdf", "Offer_backup.pdf", "Miller",
				"~Offer.pdf", "Offer (conflict 2027-01-02 laptop).pdf", "Backup of Offer.pdf", "Offer.pdf.2027-01-02", "20270102",
			},
		},
		"notes": {
			backups: []string{"notes.1", "notes.bak", "notes~"},
			renames: []string{"notes2", "notes-2026", "notes Miller", "notes.txt", "20270102", "notes-old", "new_temp"},
		},
		"scene.blend":  {backups: []string{"scene.blend1"}},
		"house.rvt":    {backups: []string{"house.0001.rvt"}},
		"logo.cdr":     {backups: []string{"Backup_of_logo.cdr"}},
		"database.bak": {backups: []string{"database.bak.1"}, renames: []string{"Monday.bak"}},
		"A1B2C100":     {renames: []string{"sums.xlsx", "A1B2C101"}},
	} {
		for _, name := range test.backups {
			if !IsBackup(document, name) {
				t.Errorf("%q counts as a new name of %q, want a backup", name, document)
			}
		}
		for _, name := range test.renames {
			if IsBackup(document, name) {
				t.Errorf("%q counts as a backup of %q, want a new name", name, document)
			}
		}
	}
}

func TestTemporaryFilesAreToldFromDocuments(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{
		"~WRD0001.tmp": true, "lu4711abc.tmp": true, "A1B2C100": true, ".goutputstream-XY12": true,
		"Offer.pdf.new": true, "Offer.pdf.1a2b3c4d.partial": true, ".Offer.pdf.Xy12Ab": true,
		"Offer.pdf": false, "Offer 2.pdf": false, "Offer.pdf Miller.pdf": false, "Miller.pdf": false, ".profile": false,
	} {
		if got := IsTemporaryFor("Offer.pdf", name); got != want {
			t.Errorf("%q counts as temporary: %t, want %t", name, got, want)
		}
	}
}
