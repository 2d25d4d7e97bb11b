package cborfields

// Major types of CBOR items (RFC 8949, section 3.1).
const (
	typeUint  = 0
	typeBytes = 2
	typeText  = 3
	typeArray = 4
	typeMap   = 5
	typeTag   = 6
)

// Version returns a record's must-understand version: the unsigned integer under key 0, at any position, or 0 if there
// is none. It runs for every record that is read, so it skips over the other fields without decoding or validating them.
func Version(data []byte) uint64 {
	r := reader{data}
	major, pairs := r.head()
	if major != typeMap {
		return 0
	}
	for ; pairs > 0 && len(r.rest) > 0; pairs-- {
		keyType, key := r.item()
		valueType, value := r.item()
		if keyType == typeUint && key == 0 && valueType == typeUint {
			return value
		}
	}
	return 0
}

// A reader steps through CBOR items of definite length. It returns zeros at the end, and after a malformed item.
type reader struct{ rest []byte }

// item consumes an item with all its content, and returns its head.
func (r *reader) item() (major byte, argument uint64) {
	major, argument = r.head()
	for pending := r.enter(major, argument); pending > 0 && len(r.rest) > 0; pending-- {
		pending += r.enter(r.head())
	}
	return major, argument
}

// enter consumes the content of a string, or returns the number of items in an array or map.
func (r *reader) enter(major byte, argument uint64) (items uint64) {
	length := min(argument, uint64(len(r.rest)))
	switch major {
	case typeBytes, typeText:
		r.rest = r.rest[length:]
	case typeArray:
		return length
	case typeMap:
		return 2 * length
	}
	return 0
}

// head consumes any tags and the head of an item (RFC 8949, section 3). An argument below 24 is in the first byte.
// The values 24 to 27 mean that it follows in 1, 2, 4 or 8 bytes.
func (r *reader) head() (major byte, argument uint64) {
	for len(r.rest) > 0 {
		major, argument = r.rest[0]>>5, uint64(r.rest[0]&0x1f)
		r.rest = r.rest[1:]
		if argument >= 24 {
			size := 1 << (argument - 24)
			if size > min(8, len(r.rest)) {
				break
			}
			argument = 0
			for _, b := range r.rest[:size] {
				argument = argument<<8 | uint64(b)
			}
			r.rest = r.rest[size:]
		}
		if major != typeTag {
			return major, argument
		}
	}
	r.rest = nil
	return 0, 0
}
