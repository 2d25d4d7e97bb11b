package mailhooks

// A SlimmedCounter is a session.Mailboxes that counts the slimmed messages whose links depend on an address.
type SlimmedCounter interface {
	CountSlimmed(address string) (int, error)
}
