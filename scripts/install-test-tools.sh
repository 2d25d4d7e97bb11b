#!/bin/sh
# install-test-tools.sh TARGET [COMMAND...] installs the third-party programs that one target of the Makefile uses, or those of "all".
# They come from Debian, Go modules, npm and conda-forge. Without root on Debian, it only lists the missing packages.
#
# It then runs COMMAND. VALISE_* variables give the paths of the programs that are not Debian packages.
set -eu
PATH=$PATH:/usr/sbin:/sbin
dex=v0.0.0-20260303133905-11d2eeb52b42 axe=4.14.2 tus=4.3.1 typescript=7.1.2 biome=2.6.13 pebble=v2.10.3 seaweedfs=4.18
geckodriver=0.37.1
go=${GO:-go}
cache=$(dirname "$($go env GOCACHE)")

# The needs of each target.

packages= # the missing ones
tools=    # the names of the tool_ functions to call
need() { # PACKAGES PROGRAM-OR-FILE
	command -v "$2" >/dev/null 2>&1 || [ -e "$2" ] || packages="$packages $1"
}
need_tool() { tools="$tools $*"; }

need_namespaces() {
	need iproute2 ip
	need nftables nft
}
need_chromium() {
	need "chromium fonts-wqy-microhei" chromium # the font is for screenshots of East Asian pages
	need chromium-driver chromedriver
}
need_dovecot() {
	need dovecot-imapd /usr/lib/dovecot/imap
	need dovecot-pop3d /usr/lib/dovecot/pop3
	need dovecot-lmtpd /usr/lib/dovecot/lmtp
	need dovecot-submissiond /usr/lib/dovecot/submission
}
need_scanners() {
	need "c-icap libc-icap-mod-virus-scan libc-icap-mod-contentfiltering" c-icap
	need clamav-daemon clamd
}
need_converters() {
	need bubblewrap bwrap
	need poppler-utils pdftoppm
	need tesseract-ocr tesseract
	need libtiff-tools tiff2pdf
	need heif-thumbnailer heif-thumbnailer
	need ffmpeg ffmpeg
	need libreoffice-writer-nogui soffice
	need libreoffice-calc-nogui /usr/lib/libreoffice/program/libsclo.so
	need libreoffice-impress-nogui /usr/lib/libreoffice/share/registry/impress.xcd
	need python3-uno /usr/lib/python3/dist-packages/uno.py
}

needs_of_mail() {
	need_namespaces
	need_dovecot
	need postfix postfix
	need clamav-daemon clamd
	need opendkim opendkim
	need rspamd rspamd
	need swaks swaks
	need isync mbsync
	need openssl openssl
	need python3 python3
	need_tool cyrus
}
needs_of_page() {
	need_chromium
	need_dovecot
	need_scanners
	need_converters
	need firefox-esr firefox-esr
	need webkit2gtk-driver WebKitWebDriver
	need xvfb Xvfb
	need thunderbird thunderbird
	need curl curl
	need_tool axe geckodriver
}
needs_of_install() {
	need_namespaces
	need_chromium
	need_dovecot
	need postfix postfix
	need thunderbird thunderbird
	need systemd systemctl
	need systemd-container systemd-nspawn
	need debootstrap debootstrap
	need prometheus promtool
	need haproxy haproxy
	need caddy caddy
	need nginx-light nginx
	need dnsmasq-base dnsmasq
	need skopeo skopeo
	need lintian lintian
	need man-db man
	need curl curl
	need openssl openssl
	need_tool pebble debian
}
needs_of_login() {
	need_namespaces
	need_chromium
	need_dovecot
	need_scanners
	need_converters
	need qpdf qpdf
	need rspamd rspamd
	need haproxy haproxy
	need nginx-light nginx
	need curl curl
	need wget wget
	need openssl openssl
	need unzip unzip
	need_tool axe cyrus seaweedfs tus

	# Directories and identity providers
	need ejabberd ejabberdctl
	need slapd slapd
	need ldap-utils ldapadd
	need "samba samba-ad-provision samba-dsdb-modules samba-vfs-modules winbind" samba
	need acl setfacl
	need oathtool oathtool
	need_tool dex

	# The desktop app
	need xvfb Xvfb
	need xdotool xdotool
	need xclip xclip
	need xfce4-panel xfce4-panel
	need xdg-utils xdg-open
	need desktop-file-utils desktop-file-validate
	need dbus-daemon dbus-run-session
	need wixl wixl
	need msitools msiextract
	need osslsigncode osslsigncode
	need lintian lintian

	# Sync, the mount and WebDAV
	need systemd systemctl
	need rsync rsync
	need strace strace
	need exfat-fuse mount.exfat-fuse
	need exfatprogs mkfs.exfat
	need vim-tiny vim.tiny
	need litmus litmus
	need rclone rclone
	need davfs2 mount.davfs
	need cadaver cadaver
	need libglib2.0-bin gio
	need gvfs-backends /usr/libexec/gvfsd-dav
	need nextcloud-desktop-cmd nextcloudcmd
	need owncloud-client-cmd owncloudcmd
	need debootstrap debootstrap
	need_tool unstable
}

