#!/bin/sh
# cross.sh ARCH FILE builds a static Linux binary for amd64, arm64 or arm.
set -eu
arch=$1 out=$2 GO=${GO:-go} modfile=go.mod
if [ "$arch" = arm ]; then
	# Two modules assume a 64-bit int. Patch copies of them, because a replace in go.mod would break "go install".
	# The directory has a fixed name so that the build cache can be reused.
	work=$PWD/bin/arm-modules modfile=bin/arm-modules/go.mod
	rm -rf "$work"
	mkdir -p "$work"
	trap 'rm -rf "$work"' EXIT
	cp go.mod go.sum "$work"
	patch_module() { # MODULE FILE SED-SCRIPT
		$GO mod download "$1"
		cp -R "$($GO list -m -f '{{.Dir}}' "$1")" "$work/${1##*/}"
		chmod -R u+w "$work"
		sed -i "$3" "$work/${1##*/}/$2"
		$GO mod edit -modfile $modfile -replace "$1=./bin/arm-modules/${1##*/}"
	}
	patch_module github.com/d--j/go-milter modifier.go 's/index > math.MaxUint32/int64(index) > math.MaxUint32/'
	patch_module github.com/hanwen/go-fuse/v2 splice/pair_linux.go 's/var \(s[nm]\) int64/var \1 int/'
fi
CGO_ENABLED=0 GOOS=linux GOARCH=$arch $GO build -trimpath -modfile $modfile -ldflags='-s -w' -o "$out" ./cmd/valise
