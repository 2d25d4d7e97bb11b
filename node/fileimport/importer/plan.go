package importer

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/csvtext"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/node/directory/accountcsv"
)

// The types of rows.
const (
	typeVersion    = "version"
	typeManager    = "manager"    // the shared folder that receives everything withheld
	typeHome       = "home"       // a folder goes into a user's drive
	typeShared     = "shared"     // a folder becomes a shared folder of its own
	typeInherit    = "inherit"    // an entry stays in its folder, whose members it has; a folder can have more
	typeRestricted = "restricted" // a folder stays in its folder, but has only its own members
	typeWithheld   = "withheld"   // an entry goes to the manager
	typeSkip       = "skip"
	typeName       = "name" // the meaning of a user's or group's name
)

const planVersion = "1"

var (
	rowTypes = []string{typeManager, typeHome, typeShared, typeInherit, typeRestricted, typeWithheld, typeSkip, typeName}
	// The columns from "files" on are only for the reader.
	planHeader = []string{"type", "source", "destination", "members", "quota", "widen", "files", "bytes", "notes"}
)

// proposalColumn is an optional last column, in which the rows of type version hold the plan's proposal.
const proposalColumn = "proposed"

const byteOrderMark = "\ufeff" // without it, Excel does not recognise UTF-8

// A Plan says where the entries of a source go. An entry without a row follows its folder.
type Plan []*Row

// A Row is one line of a plan.
type Row struct {
	Type        string
	Source      string
	Destination string
	Members     map[string]string // rights, by address or group name
	Quota       string
	Widen       bool // the operator accepts that the row gives more access than the source

	Files int // that this row decides on
	Bytes int64
	Notes []string

	line       int
	isProposed bool     // the operator has not changed it; set by matchRows
	proposal   proposal // in the manager's row
}

func (r *Row) memberList() string {
	var members []string
	for _, name := range slices.Sorted(maps.Keys(r.Members)) {
		members = append(members, escape(name, ",=")+"="+r.Members[name])
	}
	return strings.Join(members, ", ")
}

func (r *Row) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *Row) wrap(err error) error { return fmt.Errorf("line %d of the plan: %w", r.line, err) }

// Write writes the plan as CSV.
func (p Plan) Write(w io.Writer) error {
	if _, err := io.WriteString(w, byteOrderMark); err != nil {
		return err
	}
	versionLine := []string{typeVersion, planVersion, "", "", "", "", "", "", ""}
	lines := [][]string{planHeader, versionLine}
	for _, row := range p {
		var widen, files, bytes string
		if row.Widen {
			widen = "yes"
		}
		if row.Files > 0 {
			files = strconv.Itoa(row.Files)
			bytes = strconv.FormatInt(row.Bytes, 10)
		}
		lines = append(lines, []string{
			row.Type, escape(row.Source, ""), escape(row.Destination, ""), row.memberList(), escape(row.Quota, ""),
			widen, files, bytes, csvtext.Cell(strings.ToValidUTF8(strings.Join(row.Notes, ". "), "?")),
		})
	}
	if len(p.proposal()) > 0 {
		for i := range lines {
			lines[i] = append(slices.Clip(lines[i]), "")
		}
		const checksumsPerCell = 2000 // Excel allows 32,767 characters
		head := [][]string{append(slices.Clip(planHeader), proposalColumn)}
		for checksums := range slices.Chunk(slices.Sorted(maps.Keys(p.proposal())), checksumsPerCell) {
			head = append(head, append(slices.Clip(versionLine), strings.Join(checksums, " ")))
		}
		lines = slices.Replace(lines, 0, 2, head...)
	}
	return csv.NewWriter(w).WriteAll(lines)
}

// escape writes as %XX whatever a spreadsheet would lose, change, or take for a formula, and the characters in special.
func escape(text, special string) string {
	var escaped strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		startsFormula := i == 0 && strings.ContainsRune(`-=+@＝＋－＠'"`, r)
		isOuterSpace := (i == 0 || i+size == len(text)) && unicode.IsSpace(r)
		if startsFormula || isOuterSpace || r == utf8.RuneError || !unicode.IsGraphic(r) || strings.ContainsRune("%;"+special, r) {
			for _, b := range []byte(text[i : i+size]) {
				fmt.Fprintf(&escaped, "%%%02X", b)
			}
		} else {
			escaped.WriteRune(r)
		}
		i += size
	}
	return escaped.String()
}

var escapedByte = regexp.MustCompile(`%[0-9A-F]{2}`)

func unescape(cell string) string {
	return escapedByte.ReplaceAllStringFunc(strings.TrimSpace(cell), func(code string) string {
		b, _ := strconv.ParseUint(code[1:], 16, 8)
		return string([]byte{byte(b)})
	})
}

