// Package samples builds small archives, messages and Office files for tests. Names and contents alternate in the arguments.
package samples

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"unicode/utf16"
)

// check panics, because writing to memory fails only if a test has passed invalid arguments.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func write(w io.Writer, text string) {
	_, err := io.WriteString(w, text)
	check(err)
}

// ZIP returns a compressed archive.
func ZIP(namesAndContents ...string) string { return zipWithFlags(0, namesAndContents) }

// EncryptedZIP returns an archive whose entries are marked as encrypted.
func EncryptedZIP(namesAndContents ...string) string { return zipWithFlags(1, namesAndContents) }

func zipWithFlags(flags uint16, namesAndContents []string) string {
	var packed strings.Builder
	archive := zip.NewWriter(&packed)
	for pair := range slices.Chunk(namesAndContents, 2) {
		entry, err := archive.CreateHeader(&zip.FileHeader{Name: pair[0], Method: zip.Deflate, Flags: flags})
		check(err)
		write(entry, pair[1])
	}
	check(archive.Close())
	return packed.String()
}

// Tar returns an archive with one file.
func Tar(name, content string) string {
	var packed strings.Builder
	archive := tar.NewWriter(&packed)
	check(archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))}))
	write(archive, content)
	check(archive.Close())
	return packed.String()
}

// Gzip compresses content.
func Gzip(content string) string {
	var packed bytes.Buffer
	stream := gzip.NewWriter(&packed)
	write(stream, content)
	check(stream.Close())
	return packed.String()
}

// Mail returns a message with one attachment.
func Mail(name, content string) string {
	return "Subject: Files\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=inner\r\n\r\n--inner\r\n" +
		"Content-Type: application/octet-stream; name=" + name + "\r\nContent-Transfer-Encoding: base64\r\n\r\n" +
		base64.StdEncoding.EncodeToString([]byte(content)) + "\r\n--inner--\r\n"
}

// SevenZip starts like a 7z archive.
const SevenZip = "7z\xbc\xaf\x27\x1c\x00\x04 and its content"

// Wide encodes text in UTF-16, as Windows does.
func Wide(text string) string {
	data, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	return string(data)
}

// Compound returns a compound file of version 4, in which each stream fills one sector. A name that ends with a slash is a
// directory, and contains all later entries.
func Compound(namesAndContents ...string) []byte {
	const sector, none, endOfChain = 4096, 0xffffffff, 0xfffffffe
	entries := append([]string{"Root Entry/", ""}, namesAndContents...)
	file := make([]byte, (3+len(entries)/2)*sector)
	put := func(at int, values ...uint32) { _, _ = binary.Encode(file[at:], binary.LittleEndian, values) }
	copy(file, "\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1")
	put(24, 4<<16|0x3e, 12<<16|0xfffe, 6, 0, 1, 1, 1, 0, sector, endOfChain, 0, endOfChain, 0, 0)
	put(sector, endOfChain, endOfChain)
	for i := range len(entries) / 2 {
		name, isDir := strings.CutSuffix(entries[2*i], "/")
		at, next := 2*sector+128*i, uint32(i+1)
		if 2*i+2 == len(entries) {
			next = none
		}
		length := uint32(copy(file[at:], Wide(name)) + 2)
		put(at+64, 2<<16|length, none, next, none)
		put(at+116, uint32(2+i), sector)
		if isDir {
			put(at+64, 1<<16|length, none, none, next)
			put(at+116, endOfChain, 0)
		}
		put(sector+4*(2+i), endOfChain)
		copy(file[(3+i)*sector:], entries[2*i+1])
	}
	return file
}
