package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/i18n"
)

// The add-on's generated locale files contain all of its messages, including those that the manifest refers to.
func TestEveryLanguageHasEveryMessage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := writeLocales(dir); err != nil {
		t.Fatal(err)
	}
	manifest, err := sources.ReadFile("files/manifest.json")
	if err != nil {
		t.Fatal(err)
	}

	for _, lang := range i18n.AppLanguages() {
		data, err := os.ReadFile(filepath.Join(dir, strings.ReplaceAll(string(lang), "-", "_"), "messages.json"))
		if err != nil {
			t.Fatal(err)
		}
		var messages map[string]struct{ Message string }
		if err := json.Unmarshal(data, &messages); err != nil {
			t.Fatal(err)
		}

		if got := messages["language"].Message; got != string(lang) {
			t.Errorf("%s: the language is given as %q", lang, got)
		}
		// Two keys that differ only in a dot and an underscore would share a name. The extra message "language" does
		// not count.
		if got, want := len(messages)-1, len(lang.Messages("addon.", "format.")); got != want {
			t.Errorf("%s: got %d messages, want %d", lang, got, want)
		}
		for _, match := range regexp.MustCompile(`__MSG_(\w+)__`).FindAllSubmatch(manifest, -1) {
			if messages[string(match[1])].Message == "" {
				t.Errorf("%s: the manifest's message %s is missing", lang, match[1])
			}
		}
	}
}
