package web

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/valise-mail/valise/internal/format/brand"
)

// SetBranding makes the theme show an organisation's name, logo and accent colour. Call it before serving requests.
func (theme *Theme) SetBranding(source brand.Source) { theme.branding = source }

// Appearance is what a layout needs to know about the organisation.
type Appearance struct {
	Organisation string
	Style, Icon  string // URL paths of the style sheet and the icon
	Colours      string // URL path of a second style sheet with the accent colour, if any
	Logo         string // URL path, if any
	Branded      bool   // the organisation has set a name or a logo, which is shown above the page
}

func (theme *Theme) appearance() Appearance {
	a := Appearance{Organisation: theme.organisation, Style: theme.assets[styleAsset].path(), Icon: theme.assets[iconAsset].path()}
	if theme.branding == nil {
		return a
	}
	b := theme.branding.Brand()
	a.Organisation = cmp.Or(b.Name, a.Organisation)
	a.Branded = b.Name != "" || b.LogoHash != ""
	if b.Accent != "" {
		a.Colours = coloursAsset(b).path()
	}
	if b.LogoHash != "" {
		a.Logo = logoAsset(b.LogoHash, nil).path()
	}
	return a
}

const (
	coloursPrefix = "/-/colours-"
	logoPrefix    = "/-/logo-"
)

// assetsFor returns the assets that a path may refer to.
func (theme *Theme) assetsFor(path string) []asset {
	switch {
	case theme.branding == nil:
	case strings.HasPrefix(path, coloursPrefix):
		return []asset{coloursAsset(theme.branding.Brand())}
	case strings.HasPrefix(path, logoPrefix):
		if logo := theme.branding.Logo(); len(logo) > 0 {
			return []asset{logoAsset(brand.HashLogo(logo), logo)}
		}
	}
	return theme.assets
}

func logoAsset(hash string, logo []byte) asset {
	return asset{prefix: logoPrefix, hash: hash, suffix: ".png", mediaType: "image/png", body: logo}
}

func coloursAsset(b brand.Brand) asset {
	rule := func(p brand.Palette, ink, soft string) string {
		return fmt.Sprintf(":root{--paper:%s;--card:%s;--line:%s;--tint:%s;--accent:%s;--accent-strong:%s;--on-accent:%s;"+
			"--ink:%s;--soft:%s}", p.Paper, p.Card, p.Line, p.Tint, p.Accent, p.Strong, p.OnAccent, ink, soft)
	}
	body := fmt.Appendf(nil, "%s@media (prefers-color-scheme:dark){%s}\n",
		rule(b.Light(), "#1f2023", "#585b61"), rule(b.Dark(), "#ececee", "#aaadb3"))
	return asset{
		prefix:    coloursPrefix,
		hash:      fmt.Sprintf("%.8x", sha256.Sum256(body)),
		suffix:    ".css",
		mediaType: "text/css; charset=utf-8",
		body:      body,
	}
}
