package imapconn

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
)

// maxFolders limits the memory for a listing.
const maxFolders = 100_000

// A Folder is a selectable folder.
type Folder struct {
	Name       string // for people
	Encoded    string // for commands, exactly as the server listed it
	Delimiter  string
	Attributes []string
}

// Has reports whether the folder has one of the attributes.
func (f Folder) Has(attributes ...string) bool {
	return slices.ContainsFunc(f.Attributes, func(have string) bool {
		return slices.ContainsFunc(attributes, func(want string) bool { return strings.EqualFold(have, want) })
	})
}

// ShortName returns the name without the prefix INBOX, under which some servers put all folders.
func (f Folder) ShortName() string {
	inbox := "INBOX" + f.Delimiter
	if len(f.Name) > len(inbox) && strings.EqualFold(f.Name[:len(inbox)], inbox) {
		return f.Name[len(inbox):]
	}
	return f.Name
}

// List returns all selectable folders.
func (c *Conn) List() ([]Folder, error) {
	command := Line(`LIST "" "*"`)
	if c.Has("SPECIAL-USE") && c.Has("LIST-EXTENDED") { // RFC 6154, section 2; other servers may report it unasked
		command = command.Text("RETURN (SPECIAL-USE)")
	}
	var folders []Folder
	_, err := c.Do(command, func(r Response) {
		f := Folder{Attributes: r.Args.At(0).List.Texts(), Delimiter: r.Args.At(1).Text, Encoded: r.Args.At(2).Text}
		if strings.EqualFold(f.Encoded, "INBOX") {
			f.Encoded = "INBOX"
		}
		f.Name = DecodeName(f.Encoded)
		if r.Name == "LIST" && !f.Has(`\Noselect`, `\NonExistent`) && len(folders) <= maxFolders {
			folders = append(folders, f)
		}
	})
	if len(folders) > maxFolders {
		return nil, fmt.Errorf("the mailbox has more than %d folders", maxFolders)
	}
	return folders, err
}

// Folder names are in modified UTF-7 (RFC 3501, section 5.1.3).
var (
	plainRun   = regexp.MustCompile(`&|[^ -~]+`)
	encodedRun = regexp.MustCompile(`&[A-Za-z0-9+,]*-`)
)

// EncodeName encodes a folder name for a command.
func EncodeName(name string) string {
	return plainRun.ReplaceAllStringFunc(name, func(run string) string {
		if run == "&" {
			return "&-"
		}
		var data []byte
		for _, unit := range utf16.Encode([]rune(run)) {
			data = binary.BigEndian.AppendUint16(data, unit)
		}
		return "&" + strings.ReplaceAll(base64.RawStdEncoding.EncodeToString(data), "/", ",") + "-"
	})
}

// DecodeName is the inverse of EncodeName. It leaves invalid sequences as they are.
func DecodeName(encoded string) string {
	return encodedRun.ReplaceAllStringFunc(encoded, func(run string) string {
		if run == "&-" {
			return "&"
		}
		data, err := base64.RawStdEncoding.DecodeString(strings.ReplaceAll(run[1:len(run)-1], ",", "/"))
		if err != nil || len(data)%2 != 0 {
			return run
		}
		var units []uint16
		for pair := range slices.Chunk(data, 2) {
			units = append(units, binary.BigEndian.Uint16(pair))
		}
		return string(utf16.Decode(units))
	})
}
