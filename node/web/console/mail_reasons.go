package console

import (
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/mailreport"
)

var reasonMessages = map[mailreport.Reason]i18n.Key{
	mailreport.Large:            "console.mail.reason.large",
	mailreport.AlwaysList:       "console.mail.reason.always_list",
	mailreport.LinksRequested:   "console.mail.reason.links_requested",
	mailreport.LinksRequired:    "console.mail.reason.links_required",
	mailreport.NoAttachments:    "console.mail.reason.no_attachments",
	mailreport.Signed:           "console.mail.reason.signed",
	mailreport.DKIM:             "console.mail.reason.dkim_signed",
	mailreport.Encrypted:        "console.mail.reason.encrypted",
	mailreport.Invitation:       "console.mail.reason.invitation",
	mailreport.Invoice:          "console.mail.reason.invoice",
	mailreport.AutomaticReport:  "console.mail.reason.report",
	mailreport.TooComplex:       "console.mail.reason.too_complex",
	mailreport.NoPlaceForLink:   "console.mail.reason.no_place_for_link",
	mailreport.StoreUnavailable: "console.mail.reason.store_unavailable",
	mailreport.QuotaFull:        "console.mail.reason.quota_full",
	mailreport.Disabled:         "console.mail.reason.disabled",
	mailreport.NoAccount:        "console.mail.reason.no_account",
	mailreport.AmbiguousSender:  "console.mail.reason.ambiguous_sender",
	mailreport.DisputedAddress:  "console.mail.reason.disputed_address",
	mailreport.AlreadyProcessed: "console.mail.reason.already_processed",
	mailreport.KeepRequested:    "console.mail.reason.keep_requested",
	mailreport.RecipientListed:  "console.mail.reason.recipient_listed",
	mailreport.InvalidRequest:   "console.mail.reason.invalid_request",
	mailreport.TooLarge:         "console.mail.reason.too_large",
	mailreport.NoWayToOpen:      "console.mail.reason.no_way_to_open",
	mailreport.Text:             "console.mail.reason.text",
	mailreport.Small:            "console.mail.reason.small",
	mailreport.NeverList:        "console.mail.reason.never_list",
	mailreport.Inline:           "console.mail.reason.inline",
	mailreport.MachineReadable:  "console.mail.reason.machine_readable",
	mailreport.AttachedMessage:  "console.mail.reason.attached_message",
	mailreport.TNEF:             "console.mail.reason.tnef",
	mailreport.KeptType:         "console.mail.reason.kept_type",
	mailreport.Placeholder:      "console.mail.reason.placeholder",
	mailreport.Malformed:        "console.mail.reason.malformed",
	mailreport.TooManyFiles:     "console.mail.reason.too_many_files",
}

// reasonText explains why a message or a part was linked or left unchanged.
func reasonText[R ~string](lang i18n.Lang, reason R) string {
	if key, ok := reasonMessages[mailreport.Reason(reason)]; ok {
		return lang.T(key)
	}
	return mailreport.Reason(reason).Sentence()
}

// reasonWithRule is like reasonText, but also names the rule that is responsible.
func reasonWithRule[R ~string](lang i18n.Lang, reason R, rule string, ruleLinksAll bool) string {
	return mailreport.Reason(reason).NameRule(lang, reasonText(lang, reason), rule, ruleLinksAll)
}

var causeMessages = map[mailreport.Cause]i18n.Key{
	mailreport.CauseQuota:        "console.mail.cause.quota",
	mailreport.CauseNoSpace:      "console.mail.cause.no_space",
	mailreport.CauseCluster:      "console.mail.cause.cluster",
	mailreport.CauseVirusScanner: "console.mail.cause.virus_scanner",
	mailreport.CauseDLPScanner:   "console.mail.cause.dlp_scanner",
	mailreport.CauseNextHop:      "console.mail.cause.next_hop",
	mailreport.CauseClient:       "console.mail.cause.client",
	mailreport.CauseSettings:     "console.mail.cause.settings",
	mailreport.CauseLimit:        "console.mail.cause.limit",
	mailreport.CauseOther:        "console.mail.cause.other",
}

// causeText explains why a message was deferred.
func causeText(lang i18n.Lang, cause mailreport.Cause) string {
	if key, ok := causeMessages[cause]; ok {
		return lang.T(key)
	}
	return cause.Sentence()
}
