#!/bin/sh
# Installs the mail software that the tests use. Without root on Debian, it only lists the missing packages.
set -eu
PATH=$PATH:/usr/sbin:/sbin
want=
need() { # PACKAGE PROGRAM
	for file in $(command -v "$2" || true) "/usr/lib/dovecot/$2" "/usr/libexec/dovecot/$2"; do
		[ ! -x "$file" ] || return 0
	done
	want="$want $1"
}
need postfix postfix
need dovecot-imapd imap
need dovecot-pop3d pop3
need dovecot-lmtpd lmtp
need dovecot-submissiond submission
need clamav-daemon clamd
need python3 python3
need swaks swaks
need opendkim opendkim
need isync mbsync
need rspamd rspamd

# Debian's Cyrus conflicts with Dovecot, so it is only unpacked, in a place that the user "nobody" can read.
# internal/testutil/imaptest looks for it there.
cyrus=/opt/valise-test-cyrus
[ -n "$want" ] || [ ! -e $cyrus ] || exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
	[ -z "$want" ] || echo "please install:$want" >&2
	[ -e $cyrus ] || echo "please unpack cyrus-common and cyrus-imapd in $cyrus, and install their libraries" >&2
	exit 1
fi
export DEBIAN_FRONTEND=noninteractive
# Without a configuration, the package does not start a system-wide Postfix.
echo 'postfix postfix/main_mailer_type select No configuration' | debconf-set-selections
apt-get update -q
[ -e $cyrus ] || want="$want $(LC_ALL=C apt-cache depends cyrus-common cyrus-imapd | sed -n 's/^ *Depends: \(lib.*\)/\1/p')"
# shellcheck disable=SC2086 # a list of package names
apt-get install -y -q --no-install-recommends $want
# The tests start their own rspamd. The one that a new package starts would download maps from the internet.
case $want in *rspamd*)
	invoke-rc.d rspamd stop
	update-rc.d rspamd disable
	;;
esac

[ ! -e $cyrus ] || exit 0
umask 022
mkdir -p /opt
work=$(mktemp -d $cyrus.XXXXXX)
trap 'rm -rf "$work"' EXIT
chown _apt "$work" # apt downloads as this user
(cd "$work" && apt-get download -q cyrus-common cyrus-imapd)
for package in "$work"/*.deb; do
	dpkg -x "$package" "$work/result"
done
mv "$work/result" $cyrus
