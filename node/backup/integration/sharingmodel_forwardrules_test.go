package integration

import (
	"cmp"
	"time"
)

// This file states the rules for access that an owner grants on request. It must not import the product.

// forwardOf returns the link that a visitor gets, or nil if they cannot ask for one.
func (w *world) forwardOf(l *worldLink, guest string) *worldLink {
	forward := &worldLink{world: w, sender: l.sender, source: l, isRenewal: w.isExpired(l), recipients: []string{guest}, linkSettings: l.linkSettings}
	forward.uploadLimit = 0
	if forward.isRenewal {
		forward.expires = w.now.AddDate(0, 0, 30)
	}
	if tomorrow := w.now.AddDate(0, 0, 1); w.policy == expiresInADay && outlasts(forward.expires, tomorrow) {
		forward.expires = tomorrow
	}

	unexpired := *w
	unexpired.now = time.Time{}
	for _, f := range matching(l.files, unexpired.isOpen) {
		if !w.mayLink(l.sender, f.entry) || !w.mayLinkOutsiders(l.sender, f.entry) {
			return nil
		}
		text := unexpired.offered(f, false)
		forward.files = append(forward.files, &linkedEntry{
			link: forward, source: f, entry: f.entry, name: f.name, sentText: text, pinned: true,
			hasSentVersion: text == f.sentText && !f.withdrawn,
		})
	}
	if len(forward.files) == 0 || !l.sender.isActive() { // there is no system sender for a leaver's codes
		return nil
	}
	return forward
}

// restrictForwards makes each forward allow no more than its source does now.
func (w *world) restrictForwards() {
	for _, l := range matching(w.sent, func(l *worldLink) bool { return l.source != nil }) {
		l.revoked = l.revoked || l.source.revoked
		limits := l.source.linkSettings
		if limits.password == lostPassword {
			limits.password = ""
		}
		if l.isRenewal {
			limits.expires = l.expires
		}
		l.linkSettings = limits.restrictedBy(l.linkSettings)
		for _, f := range l.files {
			f.revoked = f.revoked || f.source.revoked || f.source.withdrawn && f.hasSentVersion
		}
	}
}

// origin returns the entry of the link from which f was passed on, or f itself.
func (f *linkedEntry) origin() *linkedEntry { return cmp.Or(f.source, f) }

// offeredAtURL is like offered, but a replaced file's URL leads to the right one.
func (w *world) offeredAtURL(f *linkedEntry, asSent bool) string {
	if f.replacedBy != nil && !asSent {
		f = f.replacedBy
	}
	return w.offered(f, asSent)
}
