package message

import (
	"slices"

	"github.com/valise-mail/valise/internal/types/mailreport"
)

// This file decides where to put the link block, the text that replaces the extracted attachments. There are three
// outcomes, in order of preference:
//
//   - The block is inserted into the message's texts, if they are writable, that is, safe to edit.
//   - It becomes a new part in the position of the first extracted one, Message.replaceablePart.
//   - The message is vetoed, which leaves it unchanged.

// finish makes the final decision on which parts are extracted and where the link block goes. It runs after the whole
// message has been read.
func (p *parser) finish() error {
	m := p.msg
	extractedLeaves := func() []*node {
		return appendLeaves(m.root, nil, func(n *node) bool { return n.extracted })
	}
	mayBeInvitation := slices.ContainsFunc(p.texts, (*node).isCalendar)
	if m.vetoReason == "" && (len(extractedLeaves()) > 0 || mayBeInvitation) {
		if err := p.scanContext(); err != nil {
			return err
		}
	}

	// Put parts back if a veto, a hold or a reference to them turned up after they were extracted.
	for _, n := range extractedLeaves() {
		n.reason = p.keptByContext(n)
		n.extracted = n.reason == ""
	}
	m.extracted = extractedLeaves()
	if len(m.extracted) == 0 {
		return nil
	}

	if reason := m.placeBlock(); reason != "" {
		p.veto(mailreport.NoPlaceForLink, reason)
		m.extracted = nil
		m.texts = nil
		m.replaceablePart = nil
	}
	return nil
}

// appendLeaves appends the leaves under n that satisfy want, in order.
func appendLeaves(n *node, dst []*node, want func(*node) bool) []*node {
	if !n.container && want(n) {
		return append(dst, n)
	}
	for _, c := range n.children {
		dst = appendLeaves(c, dst, want)
	}
	return dst
}

// placeBlock chooses where the link block goes. If the message cannot be rewritten, it returns the reason.
func (m *Message) placeBlock() string {
	texts, writable := firstTexts(m.root)
	m.replaceablePart = m.extracted[0]
	if hasAncestor(m.replaceablePart, "multipart/alternative") {
		m.replaceablePart = nil // only some mail clients would show it there
	}
	if writable {
		m.texts = texts
	} else if m.replaceablePart == nil {
		return "no place for a link"
	}
	// With the block in the texts, no part is retained to carry it, so all extracted parts must be removable.
	if _, ok := m.partsToRemove(nil); writable && !ok {
		return "an alternative would be empty"
	}
	return ""
}

// partsToRemove returns the outermost parts to remove so that no extracted part is left and no container is empty. If
// retained is not nil, it is an extracted part whose position is kept for the link block. Parts can be removed only
// from a list; ok is false if one would have to be removed from anywhere else.
func (m *Message) partsToRemove(retained *node) (partsToRemove []*node, ok bool) {
	for _, n := range m.extracted {
		// Climb from n to the outermost part that has nothing left in it.
		for n != retained {
			parent := n.parent
			if parent == nil || !parent.isList() {
				return nil, false
			}
			if slices.ContainsFunc(parent.children, func(c *node) bool { return stays(c, retained) }) {
				// A container is reached once from each of its leaves, but must be listed only once.
				if !n.container || !slices.Contains(partsToRemove, n) {
					partsToRemove = append(partsToRemove, n)
				}
				break
			}
			n = parent
		}
	}
	return partsToRemove, true
}

// stays reports whether any leaf of n remains in the message, because it was not extracted or is the part retained.
func stays(n, retained *node) bool {
	if n.container {
		return slices.ContainsFunc(n.children, func(c *node) bool { return stays(c, retained) })
	}
	return !n.extracted || n == retained
}

// firstTexts returns the first text under n or, for a multipart/alternative, the first text of each alternative.
// writable is false if there is none, or if the block cannot be inserted into all of them.
func firstTexts(n *node) (texts []*node, writable bool) {
	if !n.container {
		if n.text == nil || n.attachment || n.extracted {
			return nil, false
		}
		return []*node{n}, n.text.writable
	}
	switch n.media {
	case "multipart/mixed", "multipart/related":
		for _, c := range n.children {
			if texts, writable := firstTexts(c); len(texts) > 0 {
				return texts, writable
			}
		}
	case "multipart/alternative":
		writable = true
		for _, c := range n.children {
			if slices.Contains(specialAlternatives, c.media) {
				continue
			}
			more, ok := firstTexts(c)
			texts = append(texts, more...)
			writable = writable && ok
		}
		return texts, writable && len(texts) > 0
	}
	return nil, false
}

// specialAlternatives are alternatives that only some clients use. They get no link block, since other readers see the
// plain text or HTML.
var specialAlternatives = []string{
	"text/calendar", "text/x-amp-html", "text/markdown", "text/x-markdown", "text/watch-html",
}

func hasAncestor(n *node, media string) bool {
	for up := n.parent; up != nil; up = up.parent {
		if up.media == media {
			return true
		}
	}
	return false
}
