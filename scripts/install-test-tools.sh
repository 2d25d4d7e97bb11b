#!/bin/sh
# install-test-tools.sh [COMMAND...] installs the third-party programs that the tests use: Debian packages, Dex and
# Pebble from their Go modules, axe-core, tus-js-client, TypeScript and Biome from npm, SeaweedFS and geckodriver from
# conda-forge, and minimal root file systems of Debian stable and unstable.
# Without root on Debian, it only lists the missing packages.
#
# It then runs COMMAND. VALISE_* variables give the paths of the programs that are not Debian packages.
set -eu
PATH=$PATH:/usr/sbin:/sbin
dex=v0.0.0-20260303133905-11d2eeb52b42 axe=4.14.2 tus=4.3.1 typescript=7.1.2 biome=2.6.13 pebble=v2.10.3 seaweedfs=4.18
geckodriver=0.37.1
if ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; then
	echo "please install: Node.js 26 or later, with npm" >&2
	exit 1
fi
want=
need() { # PACKAGE PROGRAM
	command -v "$2" >/dev/null 2>&1 || want="$want $1"
}
need iproute2 ip
need nftables nft
need python3 python3
need chromium chromium
need chromium-driver chromedriver
need firefox-esr firefox-esr
need webkit2gtk-driver WebKitWebDriver
need xvfb Xvfb
need xdotool xdotool
need xclip xclip
need xfce4-panel xfce4-panel
need xdg-utils xdg-open
need desktop-file-utils desktop-file-validate
need wixl wixl
need msitools msiextract
need osslsigncode osslsigncode
need ejabberd ejabberdctl
need slapd slapd
need oathtool oathtool
need ldap-utils ldapadd
need "samba samba-ad-provision samba-dsdb-modules samba-vfs-modules winbind" samba
need "c-icap libc-icap-mod-virus-scan libc-icap-mod-contentfiltering" c-icap
need clamav-daemon clamd
need acl setfacl
need curl curl
need wget wget
need nginx-light nginx
need openssl openssl
need unzip unzip
need systemd systemctl
need systemd-container systemd-nspawn
need debootstrap debootstrap
need prometheus promtool
need haproxy haproxy
need caddy caddy
need skopeo skopeo
need lintian lintian
need dnsmasq-base dnsmasq
need man-db man
need thunderbird thunderbird
need rsync rsync
need strace strace
need exfat-fuse mount.exfat-fuse
need exfatprogs mkfs.exfat
need vim-tiny vim.tiny
need litmus litmus
need rclone rclone
need davfs2 mount.davfs
need cadaver cadaver
need dbus-daemon dbus-run-session
need libglib2.0-bin gio
need gvfs-backends /usr/libexec/gvfsd-dav
need nextcloud-desktop-cmd nextcloudcmd
need owncloud-client-cmd owncloudcmd
need bubblewrap bwrap
need poppler-utils pdftoppm
need tesseract-ocr tesseract
need qpdf qpdf
need libtiff-tools tiff2pdf
need heif-thumbnailer heif-thumbnailer
need ffmpeg ffmpeg
need libreoffice-writer-nogui soffice
[ -e /usr/lib/libreoffice/program/libsclo.so ] || want="$want libreoffice-calc-nogui"
[ -e /usr/lib/libreoffice/share/registry/impress.xcd ] || want="$want libreoffice-impress-nogui"
/usr/bin/python3 -c 'import uno' 2>/dev/null || want="$want python3-uno"

# install installs packages and prevents their services from starting, now or at boot.
install() (
	policy=/usr/sbin/policy-rc.d
	if [ ! -e $policy ]; then
		trap 'rm -f $policy' EXIT
		printf '#!/bin/sh\nexit 101\n' >$policy
		chmod +x $policy
	fi
	export DEBIAN_FRONTEND=noninteractive
	apt-get update -q
	apt-get install -y -q --no-install-recommends "$@" fonts-wqy-microhei # for screenshots of East Asian pages
	case "$*" in *ejabberd*) systemctl disable ejabberd.service epmd.service epmd.socket || true ;; esac
	for server in prometheus haproxy caddy slapd c-icap; do case "$*" in *$server*) systemctl disable $server.service || true ;; esac; done
	case "$*" in *samba*) systemctl disable smbd.service nmbd.service samba-ad-dc.service winbind.service || true ;; esac
	case "$*" in *nginx*) systemctl disable nginx.service || true ;; esac
)
if [ -n "$want" ]; then
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
		echo "please install:$want" >&2
		exit 1
	fi
	# shellcheck disable=SC2086 # a list of package names
	install $want
fi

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
go=${GO:-go}
cache=$(dirname "$($go env GOCACHE)")
export VALISE_DEX="$cache/valise-dex-$dex" VALISE_AXE="$cache/valise-axe-$axe.js"
once "$VALISE_DEX" build_dex
export VALISE_PEBBLE="$cache/valise-pebble-$pebble"
once "$VALISE_PEBBLE" build_pebble
export VALISE_DEBIAN="$cache/valise-debian-bookworm"
once "$VALISE_DEBIAN" fetch_debian
export VALISE_UNSTABLE="$cache/valise-debian-unstable"
once "$VALISE_UNSTABLE" fetch_unstable
once "$VALISE_AXE" fetch_axe
once "$cache/valise-tus-$tus" fetch_tus
export VALISE_TUS="$cache/valise-tus-$tus/node_modules/tus-js-client"
once "$cache/valise-typescript-$typescript" fetch_typescript
export VALISE_TSC="$cache/valise-typescript-$typescript/node_modules/typescript/bin/tsc"
once "$cache/valise-biome-$biome" fetch_biome
export VALISE_BIOME="$cache/valise-biome-$biome/node_modules/@biomejs/biome/bin/biome"
export VALISE_SEAWEEDFS="$cache/valise-seaweedfs-$seaweedfs"
once "$VALISE_SEAWEEDFS" "fetch_conda seaweedfs=$seaweedfs weed"
export VALISE_GECKODRIVER="$cache/valise-geckodriver-$geckodriver"
once "$VALISE_GECKODRIVER" "fetch_conda geckodriver=$geckodriver geckodriver"
[ $# = 0 ] || exec "$@"
