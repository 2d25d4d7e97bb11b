// Package health reports on the state of a node and its cluster.
package health
