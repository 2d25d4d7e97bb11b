package protocol

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/zipstream"
	"github.com/valise-mail/valise/internal/types/linktypes"
)

// Errors that the client detects.
var (
	ErrUnreachable     = linktypes.ErrPartnerUnreachable
	ErrInvalidResponse = linktypes.ErrPartnerInvalid
	ErrNotFederated    = rejection("the server is not a Valise files server that supports partners")
)

// Errors with which a server rejects a request, regardless of the link.
var (
	ErrNotPartner   = rejection("the other organisation has not confirmed the partnership")
	ErrEnded        = rejection("the partnership has ended")
	ErrBadSignature = rejection("the request's signature was rejected")
	ErrClockSkew    = rejection("the clocks of the two organisations differ by more than two minutes")
	ErrReplayed     = rejection("the request was already received")
	ErrStaleNonce   = rejection("the request is for a node that has restarted or is unreachable")
	ErrBadRequest   = rejection("the request is malformed")
	ErrBadVouch     = rejection("the request vouches for an address outside the partner's domains")
	ErrBadTicket    = rejection("the ticket has expired or is for another file")
	ErrServerFailed = rejection("the other organisation's server failed")
)

// rejection returns an error that is shown to a reader as "the partner cannot be reached".
func rejection(text string) error { return errkind.Errorf(ErrUnreachable, "%s", text) }

// Invalidf returns an error that matches ErrInvalidResponse.
func Invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalidResponse, fmt.Sprintf(format, args...))
}

// transportError classifies an error from sending a request or reading its response.
func transportError(err error) error {
	if errors.Is(err, errTooLarge) {
		return Invalidf("%v", err)
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		err = urlErr.Err
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, err)
}

// An errorCode is the wire form of an error. Error texts are never sent, because they may explain why a link was denied.
type errorCode struct {
	name   string
	status int
	err    error
}

// errorCodes lists specific errors before the general ones that they also match.
var errorCodes = []errorCode{
	{"not_partner", http.StatusForbidden, ErrNotPartner},
	{"ended", http.StatusForbidden, ErrEnded},
	{"bad_signature", http.StatusUnauthorized, ErrBadSignature},
	{"clock_skew", http.StatusUnauthorized, ErrClockSkew},
	{"replayed", http.StatusUnauthorized, ErrReplayed},
	{"stale_nonce", http.StatusUnauthorized, ErrStaleNonce},
	{"bad_request", http.StatusBadRequest, ErrBadRequest},
	{"bad_vouch", http.StatusForbidden, ErrBadVouch},
	{"bad_ticket", http.StatusForbidden, ErrBadTicket},

	{"verification_required", http.StatusForbidden, linktypes.ErrVerificationRequired},
	{"password_required", http.StatusForbidden, linktypes.ErrPasswordRequired},
	{"wrong_password", http.StatusForbidden, linktypes.ErrWrongPassword},
	{"too_many_attempts", http.StatusTooManyRequests, linktypes.ErrTooManyAttempts},
	{"access_denied", http.StatusForbidden, authz.ErrAccessDenied},
	{"invalid_access", http.StatusNotFound, authz.ErrInvalidAccess},
	{"download_limit", http.StatusForbidden, linktypes.ErrDownloadLimit},
	{"wrong_code", http.StatusForbidden, linktypes.ErrWrongCode},
	{"code_expired", http.StatusForbidden, authz.ErrNoSuchCode},
	{"archive_too_large", http.StatusForbidden, zipstream.ErrTooManyEntries},

	{"busy", http.StatusTooManyRequests, linktypes.ErrBusy},
	{"not_replicated", http.StatusServiceUnavailable, linktypes.ErrGrantNotReplicated},
	{"not_replicated", http.StatusServiceUnavailable, authz.ErrUnknownGrant},
	{"damaged", http.StatusServiceUnavailable, errkind.ErrDamaged},
	{"unavailable", http.StatusServiceUnavailable, errkind.ErrUnavailable},
	{"stale", http.StatusServiceUnavailable, linktypes.ErrStale},
	{"restoring", http.StatusServiceUnavailable, linktypes.ErrRestoring},
	{"no_mail", http.StatusServiceUnavailable, linktypes.ErrNoMail},
}

