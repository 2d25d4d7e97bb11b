package containers

import (
	"context"
	"encoding/binary"
	"io"
	"strings"

	"github.com/richardlehane/mscfb"

	"github.com/valise-mail/valise/internal/format/compoundfile"
)

// inspectCompound handles older Office documents, Outlook's messages, and newer documents that have a password. Any
// stream may be an attachment or an inserted object.
func (in *inspection) inspectCompound(ctx context.Context, file *io.SectionReader) error {
	const rereads = 16 // the library reads its tables again for each sector
	entries, err := compoundfile.Open(file, rereads*file.Size())
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name, "__attach_") {
			if err := in.enter(Outlook); err != nil {
				return err
			}
		}
		if entry.FileInfo().IsDir() {
			continue
		}
		if showsEncryption(entry) {
			return errEncrypted
		}
		if err := in.inspectMember(ctx, entry); err != nil {
			return err
		}
	}
	return nil
}

// showsEncryption reports whether a stream belongs to an encrypted document. It does not move the stream's position.
func showsEncryption(stream *mscfb.File) bool {
	start := func() []byte {
		data := make([]byte, 64)
		_, _ = stream.ReadAt(data[:min(int64(len(data)), max(stream.Size, 0))], 0) // zeros match nothing
		return data
	}
	switch strings.ToLower(stream.Name) {
	case "encryptedpackage", "drmcontent": // [MS-OFFCRYPTO], with a password or with rights management
		return true
	case "worddocument": // [MS-DOC], FibBase
		const flags, isEncrypted = 10, 0x0100
		return binary.LittleEndian.Uint16(start()[flags:])&isEncrypted != 0
	case "current user": // [MS-PPT], CurrentUserAtom
		const token, encrypted = 12, 0xf3d1c4df
		return binary.LittleEndian.Uint32(start()[token:]) == encrypted
	case "workbook", "book":
		return hasFilePass(start())
	}
	return false
}

// hasFilePass looks for the record FilePass, which only the records BOF and WriteProtect may precede ([MS-XLS]).
func hasFilePass(records []byte) bool {
	const headerSize, filePass = 4, 0x002f
	for len(records) >= headerSize {
		if binary.LittleEndian.Uint16(records) == filePass {
			return true
		}
		length := headerSize + int(binary.LittleEndian.Uint16(records[2:]))
		records = records[min(length, len(records)):]
	}
	return false
}