// ReadPlan parses a plan as a spreadsheet saves it. encoding is as for accountcsv.Read.
func ReadPlan(data []byte, encoding string) (plan Plan, err error) {
	text, _, err := accountcsv.Decode(data, encoding)
	if err != nil {
		return nil, err
	}
	lines, columns, err := findHeader(fromOneColumn(text))
	if err != nil {
		return nil, err
	}

	seen, proposed := map[string]int{}, proposal{}
	for {
		cells, err := lines.Read()
		if err == io.EOF {
			return plan, nil
		}
		if err != nil {
			return nil, err
		}
		cell := func(name string) string {
			if i := slices.Index(columns, name); i >= 0 && i < len(cells) {
				return strings.TrimSpace(cells[i])
			}
			return ""
		}
		row := &Row{
			Type: strings.ToLower(cell("type")), Source: unescape(cell("source")),
			Destination: unescape(cell("destination")), Quota: unescape(cell("quota")),
		}
		row.Files, _ = strconv.Atoi(cell("files")) // only for showing progress
		row.line, _ = lines.FieldPos(0)
		if row.Type == typeVersion && row.Source != planVersion {
			return nil, row.wrap(fmt.Errorf("this release cannot read plans of version %q", row.Source))
		}
		for checksum := range strings.FieldsSeq(cell(proposalColumn)) {
			proposed[checksum] = true
		}
		if row.Type == typeVersion || strings.TrimSpace(strings.Join(cells, "")) == "" {
			continue
		}

		if len(cells) > len(columns) && strings.TrimSpace(strings.Join(cells[len(columns):], "")) != "" {
			return nil, row.wrap(errors.New("it has more cells than the header; put quotes around a list of members"))
		}
		row.Widen = strings.EqualFold(cell("widen"), "yes")
		if !row.Widen && cell("widen") != "" && !strings.EqualFold(cell("widen"), "no") {
			return nil, row.wrap(fmt.Errorf(`the column "widen" must be "yes" or empty, not %q`, cell("widen")))
		}
		row.Members, err = parseMembers(cell("members"))
		if err != nil {
			return nil, row.wrap(err)
		}
		if err := row.check(); err != nil {
			return nil, row.wrap(err)
		}
		if row.Type == typeManager {
			row.proposal = proposed
		}
		subject := row.subject()
		if first, isRepeated := seen[subject]; isRepeated {
			return nil, row.wrap(fmt.Errorf("%q is already on line %d", subject, first))
		}
		seen[subject] = row.line
		plan = append(plan, row)
	}
}

// fromOneColumn undoes what a spreadsheet does that expects semicolons: it shows each line in one cell, apart from any text after a
// semicolon, and saves these cells with quotes and separators.
func fromOneColumn(text string) string {
	if !strings.HasPrefix(strings.TrimPrefix(text, `"`), "type,source,") {
		return text
	}
	var restored strings.Builder
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, ";\r\n")
		reader := csv.NewReader(strings.NewReader(line))
		reader.Comma = ';'
		if cells, err := reader.Read(); err == nil && quotedLine.MatchString(line) {
			line = strings.Join(cells, ";")
		}
		restored.WriteString(line + "\n")
	}
	return restored.String()
}

var quotedLine = regexp.MustCompile(`^"[A-Za-z]+,`)

// findHeader finds the separator and skips any title. It returns a reader for the rows, and the columns in lower case.
func findHeader(text string) (*csv.Reader, []string, error) {
	const maxTitleLines = 20
	for _, separator := range ",;\t" {
		lines := csv.NewReader(strings.NewReader(text))
		lines.Comma = separator
		lines.FieldsPerRecord = -1
		lines.TrimLeadingSpace = separator != '\t'
		for range maxTitleLines {
			columns, _ := lines.Read()
			for i, column := range columns {
				columns[i] = strings.ToLower(strings.TrimSpace(column))
			}
			isMissing := func(name string) bool { return !slices.Contains(columns, name) }
			if !slices.ContainsFunc(planHeader[:4], isMissing) {
				return lines, columns, nil
			}
		}
	}
	return nil, nil, errhint.Add(errors.New("the plan has no header with the columns type, source, destination and members"),
		`save the sheet as "CSV UTF-8", with its first row`)
}

func parseMembers(cell string) (members map[string]string, err error) {
	for _, entry := range textinput.Entries(cell) {
		name, level, _ := strings.Cut(entry, "=")
		name = unescape(name)
		level = strings.ToLower(strings.TrimSpace(level))
		if slices.Index(rightNames, level) < int(read) {
			return nil, fmt.Errorf("the member %q must end in =read, =write or =manage", entry)
		}
		if _, isRepeated := members[name]; isRepeated {
			return nil, fmt.Errorf("the member %q is listed twice", name)
		}
		if members == nil {
			members = map[string]string{}
		}
		members[name] = level
	}
	return members, nil
}

// check rejects a row with a cell that is missing, or that would be ignored.
func (r *Row) check() error {
	isOutermost := r.Type == typeShared || r.Type == typeManager
	needsMembers := isOutermost || r.Type == typeRestricted
	needsDestination := isOutermost || r.Type == typeHome
	switch {
	case !slices.Contains(rowTypes, r.Type):
		return fmt.Errorf("unknown type %q; expected one of: %s", r.Type, strings.Join(rowTypes, ", "))
	case r.Source == "":
		return errors.New("the source is missing")
	case r.Type == typeSkip || r.Type == typeWithheld: // the other cells may remain from another type
	case needsDestination && strings.TrimPrefix(r.Destination, "/") == "":
		return fmt.Errorf("a row of type %s needs a destination", r.Type)
	case !needsDestination && r.Type != typeName && r.Destination != "":
		return fmt.Errorf("a row of type %s stays in its folder, so it cannot have a destination", r.Type)
	case needsMembers && len(r.Members) == 0:
		return fmt.Errorf("a row of type %s needs members", r.Type)
	case !needsMembers && r.Type != typeInherit && len(r.Members) > 0:
		return fmt.Errorf("a row of type %s cannot have members", r.Type)
	case !isOutermost && r.Quota != "":
		return fmt.Errorf("a row of type %s cannot have a quota", r.Type)
	}
	return nil
}

// Summary adds up the files of a plan. It has their size only if Propose has returned the plan.
func (p Plan) Summary() (s Summary) {
	for _, row := range p {
		s.Files += row.Files
		s.Bytes += row.Bytes
		if row.Type == typeWithheld {
			s.Withheld += row.Files
		}
	}
	return s
}
