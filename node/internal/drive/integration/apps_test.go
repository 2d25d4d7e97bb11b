package integration

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/valise-mail/valise/node/internal/nodetest"
)

// The iOS app ignores namespaces. It finds an element by the prefix that Nextcloud's server happens to use.
func TestPropertiesHaveThePrefixesThatTheIOSAppExpects(t *testing.T) {
	t.Parallel()
	c, _ := nodetest.DAVUser(t, nodetest.New(t), "ann")
	c.Do(http.StatusCreated, "PUT plan.txt\n\ntext")

	response := c.Propfind("/remote.php/dav/files/ann/plan.txt", `<getetag/>
		<fileid xmlns="http://owncloud.org/ns"/>
		<has-preview xmlns="http://nextcloud.org/ns"/>
		<share-permissions xmlns="http://open-collaboration-services.org/ns"/>`)

	response.Has("<d:getetag>", "<oc:fileid>", "<nc:has-preview>",
		`<x1:share-permissions xmlns:x1="http://open-collaboration-services.org/ns">19</x1:share-permissions>`)
	if unprefixed := regexp.MustCompile(`<[\w-]+[ />]`).FindString(response.Body); unprefixed != "" {
		t.Errorf("%s has no prefix", unprefixed)
	}
}
