package userapi

import (
	"errors"
	"io"
	"math"
	"net/http"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// This file has the handlers for links, and for the chats that they can be posted to.

// share creates links, and adds warnings about them.
func (s *userServer) share(r *http.Request, c authtypes.Caller) (api.ShareResponse, error) {
	req, err := parseShareRequest(r, c)
	if err != nil {
		return api.ShareResponse{}, err
	}
	shared, err := s.Links.Share(r.Context(), c, req)
	if err == nil && c.May(authz.Share, authz.Drive) {
		shared.Warnings = s.Folders.LinkWarnings(r.Context(), c, shared.File, req.Terms)
	}
	return shared, err
}

// choose creates links for a message that is being written.
func (s *userServer) choose(r *http.Request, c authtypes.Caller) (api.ShareResponse, error) {
	req, err := parseShareRequest(r, c)
	if err != nil {
		return api.ShareResponse{}, err
	}
	return s.Links.ShareForMessage(r.Context(), c, req)
}

// parseShareRequest accepts an empty body, for the default terms.
func parseShareRequest(r *http.Request, c authtypes.Caller) (api.ShareRequest, error) {
	var req struct {
		requestTerms
		ShareTo string `json:"share_to"`
		Note    string `json:"note"`
	}
	if err := decode(r, &req); err != nil && !errors.Is(err, io.EOF) {
		return api.ShareRequest{}, err
	}
	onlyForMail := req.ShareTo == "" && !req.Reuse && !req.AllowReply
	if !onlyForMail && !c.May(authz.Share, authz.Attachments) { // an app password may create links only for mail
		return api.ShareRequest{}, api.ErrForbidden
	}
	return api.ShareRequest{
		Account: string(c.Account),
		File:    r.PathValue("id"),
		Terms:   req.terms(),
		ShareTo: req.ShareTo,
		Note:    req.Note,
	}, nil
}

func (s *userServer) links(r *http.Request, c authtypes.Caller) (api.LinksResponse, error) {
	return s.Links.Links(r.Context(), api.LinksRequest{
		Account: string(c.Account),
		All:     r.URL.Query().Get("all") != "",
		Before:  r.URL.Query().Get("before"),
		To:      r.URL.Query().Get("to"),
	})
}

func (s *userServer) revoke(r *http.Request, c authtypes.Caller) (result api.RevokeResponse, err error) {
	q := r.URL.Query()
	switch {
	case q.Has("recipient") && strings.TrimSpace(q.Get("recipient")) == "":
		return result, errkind.Invalidf("recipient is empty: omit it to revoke the link for everyone")
	case q.Has("file") && q.Get("file") == "":
		return result, errkind.Invalidf("file is empty: omit it to revoke the whole link")
	case q.Has("as_sent") && (!q.Has("file") || q.Get("as_sent") != "1" && q.Get("as_sent") != "true"):
		return result, errkind.Invalidf("as_sent must be 1 or true, and requires file")
	}
	return s.Links.Revoke(r.Context(), c, api.RevokeRequest{
		Account:   string(c.Account),
		Link:      r.PathValue("id"),
		Recipient: q.Get("recipient"),
		File:      q.Get("file"),
		AsSent:    q.Has("as_sent"),
	})
}

func (s *userServer) updateMessage(r *http.Request, c authtypes.Caller) (api.PutDone, error) {
	version, err := queryInt(r, "version", math.MaxInt32)
	if err != nil {
		return api.PutDone{}, err
	}
	q := r.URL.Query()
	choice := filerecords.Choice{Live: isSet(q, "live"), Pinned: isSet(q, "pinned") || version > 0, Version: uint32(version)}
	return s.Links.UpdateMessage(r.Context(), c, r.PathValue("id"), r.PathValue("link"), choice, parseCondition(r))
}

func (s *userServer) chats(r *http.Request, c authtypes.Caller) (api.ChatsResponse, error) {
	return s.Links.Chats(r.Context(), api.ChatsRequest{Account: string(c.Account)})
}

func (s *userServer) addChat(r *http.Request, c authtypes.Caller, req api.ChatRequest) (nothing, error) {
	req.Name = r.PathValue("name")
	req.Account = string(c.Account)
	return nothing{}, s.Links.AddChat(r.Context(), c, req)
}

func (s *userServer) removeChat(r *http.Request, c authtypes.Caller) (nothing, error) {
	return nothing{}, s.Links.RemoveChat(r.Context(), c, api.ChatName{Name: r.PathValue("name"), Account: string(c.Account)})
}
