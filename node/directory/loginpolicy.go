package directory

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/replication"
)

// LoginPolicy applies any changes to the login policy, and returns it.
func (a Admin) LoginPolicy(ctx context.Context, r api.LoginPolicy) (api.LoginPolicy, error) {
	var policy authz.LoginPolicy
	load := func(tx *replication.Tx) (err error) {
		policy, err = authz.LoadLoginPolicy(tx)
		return err
	}
	if r == (api.LoginPolicy{}) {
		err := a.Cluster.Ledger.View(load)
		return describePolicy(policy), err
	}

	event := a.NewEvent(adminlog.LoginPolicyChanged)
	err := a.Update(ctx, func(tx *replication.Tx) error {
		if err := load(tx); err != nil {
			return err
		}
		if err := changePolicy(&policy, r); err != nil {
			return err
		}
		if policy.Provider && !policy.Passkey && !hasProvider(tx) {
			return errhint.Add(errkind.Invalidf("cannot require provider login: there is no identity provider"),
				`run "valise provider add" first`)
		}
		described := describePolicy(policy)
		adminlog.Record(tx, event.WithDetail("require: %s, for: %s", described.Require, described.For))
		return authz.PutLoginPolicy(tx, policy)
	})
	return describePolicy(policy), records.WithHint(err)
}

func hasProvider(tx authz.Reader) bool {
	for range authz.Providers(tx) {
		return true
	}
	return false
}

func changePolicy(p *authz.LoginPolicy, r api.LoginPolicy) error {
	switch r.Require {
	case "":
	case "none", "second-factor", "provider", "passkey", "either":
		p.SecondFactor = r.Require == "second-factor"
		p.Provider = r.Require == "provider" || r.Require == "either"
		p.Passkey = r.Require == "passkey" || r.Require == "either"
	default:
		return errkind.Invalidf("require %q: expected none, second-factor, provider, passkey or either", r.Require)
	}
	switch r.For {
	case "":
	case "everyone", "administrators":
		p.AdministratorsOnly = r.For == "administrators"
	default:
		return errkind.Invalidf("for %q: expected everyone or administrators", r.For)
	}
	return nil
}

func describePolicy(p authz.LoginPolicy) api.LoginPolicy {
	described := api.LoginPolicy{Require: "none", For: "everyone"}
	switch {
	case p.Provider && p.Passkey:
		described.Require = "either"
	case p.Provider:
		described.Require = "provider"
	case p.Passkey:
		described.Require = "passkey"
	case p.SecondFactor:
		described.Require = "second-factor"
	}
	if p.AdministratorsOnly {
		described.For = "administrators"
	}
	return described
}
