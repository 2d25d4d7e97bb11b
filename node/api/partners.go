package api

import (
	"context"
)

// PartnerAdmin manages partner organisations. A node implements it in addition to Admin.
type PartnerAdmin interface {
	AddPartner(ctx context.Context, r AddPartnerRequest) (Partner, error)
	Partners(ctx context.Context) (PartnerList, error)
	// TestPartner contacts a partner, and reports a failure in the result's Problem field.
	TestPartner(ctx context.Context, r PartnerName) (Partner, error)
	RemovePartner(ctx context.Context, r RemovePartnerRequest) (PartnerRemoved, error)
}

// AddPartner adds a partner or changes its settings. Without a fingerprint, it only returns a preview.
func (c *Client) AddPartner(ctx context.Context, r AddPartnerRequest) (Partner, error) {
	return callAddPartner.invoke(ctx, c, r)
}

// Partners lists the current and former partners.
func (c *Client) Partners(ctx context.Context) (PartnerList, error) {
	return callPartners.invoke(ctx, c, struct{}{})
}

// TestPartner checks that the node and a partner can reach each other.
func (c *Client) TestPartner(ctx context.Context, r PartnerName) (Partner, error) {
	return callTestPartner.invoke(ctx, c, r)
}

// RemovePartner ends a partnership.
func (c *Client) RemovePartner(ctx context.Context, r RemovePartnerRequest) (PartnerRemoved, error) {
	return callRemovePartner.invoke(ctx, c, r)
}
