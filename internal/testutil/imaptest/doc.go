// Package imaptest starts real IMAP servers, Dovecot and Cyrus, on loopback. It needs the build tag "external", root,
// and the programs that scripts/install-test-tools.sh installs.
//
//	imaptest.Each(t, func(t *testing.T, s *imaptest.Server) {
//		s.AddUser(t, "anna@example.org")
//		imaptest.Append(t, s.Login(t, "anna@example.org"), "INBOX", message, date, imap.FlagSeen)
//		...
//	})
package imaptest
