// Package acmecert obtains and renews one TLS certificate for all nodes from an ACME certificate authority (RFC 8555).
// The nodes share it, and coordinate, through the ledger, the cluster's replicated metadata database.
//
// Each node checks the ledger once a minute. A new certificate is due at the renewal time, when the names change, and
// when the organisation's secrets are rotated, because a removed node knew the private key. The first node to notice
// writes an attempt record, which locks the others out for ten minutes, or until that node is shut down. A failure is
// stored in that record, so every node reports it.
//
// The CA may connect to any node, so the response to a challenge is written to the ledger one second before the CA is
// asked to validate it. For dns-01, every "present" of the operator's hook is followed by a "cleanup", even if it failed.
//
// # Ledger records
//
//	nsa <set>    the account key
//	nsc <set>    the chain, key, renewal time and expiry; the CA's renewal window and when to fetch it again
//	nsl <set>    the attempt: node, end of the lock, error, consecutive failures, time of the next attempt
//	nsx <name>   a challenge: its token, and the text or certificate to respond with
//
// <set> is 16 bytes of a SHA-256 hash over the CA's URL and the names. Private keys are sealed with the organisation's
// mail secret.
//
// # Backoff
//
// The pause after a failure doubles from twenty minutes to one day, or is the CA's Retry-After if that is longer (at
// most a week). The failure count is in the ledger, so it applies to all nodes and across restarts. It is incremented
// when an attempt starts, so a node that keeps crashing during attempts also backs off. "valise reload" ends a pause
// but keeps the count; a success resets it.
//
// # Renewal information
//
// The renewal time starts at two thirds of the lifetime. One node fetches the CA's renewal window (RFC 9773) after
// issuance, and again according to Retry-After, between one minute and one day later. After a timeout or a 5xx status
// it retries four times, starting at one minute; after any other error it waits six hours. A new window sets the
// renewal time to a random point in it, with two limits:
//   - A fifth of the lifetime, at most ten days, always remains for retries.
//   - If certificates are replaced within two days of issuance, each successor waits for the next step of the backoff.
//
// A renewal names its predecessor in the field "replaces". If the CA rejects it for any reason except a rate
// limit, an ordinary order follows.
//
// # Limitations
//
// Nothing is renewed without a quorum. A node serves a self-signed certificate until the first one is issued. A
// certificate whose key a stolen node knew is replaced, but not revoked. External account binding is not supported.
package acmecert
