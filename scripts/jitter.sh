#!/bin/sh
# jitter.sh FLAGS... runs the tests of PKG with random goroutine delays, once for each delay length in VALISE_JITTER.
set -eu
cd "$(dirname "$0")/.."
GO=${GO:-go}
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
$GO run ./internal/testutil/jitter/overlay "$dir" $(git ls-files '*.go' | grep -vE '_test\.go$|^(testnet|thunderbird|internal/testutil/jitter)/|/testdata/')
# Setting GOFLAGS also applies the overlay to the binaries that tests build.
export GOFLAGS="${GOFLAGS:-} -overlay=$dir/overlay.json"
# Skip tests that take measurements, are very large, have no concurrency, or build an older release.
skip='MaximumSize|TenThousand|Corpus|Memory|Overload|ExhaustDescriptors|FitOnSmallNode|DistantSites|RollingUpgrade'
result=0
for kind in ${VALISE_JITTER:-short medium long}; do
	echo "$kind pauses"
	VALISE_JITTER=$kind $GO test "$@" -tags long -count=1 -skip "$skip" ${PKG:-./cmd/valise ./dht ./mailgw ./node/... ./replication/... ./testnet/...} || result=1
done
exit $result
