package app

import (
	"encoding/json"
	"log"
	"os"
	"path/filepath"
)

// cache is what the app remembers besides the login and the synced folders. Losing it is harmless.
type cache struct {
	Language        string `json:"language,omitempty"` // as chosen under "My account", for a start without a network
	User            string `json:"user,omitempty"`     // names an account that has no email address
	WasSetupOffered bool   `json:"setup_offered,omitempty"`
}

const cacheName = "cache.json"

func readCache(dir string) (c cache) {
	data, _ := os.ReadFile(filepath.Join(dir, cacheName))
	_ = json.Unmarshal(data, &c) // a missing or damaged file counts as empty
	return c
}

func (a *App) updateCache(change func(*cache)) {
	a.update(func() {
		before := a.cache
		change(&a.cache)
		if a.cache == before {
			return
		}
		data, _ := json.Marshal(a.cache)
		if err := os.WriteFile(filepath.Join(a.CacheDir, cacheName), data, 0o600); err != nil {
			log.Print(err)
		}
	})
}
