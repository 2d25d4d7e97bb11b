package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

// Mail rules and scanner settings are in each node's config file, but should be the same everywhere. Each node publishes
// its own, so that new nodes can inherit them and health checks can compare them.

// SettingsPrefix is followed by a peer ID. A node that has never changed the defaults has no record.
var SettingsPrefix = []byte("nM")

// A SettingsRecord holds one node's shared settings.
type SettingsRecord struct {
	Node string `cbor:"1,keyasint"`           // its name
	TOML string `cbor:"2,keyasint,omitempty"` // empty for the defaults

	// These fields are not inherited.
	MailHostname string              `cbor:"3,keyasint,omitempty"`
	Connectors   map[string][]string `cbor:"4,keyasint,omitempty"` // the sender domains for each kind of mail host
	MailSystem   string              `cbor:"5,keyasint,omitempty"`
	HasFilter    bool                `cbor:"6,keyasint,omitempty"` // for outgoing mail; a connector counts
	RelayDomains []string            `cbor:"7,keyasint,omitempty"` // it can send from these without a password
	RemoteFilter api.MailFilter      `cbor:"8,keyasint,omitzero"`
	replication.Unknown
}

func (r SettingsRecord) hasSameSettings(other SettingsRecord) bool {
	return r.TOML == other.TOML && r.MailHostname == other.MailHostname && r.RemoteFilter == other.RemoteFilter &&
		r.MailSystem == other.MailSystem && r.HasFilter == other.HasFilter && slices.Equal(r.RelayDomains, other.RelayDomains) &&
		maps.EqualFunc(r.Connectors, other.Connectors, slices.Equal)
}

func settingsKey(id peer.ID) []byte { return append(slices.Clone(SettingsPrefix), id...) }

// SettingsOf returns the settings that a node has published, or the zero value for the defaults.
func SettingsOf(tx *replication.Tx, id peer.ID) (SettingsRecord, error) {
	var record SettingsRecord
	_, err := records.Get(tx, settingsKey(id), &record)
	return record, err
}

// ConnectorNodes returns the settings of the current members that have a connector.
func ConnectorNodes(tx *replication.Tx) (nodes []SettingsRecord, err error) {
	for key := range tx.Scan(SettingsPrefix, replication.PrefixEnd(SettingsPrefix)) {
		id := peer.ID(key[len(SettingsPrefix):])
		record, err := SettingsOf(tx, id)
		if err != nil {
			return nil, err
		}
		if _, isMember := tx.Get(MemberKey(id)); isMember && len(record.Connectors) > 0 {
			nodes = append(nodes, record)
		}
	}
	return nodes, nil
}

// MissingConnectors returns the kinds of connector that this node lacks and one of the others has. A node with a
// different mail host name needs none, because the mail host does not connect to it.
func (r SettingsRecord) MissingConnectors(others []SettingsRecord) (kinds []string) {
	for _, other := range others {
		if r.MailHostname != "" && !strings.EqualFold(r.MailHostname, other.MailHostname) {
			continue
		}
		for kind := range other.Connectors {
			if _, ok := r.Connectors[kind]; !ok {
				kinds = append(kinds, kind)
			}
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// PublishSettings records this node's settings. If they are unchanged, it needs no quorum.
func (c *Cluster) PublishSettings(ctx context.Context, settings SettingsRecord) error {
	c.sharedSettings.Store(settings)
	published, err := records.Read(c.Ledger, func(tx *replication.Tx) (SettingsRecord, error) {
		return SettingsOf(tx, c.Identity.ID)
	})
	if err != nil || published.hasSameSettings(settings) {
		return err
	}
	settings.Node = c.Name
	settings.Unknown = published.Unknown
	return c.Ledger.Update(ctx, func(tx *replication.Tx) error {
		records.Put(tx, settingsKey(c.Identity.ID), settings)
		return nil
	})
}

// addSettings gives a new node the settings of the node that it replaces or, if those are the defaults, this node's. It
// also lists the cluster's connectors.
func (c *Cluster) addSettings(tx *replication.Tx, resp *JoinResponse, replacedID peer.ID) error {
	replaced, err := SettingsOf(tx, replacedID)
	if err != nil {
		return err
	}
	others, err := ConnectorNodes(tx)
	if err != nil {
		return err
	}
	own, _ := c.sharedSettings.Load().(SettingsRecord)
	resp.Settings = cmp.Or(replaced.TOML, own.TOML)
	resp.Connectors = SettingsRecord{}.MissingConnectors(append(others, replaced, own))
	return nil
}
