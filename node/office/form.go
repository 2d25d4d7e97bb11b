package office

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
)

// This file prepares forms for the templates "field", "submit" and "button".

// A form is one form of a page.
type form struct {
	Screen *screen
	Action string
	Hidden url.Values
	Failed bool // it was submitted and rejected
	// LoginURL is set if the caller must log in again. The fields are then disabled, so that no input is lost.
	LoginURL string

	submitted url.Values // nil unless this is the form that the request submits
}

// Form returns a form that posts to action. The alternating names and values are its hidden fields, which also
// distinguish it from other forms with the same action.
func (s *screen) Form(action string, hidden ...any) *form {
	r := s.request
	f := &form{Screen: s, Action: action, Hidden: url.Values{}}
	if r.needsLogin() {
		f.LoginURL = r.loginURL()
	}

	target, err := url.Parse(action)
	isSubmitted := err == nil && r.route.page != nil && target.Path == r.URL.Path
	args := argumentsOf(hidden)
	for name := range args {
		f.Hidden.Set(name, args.text(name))
		isSubmitted = isSubmitted && r.PostForm.Get(name) == args.text(name)
	}
	if isSubmitted {
		f.submitted = r.PostForm
		f.Failed = r.problem != nil
	}
	return f
}

// Search returns a form that changes nothing, and so needs no recent login. It marks the field of an error that the
// page has passed to request.report.
func (s *screen) Search() *form {
	return &form{Screen: s, Action: s.Path, Failed: s.Problem != nil && s.request.route.page == nil}
}

// Value returns what was typed into a field, or initial if the form has not been submitted.
func (f *form) Value(name string, initial any) string {
	if f.submitted != nil {
		return f.submitted.Get(name)
	}
	return fmt.Sprint(initial)
}

// A field is a labelled control.
type field struct {
	ID, Name, Label, Type, Value string
	Checked, Disabled            bool
	Problem                      *problem
	Args                         arguments
}

// Field returns the input of the template "field". The arguments are hint, options (for the types select and radio),
// and the attributes type, id, value, checked, required, placeholder, min, max, maxlength, accept, inputmode and rows.
func (f *form) Field(name, label string, pairs ...any) *field {
	args := argumentsOf(pairs)
	control := &field{
		ID:       f.Screen.uniqueID(cmp.Or(args.text("id"), name)),
		Name:     name,
		Label:    label,
		Type:     cmp.Or(args.text("type"), "text"),
		Value:    f.Value(name, args.text("value")),
		Disabled: f.LoginURL != "",
		Args:     args,
	}
	switch control.Type {
	case "password", "file":
		control.Value = ""
	case "checkbox":
		control.Value = cmp.Or(args.text("value"), "1")
		control.Checked, _ = args["checked"].(bool)
		if f.submitted != nil {
			control.Checked = slices.Contains(f.submitted[name], control.Value)
		}
	}
	if f.Failed && f.Screen.Problem.fieldName == name {
		control.Problem = f.Screen.Problem
		control.Problem.Field = control
	}
	return control
}

func (s *screen) uniqueID(id string) string {
	s.ids[id]++
	if n := s.ids[id]; n > 1 {
		return fmt.Sprintf("%s--%d", id, n)
	}
	return id
}

// An option is a choice in a select or radio field. Only a radio field shows the hint.
type option struct{ Value, Label, Hint string }

// Options converts alternating values and labels.
func (*screen) Options(pairs ...string) (options []option) {
	for pair := range slices.Chunk(pairs, 2) {
		options = append(options, option{Value: pair[0], Label: pair[1]})
	}
	return options
}

// Button returns the input of the templates "submit" and "button". The arguments are style ("quiet" or "danger"),
// cancel (a URL), name, value and label (for screen readers).
func (f *form) Button(text string, pairs ...any) arguments {
	return argumentsOf(append(pairs, "form", f, "text", text))
}
