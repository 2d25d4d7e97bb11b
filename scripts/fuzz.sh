#!/bin/sh
# Runs every fuzzer for FUZZTIME. A failing input is saved in the package's testdata/fuzz directory, and fails the tests
# until the bug is fixed.
#
# Minimisation is limited to ten attempts. The coverage of a protocol session varies between runs, so minimising one
# would otherwise use up all of FUZZTIME.
set -eu
GO=${GO:-go} FUZZTIME=${FUZZTIME:-60s}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
status=0
for package in $($GO list ./...); do
	dir=.${package#github.com/valise-mail/valise}
	fuzzers=$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' "$dir"/*_test.go 2>/dev/null) || true
	[ -n "$fuzzers" ] || continue
	$GO test -vet=off -c -fuzz . -o "$work/fuzz.test" "$package" # once for all fuzzers of the package
	for fuzzer in $fuzzers; do
		echo "$dir $fuzzer"
		(cd "$dir" && "$work/fuzz.test" -test.run '^$' -test.fuzz "^$fuzzer\$" -test.fuzztime "$FUZZTIME" \
			-test.fuzzminimizetime 10x -test.fuzzcachedir "$($GO env GOCACHE)/fuzz/$package") || status=1
	done
done
exit $status
