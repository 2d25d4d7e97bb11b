package authz

type favourites struct {
	Unknown
	Files []FileID `cbor:"1,keyasint"`
}

// Favourites returns the files and folders that a user has marked. The user may have lost access to some.
func Favourites(r Reader, id AccountID) ([]FileID, error) {
	var f favourites
	err := loadIfPresent(r, idKey(favouritesPrefix, id), &f, "favourites")
	return f.Files, err
}

// SetFavourites replaces a user's favourites.
func SetFavourites(rw ReadWriter, id AccountID, files []FileID) error {
	var f favourites
	if err := loadIfPresent(rw, idKey(favouritesPrefix, id), &f, "favourites"); err != nil {
		return err
	}
	f.Files = files
	return save(rw, idKey(favouritesPrefix, id), &f)
}
