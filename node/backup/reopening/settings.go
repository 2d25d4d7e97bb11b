package reopening

import (
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/federation/partners"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/replication"
)

// The prefixes of the settings that need more than their record, and of their indexes.
const (
	domainKind, domainIndex   = "an", "ar"
	partnerKind, partnerIndex = "npn", "npk"
	chatKind                  = "aze"
)

// settingTypes maps the prefix of a kind to the type of its records. Other kinds are described only by their name.
var settingTypes = map[string]reflect.Type{
	domainKind:  reflect.TypeFor[authz.Domain](),
	partnerKind: reflect.TypeFor[partners.Partner](),
	chatKind:    reflect.TypeFor[authz.Chat](),
	"azc":       reflect.TypeFor[authz.Provider](),
	"azi":       reflect.TypeFor[authz.LoginPolicy](),
	"nh":        reflect.TypeFor[retention.Record](),
	"nia":       reflect.TypeFor[orgsettings.MailArchive](),
	"nic":       reflect.TypeFor[orgsettings.DLP](),
	"nie":       reflect.TypeFor[orgsettings.SystemSender](),
	"nim":       reflect.TypeFor[orgsettings.MailRules](),
	"nip":       reflect.TypeFor[orgsettings.Policy](),
	"nidl":      reflect.TypeFor[provisioning.LDAPServer](),
	"nids":      reflect.TypeFor[provisioning.Settings](),
	"dk": reflect.TypeFor[struct {
		Retention time.Duration `cbor:"3,keyasint,omitempty"`
		replication.Unknown
	}](),
}

func (it *item) describeSetting(tx authz.Reader) error {
	c := it.closure
	kind, _ := schema.Lookup([]byte(c.ID))
	name := strings.TrimPrefix(c.ID, kind.Prefix)
	var chat authz.Chat
	switch {
	case kind.Prefix == domainIndex, kind.Prefix == partnerIndex: // applySetting derives them from their records
		return errGone
	case kind.Prefix == chatKind && replication.Unmarshal(c.Restored, &chat) == nil:
		name = chat.Name
		if chat.Account != "" {
			it.Owner = driveview.DisplayName(tx, chat.Account)
			if err := checkAccountExists(tx, chat.Account); err != nil {
				return err
			}
		}
	}
	it.ID, it.Kind, it.Name = "setting:"+url.QueryEscape(c.ID), api.ClosedSetting, strings.TrimSpace(kind.Name+" "+name)
	it.Why = "It was changed after the backup."
	if fields := differences(settingTypes[kind.Prefix], c.Restored, c.Later); len(fields) > 0 {
		it.Why = "It was changed after the backup: " + strings.Join(fields, "; ") + "."
	}
	return nil
}

// differences describes the fields in which two records of a struct type differ. t may be nil.
func differences(t reflect.Type, restored, later []byte) (fields []string) {
	if t == nil {
		return nil
	}
	a, b := reflect.New(t), reflect.New(t)
	if restored != nil && replication.Unmarshal(restored, a.Interface()) != nil ||
		later != nil && replication.Unmarshal(later, b.Interface()) != nil {
		return nil
	}
	for field := range t.Fields() {
		if !field.IsExported() || field.Anonymous {
			continue
		}
		was, is := a.Elem().FieldByIndex(field.Index), b.Elem().FieldByIndex(field.Index)
		switch {
		case reflect.DeepEqual(was.Interface(), is.Interface()):
		case plainValue(was) == "" || plainValue(is) == "":
			fields = append(fields, field.Name+" differs")
		default:
			fields = append(fields, fmt.Sprintf("%s is %s in the backup and %s later", field.Name, plainValue(was), plainValue(is)))
		}
	}
	return fields
}

// plainValue formats a short and simple value, and otherwise returns "". Secrets are bytes or structs, so they never print.
func plainValue(v reflect.Value) (text string) {
	const maxLength = 100
	switch {
	case v.Kind() == reflect.String, v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.String:
		text = fmt.Sprintf("%q", v.Interface())
	case v.Kind() == reflect.Bool, v.CanInt(), v.CanUint():
		text = fmt.Sprint(v.Interface())
	}
	if len(text) > maxLength {
		return ""
	}
	return text
}

// applySetting stores the chosen value of a setting. The restored one yields to a value that an operator has set meanwhile.
func applySetting(tx *replication.Tx, c closure.Closure, useLater bool) error {
	key, value := []byte(c.ID), c.Later
	kind, _ := schema.Lookup(key)
	if !useLater {
		if _, isPresent := tx.Get(key); isPresent || kind.Later != schema.Trust {
			return nil
		}
		value = c.Restored
	}

	switch {
	case kind.Prefix == domainKind && value == nil:
		authz.RemoveDomain(tx, strings.TrimPrefix(c.ID, domainKind))
	case value == nil:
		tx.Delete(key)
	case kind.Prefix == domainKind:
		var domain authz.Domain
		if err := replication.Unmarshal(value, &domain); err != nil {
			return err
		}
		return authz.PutDomain(tx, domain)
	case kind.Prefix == partnerKind:
		var partner partners.Partner
		if err := replication.Unmarshal(value, &partner); err != nil {
			return err
		}
		partners.Put(tx, partner)
	default:
		tx.Put(key, value)
	}
	return nil
}
