package dlp

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"slices"

	"github.com/valise-mail/valise/node/storage/containers"
)

// testContainers are sent to the DLP scanner, starting with ZIP. None shows its text to a scanner that cannot open it.
var testContainers = []struct {
	kind containers.Kind
	name string
	pack func(text []byte) ([]byte, error)
}{
	{containers.ZIP, "valise-test.zip", packZIP},
	{containers.Nested, "valise-test-nested.zip", packNested},
	{containers.Tar, "valise-test.tar", packTar},
	{containers.Gzip, "valise-test.txt.gz", packGzip},
	{containers.Mail, "valise-test.eml", packMail},
}

func packZIP(text []byte) ([]byte, error) { return zipOf("valise-test.txt", text) }

func zipOf(name string, content []byte) ([]byte, error) {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	entry, err := archive.Create(name)
	if err != nil {
		return nil, err
	}
	if _, err := entry.Write(content); err != nil {
		return nil, err
	}
	err = archive.Close()
	return packed.Bytes(), err
}

func packNested(text []byte) ([]byte, error) {
	packed, err := packZIP(text)
	for depth := 1; depth < containers.MaxDepth && err == nil; depth++ {
		packed, err = zipOf("valise-test.zip", packed)
	}
	return packed, err
}

// packTar compresses the text first, because tar alone would leave it visible.
func packTar(text []byte) ([]byte, error) {
	content, err := packZIP(text)
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer
	archive := tar.NewWriter(&packed)
	if err := archive.WriteHeader(&tar.Header{Name: "valise-test.zip", Mode: 0o644, Size: int64(len(content))}); err != nil {
		return nil, err
	}
	if _, err := archive.Write(content); err != nil {
		return nil, err
	}
	err = archive.Close()
	return packed.Bytes(), err
}

func packGzip(text []byte) ([]byte, error) {
	var packed bytes.Buffer
	stream := gzip.NewWriter(&packed)
	if _, err := stream.Write(text); err != nil {
		return nil, err
	}
	err := stream.Close()
	return packed.Bytes(), err
}

func packMail(text []byte) ([]byte, error) {
	const bytesPerLine = 57 // 76 characters (RFC 2045, section 6.8)
	packed := []byte("From: test@valise.invalid\r\nTo: test@valise.invalid\r\nSubject: Test\r\nMIME-Version: 1.0\r\n" +
		"Content-Type: multipart/mixed; boundary=part\r\n\r\n--part\r\nContent-Type: text/plain\r\n" +
		"Content-Disposition: attachment; filename=valise-test.txt\r\nContent-Transfer-Encoding: base64\r\n\r\n")
	for line := range slices.Chunk(text, bytesPerLine) {
		packed = base64.StdEncoding.AppendEncode(packed, line)
		packed = append(packed, "\r\n"...)
	}
	return append(packed, "--part--\r\n"...), nil
}
