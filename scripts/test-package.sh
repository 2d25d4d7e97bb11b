#!/bin/sh
# test-package.sh FLAGS... builds the Debian package, installs and purges it, and follows the demo of the installed binary.
# It needs root. The installation changes only an overlay of this system, and starts no service.
set -eu
cd "$(dirname "$0")/.."
arch=$(dpkg --print-architecture)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

sh scripts/cross.sh "$arch" "$work/built"
PROGRAM=$work/built NATIVE=$work/built sh packaging/build.sh "$arch" "$work"

mkdir "$work/overlay"
unshare --mount --net sh -eus "$work" <<'END'
work=$1
mount -t tmpfs none "$work/overlay"
cd "$work/overlay"
mkdir changes scratch root
mount -t overlay -o lowerdir=/,upperdir=changes,workdir=scratch none root
mount --rbind /dev root/dev
mount -t tmpfs none root/run
cp "$work"/valise_*.deb root/run/valise.deb
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
rm -rf root/var/lib/valise # this machine may be a node

chroot root dpkg --install /run/valise.deb
chroot root sh -exc '
	test "$(stat -c %U:%a /var/lib/valise)" = valise:700
	test -e /etc/systemd/system/multi-user.target.wants/valise.service
	grep -q "^ExecStart=/usr/bin/valise " /lib/systemd/system/valise.service
	runuser -u valise valise version'
cp root/usr/bin/valise "$work/installed"
chroot root dpkg --purge valise
test ! -e root/usr/bin/valise
test ! -e root/var/lib/valise
END

VALISE_TEST_BINARY=$work/installed ${GO:-go} test "$@" -run '^TestDemoInstructionsWork$' ./cmd/valise
