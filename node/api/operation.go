package api

import (
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

// An operation is one field of an Admin.
type operation struct {
	name    string
	route   string // the method and the path
	console string
	fn      reflect.Value
}

func (a *Admin) operations() (all []operation) {
	for field, fn := range reflect.ValueOf(a).Elem().Fields() {
		all = append(all, operation{field.Name, field.Tag.Get("route"), field.Tag.Get("console"), fn})
	}
	return all
}

// Unbound returns the names of the operations that have no function.
func (a *Admin) Unbound() (names []string) {
	for _, op := range a.operations() {
		if op.fn.IsNil() {
			names = append(names, op.name)
		}
	}
	return names
}

// A ConsoleRight is a value of the tag "console".
type ConsoleRight string

// The rights of an administrator's pages and forms.
const (
	ConsoleRead   ConsoleRight = "read"
	ConsoleChange ConsoleRight = "change"
)

// Only returns a copy of a in which all operations without one of the rights fail with the error denied.
func (a *Admin) Only(denied error, rights ...ConsoleRight) *Admin {
	subset := *a
	for _, op := range subset.operations() {
		if !slices.Contains(rights, ConsoleRight(op.console)) {
			op.implement(func(context.Context, []reflect.Value, any) error { return denied })
		}
	}
	return &subset
}

// implement sets the operation's function. fn receives the arguments after the context, and a pointer to the response.
func (op operation) implement(fn func(ctx context.Context, args []reflect.Value, response any) error) {
	signature := op.fn.Type()
	op.fn.Set(reflect.MakeFunc(signature, func(args []reflect.Value) []reflect.Value {
		ctx := args[0].Interface().(context.Context)
		if signature.NumOut() == 1 {
			err := fn(ctx, args[1:], &struct{}{})
			return []reflect.Value{reflect.ValueOf(&err).Elem()}
		}
		response := reflect.New(signature.Out(0))
		err := fn(ctx, args[1:], response.Interface())
		return []reflect.Value{response.Elem(), reflect.ValueOf(&err).Elem()}
	}))
}

// call calls the operation's function. An operation without a response returns {}.
func (op operation) call(ctx context.Context, args ...reflect.Value) (response any, err error) {
	results := op.fn.Call(append([]reflect.Value{reflect.ValueOf(ctx)}, args...))
	err, _ = results[len(results)-1].Interface().(error)
	if len(results) == 1 {
		return struct{}{}, err
	}
	return results[0].Interface(), err
}

// connect makes the operation call the node behind c. The function's signature decides the encoding.
func (op operation) connect(c *client) {
	method, path, _ := strings.Cut(op.route, " ")
	e := endpoint{c, method, path}
	switch fn := op.fn.Addr().Interface().(type) {
	case *putFunc:
		*fn = e.put
	case *journalFunc:
		*fn = e.uploadJournal
	case *explainFunc:
		*fn = e.explain
	case *importFunc:
		*fn = e.uploadImport
	case *downloadFunc:
		*fn = e.download
	case *messageFunc:
		*fn = e.open
	case *eventListFunc:
		*fn = remoteList[AuditRequest, AuditEvent, AuditListed](e)
	case *accessListFunc:
		*fn = remoteList[AccessQuery, AccessRow, AccessAnswer](e)
	case *dlpListFunc:
		*fn = remoteList[DLPRequest, ScannerTest, DLP](e)
	case *scannerListFunc:
		*fn = remoteList[ScannerTestRequest, ScannerTest, ScannersTested](e)
	default:
		op.implement(func(ctx context.Context, args []reflect.Value, response any) error {
			switch len(args) {
			case 0:
				return e.call(ctx, struct{}{}, response)
			case 1:
				return e.call(ctx, args[0].Interface(), response)
			default:
				return e.runJob(ctx, args[0].Interface(), progressReceiver(args[1].Interface()), response)
			}
		})
	}
}

// serve is the node's side of connect.
func (op operation) serve(s server, w http.ResponseWriter, r *http.Request) {
	switch fn := op.fn.Interface().(type) {
	case putFunc:
		s.put(w, r, fn)
	case journalFunc:
		s.receiveJournal(w, r, fn)
	case explainFunc:
		s.explain(w, r, fn)
	case importFunc:
		s.receiveImport(w, r, fn)
	case downloadFunc:
		s.download(w, r, fn)
	case messageFunc:
		s.exchangeMessage(w, r, fn)
	case eventListFunc:
		serveList(s, w, r, fn)
	case dlpListFunc:
		serveList(s, w, r, fn)
	case scannerListFunc:
		serveList(s, w, r, fn)
	case accessListFunc:
		serveList(s, w, r, fn)
	default:
		op.serveJSON(s, w, r)
	}
}

// serveJSON serves an operation whose request and response are JSON.
func (op operation) serveJSON(s server, w http.ResponseWriter, r *http.Request) {
	signature := op.fn.Type()
	var args []reflect.Value
	request := reflect.ValueOf(&struct{}{})
	if signature.NumIn() > 1 {
		request = reflect.New(signature.In(1))
		args = append(args, request.Elem())
	}
	if r.Method == http.MethodPost && !s.decode(w, r, request.Interface()) {
		return
	}

	if signature.NumIn() > 2 {
		s.runJob(w, r, func(send progressFunc) (any, error) {
			return op.call(r.Context(), request.Elem(), progressSender(signature.In(2), send))
		})
		return
	}
	response, err := op.call(r.Context(), args...)
	s.respond(w, r, response, err)
}
