// Package pdfsecurity finds out how a PDF file is encrypted, and decrypts one that opens without a password.
//
// Such a file is encrypted if it restricts printing or editing. Its key is derived from the empty password (ISO 32000-2,
// section 7.6.4).
package pdfsecurity

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/md5"
	"crypto/rc4"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"hash"
	"io"
	"regexp"
	"slices"
	"strconv"
)

var (
	standardSecurity = regexp.MustCompile(`/Filter\s*/Standard`)
	fileID           = regexp.MustCompile(`/ID\s*\[\s*[(<]`)
	encryptEntry     = regexp.MustCompile(`/Encrypt(\s+\d+\s+\d+\s+R|\s*<<)`)
	clearMetadata    = regexp.MustCompile(`/EncryptMetadata\s+false`)
)

const passwordPadding = "\x28\xbf\x4e\x5e\x4e\x75\x8a\x41\x64\x00\x4e\x56\xff\xfa\x01\x08" +
	"\x2e\x2e\x00\xb6\xd0\x68\x3e\x80\x2f\x0c\xa9\xfe\x64\x53\x69\x7a"

// A Handler has the parts of a file from which its key is derived.
type Handler struct {
	dictionary []byte // nil if the file is not encrypted with the standard security handler
	id         []byte
}

// Find takes each part of the file in order. The parts must overlap by a few kilobytes.
func (s *Handler) Find(window []byte) {
	const maxDictionary = 2048
	if match := fileID.FindIndex(window); match != nil {
		s.id, _ = String(window[match[1]-1:])
	}
	if match := standardSecurity.FindIndex(window); match != nil && s.dictionary == nil {
		before := window[max(0, match[0]-maxDictionary):match[0]]
		after := window[match[0]:min(match[0]+maxDictionary, len(window))]
		after, _, _ = bytes.Cut(after, []byte("endobj"))
		s.dictionary = slices.Concat(before[bytes.LastIndex(before, []byte("obj"))+1:], after)
	}
}

// IsLocked reports whether a file needs a password or a certificate to be opened.
func IsLocked(file *io.SectionReader) (bool, error) {
	const step, overlap = 1 << 20, 8 << 10
	var handler Handler
	var isEncrypted bool
	buffer := make([]byte, min(file.Size(), step+overlap))
	for offset := int64(0); offset < file.Size(); offset += step {
		n, err := file.ReadAt(buffer, offset)
		if err != nil && err != io.EOF {
			return false, err
		}
		handler.Find(buffer[:n])
		isEncrypted = isEncrypted || encryptEntry.Match(buffer[:n])
	}
	_, hasKey := handler.Decrypter()
	return isEncrypted && (handler.dictionary == nil || !hasKey), nil
}

// text returns the first bytes of a string in the dictionary, padded with zeros.
func (s *Handler) text(key string, length int) []byte {
	value := make([]byte, length)
	if match := regexp.MustCompile(`/` + key + `\s*[(<]`).FindIndex(s.dictionary); match != nil {
		text, _ := String(s.dictionary[match[1]-1:])
		copy(value, text)
	}
	return value
}

func (s *Handler) number(key string) (value int64) {
	if match := regexp.MustCompile(`/` + key + `\s*(-?\d+)`).FindSubmatch(s.dictionary); match != nil {
		value, _ = strconv.ParseInt(string(match[1]), 10, 64)
	}
	return value
}

// A Decrypter decrypts a string or a stream of the object with the given number and generation.
type Decrypter func(number, generation int, data []byte) []byte

