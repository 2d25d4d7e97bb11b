package output

import "io"

// A Terminal is a writer that escapes control and bidi characters in the form \u001b. Output contains untrusted names
// of files, messages and accounts, which must not move the cursor, alter the screen or reverse the text. JSON keeps its
// meaning, because such characters occur only inside its strings.
type Terminal struct {
	io.Writer
	Edit func(string) string // if set, it is applied to the text of each write
}

// Write writes the escaped form of p. On success it returns len(p), although more bytes may have been written.
func (t Terminal) Write(p []byte) (int, error) {
	text := string(p)
	if t.Edit != nil {
		text = t.Edit(text)
	}
	if _, err := io.WriteString(t.Writer, Escape(text)); err != nil {
		return 0, err
	}
	return len(p), nil
}
