// Package desktop tests the desktop app as a user meets it: installed from its package, on a Linux desktop and under Wine,
// with its pages in Chromium.
package desktop
