#!/bin/sh
# release.sh builds the packages and clients of the current commit into bin/release. Run it through "make release".
set -eu
umask 022
cd "$(dirname "$0")/.."
if [ -n "$(git status --porcelain)" ]; then
	echo "a release is built from a commit: commit or remove the changes that 'git status' lists" >&2
	exit 1
fi
GO=${GO:-go} out=bin/release
# A binary would otherwise depend on the clone's tags.
export GOFLAGS="${GOFLAGS:-} -buildvcs=false"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf $out
mkdir -p $out
$GO build -o "$work/native" ./cmd/valise
version=$("$work/native" version | cut -d' ' -f2)

for platform in $PLATFORMS; do
	os=${platform%/*} arch=${platform#*/}
	name=valise_${version}_${os}_$arch
	program=$work/$name/valise$(GOOS=$os $GO env GOEXE)
	echo "building $name"
	if [ "$os" = linux ]; then
		sh scripts/cross.sh "$arch" "$program"
	else
		GOOS=$os GOARCH=$arch $GO build -ldflags='-s -w' -o "$program" ./cmd/valise
	fi
	$GO run ./internal/testutil/thirdparty licences "$program" >"$work/$name/THIRD-PARTY-LICENCES"
	$GO run ./internal/testutil/thirdparty sbom "$program" >"$out/$name.cdx.json"
	cp LICENSE "$work/$name"
	tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner=0 --group=0 --mode=u=rwX,go=rX \
		-C "$work" -cf "$out/$name.tar" "$name"
	gzip -n "$out/$name.tar"
	case $platform in
	linux/amd64 | linux/arm64) PROGRAM=$program NATIVE=$work/native VERSION=$version sh packaging/build.sh "$arch" $out ;;
	esac
	case $platform in
	linux/amd64 | linux/arm64 | windows/amd64) VERSION=${version%%-*} sh packaging/desktop/build.sh "$platform" $out ;;
	esac
done
(cd $out && export LC_ALL=C && sha256sum valise[_-]* >SHA256SUMS && cat SHA256SUMS)
