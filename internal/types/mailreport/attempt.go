package mailreport

import (
	"context"
	"maps"
	"slices"
)

// A Cause says why the gateway answered with a temporary error. The values are stored and used as metric labels, so they
// never change.
type Cause string

// The causes of a temporary error.
const (
	CauseQuota        Cause = "quota"
	CauseNoSpace      Cause = "no-space"
	CauseCluster      Cause = "cluster"
	CauseVirusScanner Cause = "virus-scanner"
	CauseDLPScanner   Cause = "dlp-scanner"
	CauseNextHop      Cause = "next-hop"
	CauseClient       Cause = "client"
	CauseSettings     Cause = "settings"
	CauseLimit        Cause = "limit"
	CauseOther        Cause = "other"
)

var causeSentences = map[Cause]string{
	CauseQuota:        "The attachments do not fit into the sender's quota.",
	CauseNoSpace:      "A disk is full.",
	CauseCluster:      "Too few nodes are available, or they respond too slowly.",
	CauseVirusScanner: "The virus scanner is unavailable.",
	CauseDLPScanner:   "The DLP scanner is unavailable.",
	CauseNextHop:      "The next mail server is unavailable, or does not accept mail from Valise.",
	CauseClient:       "The mail server's connection does not match the filter's settings.",
	CauseSettings:     "A setting prevents sending.",
	CauseLimit:        "A limit on messages or connections has been reached.",
	CauseOther:        "The node could not process the message.",
}

// Sentence explains c in English. A cause from a later release is returned as it is.
func (c Cause) Sentence() string {
	if sentence, ok := causeSentences[c]; ok {
		return sentence
	}
	return string(c)
}

// Causes returns all causes in alphabetical order.
func Causes() []Cause { return slices.Sorted(maps.Keys(causeSentences)) }

// An Attempt describes how one attempt to pass a message to the gateway has ended.
type Attempt struct {
	// Cause is empty if the message was accepted or rejected permanently, so that nobody will try again.
	Cause Cause
	// Reply is the temporary error, on one line.
	Reply string
	// Client is the address of the mail server that a filter serves. It is empty for other clients.
	Client string

	// Queued means that the message waits in a mail server's queue, so its sender does not see the reply.
	Queued bool
	// Key is the same in all attempts for a message, on any node. It is zero if the header was not received, and so are the
	// fields below.
	Key       uint64
	MessageID string // without angle brackets
	Subject   string // decoded
	Account   string // empty if the sender has none, or was not looked up
	From      string
	To        []string
	Incoming  bool
	// Notify submits a notice to From, by the route that the message would take. It is nil if From must not be notified.
	Notify func(ctx context.Context, notice []byte) error
}