// CodeOf returns the code and the HTTP status for err. The code is empty if err is nil.
func CodeOf(err error) (code string, status int) {
	switch {
	case err == nil:
		return "", http.StatusOK
	case errors.Is(err, linktypes.ErrBlocked): // see problem.Blocked
		err = authz.ErrAccessDenied
	case errors.Is(err, linktypes.ErrBeingChecked), errors.Is(err, errkind.ErrNotChecked):
		err = errkind.ErrUnavailable
	}
	for _, c := range errorCodes {
		if errors.Is(err, c.err) {
			return c.name, c.status
		}
	}
	return "internal", http.StatusInternalServerError
}

// ErrorOf is the inverse of CodeOf. It returns ErrServerFailed for an unknown code.
func ErrorOf(code string) error {
	if code == "" {
		return nil
	}
	for _, c := range errorCodes {
		if c.name == code {
			return c.err
		}
	}
	return ErrServerFailed
}

// IsDenial reports whether err is a decision against a reader, as opposed to a failure that a retry may overcome.
func IsDenial(err error) bool {
	_, status := CodeOf(err)
	return status == http.StatusForbidden || status == http.StatusNotFound
}

// A problem is the body of an error response (RFC 9457).
type problem struct {
	Title  string `json:"title"`
	Status int    `json:"status"`
	Code   string `json:"code"`
	// Lost refines access_denied. It is not a code, because a relay treats an unknown code as a server failure.
	Lost bool `json:"lost,omitempty"`
	// Withdrawn refines a denial in the same way; see linktypes.ErrWithdrawn.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Blocked and Checking refine access_denied and unavailable, for data loss prevention.
	Blocked  bool `json:"blocked,omitempty"`
	Checking bool `json:"checking,omitempty"`
	// Forward refines verification_required and Withdrawn; see linktypes.Restriction.
	Forward string `json:"forward,omitempty"`
}

const maxProblemSize = 4 << 10

// WriteError sends the error response for err.
func WriteError(w http.ResponseWriter, err error) {
	code, status := CodeOf(err)
	if status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(problem{
		Title: ErrorOf(code).Error(), Status: status, Code: code,
		Lost: errors.Is(err, linktypes.ErrLinkLost), Forward: linktypes.RestrictionOf(err).Forward,
		Withdrawn: errors.Is(err, linktypes.ErrWithdrawn),
		Blocked:   errors.Is(err, linktypes.ErrBlocked), Checking: errors.Is(err, linktypes.ErrBeingChecked),
	})
}

// readError returns the error that a response stands for. answered is false if the response is not part of this
// protocol, for example because a reverse proxy generated it.
func readError(resp *http.Response) (answered bool, err error) {
	var p problem
	body, _ := readAtMost(resp.Body, maxProblemSize)
	if json.Unmarshal(body, &p) == nil && p.Code != "" {
		if p.Lost {
			return true, fmt.Errorf("%w: %w", linktypes.ErrLinkLost, ErrorOf(p.Code))
		}
		err := ErrorOf(p.Code)
		if p.Withdrawn {
			err = fmt.Errorf("%w: %w", err, linktypes.ErrWithdrawn)
		}
		if p.Blocked {
			err = fmt.Errorf("%w: %w", err, linktypes.ErrBlocked)
		}
		if p.Checking {
			err = fmt.Errorf("%w: %w", err, linktypes.ErrBeingChecked)
		}
		if p.Forward != "" {
			err = linktypes.Restriction{Err: err, Forward: p.Forward}
		}
		return true, err
	}
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMisdirectedRequest {
		return false, ErrNotFederated
	}
	if resp.Header.Get("Location") != "" {
		return false, fmt.Errorf("%w: it responded with a redirect, and redirects are not followed", ErrUnreachable)
	}
	return false, fmt.Errorf("%w: it responded with status %d", ErrUnreachable, resp.StatusCode)
}
