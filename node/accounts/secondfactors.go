package accounts

import (
	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
)

// SecondFactors implements session.SecondFactors, with the key that also encrypts the passwords of mailboxes.
type SecondFactors struct{ Cluster *cluster.Cluster }

func secondFactorAAD(factorID string) []byte { return []byte("second factor\x00" + factorID) }

// Seal encrypts the secret of an authenticator app.
func (s SecondFactors) Seal(factorID, secret string) (sealed authz.Sealed, err error) {
	sealed.Epoch, sealed.Box, err = s.Cluster.Keys.SealUnder(keyring.Mail, secondFactorAAD(factorID), []byte(secret))
	return sealed, err
}

// Open reverses Seal.
func (s SecondFactors) Open(factorID string, sealed authz.Sealed) (string, error) {
	secret, err := s.Cluster.Keys.OpenUnder(keyring.Mail, sealed.Epoch, secondFactorAAD(factorID), sealed.Box)
	return string(secret), err
}
