package filesserver

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"strconv"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/zipstream"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/web"
)

// An errorResponse is a fixed error reply. It contains nothing from the request, so it cannot leak details of a link.
type errorResponse struct {
	status int
	title  string   // not translated; clients may match on it
	retry  int      // seconds, for Retry-After
	text   i18n.Key // the translated explanation for browsers
}

// The error responses. The reason for a denial only appears in the log, except on withdrawnPage.
var (
	accessDenied = &errorResponse{
		status: http.StatusForbidden, title: authz.ErrAccessDenied.Error(),
		text: i18n.Key("recipient.error.denied"),
	}
	linkInactive = &errorResponse{
		status: http.StatusForbidden, title: authz.ErrAccessDenied.Error(),
		text: i18n.Key("recipient.error.expired"),
	}
	linkLost = &errorResponse{
		status: http.StatusForbidden, title: "file was lost",
		text: i18n.Key("recipient.error.lost"),
	}
	linkIncomplete = &errorResponse{
		status: http.StatusForbidden, title: authz.ErrAccessDenied.Error(),
		text: i18n.Key("recipient.error.incomplete"),
	}
	invalidAccess = &errorResponse{
		status: http.StatusNotFound, title: authz.ErrInvalidAccess.Error(),
		text: i18n.Key("recipient.error.no_such_file"),
	}
	grantNotReplicated = &errorResponse{
		status: http.StatusServiceUnavailable, title: "not known here yet", retry: 2,
		text: i18n.Key("recipient.error.not_yet_known"),
	}
	unavailable = &errorResponse{
		status: http.StatusServiceUnavailable, title: "file not reachable now", retry: 30,
		text: i18n.Key("recipient.error.unavailable"),
	}
	damaged = &errorResponse{
		status: http.StatusServiceUnavailable, title: "file is damaged", retry: 3600,
		text: i18n.Key("recipient.error.damaged"),
	}
	busy = &errorResponse{
		status: http.StatusServiceUnavailable, title: "too many downloads at once", retry: 10,
		text: i18n.Key("recipient.error.busy"),
	}
	disconnected = &errorResponse{
		status: http.StatusServiceUnavailable, title: "cut off from the cluster", retry: 10,
		text: i18n.Key("recipient.error.disconnected"),
	}
	restoring = &errorResponse{
		status: http.StatusServiceUnavailable, title: "the link is paused after a restore", retry: 3600,
		text: i18n.Key("recipient.error.restoring"),
	}
	internalError = &errorResponse{
		status: http.StatusInternalServerError, title: "internal error",
		text: i18n.Key("recipient.error.internal"),
	}
	notFound = &errorResponse{
		status: http.StatusNotFound, title: "not found",
		text: i18n.Key("recipient.error.not_found"),
	}
	wrongMethod = &errorResponse{
		status: http.StatusMethodNotAllowed, title: "method not allowed",
		text: i18n.Key("recipient.error.method_not_allowed"),
	}
	wrongRange = &errorResponse{
		status: http.StatusRequestedRangeNotSatisfiable, title: "range not satisfiable",
		text: i18n.Key("recipient.error.bad_range"),
	}
	versionChanged = &errorResponse{
		status: http.StatusPreconditionFailed, title: "precondition failed",
		text: i18n.Key("recipient.error.version_changed"),
	}
	cannotResume = &errorResponse{
		status: http.StatusPreconditionFailed, title: "the file has changed; restart the download",
		text: i18n.Key("recipient.error.version_changed"),
	}
	verificationRequired = &errorResponse{
		status: http.StatusForbidden, title: "proof of mailbox needed",
		text: i18n.Key("recipient.error.verification_required"),
	}
	limitReached = &errorResponse{
		status: http.StatusForbidden, title: "no download left",
		text: i18n.Key("recipient.error.download_limit_reached"),
	}
	archiveTooLarge = &errorResponse{
		status: http.StatusForbidden, title: "too much for one archive",
		text: i18n.Key("recipient.error.archive_too_large"),
	}
	archiveUnavailable = &errorResponse{
		status: http.StatusForbidden, title: "no archive",
		text: i18n.Key("recipient.error.archive_unavailable"),
	}
	claimRequired = &errorResponse{
		status: http.StatusForbidden, title: "limited in downloads",
		text: i18n.Key("recipient.error.download_limited"),
	}
	reshareDenied = &errorResponse{
		status: http.StatusForbidden, title: "may not be passed on",
		text: i18n.Key("recipient.error.reshare_denied"),
	}
	noMail = &errorResponse{
		status: http.StatusServiceUnavailable, title: "no mail can be sent now", retry: 60,
		text: i18n.Key("recipient.error.code_not_sent"),
	}
	crossSite = &errorResponse{
		status: http.StatusForbidden, title: "cross-site request",
		text: i18n.Key("recipient.error.cross_site"),
	}
	badForm = &errorResponse{
		status: http.StatusBadRequest, title: "form not understood",
		text: i18n.Key("recipient.error.bad_form"),
	}
	unknownPartner = &errorResponse{
		status: http.StatusNotFound, title: "unknown partner",
		text: i18n.Key("recipient.error.unknown_partner"),
	}
	partnerUnreachable = &errorResponse{
		status: http.StatusServiceUnavailable, title: "partner unreachable", retry: 10,
		text: i18n.Key("recipient.error.partner_unreachable"),
	}
	partnerInvalid = &errorResponse{
		status: http.StatusBadGateway, title: "invalid response from partner",
		text: i18n.Key("recipient.error.partner_invalid"),
	}
	scanPending = &errorResponse{
		status: http.StatusServiceUnavailable, title: "virus scan in progress", retry: 2,
		text: i18n.Key("recipient.error.scanning"),
	}
	scanUnavailable = &errorResponse{
		status: http.StatusServiceUnavailable, title: "virus scanner unavailable", retry: 30,
		text: i18n.Key("recipient.error.scanner_unavailable"),
	}
	scanRejected = &errorResponse{
		status: http.StatusForbidden, title: "blocked by virus scanner",
		text: i18n.Key("recipient.error.scan_rejected"),
	}
	beingChecked = &errorResponse{
		status: http.StatusServiceUnavailable, title: "file is being checked", retry: 2,
		text: i18n.Key("recipient.error.being_checked"),
	}
	blocked = &errorResponse{
		status: http.StatusForbidden, title: "blocked by data loss prevention",
		text: i18n.Key("recipient.error.blocked"),
	}
	passwordRequired = &errorResponse{
		status: http.StatusUnauthorized, title: "password required",
		text: i18n.Key("recipient.error.password"),
	}
	wrongPassword = &errorResponse{
		status: http.StatusUnauthorized, title: "incorrect password",
		text: i18n.Key("recipient.error.wrong_password"),
	}
	tooManyAttempts = &errorResponse{
		status: http.StatusTooManyRequests, title: "too many attempts", retry: 60,
		text: i18n.Key("recipient.error.too_many_attempts"),
	}
	noPreview = &errorResponse{
		status: http.StatusNotFound, title: "no preview",
		text: i18n.Key("recipient.error.no_preview"),
	}
	noUploads = &errorResponse{
		status: http.StatusNotFound, title: "uploads not supported",
		text: i18n.Key("recipient.error.no_uploads"),
	}
	badUploadForm = &errorResponse{
		status: http.StatusBadRequest, title: "form not understood",
		text: i18n.Key("recipient.error.bad_upload"),
	}
	uploadTooLarge = &errorResponse{
		status: http.StatusRequestEntityTooLarge, title: "not enough space",
		text: i18n.Key("recipient.error.upload_too_large"),
	}
	uploadRejected = &errorResponse{
		status: http.StatusUnprocessableEntity, title: "blocked by virus scanner",
		text: i18n.Key("recipient.error.upload_rejected"),
	}
	uploadUnscannable = &errorResponse{
		status: http.StatusUnprocessableEntity, title: "cannot be checked by virus scanner",
		text: i18n.Key("recipient.error.upload_unscannable"),
	}
	uploadFailed = &errorResponse{
		status: http.StatusServiceUnavailable, title: "upload failed", retry: 10,
		text: i18n.Key("recipient.error.upload_failed"),
	}
	misdirected = &errorResponse{
		status: http.StatusMisdirectedRequest, title: "misdirected request",
		text: i18n.Key("recipient.error.wrong_host"),
	}
)

