// Command thunderbird builds the Thunderbird Filelink add-on, using only Go. "make addon" runs it, and
// docs/user/thunderbird.md describes the add-on's behaviour.
//
// The add-on consists of:
//
//   - script/background.ts, which handles Thunderbird's requests to upload, cancel, rename and remove a file.
//   - script/upload.ts, script/chunks.ts and chunker, which hash a file's chunks, query which of them the drive already
//     has, and upload the rest as a delta.
//   - script/account.ts and script/api.ts, which log in with a device code (RFC 8628), because an add-on cannot listen
//     on loopback. The token is stored in the add-on's storage, in the Thunderbird profile.
//   - script/picker.ts, which selects a file from the drive. Filelink can only attach local files, so the picker inserts
//     the node's link text into the message instead.
//   - _locales, which is generated from the message catalogue in internal/i18n.
//
// Each file is stored in the Attachments folder, deduplicated and scanned, as if it had passed through the gateway. The
// link follows that entry, so recipients do not see later changes to the original. Thunderbird's own reuse of uploads
// is disabled, because it identifies files by path.
//
// A file is read twice, to hash it and to upload it. The stored chunks are therefore compared with the hashes
// afterwards, and a file that changed in between is rejected. An upload is attempted up to four times, each time from
// the beginning.
//
// The add-on uses Manifest V2. With V3, Thunderbird stops the background page about 50 seconds into an upload.
package main

import (
	"archive/zip"
	"bytes"
	"cmp"
	"embed"
	"encoding/json"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/valise-mail/valise/internal/i18n"
)

//go:embed files
var sources embed.FS

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go run ./thunderbird FILE.xpi")
	}
	if err := pack(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

// pack builds the add-on in a temporary directory, and writes it to the named ZIP file.
func pack(name string) error {
	dir, err := os.MkdirTemp("", "valise-addon")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, sources); err != nil {
		return err
	}

	// Add the bundled scripts, the WebAssembly chunker and the translations to the static files.
	bundle := exec.Command("go", "tool", "esbuild",
		"thunderbird/script/background.ts", "thunderbird/script/account.ts", "thunderbird/script/picker.ts",
		"--bundle", "--minify-whitespace", "--line-limit=160", "--charset=utf8", "--target=firefox128",
		"--log-level=warning", "--outdir="+dir+"/files")
	chunker := exec.Command("go", "build", "-buildmode=c-shared", "-trimpath", "-buildvcs=false", "-ldflags=-s -w",
		"-o", dir+"/files/chunker.wasm", "./thunderbird/chunker")
	chunker.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	bundle.Stderr, chunker.Stderr = os.Stderr, os.Stderr
	bundleErr := bundle.Run()
	chunkerErr := chunker.Run()
	localesErr := writeLocales(dir + "/files/_locales/")
	// Every step has run and printed its diagnostics. Return the first failure.
	if err := cmp.Or(bundleErr, chunkerErr, localesErr); err != nil {
		return err
	}

	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	if err := archive.AddFS(os.DirFS(dir + "/files")); err != nil {
		return err
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return os.WriteFile(name, packed.Bytes(), 0o644)
}

// writeLocales writes the add-on's messages of every language in the WebExtension format. That format allows no dots in
// names and has no plurals, so dots become underscores and plural forms are stored as a JSON object in the text. The
// extra message "language" tells the script which language Thunderbird chose.
func writeLocales(dir string) error {
	type entry struct {
		Message string `json:"message"`
	}
	for _, lang := range i18n.AppLanguages() {
		entries := map[string]entry{"language": {string(lang)}}
		for key, message := range lang.Messages("addon.", "format.") {
			// A message maps plural categories to texts. One without plurals has only "other".
			text := message["other"]
			if len(message) > 1 {
				forms, _ := json.Marshal(message) // strings cannot fail
				text = string(forms)
			}
			name := strings.ReplaceAll(string(key), ".", "_")
			entries[name] = entry{strings.ReplaceAll(text, "$", "$$")} // a single $ starts a WebExtension placeholder
		}

		data, _ := json.Marshal(entries)
		folder := filepath.Join(dir, strings.ReplaceAll(string(lang), "-", "_"))
		if err := os.MkdirAll(folder, 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(folder, "messages.json"), data, 0o644); err != nil {
			return err
		}
	}
	return nil
}
