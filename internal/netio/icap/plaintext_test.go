package icap

import (
	"slices"
	"strings"
	"testing"
)

func TestPlainTextDoesNotDependOnChunks(t *testing.T) {
	t.Parallel()
	padding := strings.Repeat("a: b\n", 30)
	for text, want := range map[string]bool{
		"Content-Transfer-Encoding: 8bit\n":     true,
		"Encoding: base64\n":                    true,
		"Content-Transfer-Encoding: base64\n":   false,
		"CONTENT-transfer-encoding:\r\n BASE64": false,
		"\x00":                                  false,
	} {
		content := []byte(padding + text + padding)
		for size := 1; size <= len(content); size++ {
			p := plainText{holds: true}
			for chunk := range slices.Chunk(content, size) {
				p.inspect(chunk)
			}
			if p.holds != want {
				t.Fatalf("%q in chunks of %d bytes: got %v, want %v", text, size, p.holds, want)
			}
		}
	}
}
