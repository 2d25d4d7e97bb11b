package mailgw

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/valise-mail/valise/mailgw/message"
)

// This file checks a connector's secret, and removes it before any other code sees the message.

const (
	tenantField = "X-MS-Exchange-CrossTenant-Id"

	maxHostedHeader = 1 << 20 // bytes
)

// A hostedHeader is the header of a message that has not been authenticated yet.
type hostedHeader struct {
	raw              []byte // without SecretField and MarkerField; includes the empty line, if there is one
	secrets, tenants []string
}

// readHostedHeader reads the header of a message in normal form. It returns a reader for the body.
func readHostedHeader(content io.Reader) (h hostedHeader, body io.Reader, err error) {
	limited := &io.LimitedReader{R: content, N: maxHostedHeader}
	lines := bufio.NewReader(limited)
	var field []byte
	for {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF && limited.N == 0 {
			return h, nil, message.ErrHeaderTooLarge
		}
		if err != nil && err != io.EOF {
			return h, nil, &clientError{err}
		}
		if isContinuation := len(line) > 0 && (line[0] == ' ' || line[0] == '\t'); !isContinuation {
			h.add(field)
			field = field[:0]
		}
		field = append(field, line...)
		if err == io.EOF || string(line) == "\r\n" {
			h.add(field)
			buffered, _ := lines.Peek(lines.Buffered())
			return h, io.MultiReader(bytes.NewReader(buffered), content), nil
		}
	}
}

func (h *hostedHeader) add(field []byte) {
	name, _, _ := bytes.Cut(field, []byte(":"))
	is := func(other string) bool { return strings.EqualFold(string(bytes.TrimSpace(name)), other) }
	switch {
	case is(SecretField):
		h.secrets = append(h.secrets, message.Field{Raw: field}.Value())
		return
	case is(MarkerField):
		return
	case is(tenantField):
		h.tenants = append(h.tenants, message.Field{Raw: field}.Value())
	}
	h.raw = append(h.raw, field...)
}

// authenticate returns an error unless a message is the tenant's. The error is temporary if it may be the result of the
// operator's mistake, so that the host keeps the message.
func (c *Connector) authenticate(h hostedHeader, secrets []string, from string) error {
	hasSecret := containsSecret(h.secrets, secrets)
	isOtherTenant := func(id string) bool { return !strings.EqualFold(id, c.Tenant) }
	hasTenant := c.Tenant != "" && len(h.tenants) > 0 && !slices.ContainsFunc(h.tenants, isOtherTenant)
	switch {
	case hasSecret && (hasTenant || c.Tenant == ""):
		return nil
	case hasSecret:
		return fmt.Errorf("%w: %s is missing or differs from the tenant setting", errConnectorMismatch, tenantField)
	case hasTenant, c.Tenant == "" && (len(h.secrets) > 0 || inDomains(from, c.Domains)):
		return fmt.Errorf("%w: %s is missing or is not in the secret file", errConnectorMismatch, SecretField)
	}
	return errOtherTenant
}

// containsSecret compares hashes, so that its duration reveals neither the content nor the length of a secret.
func containsSecret(offered, secrets []string) bool {
	found := 0
	for _, secret := range secrets {
		want := sha256.Sum256([]byte(secret))
		for _, value := range offered {
			got := sha256.Sum256([]byte(value))
			found |= subtle.ConstantTimeCompare(got[:], want[:])
		}
	}
	return found == 1
}