// responses lists specific errors before the general ones that they also match.
var responses = []struct {
	err      error
	response *errorResponse
}{
	{errScanPending, scanPending},
	{errkind.ErrNotScanned, scanUnavailable},
	{linktypes.ErrBeingChecked, beingChecked},
	{errkind.ErrNotChecked, beingChecked},
	{linktypes.ErrBlocked, blocked},
	{linktypes.ErrUnknownPartner, unknownPartner},
	{linktypes.ErrPartnerInvalid, partnerInvalid},
	{linktypes.ErrPartnerUnreachable, partnerUnreachable},
	{linktypes.ErrPasswordRequired, passwordRequired},
	{linktypes.ErrWrongPassword, wrongPassword},
	{linktypes.ErrTooManyAttempts, tooManyAttempts},
	{linktypes.ErrVerificationRequired, verificationRequired},
	{linktypes.ErrLinkLost, linkLost},
	{authz.ErrAccessDenied, accessDenied},
	{authz.ErrInvalidAccess, invalidAccess},
	{linktypes.ErrGrantNotReplicated, grantNotReplicated},
	{authz.ErrUnknownGrant, grantNotReplicated},
	{errkind.ErrDamaged, damaged},
	{errkind.ErrUnavailable, unavailable},
	{linktypes.ErrBusy, busy},
	{linktypes.ErrStale, disconnected},
	{linktypes.ErrRestoring, restoring},
	{linktypes.ErrDownloadLimit, limitReached},
	{zipstream.ErrTooManyEntries, archiveTooLarge},
	{linktypes.ErrNoMail, noMail},
	{linktypes.ErrNoPreview, noPreview},
	{errNoUploads, noUploads},
}

