package accounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/precondition"
	"github.com/valise-mail/valise/internal/format/brand"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

const (
	maxExpiryDays        = 36_500
	maxDisplayNameLength = 80 // characters
)

// Errors of ChangeSettings.
var (
	ErrExpiryDays  = errkind.Invalidf("an expiry must be between 1 and 36,500 days, and the default must not exceed the maximum")
	errDisplayName = errkind.Invalidf("the display name must not have more than %d characters", maxDisplayNameLength)
)

// Settings returns the organisation's sharing policy and branding.
func (a Admin) Settings(context.Context) (api.Settings, error) {
	return records.Query(a.Cluster.Ledger, loadSettings)
}

func loadSettings(tx authz.Reader) (api.Settings, error) {
	policy, policyErr := orgsettings.LoadPolicy(tx)
	branding, brandingErr := orgsettings.LoadBranding(tx)
	s := api.Settings{
		DefaultExpiryDays: policy.DefaultExpiryDays,
		MaxExpiryDays:     policy.MaxExpiryDays,
		Require:           cmp.Or(policy.Require, api.ProtectionNone),
		PublicLinks:       api.PublicLinksEveryone,
		SuggestColleagues: !policy.HideDirectory,
		MailFallback:      policy.MailFallback,
		UserSlimming:      policy.UserSlimming,
		ProtectInternal:   policy.ProtectsInternal(),
		AccessRequests:    !policy.NoAccessRequests,
		DisplayName:       branding.Name,
		AccentColour:      branding.Accent,
		HasLogo:           branding.LogoHash != "",
	}
	if group := drivetree.GroupName(tx, policy.PublicLinksGroup); group != "" {
		s.PublicLinks = api.PublicLinksGroup + group
	} else if policy.RestrictPublicLinks {
		s.PublicLinks = api.PublicLinksNobody
	}
	return s, errors.Join(policyErr, brandingErr)
}

// ChangeSettings applies all of a change or none of it, and returns the new settings. Existing links are not affected.
func (a Admin) ChangeSettings(ctx context.Context, change api.SettingsChange) (s api.Settings, err error) {
	if len(change.Logo) > 0 {
		change.Logo, err = brand.PrepareLogo(change.Logo)
		if err != nil {
			return s, err
		}
	}
	policyEvent := a.NewEvent(adminlog.PolicyChanged)
	brandingEvent := a.NewEvent(adminlog.BrandingChanged)
	err = a.Update(ctx, func(tx *replication.Tx) error {
		stored, err := loadSettings(tx)
		if err != nil {
			return err
		}
		policyChanged, err := changePolicy(tx, change)
		if err != nil {
			return err
		}
		brandingChanged, err := changeBranding(tx, change)
		if err != nil {
			return err
		}

		s, err = loadSettings(tx)
		if policyChanged {
			adminlog.Record(tx, policyEvent.WithDetail(
				"default expiry: %d days, maximum: %d days, require: %s, suggestions: %t, mail fallback: %t, "+
					"user slimming: %t, protect internal: %t, access requests: %t, public links: %s",
				s.DefaultExpiryDays, s.MaxExpiryDays, s.Require, s.SuggestColleagues, s.MailFallback, s.UserSlimming,
				s.ProtectInternal, s.AccessRequests, s.PublicLinks))
		}
		if brandingChanged {
			adminlog.Record(tx, brandingEvent.WithDetail("logo: %t, colour: %s, name: %s",
				s.HasLogo, cmp.Or(s.AccentColour, "default"), cmp.Or(s.DisplayName, "default")))
		}
		if err != nil {
			return err
		}
		return precondition.Check(ctx, stored, s)
	})
	return s, records.WithHint(err)
}

func setIfPresent[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

func changePolicy(tx *replication.Tx, change api.SettingsChange) (changed bool, err error) {
	before, err := orgsettings.LoadPolicy(tx)
	if err != nil {
		return false, err
	}
	p := before
	setIfPresent(&p.DefaultExpiryDays, change.DefaultExpiryDays)
	setIfPresent(&p.MaxExpiryDays, change.MaxExpiryDays)
	setIfPresent(&p.Require, change.Require)
	setIfPresent(&p.MailFallback, change.MailFallback)
	setIfPresent(&p.UserSlimming, change.UserSlimming)
	if protect := change.ProtectInternal; protect != nil && *protect != p.ProtectsInternal() {
		p.InternalOn = *protect
		p.InternalOff = !*protect
	}
	if change.AccessRequests != nil {
		p.NoAccessRequests = !*change.AccessRequests
	}
	if change.SuggestColleagues != nil {
		p.HideDirectory = !*change.SuggestColleagues
	}
	if change.PublicLinks != nil {
		if err := setPublicLinks(tx, &p, *change.PublicLinks); err != nil {
			return false, err
		}
	}

	switch p.Require {
	case "", api.ProtectionNone:
		p.Require = ""
	case api.ProtectionVerification, api.ProtectionPassword, api.ProtectionEither:
	default:
		return false, errkind.Invalidf("require %q: expected none, verification, password or either", p.Require)
	}
	limit := cmp.Or(p.MaxExpiryDays, maxExpiryDays)
	if limit > maxExpiryDays {
		return false, errfield.Add(ErrExpiryDays, "max_expiry_days")
	}
	if p.DefaultExpiryDays < 0 || p.DefaultExpiryDays > limit {
		return false, ErrExpiryDays
	}
	if reflect.DeepEqual(p, before) {
		return false, nil
	}
	records.Put(tx, orgsettings.PolicyKey, p)
	return true, nil
}

func setPublicLinks(tx authz.Reader, p *orgsettings.Policy, value string) error {
	p.RestrictPublicLinks = value != api.PublicLinksEveryone
	p.PublicLinksGroup = ""
	if value == api.PublicLinksEveryone || value == api.PublicLinksNobody {
		return nil
	}
	group, isGroup := strings.CutPrefix(value, api.PublicLinksGroup)
	if !isGroup {
		return errkind.Invalidf("public links %q: expected everyone, nobody or group:NAME", value)
	}
	p.PublicLinksGroup = drivetree.GroupRef(tx, strings.TrimSpace(group))
	return drivetree.CheckGroup(tx, p.PublicLinksGroup)
}

func changeBranding(tx *replication.Tx, change api.SettingsChange) (changed bool, err error) {
	before, err := orgsettings.LoadBranding(tx)
	if err != nil {
		return false, err
	}
	b := before
	setIfPresent(&b.Name, change.DisplayName)
	b.Name = i18n.Printable(strings.Join(strings.Fields(b.Name), " "))
	if utf8.RuneCountInString(b.Name) > maxDisplayNameLength {
		return false, errfield.Add(errDisplayName, "display_name")
	}
	setIfPresent(&b.Accent, change.AccentColour)
	if b.Accent != "" {
		colour, err := brand.ParseColour(b.Accent)
		if err != nil {
			return false, fmt.Errorf("accent colour %q: %w", b.Accent, err)
		}
		b.Accent = colour.String()
	}

	if len(change.Logo) > 0 {
		b.LogoHash = brand.HashLogo(change.Logo)
		tx.Put(orgsettings.LogoKey, change.Logo)
	} else if change.RemoveLogo {
		b.LogoHash = ""
		tx.Delete(orgsettings.LogoKey)
	}
	if reflect.DeepEqual(b, before) {
		return false, nil
	}
	records.Put(tx, orgsettings.BrandingKey, b)
	return true, nil
}
