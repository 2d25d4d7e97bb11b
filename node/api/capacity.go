package api

import (
	"context"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

type (
	// CapacityRequest sets the disk space that a node offers for replicas.
	CapacityRequest = apitypes.CapacityRequest
	// NodeSpace describes a node's space for replicas.
	NodeSpace = apitypes.NodeSpace
)

// CapacityAdmin is the optional part of Admin that sets the capacities of nodes. Status reports them.
type CapacityAdmin interface {
	// SetCapacity changes all the requested nodes or none. Replicas then move in the background.
	SetCapacity(ctx context.Context, r CapacityRequest) error
}

// SetCapacity implements CapacityAdmin.
func (c *Client) SetCapacity(ctx context.Context, r CapacityRequest) error {
	_, err := callSetCapacity.invoke(ctx, c, r)
	return err
}
