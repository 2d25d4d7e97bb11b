package output

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestTerminalEscapesControlAndBidiCharacters(t *testing.T) {
	tests := map[string]string{
		"Bericht\tü 报告\r\n": "Bericht\tü 报告\r\n",
		"\x1b[2J":           `\u001b[2J`,
		"a\rb":              `a\u000db`,
		"\u009b\x7f":        `\u009b\u007f`,
		"a\u202etxt.exe":    `a\u202etxt.exe`,
		"a\u2028b":          `a\u2028b`,
		"\xff\a":            "\xff" + `\u0007`,
	}
	for text, want := range tests {
		var got strings.Builder
		n, err := Terminal{Writer: &got}.Write([]byte(text))
		if n != len(text) || err != nil || got.String() != want {
			t.Errorf("Write(%q) = %d, %v and printed %q; want %q", text, n, err, got.String(), want)
		}
	}
}

func TestEscapedJSONKeepsItsMeaning(t *testing.T) {
	const name = "a\u202e\u009b\x1b\\b"
	encoded, err := json.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(Escape(string(encoded))), &got); err != nil || got != name {
		t.Errorf("decoded %q, %v; want %q", got, err, name)
	}
}
