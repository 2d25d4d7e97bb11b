#!/bin/sh
# Runs the benchmarks COUNT times and prints, for each figure, the median and the spread (minimum to maximum).
# With RELEASE=COMMIT, runs alternate between this source and that release, for the benchmarks that start the binary.
# BENCH=headline, which is then the default, selects the main benchmarks.
set -eu
BENCH=${BENCH:-${RELEASE:+headline}}
[ "$BENCH" != headline ] || BENCH='^Benchmark(Speed(Headline|Mail5MiB(TwoCopies)?|SmallFiles.*|SeparateUploads)|'\
'Sync(Latency|LimitedLink|CSV)|Mount|BranchLink|Filter)$'
GO=${GO:-go} COUNT=${COUNT:-5} PKG=${PKG:-./...} BENCH=${BENCH:-.} BENCHTIME=${BENCHTIME:-1s}
export CI=true # fail, instead of skipping, if a program used for comparison is not installed
out=$(mktemp)
trap 'rm -f "$out"' EXIT
run() { (cd "$p" && $GO test -run '^$' -bench "$BENCH" -benchtime "$BENCHTIME" -count "$1" -timeout 0 .) || echo FAIL; }
for p in $($GO list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' $PKG); do
	sed -n 's/^func \(Benchmark[^(]*\).*/\1/p' "$p"/*_test.go | grep -Eq "${BENCH%%/*}" || continue
	echo "benchmarking ${p##*/} ($COUNT runs)" >&2
	if [ -z "${RELEASE:-}" ]; then
		run "$COUNT"
	else
		for _ in $(seq "$COUNT"); do
			run 1
			VALISE_TEST_RELEASE=$RELEASE run 1 | sed "s/^Benchmark[^[:space:]]*/&@$RELEASE/"
		done
	fi | tee -a "$out" >&2
done
awk '
/^pkg: / { sub(/.*valise\/?/, "", $2); pkg = $2 }
/^Benchmark/ {
	for (i = 3; i < NF; i += 2) {
		k = pkg " " $1 "\t" $(i + 1)
		if (!(k in n)) order[++keys] = k
		v[k, ++n[k]] = $i
	}
}
function num(x) { return x >= 1000 ? sprintf("%.0f", x) : sprintf("%.4g", x) }
END {
	printf "%-72s %-14s %12s   %s\n", "benchmark", "unit", "median", "spread"
	for (j = 1; j <= keys; j++) {
		k = order[j]; c = n[k]
		for (a = 1; a <= c; a++) for (b = a + 1; b <= c; b++) if (v[k, b] + 0 < v[k, a] + 0) { t = v[k, a]; v[k, a] = v[k, b]; v[k, b] = t }
		m = c % 2 ? v[k, (c + 1) / 2] : (v[k, c / 2] + v[k, c / 2 + 1]) / 2
		split(k, f, "\t")
		printf "%-72s %-14s %12s   %s - %s\n", f[1], f[2], num(m + 0), num(v[k, 1] + 0), num(v[k, c] + 0)
	}
}' "$out"
if grep -q '^FAIL' "$out"; then
	echo "some benchmarks failed, so their rows are missing" >&2
	exit 1
fi
