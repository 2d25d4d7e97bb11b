package pdfsecurity

import (
	"bytes"
	"encoding/hex"
	"strings"
)

const maxString = 64 << 10

// String decodes the string that data starts with. The length excludes its delimiters.
func String(data []byte) (text []byte, length int) {
	content := data[1:min(len(data), maxString)]
	if data[0] == '(' {
		return literalString(content)
	}
	digits, _, _ := bytes.Cut(content, []byte(">"))
	text, _ = hex.AppendDecode(nil, bytes.Join(bytes.Fields(digits), nil))
	return text, len(digits)
}

// literalString reads up to the matching parenthesis.
func literalString(data []byte) (text []byte, length int) {
	isOctal := func(i int) bool { return i < len(data) && data[i] >= '0' && data[i] <= '7' }
	for i, depth := 0, 1; i < len(data); i++ {
		c := data[i]
		switch {
		case c == '(':
			depth++
		case c == ')':
			if depth--; depth == 0 {
				return text, i
			}
		case c == '\\' && isOctal(i+1):
			c = 0
			for end := i + 3; i < end && isOctal(i+1); i++ {
				c = c<<3 | (data[i+1] - '0')
			}
		case c == '\\' && i+1 < len(data):
			i++
			if c = data[i]; c == '\r' || c == '\n' { // the string continues on the next line
				if bytes.HasPrefix(data[i:], []byte("\r\n")) {
					i++
				}
				continue
			}
			if n := strings.IndexByte("nrtbf", c); n >= 0 {
				c = "\n\r\t\b\f"[n]
			}
		}
		text = append(text, c)
	}
	return nil, len(data)
}
