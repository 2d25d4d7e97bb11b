package api

import (
	"context"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

type (
	// PrimarySiteRequest sets or clears the site that holds the majority of the votes.
	PrimarySiteRequest = apitypes.PrimarySiteRequest
	// SiteStatus describes a site, and the effect of losing it now.
	SiteStatus = apitypes.SiteStatus
)

// PrimarySiteAdmin is the optional part of Admin that sets the primary site. Status reports it.
type PrimarySiteAdmin interface {
	// SetPrimarySite is idempotent. The leader then moves the votes in the background.
	SetPrimarySite(ctx context.Context, r PrimarySiteRequest) error
}

// SetPrimarySite implements PrimarySiteAdmin.
func (c *Client) SetPrimarySite(ctx context.Context, r PrimarySiteRequest) error {
	_, err := callSetPrimarySite.invoke(ctx, c, r)
	return err
}
