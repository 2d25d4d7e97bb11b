package driveapi

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/node/api"
)

// PathPrefix marks a drive path in arguments that may also be local paths.
const PathPrefix = "drive:"

// Path cleans a drive path typed by a user. The result has no prefix and no leading slash.
func Path(arg string) string { return path.Clean("/" + strings.TrimPrefix(arg, PathPrefix))[1:] }

// Find returns the entry at a path; "" is the root.
func (c *Client) Find(ctx context.Context, name string) (api.DriveEntry, error) {
	e, err := c.Stat(ctx, "", Path(name))
	if Status(err) == http.StatusNotFound {
		err = c.errMissing(Path(name))
	}
	return e, err
}

func (c *Client) errMissing(name string) error {
	detail := fmt.Sprintf("%q does not exist in the drive", name)
	if !c.At.IsZero() {
		detail = fmt.Sprintf("%q did not exist in the drive at %s", name, c.At.Local().Format("2006-01-02 15:04"))
	}
	return &api.Problem{Status: http.StatusNotFound, Detail: detail, Hint: `run "valise ls" to list your files`}
}

// Match returns the entries that some paths refer to. * and ? are wildcards as in a shell, unless an entry has that
// literal name. Brackets are not special, because they are common in names.
func (c *Client) Match(ctx context.Context, args ...string) (all []api.DriveEntry, err error) {
	var lookups []api.Lookup
	for _, arg := range args {
		lookups = append(lookups, api.Lookup{Path: Path(arg)})
	}
	literals, err := c.StatAll(ctx, lookups)
	if err != nil {
		return nil, err
	}
	for i, literal := range literals {
		pattern := lookups[i].Path
		if literal.ID != "" {
			all = append(all, literal)
			continue
		}
		if !strings.ContainsAny(pattern, "*?") {
			return nil, c.errMissing(pattern)
		}
		matches := []api.DriveEntry{{ID: api.DriveTop, Folder: true}}
		for component := range strings.SplitSeq(pattern, "/") {
			matches, err = c.matchChildren(ctx, matches, component)
			if err != nil {
				return nil, err
			}
		}
		if len(matches) == 0 {
			return nil, fmt.Errorf("nothing in the drive matches %q", pattern)
		}
		all = append(all, matches...)
	}
	return all, nil
}

// matchChildren returns the children of some entries that match one component of a pattern.
func (c *Client) matchChildren(ctx context.Context, parents []api.DriveEntry, component string) (matches []api.DriveEntry, _ error) {
	hasWildcards := strings.ContainsAny(component, "*?")
	var lookups []api.Lookup
	for _, parent := range parents {
		if parent.Folder && hasWildcards {
			lookups = append(lookups, api.Lookup{In: parent.ID})
		} else if parent.Folder {
			lookups = append(lookups, api.Lookup{In: parent.ID, Path: component})
		}
	}
	if !hasWildcards {
		matches, err := c.StatAll(ctx, lookups)
		return slices.DeleteFunc(matches, func(e api.DriveEntry) bool { return e.ID == "" }), err
	}

	literal := foldName(component)
	pattern := strings.ReplaceAll(literal, "[", `\[`)
	for folder, err := range c.ListAll(ctx, lookups...) {
		if err != nil {
			return nil, err
		}
		hasLiteral := slices.ContainsFunc(folder.Entries, func(e api.DriveEntry) bool { return foldName(e.Name) == literal })
		for _, child := range folder.Entries {
			matched := foldName(child.Name) == literal
			if !hasLiteral {
				matched, err = path.Match(pattern, foldName(child.Name))
			}
			if err != nil {
				return nil, fmt.Errorf("%q: %w", component, err)
			}
			if matched {
				child.Path = path.Join(folder.Entry.Path, child.Name)
				child.Drive = DriveIn(folder.Entry)
				matches = append(matches, child)
			}
		}
	}
	return matches, nil
}

// Destination resolves the target of a copy or move. If arg is an existing folder, it returns that folder and an empty
// name. Otherwise it returns the parent folder and the new name, or an error if mustBeFolder is set or arg ends in a
// slash.
func (c *Client) Destination(
	ctx context.Context, arg string, mustBeFolder bool,
) (dir api.DriveEntry, name string, err error) {
	cleaned := Path(arg)
	found, err := c.Stat(ctx, "", cleaned)
	if err == nil && found.Folder {
		return found, "", nil
	}
	missing := Status(err) == http.StatusNotFound
	if err != nil && !missing {
		return dir, "", err
	}

	if mustBeFolder || strings.HasSuffix(arg, "/") {
		return dir, "", errhint.Add(fmt.Errorf("there is no folder %q in the drive", cleaned),
			fmt.Sprintf(`run "valise mkdir %s" to create it`, shelltext.Argument(cleaned)))
	}
	parent, name := path.Split(cleaned)
	dir, err = c.Find(ctx, strings.Trim(parent, "/"))
	return dir, name, err
}

// DriveIn returns the ID of the shared folder that is or contains folder, or "" for the account's own drive.
func DriveIn(folder api.DriveEntry) string {
	if folder.Shared {
		return folder.ID
	}
	return folder.Drive
}

// foldName normalises case and Unicode form, which the drive ignores when it compares names.
func foldName(name string) string { return norm.NFC.String(strings.ToLower(name)) }
