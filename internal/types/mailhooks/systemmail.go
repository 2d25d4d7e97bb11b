package mailhooks

// A SystemSenderSource is a session.Mailboxes whose system sender can be set while the node runs.
type SystemSenderSource interface{ HasSystemSender() bool }
