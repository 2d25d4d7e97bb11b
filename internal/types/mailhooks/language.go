package mailhooks

// A NoticeLanguageSource is a mailgw.Directory that knows in which language its users read notices.
type NoticeLanguageSource interface {
	// NoticeLanguage returns a language tag, or "" if the address has no account or no preference. It must not block.
	NoticeLanguage(address string) string
}
