// Package mailservers tests Valise with Postfix, Dovecot, Cyrus, OpenDKIM and clamd. Each program runs on loopback, with
// its own configuration and spool in a temporary folder. "make test-mail" runs the tests as root, which Postfix requires.
//
// A test starts the programs that it needs:
//
//	v, ctx := startValise(t, testnet.Config{Sites: []string{"berlin"}}) // with a mail sink at v.Mail
//	d := startDovecot(t)                                                // accepts LMTP, serves POP3 and IMAP
//	p := startPostfix(t, postfixConfig{Next: lmtp(d.LMTP)})             // or Next: recipientMX(v.Mail)
//	sender := addUser(t, ctx, v, "sender@example.org", p.Addr)          // submits through Valise to Postfix
//	c := startClamd(t)                                                  // detects the test virus at c.Addr
//
// Postfix requires a login that matches the sender, unless postfixConfig.TrustedRelay is set.
//
// Further Postfix settings go into postfixConfig.Main and Master, in the syntax of main.cf and master.cf.
// daemon.FreeAddr reserves an address that must be known before its listener starts. Each start function returns when
// the program responds, copies its log to the test's output, and stops it when the test ends.
package mailservers
