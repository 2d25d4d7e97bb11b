package api

import "errors"

// The values of Problem.Code, by which a client can tell causes with the same status apart.
const (
	CodeNameTaken   = "name_taken"
	CodeSubfolder   = "subfolder"    // a folder contains one that the user may not change
	CodeNotManager  = "not_manager"  // only a shared folder's managers can move it into another
	CodeIntoItself  = "into_itself"  // a folder would be moved into itself
	CodeLocked      = "locked"       // someone else has locked the file, or one in the folder
	CodeNoHistory   = "no_history"   // a folder's state at that time is unknown
	CodeSameContent = "same_content" // a message already has the replacement's content
	CodeBlocked     = "blocked"      // data loss prevention keeps a file from outsiders
	CodeUnscannable = "unscannable"  // the virus scanner cannot check all of an upload through a link
)

type codedError struct {
	error
	code string
}

func (e *codedError) Unwrap() error { return e.error }

// WithCode returns err with a code for its Problem.
func WithCode(code string, err error) error { return &codedError{err, code} }

func codeOf(err error) string {
	if coded, ok := errors.AsType[*codedError](err); ok {
		return coded.code
	}
	if errors.Is(err, ErrNameTaken) {
		return CodeNameTaken
	}
	return ""
}
