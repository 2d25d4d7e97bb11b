// Package daemon runs third-party servers on loopback for the duration of a test. It needs the build tag "external".
package daemon
