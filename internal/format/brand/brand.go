// Package brand prepares an organisation's logo and accent colour for pages and mail.
package brand

// A Brand is an organisation's appearance. Empty fields mean the default.
type Brand struct {
	Name     string
	Accent   string // #rrggbb
	LogoHash string // the result of HashLogo
}

// A Source provides the current brand. It must be safe for concurrent use.
type Source interface {
	Brand() Brand
	Logo() []byte // a PNG image, or nil
}
