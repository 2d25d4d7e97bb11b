package api

import "time"

// MaxMailStatsDays is the number of days for which mail statistics are kept. It covers 13 months.
const MaxMailStatsDays = 400

// MailStatsRequest selects the period of the mail statistics.
type MailStatsRequest struct {
	Days int `json:"days"` // including today; from 1 to MaxMailStatsDays
}

// MailStats are the mail statistics of the whole cluster.
type MailStats struct {
	Total MailFigures `json:"total"`
	Days  []MailDay   `json:"days"` // the days with mail, oldest first
	// Missing has a sentence for each node whose latest figures could not be requested.
	Missing []string `json:"missing,omitempty"`
}

// A MailDay holds the figures of one day in UTC.
type MailDay struct {
	Date string `json:"date"` // as 2006-01-02
	MailFigures
}

// MailFigures count each message either as actual or, if it passed in observe mode, as forecast.
type MailFigures struct {
	Actual   MailCounts `json:"actual"`
	Forecast MailCounts `json:"forecast"`
}

// MailCounts describe a set of sent messages.
type MailCounts struct {
	Messages          int64 `json:"messages"`
	MessagesWithLinks int64 `json:"messages_with_links"`
	Attachments       int64 `json:"attachments_replaced"`
	AttachmentBytes   int64 `json:"attachment_bytes"` // their size as files
	// KeptOutBytes is the size of the replaced attachments as encoded in their messages, once for each recipient.
	KeptOutBytes int64 `json:"bytes_kept_out_of_mailboxes"`
	// DeduplicatedBytes is the part of AttachmentBytes that the owners' accounts already stored as identical files.
	DeduplicatedBytes int64 `json:"bytes_saved_by_deduplication"`
	// Unchanged counts the messages without links, by reason.
	Unchanged map[string]int64 `json:"unchanged"`
}

// MailDecisionsRequest names a sent message, or searches by its sender or recipient.
type MailDecisionsRequest struct {
	MessageID string `json:"message_id"`

	From  string    `json:"from,omitempty"`
	To    string    `json:"to,omitempty"`
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"` // exclusive
}

// MaxFoundDecisions limits a search to the newest decisions.
const MaxFoundDecisions = 50

// MailDecisions lists each time that a node sent a message, oldest first.
type MailDecisions struct {
	Decisions []MailDecision `json:"decisions"`
	Missing   []string       `json:"missing,omitempty"` // a sentence for each node that could not be searched
}

// A MailDecision records which attachments of a message became links, and why. It has no addresses or names. Its JSON form
// is also stored in each node's decision log.
type MailDecision struct {
	At          time.Time          `json:"at"`
	Node        string             `json:"node,omitempty"`        // its name
	Observed    bool               `json:"observed,omitempty"`    // it was sent unchanged, and the rest is a forecast
	Unconfirmed bool               `json:"unconfirmed,omitempty"` // the mail server neither accepted nor rejected it
	Rule        string             `json:"rule,omitempty"`        // the name of the rule that selected the attachments
	ModeRule    string             `json:"mode_rule,omitempty"`   // the name of the rule that set observe mode
	Linked      int                `json:"linked,omitempty"`      // the number of attachments that became links
	Reason      string             `json:"reason,omitempty"`      // for the message as a whole
	Parts       []MailPartDecision `json:"parts,omitempty"`       // in message order
	MoreParts   int                `json:"more_parts,omitempty"`  // the number of parts that are not listed

	RuleLinksAll bool `json:"rule_links_all,omitempty"` // Rule requires links for attachments of any size
	Deferred     bool `json:"deferred,omitempty"`       // it got a temporary error, and Reason is the cause

	SentMessage string   `json:"sending,omitempty"`    // the ID of the sent-message record, if it has links
	MessageID   string   `json:"message_id,omitempty"` // from that record; only in the results of a search
	To          []string `json:"to,omitempty"`         // likewise
}

// A MailPartDecision records what happened to one part of a message.
type MailPartDecision struct {
	MediaType string `json:"type"`
	Size      int64  `json:"size"` // bytes
	Linked    bool   `json:"linked,omitempty"`
	Reason    string `json:"reason"`
}
