// Package sharing tests links, file requests, shared files, the sharing policy, and the requests of the phone apps.
package sharing
