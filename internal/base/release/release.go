// Package release identifies this release, for nodes and clients alike.
package release

// Version is the release version of Valise.
const Version = "0.5.0"
