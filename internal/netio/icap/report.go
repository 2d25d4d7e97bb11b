package icap

import (
	"cmp"
	"net/textproto"
	"slices"
	"strings"
)

// This file interprets the extension fields in which scanners report on a file. RFC 3507 defines none of them.

const errorCodeField = "X-Error-Code"

// unscannedThreats are the names under which ClamAV reports that it could not look into a file.
var unscannedThreats = []string{"Heuristics.Limits.Exceeded", "Heuristics.Encrypted"}

// These values of errorCodeField are about the file, so a retry would not help.
var (
	unscannedCodes = []string{"password_protected", "decode_error", "scan_timeout"} // and "max_..._exceeded"
	blockedCodes   = []string{"file_type_blocked", "file_extension_blocked"}
)

// reportOf returns the reply that an ICAP header amounts to, if it names a threat or a problem with the file.
func reportOf(header textproto.MIMEHeader) (_ reply, found bool) {
	threat := printable(threatOf(header))
	code := printable(header.Get(errorCodeField))
	isLimit := strings.HasPrefix(code, "max_") && strings.HasSuffix(code, "_exceeded")
	switch {
	case threat != "" && isNoThreat(threat, header):
		return reply{isUnscanned: true, reason: threat}, true
	case threat != "":
		return reply{isRejection: true, reason: threat}, true
	case slices.Contains(blockedCodes, code):
		return reply{isRejection: true, reason: code}, true
	case slices.Contains(unscannedCodes, code) || isLimit:
		return reply{isUnscanned: true, reason: code}, true
	}
	return reply{}, false
}

// isNoThreat reports whether a so-called threat only means that the scanner could not open a container.
func isNoThreat(threat string, header textproto.MIMEHeader) bool {
	if slices.ContainsFunc(unscannedThreats, func(prefix string) bool { return strings.HasPrefix(threat, prefix) }) {
		return true
	}
	// X-Infection-Found describes only the first violation. Any further one may be a virus.
	const containerViolation = "Type=2"
	kind, _, _ := strings.Cut(header.Get("X-Infection-Found"), ";")
	count, _, _ := strings.Cut(header.Get("X-Violations-Found"), " ")
	return strings.TrimSpace(kind) == containerViolation && (count == "" || count == "1")
}

// threatOf returns the threat that the usual extension fields report, or "".
func threatOf(header textproto.MIMEHeader) string {
	infection := header.Get("X-Infection-Found") // Type=0; Resolution=2; Threat=NAME;
	if _, name, _ := strings.Cut(infection, "Threat="); strings.Trim(name, "; ") != "" {
		return strings.Trim(name, "; ")
	}
	violations := header.Get("X-Violations-Found") // a count, and then the details
	if violations == "0" {
		violations = ""
	}
	return cmp.Or(header.Get("X-Virus-ID"), header.Get("X-Virus-Name"), infection, violations)
}
