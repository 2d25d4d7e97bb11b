// Package branches tests real processes on office networks, whose links are slow, unreliable and behind NAT.
package branches
