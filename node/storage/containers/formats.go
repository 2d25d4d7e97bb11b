package containers

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/gabriel-vasile/mimetype"

	"github.com/valise-mail/valise/internal/format/pdfsecurity"
)

// This file recognises formats by their content, because a name proves nothing.

const (
	startSize     = 64 << 10 // bytes; enough for the header of a message
	pdfHeaderArea = 1024     // readers accept other data before the header
)

// closedTypes names the containers that an Inspector does not open, by media type.
var closedTypes = map[string]string{
	"application/x-7z-compressed":       "7z",
	"application/vnd.rar":               "RAR",
	"application/x-xz":                  "xz",
	"application/zstd":                  "Zstandard",
	"application/lzip":                  "lzip",
	"application/x-lz4":                 "LZ4",
	"application/vnd.ms-cab-compressed": "CAB",
	"application/x-installshield":       "CAB",
	"application/x-cpio":                "cpio",
	"application/x-archive":             "ar",
	"application/x-xar":                 "xar",
	"application/x-rpm":                 "RPM",
	"application/vnd.ms-htmlhelp":       "CHM",
	"application/onenote":               "OneNote",
}

// signatures has the binary formats that package mimetype lacks.
var signatures = []struct {
	offset int
	magic  string
	found  obstacle
}{
	{32769, "CD001", untested("ISO")},
	{32769, "BEA01", untested("UDF")},
	{0, "vhdxfile", untested("VHDX")},
	{0, "conectix", untested("VHD")},
	{0, "MSWIM\x00", untested("WIM")},
	{0, "!BDN", untested("PST")},
	{0, "\x78\x9f\x3e\x22", untested("TNEF")},
	{0, "\x1f\x9d\x90", untested("compress")},
	{0, "LUKS\xba\xbe", errEncrypted},
	// OpenPGP, as GnuPG writes it for a passphrase, for Curve25519, and for RSA keys of 2,048 to 4,096 bits
	{0, "\x8c\x0d\x04", errEncrypted},
	{0, "\x84\x5e\x03", errEncrypted},
	{0, "\x85\x01\x0c\x03", errEncrypted},
	{0, "\x85\x01\x8c\x03", errEncrypted},
	{0, "\x85\x02\x0c\x03", errEncrypted},
}

// encryptedPrefixes start the files of OpenPGP, age and "openssl enc".
var encryptedPrefixes = []string{
	"-----BEGIN PGP MESSAGE-----", "-----BEGIN AGE ENCRYPTED FILE-----", "age-encryption.org/v1\n", "Salted__",
}

// envelopedData is the object identifier of an encrypted S/MIME file (RFC 5652, section 6.1).
const envelopedData = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x03"

// inspect returns an obstacle, or a decoder's error.
func (in *inspection) inspect(ctx context.Context, file *io.SectionReader) error {
	start := make([]byte, min(file.Size(), startSize))
	if _, err := file.ReadAt(start, 0); err != nil && err != io.EOF {
		return err
	}
	if isCiphertext(start) {
		return errEncrypted
	}

	// A list that starts with "070701" is no cpio archive.
	if !strings.HasPrefix(http.DetectContentType(start), "text/") {
		switch mediaType := generalType(start); mediaType {
		case "application/zip":
			return in.inspectZIP(ctx, file)
		case "application/x-tar":
			return in.inspectTar(ctx, file)
		case "application/gzip":
			return in.inspectGzip(ctx, file)
		case "application/x-bzip2":
			return in.inspectBzip2(ctx, file)
		case "application/x-ole-storage":
			return in.inspectCompound(ctx, file)
		default:
			if err := closedFormat(mediaType, start); err != nil {
				return err
			}
		}
	}

	switch text := bytes.TrimLeft(start, leadingSpace); {
	case mboxStart.Match(text):
		return untested("mbox")
	case isMIME(text):
		skipped := int64(len(start) - len(text))
		return in.inspectMail(ctx, io.NewSectionReader(file, skipped, file.Size()-skipped))
	case bytes.Contains(start[:min(len(start), pdfHeaderArea)], []byte("%PDF-")):
		if err := inspectPDF(file); err != nil {
			return err
		}
	}
	return in.inspectAppendedZIP(ctx, file)
}

// generalType returns the media type of the outer format: that of ZIP for a Word document, for example.
func generalType(start []byte) string {
	detected := mimetype.Detect(start)
	for detected.Parent() != nil && detected.Parent().Parent() != nil {
		detected = detected.Parent()
	}
	return detected.String()
}

func closedFormat(mediaType string, start []byte) error {
	if name, found := closedTypes[mediaType]; found {
		return untested(name)
	}
	for _, s := range signatures {
		if len(start) > s.offset && bytes.HasPrefix(start[s.offset:], []byte(s.magic)) {
			return s.found
		}
	}
	return nil
}

func isCiphertext(start []byte) bool {
	const identifierArea = 32
	text := bytes.TrimSpace(start)
	hasPrefix := slices.ContainsFunc(encryptedPrefixes, func(prefix string) bool { return bytes.HasPrefix(text, []byte(prefix)) })
	return hasPrefix || bytes.Contains(start[:min(len(start), identifierArea)], []byte(envelopedData))
}

func inspectPDF(file *io.SectionReader) error {
	isLocked, err := pdfsecurity.IsLocked(file)
	if isLocked {
		return errEncrypted
	}
	return err
}
