package redact

import (
	"bytes"
	"encoding/base64"
	"iter"
)

// inBase64 is true for the base64 alphabet and for line breaks.
var inBase64 = func() (table [256]bool) {
	for _, c := range "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/\r\n" {
		table[c] = true
	}
	return table
}()

// overwriteBase64 redacts every run of base64 characters that is long enough to hold a secret.
func (r *Redactor) overwriteBase64(data []byte, layer int) {
	// Each such run covers one of the probed positions.
	for probe := 0; probe < len(data); probe += r.shortest {
		start := probe
		for start > 0 && inBase64[data[start-1]] {
			start--
		}
		for probe < len(data) && inBase64[data[probe]] {
			probe++
		}
		if probe-start >= r.shortest {
			r.overwriteRun(data[start:probe], layer)
		}
	}
}

// overwriteRun tries all four alignments, because a run may start in the middle of a part, or with the last word of its
// header.
func (r *Redactor) overwriteRun(run []byte, layer int) {
	scratch := &r.scratch[layer]
	text := scratch.encoded[:0]
	for line := range lines(run) {
		text = append(text, line...)
	}
	length := len(text)
	text = append(text, "AAA"...) // completes the last group, so that none of its bits are lost
	scratch.encoded = text

	changed := false
	for offset := range min(4, length) {
		characters := length - offset
		groups := text[offset:][:(characters+3)/4*4]
		decoded, err := base64.StdEncoding.AppendDecode(scratch.decoded[:0], groups)
		scratch.decoded = decoded
		if err == nil && r.overwrite(decoded[:characters*3/4], layer+1) {
			base64.StdEncoding.Encode(groups, decoded)
			changed = true
		}
	}
	if !changed {
		return
	}
	for line := range lines(run) {
		text = text[copy(line, text):]
	}
}

// lines yields the lines of text without their line endings.
func lines(text []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for line := range bytes.SplitSeq(text, []byte("\n")) {
			for piece := range bytes.SplitSeq(line, []byte("\r")) {
				if !yield(piece) {
					return
				}
			}
		}
	}
}
