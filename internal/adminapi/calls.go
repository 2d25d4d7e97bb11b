package adminapi

import (
	"context"
	"net/http"
)

// This file has the shapes of the operations with one JSON request and one JSON response. They time out after
// requestTimeout. A missing request or response is sent as {}.
//
// The generic shapes are not inlined, because their closures would be compiled again for each declaration.

type (
	callFunc[Req, Resp any] = func(context.Context, Req) (Resp, error)
	queryFunc[Resp any]     = func(context.Context) (Resp, error)
	actionFunc[Req any]     = func(context.Context, Req) error
	triggerFunc             = func(context.Context) error
)

// call declares an operation with a request and a response.
//
//go:noinline
func call[Req, Resp any](path string) *Op[callFunc[Req, Resp]] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn callFunc[Req, Resp]) {
		var req Req
		if s.decode(w, r, &req) {
			resp, err := fn(r.Context(), req)
			s.respond(w, r, resp, err)
		}
	}
	remote := func(c *Client) callFunc[Req, Resp] {
		return func(ctx context.Context, req Req) (resp Resp, err error) {
			err = c.do(ctx, http.MethodPost, path, req, &resp)
			return resp, err
		}
	}
	return &Op[callFunc[Req, Resp]]{declare(http.MethodPost, path), serve, remote}
}

// query declares an operation without a request.
func query[Resp any](path string) *Op[queryFunc[Resp]] {
	return queryWith[Resp](http.MethodPost, path, struct{}{})
}

// get is like query, but uses the method GET, which the node does not log.
func get[Resp any](path string) *Op[queryFunc[Resp]] {
	return queryWith[Resp](http.MethodGet, path, nil)
}

//go:noinline
func queryWith[Resp any](method, path string, body any) *Op[queryFunc[Resp]] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn queryFunc[Resp]) {
		if body == nil || s.decode(w, r, &struct{}{}) {
			resp, err := fn(r.Context())
			s.respond(w, r, resp, err)
		}
	}
	remote := func(c *Client) queryFunc[Resp] {
		return func(ctx context.Context) (resp Resp, err error) {
			err = c.do(ctx, method, path, body, &resp)
			return resp, err
		}
	}
	return &Op[queryFunc[Resp]]{declare(method, path), serve, remote}
}

// action declares an operation without a response.
//
//go:noinline
func action[Req any](path string) *Op[actionFunc[Req]] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn actionFunc[Req]) {
		var req Req
		if s.decode(w, r, &req) {
			s.respond(w, r, struct{}{}, fn(r.Context(), req))
		}
	}
	remote := func(c *Client) actionFunc[Req] {
		return func(ctx context.Context, req Req) error { return c.do(ctx, http.MethodPost, path, req, &struct{}{}) }
	}
	return &Op[actionFunc[Req]]{declare(http.MethodPost, path), serve, remote}
}

// trigger declares an operation with neither a request nor a response.
func trigger(path string) *Op[triggerFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn triggerFunc) {
		if s.decode(w, r, &struct{}{}) {
			s.respond(w, r, struct{}{}, fn(r.Context()))
		}
	}
	remote := func(c *Client) triggerFunc {
		return func(ctx context.Context) error { return c.do(ctx, http.MethodPost, path, struct{}{}, &struct{}{}) }
	}
	return &Op[triggerFunc]{declare(http.MethodPost, path), serve, remote}
}
