package linktypes

// A Restriction describes a link that has asked a visitor to verify their address.
type Restriction struct {
	Internal bool   // it opens for all colleagues, and for nobody else
	Forward  string // the path of the link by which the files were passed on to this visitor, if any
}

// A RestrictionSource is a gateway.Library that can describe such links.
type RestrictionSource interface{ Restriction(Request) Restriction }
