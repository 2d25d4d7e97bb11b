package shelltext

import (
	"os/exec"
	"testing"
)

func TestCommandsForThisNodeGetItsDirectory(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`run "valise check", or "valise hold --release"`: `run "valise check --dir my\ node", or "valise hold --dir my\ node --release"`,
		`mit „valise ldap --sync“`:                       `mit „valise ldap --dir my\ node --sync“`,
		`"valise restore-file a\"b"`:                     `"valise restore-file a\"b --dir my\ node"`,
		`"valise scrub" there`:                           "", `"valise cluster recover --yes" on paris`: "", `"valise join"`: "", `"valise serve --dir NEW"`: "",
	} {
		if want == "" {
			want = text
		}
		if got := EditCommands(text, func(command string) string { return WithDir(command, "my node") }); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestShellReadsAnArgumentUnchanged(t *testing.T) {
	t.Parallel()
	const text = "~o'neil \"$HOME\" `id` #*;\\ü"
	got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf %s "+Argument(text)).Output()
	if string(got) != text {
		t.Errorf("got %q and %v, want %q", got, err, text)
	}
}