# Debian's packages.

# install_packages also prevents their services from starting, now or at boot. rspamd, for one, would download maps.
install_packages() (
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
		echo "please install: $*" >&2
		exit 1
	fi
	policy=/usr/sbin/policy-rc.d
	if [ ! -e $policy ]; then
		trap 'rm -f $policy' EXIT
		printf '#!/bin/sh\nexit 101\n' >$policy
		chmod +x $policy
	fi
	export DEBIAN_FRONTEND=noninteractive
	echo 'postfix postfix/main_mailer_type select No configuration' | debconf-set-selections
	apt-get update -q
	apt-get install -y -q --no-install-recommends "$@" || exit
	case "$*" in *ejabberd*) systemctl disable ejabberd.service epmd.service epmd.socket || true ;; esac
	case "$*" in *samba*) systemctl disable smbd.service nmbd.service samba-ad-dc.service winbind.service || true ;; esac
	for server in prometheus haproxy caddy slapd c-icap nginx rspamd dovecot opendkim; do
		case "$*" in *$server*) systemctl disable $server.service || true ;; esac
	done
)

# The other programs.

# once PATH COMMAND creates PATH atomically unless it exists. COMMAND runs in an empty directory and creates "result".
once() {
	[ ! -e "$1" ] || return 0
	work=$(mktemp -d "$1.XXXXXX")
	(cd "$work" && $2) || { rm -rf "$work"; exit 1; }
	mv "$work/result" "$1"
	rm -rf "$work"
}
build_dex() {
	export GOWORK=off GOFLAGS=-trimpath CGO_ENABLED=0
	$go mod init dex && $go get "github.com/dexidp/dex/cmd/dex@$dex" && $go build -o result github.com/dexidp/dex/cmd/dex
}
build_pebble() {
	export GOWORK=off GOFLAGS=-trimpath CGO_ENABLED=0
	from=github.com/letsencrypt/pebble/v2/cmd
	$go mod init pebble && $go get "$from/pebble@$pebble" "$from/pebble-challtestsrv@$pebble" && $go build -o result/ $from/pebble $from/pebble-challtestsrv
}
fetch_debian() {
	debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,curl,ca-certificates bookworm result >log 2>&1 || { tail log; false; }
}
fetch_unstable() {
	{
		debootstrap --variant=minbase sid result &&
			DEBIAN_FRONTEND=noninteractive chroot result apt-get install -y -q --no-install-recommends \
				nextcloud-desktop-cmd owncloud-client-cmd owncloud-client rclone litmus wine wine64 # owncloudcmd needs a plugin of the full client
	} >log 2>&1 || { tail log; false; }
}
fetch_cyrus() {
	apt-get update -q
	# shellcheck disable=SC2046 # a list of package names
	install_packages $(LC_ALL=C apt-cache depends cyrus-common cyrus-imapd | sed -n 's/^ *Depends: \(lib.*\)/\1/p') || return
	umask 022
	chown _apt . # apt downloads as this user
	apt-get download -q cyrus-common cyrus-imapd && dpkg -x cyrus-common_*.deb result && dpkg -x cyrus-imapd_*.deb result
}
require_node() {
	node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null ||
		{ echo "please install: Node.js 26 or later, with npm" >&2; exit 1; }
}
fetch_axe() {
	npm pack --silent "axe-core@$axe" && tar -xzf "axe-core-$axe.tgz" && mv package/axe.min.js result
}
fetch_tus() {
	npm install --silent --ignore-scripts --prefix result "tus-js-client@$tus"
}
fetch_typescript() {
	npm install --silent --ignore-scripts --prefix result "typescript@$typescript"
}
fetch_biome() {
	npm install --silent --ignore-scripts --prefix result "@biomejs/biome@$biome"
}
fetch_conda() { # PACKAGE PROGRAM
	command -v micromamba >/dev/null 2>&1 || { echo "please install: micromamba" >&2; return 1; }
	micromamba create -q -y -p "$PWD/env" -c conda-forge "$1" && mv "env/bin/$2" result
}

