package drivepage

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/web"
)

// catalogue has German and Chinese for each English text. The script reads the same file.
var catalogue = sync.OnceValue(func() (all map[string][2]string) {
	data, err := files.ReadFile("words.json")
	if err = errors.Join(err, json.Unmarshal(data, &all)); err != nil {
		panic(err) // it is part of the program
	}
	return all
})

// words writes in one language.
type words struct{ Lang web.Lang }

// T translates a text, and puts values in the places of {0}, {1} and so on.
func (w words) T(text string, values ...string) string {
	if column := slices.Index([]web.Lang{web.German, web.Chinese}, w.Lang); column >= 0 {
		text = catalogue()[text][column]
	}
	var pairs []string
	for i, value := range values {
		pairs = append(pairs, fmt.Sprintf("{%d}", i), value)
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// NameOf translates the names of folders that every drive has.
func (w words) NameOf(e api.DriveEntry) string {
	switch e.ID {
	case api.DriveAttachments:
		return w.T("Attachments")
	case api.DriveTrash:
		return w.T("Trash")
	}
	return web.Printable(e.Name)
}

func (w words) explain(err error) (status int, text string) {
	switch {
	case errors.Is(err, api.ErrDamaged):
		return http.StatusServiceUnavailable, w.T("That did not work: {0}", err.Error())
	case errors.Is(err, api.ErrLater):
		return http.StatusServiceUnavailable, w.T("That cannot be done just now. Try again in a minute.")
	case errors.Is(err, api.ErrNoSuch), errors.Is(err, api.ErrGone):
		return http.StatusNotFound, w.T("It is not there any more, or no longer shared with you.")
	case errors.Is(err, api.ErrMayNot):
		return http.StatusForbidden, w.T("You may not do that in this folder.")
	case errors.Is(err, api.ErrFull), errors.Is(err, api.ErrTooLarge):
		return http.StatusInsufficientStorage, w.T("There is no room for it. Empty the trash, or ask for more.")
	}
	return http.StatusUnprocessableEntity, w.T("That did not work: {0}", err.Error())
}
