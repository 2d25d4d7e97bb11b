// Package sharing tests link passwords, link editing, file requests, previews, the sharing policy and branding.
package sharing