tool_dex() {
	export VALISE_DEX="$cache/valise-dex-$dex"
	once "$VALISE_DEX" build_dex
}
tool_pebble() {
	export VALISE_PEBBLE="$cache/valise-pebble-$pebble"
	once "$VALISE_PEBBLE" build_pebble
}
tool_debian() {
	export VALISE_DEBIAN="$cache/valise-debian-bookworm"
	once "$VALISE_DEBIAN" fetch_debian
}
tool_unstable() {
	export VALISE_UNSTABLE="$cache/valise-debian-unstable"
	once "$VALISE_UNSTABLE" fetch_unstable
}
# Debian's Cyrus conflicts with Dovecot, so it is only unpacked, in a place that the user "nobody" can read.
# internal/testutil/imaptest looks for it there.
tool_cyrus() {
	mkdir -p /opt
	once /opt/valise-test-cyrus fetch_cyrus
}
tool_axe() {
	require_node
	export VALISE_AXE="$cache/valise-axe-$axe.js"
	once "$VALISE_AXE" fetch_axe
}
tool_tus() {
	require_node
	export VALISE_TUS="$cache/valise-tus-$tus/node_modules/tus-js-client"
	once "$cache/valise-tus-$tus" fetch_tus
}
tool_typescript() {
	require_node
	export VALISE_TSC="$cache/valise-typescript-$typescript/node_modules/typescript/bin/tsc"
	once "$cache/valise-typescript-$typescript" fetch_typescript
}
tool_biome() {
	require_node
	export VALISE_BIOME="$cache/valise-biome-$biome/node_modules/@biomejs/biome/bin/biome"
	once "$cache/valise-biome-$biome" fetch_biome
}
tool_seaweedfs() {
	export VALISE_SEAWEEDFS="$cache/valise-seaweedfs-$seaweedfs"
	once "$VALISE_SEAWEEDFS" "fetch_conda seaweedfs=$seaweedfs weed"
}
tool_geckodriver() {
	export VALISE_GECKODRIVER="$cache/valise-geckodriver-$geckodriver"
	once "$VALISE_GECKODRIVER" "fetch_conda geckodriver=$geckodriver geckodriver"
}

case ${1:-} in
test-models | test-scale) ;;
lint-web) need_tool typescript biome ;;
test-faults) [ "$(id -u)" != 0 ] || need_namespaces ;; # other users skip the tests that need them
test-mail) needs_of_mail ;;
test-page | screenshots) needs_of_page ;;
test-install) needs_of_install ;;
test-login) needs_of_login ;;
all)
	need_tool typescript biome
	needs_of_mail
	needs_of_page
	needs_of_install
	needs_of_login
	;;
*)
	echo 'usage: install-test-tools.sh TARGET [COMMAND...], where TARGET is one such as "test-mail", or "all"' >&2
	exit 2
	;;
esac
shift

# shellcheck disable=SC2086 # a list of package names
[ -z "$packages" ] || install_packages $packages
for tool in $tools; do
	"tool_$tool"
done
[ $# = 0 ] || exec "$@"
