// Package adminapi declares the admin operations, and carries them over a node's admin socket. See DESIGN.md.
package adminapi

import "net/http"

// An Op is an admin operation. F is the type of the function that performs it.
//
// Each package compiles Op's methods again for each operation that it uses. They are therefore few and short, and have
// pointer receivers, which need no wrappers.
type Op[F any] struct {
	pattern string
	serve   func(s server, w http.ResponseWriter, r *http.Request, fn F)
	remote  func(*Client) F
}

// On returns a function that performs the operation on target. It panics if target is a Table that lacks the operation.
func (op *Op[F]) On(target Target) F {
	if client, ok := target.(*Client); ok {
		return op.remote(client)
	}
	return target.(Table).find(op.pattern).fn.(F)
}

// A Target performs operations: a *Client through the admin socket, or a Table in this process.
type Target interface{ isTarget() }

func (*Client) isTarget() {}
func (Table) isTarget()   {}

// declared holds the pattern of every operation. It does not change after package initialisation.
var declared []string

// declare records an operation, and returns its pattern.
func declare(method, path string) string {
	pattern := method + " " + path
	declared = append(declared, pattern)
	return pattern
}

// Bind pairs the operation with the function that performs it.
func (op *Op[F]) Bind(fn F) Binding {
	serve := func(s server, w http.ResponseWriter, r *http.Request) { op.serve(s, w, r, fn) }
	return Binding{pattern: op.pattern, fn: fn, serve: serve}
}

// A Binding is an operation together with the function that performs it.
type Binding struct {
	pattern string
	fn      any
	serve   func(server, http.ResponseWriter, *http.Request)
}

// A Table holds the operations that a node supports.
type Table []Binding

// BindAll returns the table of a full node. It panics if a declared operation is missing, so such a node cannot start.
func BindAll(bindings ...Binding) Table {
	t := Table(bindings)
	for _, pattern := range declared {
		t.find(pattern)
	}
	return t
}

// An Operation is any declared operation.
type Operation interface{ Pattern() string }

// Pattern returns the method and path that identify the operation.
func (op *Op[F]) Pattern() string { return op.pattern }

// Only returns a table with just the given operations.
func (t Table) Only(ops ...Operation) Table {
	subset := make(Table, len(ops))
	for i, op := range ops {
		subset[i] = t.find(op.Pattern())
	}
	return subset
}

// find returns the binding with the given pattern. Inlining would copy it into each instance of Op.On.
//
//go:noinline
func (t Table) find(pattern string) Binding {
	for _, b := range t {
		if b.pattern == pattern {
			return b
		}
	}
	panic("adminapi: no function is bound to " + pattern)
}

// A Provider has a table of operations. The result of node.Node.Admin is one.
type Provider interface{ Operations() Table }