// kindResponses covers the errors that have no page of their own.
var kindResponses = map[errkind.Kind]*errorResponse{
	errkind.Unauthenticated: accessDenied,
	errkind.Forbidden:       accessDenied,
	errkind.NotFound:        invalidAccess,
	errkind.Gone:            invalidAccess,
	errkind.Malformed:       badForm,
	errkind.Changed:         versionChanged,
	errkind.Unavailable:     unavailable,
}

// responseFor returns the response for a Library error.
func responseFor(err error) *errorResponse {
	if _, rejectedByScan := errors.AsType[*errkind.FileError](err); rejectedByScan {
		return scanRejected
	}
	for _, known := range responses {
		if errors.Is(err, known.err) {
			return known.response
		}
	}
	return cmp.Or(kindResponses[errkind.Of(err)], internalError)
}

// pageResponseFor is like responseFor, but tells a browser whether a denied link has expired or is incomplete.
func pageResponseFor(err error) *errorResponse {
	response := responseFor(err)
	switch {
	case response == accessDenied && errors.Is(err, linktypes.ErrLinkInactive):
		return linkInactive
	case response == accessDenied && errors.Is(err, authz.ErrBadToken):
		return linkIncomplete
	}
	return response
}

func (e *errorResponse) refusal(lang i18n.Lang) web.Refusal {
	return web.Refusal{Lang: lang, Status: e.status, Title: e.title, Retry: e.retry}.WithText(e.text)
}

// RefusalFor returns the error page for a Library error.
func RefusalFor(err error, lang i18n.Lang) web.Refusal {
	refusal := pageResponseFor(err).refusal(lang)
	// Only an authorised reader gets as far as the scan, so the page may name the file.
	if fileErr, ok := errors.AsType[*errkind.FileError](err); ok {
		refusal.Reason = lang.T("recipient.scanning.blocked_file", "name", i18n.Printable(fileErr.File))
	}
	return refusal
}

// ServeError sends the response for a Library error. It is for handlers that were added with Mount.
func (g *Gateway) ServeError(w http.ResponseWriter, r *http.Request, err error) {
	web.NoBody(w, r, g.config.Stall)
	g.fail(w, r, err)
}

// fail logs err and sends the matching error response.
func (g *Gateway) fail(w http.ResponseWriter, r *http.Request, err error) {
	if forward := forwardOf(err); forward.kind != noLink && web.WantsPage(r) {
		g.redirect(w, forward.path())
		return
	}
	if g.serveRequestStep(w, r, err) {
		return
	}
	response := responseFor(err)
	if response == verificationRequired && r.Context().Err() == nil {
		g.verifyPage(w, r, linktypes.RestrictionOf(err))
		return
	}
	if response == passwordRequired || response == wrongPassword || response == tooManyAttempts {
		g.askForPassword(w, r, response)
		return
	}
	if r.Context().Err() != nil {
		g.reject(w, r, unavailable) // the client left, or this node is closing; err is a consequence
		return
	}

	if web.WantsPage(r) {
		response = pageResponseFor(err)
	}

	level := slog.LevelDebug // unauthenticated clients must not be able to fill the log
	switch response {
	case internalError:
		level = slog.LevelError
	case unavailable, damaged, busy, disconnected, grantNotReplicated, restoring, noMail,
		partnerUnreachable, partnerInvalid, scanUnavailable:
		level = slog.LevelWarn
	}
	g.log.Log(r.Context(), level, "refused", "status", response.status, "client", g.proxies.client(r), "error", err)
	if errors.Is(err, linktypes.ErrWithdrawn) && web.WantsPage(r) {
		g.withdrawnPage(w, r, err)
		return
	}
	if response == beingChecked && web.WantsPage(r) {
		w.Header().Set("Refresh", strconv.Itoa(response.retry))
	}
	if response == scanRejected {
		g.refuse(w, r, RefusalFor(err, g.language(r)))
		return
	}
	g.reject(w, r, response)
}

// reject sends an error response.
func (g *Gateway) reject(w http.ResponseWriter, r *http.Request, response *errorResponse) {
	g.refuse(w, r, response.refusal(g.language(r)))
}

func (g *Gateway) refuse(w http.ResponseWriter, r *http.Request, refusal web.Refusal) {
	if err := g.theme.Refuse(w, r, refusal); err != nil {
		g.log.ErrorContext(r.Context(), "render page", "error", err)
	}
}

func (g *Gateway) language(r *http.Request) i18n.Lang {
	return i18n.ChooseForRecipient(r.Header.Get("Accept-Language"), g.lang)
}
