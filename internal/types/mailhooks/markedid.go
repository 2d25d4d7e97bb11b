package mailhooks

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
)

// idRandomBytes is the length of the random prefix of an ID. The rest may be a mark: a keyed hash of the prefix, by
// which the gateway recognises the organisation's own IDs in Received fields.
const idRandomBytes = 10

// NewMarkedID returns 128 random bits or, if mark is not nil, 80 random bits followed by their keyed hash.
func NewMarkedID(mark func([]byte) []byte) string {
	var id [16]byte
	rand.Read(id[:])
	if mark != nil {
		copy(id[idRandomBytes:], mark(id[:idRandomBytes]))
	}
	return hex.EncodeToString(id[:])
}

// IsMarkedID reports whether NewMarkedID made an ID with the same keyed hash.
func IsMarkedID(text string, mark func([]byte) []byte) bool {
	id, err := hex.DecodeString(text)
	return err == nil && len(id) == 16 && bytes.HasPrefix(mark(id[:idRandomBytes]), id[idRandomBytes:])
}