// Decrypter returns false if the key cannot be derived.
func (s *Handler) Decrypter() (_ Decrypter, hasKey bool) {
	if s.dictionary == nil {
		return func(_, _ int, data []byte) []byte { return data }, true
	}
	revision := s.number("R")
	if revision >= 5 {
		user := s.text("U", 48)
		if !bytes.Equal(hashEmptyPassword(user[32:40], revision), user[:32]) {
			return nil, false
		}
		key := decryptCBC(hashEmptyPassword(user[40:], revision), make([]byte, aes.BlockSize), s.text("UE", 32))
		return func(_, _ int, data []byte) []byte { return decryptAES(key, data) }, true
	}

	key, isValid := s.olderKey(revision)
	if !isValid {
		return nil, false
	}
	isAES := bytes.Contains(s.dictionary, []byte("/AESV2"))
	return func(number, generation int, data []byte) []byte {
		seed := append(slices.Clip(key), byte(number), byte(number>>8), byte(number>>16), byte(generation), byte(generation>>8))
		if isAES {
			own := md5.Sum(append(seed, "sAlT"...))
			return decryptAES(own[:], data)
		}
		own := md5.Sum(seed)
		return applyRC4(own[:min(len(seed), md5.Size)], data)
	}, true
}

// olderKey implements algorithms 2, 4 and 5, for revisions up to 4.
func (s *Handler) olderKey(revision int64) (key []byte, isValid bool) {
	seed := slices.Concat([]byte(passwordPadding), s.text("O", 32))
	seed = append(binary.LittleEndian.AppendUint32(seed, uint32(s.number("P"))), s.id...)
	if revision == 4 && clearMetadata.Match(s.dictionary) {
		seed = append(seed, 0xff, 0xff, 0xff, 0xff)
	}
	sum, user := md5.Sum(seed), s.text("U", md5.Size)
	if revision < 3 {
		return sum[:5], bytes.HasPrefix(applyRC4(sum[:5], []byte(passwordPadding)), user)
	}

	length := int64(md5.Size)
	if revision == 3 {
		length = min(max(s.number("Length")/8, 5), length)
	}
	for range 50 {
		sum = md5.Sum(sum[:length])
	}
	start := md5.Sum(append([]byte(passwordPadding), s.id...))
	check := start[:]
	for round := range byte(20) {
		roundKey := bytes.Clone(sum[:length])
		for i := range roundKey {
			roundKey[i] ^= round
		}
		check = applyRC4(roundKey, check)
	}
	return sum[:length], bytes.Equal(check, user)
}

// hashEmptyPassword implements algorithm 2.B.
func hashEmptyPassword(salt []byte, revision int64) []byte {
	first := sha256.Sum256(salt)
	digest := first[:]
	for round, last := 0, 0; revision > 5 && (round < 64 || last > round-32); round++ {
		data := bytes.Repeat(digest, 64)
		block, _ := aes.NewCipher(digest[:16]) // the length is valid
		cipher.NewCBCEncrypter(block, digest[16:32]).CryptBlocks(data, data)
		sum := 0
		for _, b := range data[:16] {
			sum += int(b)
		}
		next := [...]func() hash.Hash{sha256.New, sha512.New384, sha512.New}[sum%3]()
		next.Write(data)
		digest, last = next.Sum(nil), int(data[len(data)-1])
	}
	return digest[:32]
}

func applyRC4(key, data []byte) []byte {
	result := make([]byte, len(data))
	stream, _ := rc4.NewCipher(key) // the length is valid
	stream.XORKeyStream(result, data)
	return result
}

// decryptAES takes data that starts with its initialisation vector, and removes the padding.
func decryptAES(key, data []byte) []byte {
	if len(data) < 2*aes.BlockSize {
		return nil
	}
	plain := decryptCBC(key, data[:aes.BlockSize], data[aes.BlockSize:])
	return plain[:len(plain)-min(int(plain[len(plain)-1]), aes.BlockSize)]
}

// decryptCBC ignores an incomplete block, such as the line ending of a stream.
func decryptCBC(key, iv, data []byte) []byte {
	plain := make([]byte, len(data)/aes.BlockSize*aes.BlockSize)
	block, _ := aes.NewCipher(key) // the length is valid
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data[:len(plain)])
	return plain
}
