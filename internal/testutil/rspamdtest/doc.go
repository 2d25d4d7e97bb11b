// Package rspamdtest runs a private, offline rspamd for the duration of a test. It needs the build tag "external".
package rspamdtest
