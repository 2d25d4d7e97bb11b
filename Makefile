# "make build" and "make test" need only Go. CONTRIBUTING.md describes the other targets.
GO ?= go
export GO

# Released binaries are built without cgo, so that is also what is tested. It makes compiling and linking faster, too.
# Only the race detector needs cgo, and with it a C compiler.
export CGO_ENABLED := 0
GO_TEST_RACE := CGO_ENABLED=1 $(GO) test -race

# Released binaries have no debug information either. Stack traces and profiles do not need it; for a debugger, use
# "go build". The standard library keeps it, so that "go tool" need not compile that a second time.
NO_DEBUG_INFO := -gcflags=all=-dwarf=false -gcflags=std= -ldflags=-w
# The compiler and the linker, but not the tests, collect garbage less often while they use less than the limit.
TOOL_ENV ?= env GOGC=400 GOMEMLIMIT=1GiB
# GOFLAGS also reaches the builds that tests start, which therefore share the build cache. With -trimpath, so do all
# checkouts, and a binary does not depend on its directory. Your own flags take precedence.
ifeq ($(MAKELEVEL),0)
export GOFLAGS := -trimpath $(NO_DEBUG_INFO) '-toolexec=$(TOOL_ENV)' $(shell $(GO) env GOFLAGS)
endif

.PHONY: build cross packages release clients desktop addon page reference screenshots demo clean
.PHONY: test test-cluster test-all test-long test-external test-mail test-login test-page race race-core release-check
.PHONY: precompile-releases precompile-windows race-clusters test-install test-go-install check lint lint-web jitter bench fuzz soak chaos simulate models

# Building

build: ## bin/valise
	$(GO) build -o bin/valise ./cmd/valise

ARCHS ?= amd64 arm64 arm
cross: ## bin/linux-ARCH/valise for each of ARCHS
	for arch in $(ARCHS); do sh scripts/cross.sh $$arch bin/linux-$$arch/valise || exit; done

packages: ARCHS = amd64 arm64
packages: build cross ## a .deb and a container image archive for each of ARCHS, in bin; needs dpkg-deb
	for arch in $(ARCHS); do sh packaging/build.sh $$arch bin || exit; done

PLATFORMS ?= linux/amd64 linux/arm64 linux/arm darwin/arm64 windows/amd64
release: ## the packages and clients of this commit, with checksums, SBOMs and licences, in bin/release
	PLATFORMS='$(PLATFORMS)' sh scripts/release.sh

clients: ## the client for macOS and Windows, which has only the commands for users
	GOOS=darwin GOARCH=arm64 $(GO) build -o bin/macos/valise ./cmd/valise
	GOOS=windows GOARCH=amd64 $(GO) build -o bin/windows/valise.exe ./cmd/valise

DESKTOPS := linux/amd64 windows/amd64
desktop: ## the desktop app's Debian package and Windows installer, in bin; needs dpkg-deb and wixl
	mkdir -p bin
	for platform in $(DESKTOPS); do sh packaging/desktop/build.sh $$platform bin || exit; done

addon: ## the Thunderbird add-on, bin/valise.xpi
	mkdir -p bin
	$(GO) run ./thunderbird bin/valise.xpi

page: ## generate openapi.json and its TypeScript types, and bundle the scripts and styles; commit the result
	$(GO) test -vet=off ./node/web/userapi -run '^TestOpenAPI$$' -update
	$(GO) run ./node/web/internal/tsgen node/web/userapi/openapi.json node/web/script/openapi.ts
	$(GO) generate ./node/web/driveapp ./node/web/filesserver

reference: ## the command, configuration and metrics references in docs/reference
	$(GO) test ./cmd/valise -run TestReferenceIsCurrent -update

screenshots: ## the README's screenshots in docs/images, from Chromium
	VALISE_PICTURES=$(CURDIR)/docs/images $(WITH_TOOLS) $(GO) test -vet=off -count=1 -tags external \
		-run '^TestScreenshots' $(SUITES)/browser

demo: build ## start three nodes at two sites and send a message through them; Ctrl-C stops it
	./bin/valise demo

clean:
	rm -rf bin

# Tests. Files without a build tag belong to "make test" and "make test-cluster", the others to the target named after their tag.

PKG ?= ./...
SUITES := ./testnet/internal/tests
# Cluster tests mostly wait for other nodes, so more of them run at once than there are cores. "make lint" runs vet.
TESTFLAGS := -vet=off -shuffle=on -timeout 20m -parallel 8
TIER := $(GO) run ./internal/testutil/tiers
# Installs the third-party programs that are missing, and runs its arguments with their paths in the environment.
WITH_TOOLS := sh scripts/install-test-tools.sh
RETRY := -retry
EXTERNAL := $(WITH_TOOLS) $(TIER) $(RETRY) external

# The packages whose tests start whole nodes, or many replicas.
CLUSTER_PKG := /(integration|testnet|testnet/internal/tests/.*|cmd/valise|configgen|sitecmd|replication|replication/replicas)$$
CLUSTER_PKG := /node(/(web/console|directory|federation|health|mail))?$$|$(CLUSTER_PKG)
# One of their tests for each main job: mail, permissions, the drive, sync, backup, and the command line.
END_TO_END := TestSendAndDownloadEndToEnd|TestRevocationInterruptsDownloads|TestConcurrentUploadsAreIndependentAndDurable
END_TO_END := $(END_TO_END)|TestSyncKeepsIdentityAndMetadata|TestRestoreModel|TestDemoInstructionsWork
END_TO_END_PKG := $(addprefix $(SUITES)/,mail permissions drive sync) ./node/backup/integration ./cmd/valise
# Unit tests that try every case of a fault, or that simulate for a long time.
EXHAUSTIVE := TestCrashAtAnyBucketStepLosesNothing|TestErrorAtAnyBucketStepLosesNothing|TestSealReusingMatchesSeal
EXHAUSTIVE := $(EXHAUSTIVE)|TestEveryStepCanBeInterrupted|TestRefinedTableIsStable|TestSimulation
EXHAUSTIVE := $(EXHAUSTIVE)|TestSavedHistories|TestRewriteWithLargeParts

test: ## unit tests, and one end-to-end test of each main job; PKG=./node runs all untagged tests of some packages
ifeq ($(PKG),./...)
	$(GO) test $(TESTFLAGS) -run '^($(END_TO_END))$$' $(END_TO_END_PKG) & \
	$(GO) test $(TESTFLAGS) -p 4 -skip '^($(EXHAUSTIVE))$$' $$($(GO) list ./... | grep -vE '$(CLUSTER_PKG)'); \
	status=$$?; wait $$! && exit $$status
else
	$(GO) test $(TESTFLAGS) -p 4 $(PKG)
endif

test-cluster: ## the untagged tests that "make test" leaves out; needs only Go
	$(GO) test $(TESTFLAGS) -timeout 40m -p 3 -skip '^($(END_TO_END))$$' $$($(GO) list ./... | grep -E '$(CLUSTER_PKG)')
	$(GO) test $(TESTFLAGS) -run '^($(EXHAUSTIVE))$$' \
		$$(grep -rlE --include='*_test.go' --exclude-dir=bin '^func ($(EXHAUSTIVE))\(' . | sed 's|/[^/]*$$||' | sort -u)

test-all: ## all tiers of tests; needs root on Debian
	$(MAKE) test
	$(MAKE) test-cluster
	$(MAKE) test-long
	$(MAKE) test-external
	$(MAKE) race-core

# This test fails if the cluster loses its leader, so it gets a higher priority than the tests that run beside it.
DISTANT_SITES := ^TestDistantSites$$
test-long: precompile-releases ## failures, repair, backup, chaos, upgrades, overload and, as root, network namespaces
	if [ "$$(id -u)" = 0 ]; then $(WITH_TOOLS); fi
	nice -n $$(($$(id -u) ? 0 : -10)) $(GO) test $(TESTFLAGS) -tags long -run '$(DISTANT_SITES)' $(SUITES)/stress & \
	nice -n 5 $(TIER) long ./... -- $(TESTFLAGS) -p 2 -skip '$(DISTANT_SITES)'; \
	status=$$?; wait $$! && exit $$status

test-external: ## all tests with third-party programs; as root, installs those that are missing
	$(MAKE) test-mail
	$(MAKE) test-login
	$(MAKE) lint-web
	$(MAKE) test-page
	$(MAKE) test-install

test-install: ## the Debian package, certificates, and a deployment on three machines
	$(EXTERNAL) $(SUITES)/install -- $(TESTFLAGS)

test-mail: ## Postfix, Dovecot, Cyrus, OpenDKIM, rspamd, clamd and Python's MIME parser
	sh scripts/install-mail-servers.sh
	$(TIER) $(RETRY) external ./mailgw/... $(SUITES)/mail $(SUITES)/mailservers -- $(TESTFLAGS)

OTHER_EXTERNAL = $$($(GO) list -tags external ./... | grep -vE '/mailgw|/tests/(mail|mailservers|browser|install)$$')
test-login: precompile-windows ## Dex, ejabberd, upload and WebDAV clients, document converters, the mount and the desktop app
	sh scripts/install-mail-servers.sh
	$(EXTERNAL) $(OTHER_EXTERNAL) -- $(TESTFLAGS) -p 2 -parallel 2

test-page: ## all pages in Chromium, the essential flows in Firefox and WebKit, and the add-on in Thunderbird
	sh scripts/install-mail-servers.sh
	$(EXTERNAL) $(SUITES)/browser -- $(TESTFLAGS) -parallel 3 -timeout 30m

# The race detector makes tests five times slower. It skips packages that start no goroutine, and tests that only
# compute, that measure memory, or that move hundreds of megabytes.
SEQUENTIAL := chunking|codec|delta|console|desktop|dsn|filebatch|filerecords|httpdigest|i18n|ignore|layers|placeholder|placement
SEQUENTIAL := $(SEQUENTIAL)|progress|reconcile|redact|status|tiers|voters|zipstream
RACE_PKG := ./authz ./cmd/valise/internal/... ./cmd/valise-desktop/... ./dht ./internal/... ./mailgw ./mailgw/internal/... ./node/... ./replication/...
RACE_SKIP := Memory|Overload|ManySeeds|MaximumSize|^TestRestoreModel|^TestSavedRestoreHistories$$|^TestSharingModel$$|TenThousand|WebDAV/several_pages
RACE_SKIP := ^TestChunk|FewChunks$$|^TestSealReusing|ReadsBack$$|ManifestTrees$$|^TestTornTail|^TestCrashAtAnyStepKeeps|$(RACE_SKIP)
RACE_SKIP := ^TestDiskErrorAtEveryWriteStep$$|^TestClientResumesAfterAnyNodeIsKilled$$|^TestIndexLagIsBounded$$|$(RACE_SKIP)
RACE_SKIP := ^TestPairsOfConcurrentOperations$$|$(RACE_SKIP)
# These tests need a count that is quick enough not to be cached, and renewals that finish before the leases expire.
RACE_SKIP := ^TestSiteLossCountsTheReplicasThatExist$$|^TestThousandsOfLocksCostFewLedgerChanges$$|$(RACE_SKIP)
# The simulator orders its goroutines by simulated time, which the race detector does not count as synchronisation.
RACE_SKIP := ^TestSimulat|^TestSavedHistories$$|$(RACE_SKIP)
RACE := $(GO_TEST_RACE) $(TESTFLAGS) -timeout 45m -parallel 4 -skip '$(RACE_SKIP)'
race: race-clusters ## the race detector, on all packages that start goroutines
	$(RACE) -tags long $$($(GO) list $(RACE_PKG) | grep -vE '/($(SEQUENTIAL))$$')

# These packages share the most state between goroutines. Those whose tests start many nodes are left to "make race".
RACE_CORE_PKG := ./dht ./internal/base/... ./internal/client/... ./internal/netio/... ./node/audit/auditchain ./node/web/filesserver ./node/storage/blockstore
RACE_CORE_PKG += ./node/cluster ./node/mail/outbox ./node/storage/... ./replication/...
race-core: race-clusters ## the race detector, on clusters and on the ledger, the store, replication, jobs and clients
	$(RACE) -p 2 $$($(GO) list $(RACE_CORE_PKG) | grep -vE '/($(SEQUENTIAL))$$')

# "-p 1" would also limit the compiler to one core, so the first command fills the build cache.
race-clusters: # whole clusters with concurrent users and faults
	CGO_ENABLED=1 $(GO) list -export -race ./testnet/internal/clustertest >/dev/null
	VALISE_CHAOS_USERS=2 $(GO_TEST_RACE) -tags long $(TESTFLAGS) -p 1 -run '^(TestChaos|TestSendAndDownloadEndToEnd)$$' \
		$(SUITES)/chaos $(SUITES)/mail
	VALISE_SCALE=6000 $(GO_TEST_RACE) -tags long $(TESTFLAGS) -run '^TestSyncConvergesUnderRandomFaults$$' $(SUITES)/sync

# The releases that tests run: the previous one, and one that is refused.
RELEASES := a680b83df 65eb3bff3
precompile-releases: # fills the build cache, so that the upgrade tests do not time out
	for release in $(RELEASES); do \
		(cd "$$(sh scripts/released.sh $$release)" && $(GO) list -buildvcs=false -export ./cmd/valise >/dev/null) || exit; \
	done

precompile-windows: # likewise for the Windows test
	GOOS=windows $(GO) list -export ./cmd/valise ./cmd/valise-desktop >/dev/null

# Static checks

check: ## lint and test: run this before each commit
	$(MAKE) lint
	$(MAKE) test

lint: ## gofmt, vet, staticcheck, and a tidy go.mod
	@bad=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$bad" || { echo "run gofmt on:"; echo "$$bad"; exit 1; }
	$(GO) vet -tags long,external,release ./...
	$(GO) vet -tags testhooks ./cmd/valise/internal/sitecmd
	GOOS=darwin $(GO) vet ./internal/client/localfs ./internal/base/syslimits
	GOOS=windows $(GO) vet ./internal/client/localfs ./internal/client/connection ./internal/base/syslimits ./cmd/valise-desktop/...
	for os in darwin windows; do GOOS=$$os $(GO) list -deps ./cmd/valise >/dev/null || exit; done
	GOOS=wasip1 GOARCH=wasm $(GO) vet ./thunderbird/chunker
	$(GO) tool staticcheck -tags long,external,release ./...
	staticcheck=$$($(GO) tool -n staticcheck) && GOOS=windows $$staticcheck -tags external ./cmd/valise-desktop/... ./internal/client/connection
	$(GO) mod tidy -diff

WEB_ASSETS := node/web/driveapp/assets/* node/web/filesserver/assets/* node/web/userapi/openapi.json node/web/script/openapi.ts
lint-web: ## Biome, the scripts' types, and the committed bundles; as root, installs the programs that are missing
	$(WITH_TOOLS) sh -c '"$$VALISE_BIOME" lint --error-on-warnings'
	for project in node/web/driveapp thunderbird node/web/session node/web/filesserver cmd/valise-desktop/internal/page; do \
		$(WITH_TOOLS) sh -c '"$$VALISE_TSC" -p "$$0"' $$project || exit; \
	done
	@before=$$(cksum $(WEB_ASSETS)); $(MAKE) -s page && test "$$before" = "$$(cksum $(WEB_ASSETS))" || \
		{ echo "generated files were out of date: commit the new ones"; exit 1; }

# Longer runs, which CI does not include

# The check takes hours, so a part that fails does not stop the others.
RELEASE_PARTS ?= race test-mail test-login lint-web test-page test-install fuzz release test-go-install
release-check: ## the full race run, external tests without retries, fuzzers, all builds and packages, and "go install"
	@failed=; for part in $(RELEASE_PARTS); do \
		echo "=== make $$part ($$(date +%T))"; \
		$(MAKE) $$part RETRY= FUZZTIME=1000x || failed="$$failed $$part"; \
	done; \
	test -z "$$failed" || { echo "to repeat the parts that failed: make release-check RELEASE_PARTS='$${failed# }'"; exit 1; }

test-go-install:
	$(GO) test $(TESTFLAGS) -tags external,release -run '^TestGoInstall$$' $(SUITES)/install

COUNT ?= 5
jitter: ## tests with random goroutine delays, which expose flaky tests; PKG=./node selects packages
	PKG="$(filter-out ./...,$(PKG))" sh scripts/jitter.sh $(TESTFLAGS)

bench: ## medians of COUNT runs, with their spread; PKG and BENCH select benchmarks, and RELEASE adds a commit to compare with
	GOFLAGS="$$GOFLAGS -tags=long,external" COUNT=$(COUNT) PKG="$(PKG)" sh scripts/bench.sh

fuzz: ## every fuzzer, for FUZZTIME each
	FUZZTIME=$${FUZZTIME:-60s} sh scripts/fuzz.sh

CHAOS ?= 30m
chaos: ## the tests with random faults, each for CHAOS; SEED repeats a run
	VALISE_CHAOS=$(CHAOS) VALISE_CHAOS_SEED=$(SEED) $(GO_TEST_RACE) -tags long -count=1 -timeout 0 -p 1 -v \
		-run '^(TestChaos|TestSharedFolderUnderNodeFailures|TestPowerCutAtAnyDiskOperation|TestDistantSites)$$' \
		$(SUITES)/chaos $(SUITES)/stress
	VALISE_CHAOS=$(CHAOS) VALISE_CHAOS_SEED=$(SEED) $(GO) test -tags long -count=1 -timeout 0 -p 1 -v \
		-run '^(TestOfficeNetworkChaos|TestSavesSurviveMovesAndRestrictions)$$' $(SUITES)/branches $(SUITES)/sync

OPERATIONS ?= 1000000
simulate: ## the sync engine in a simulation, for OPERATIONS; SEED repeats a run
	GOGC=400 $(GO) test -vet=off -count=1 -timeout 0 -run '^TestSimulation$$' ./internal/client/foldersync \
		-operations $(OPERATIONS) -seed $(or $(SEED),0)

MODELS ?= 1h
models: ## the sharing and restore models with fresh seeds, for MODELS; a history that fails is saved
	VALISE_CHAOS=$(MODELS) $(GO) test -vet=off -count=1 -timeout 0 -run 'ModelWithFreshSeeds$$' ./node/backup/integration

soak: chaos simulate models ## chaos, the simulation, the models, COUNT rounds of the other long tests, and a million operations in synced folders
	$(GO_TEST_RACE) -tags long -count=$(COUNT) -timeout 0 -p 1 \
		-run '^(TestOpensGoldenArchives|TestRollingUpgrade|TestKilledProcesses|TestOverload|TestOutboxSurvivesKilledProcess)' \
		$(SUITES)/upgrade $(SUITES)/stress $(SUITES)/mail
	for seed in $$(seq 101 150); do \
		VALISE_SCALE=20000 VALISE_CHAOS_SEED=$$seed $(GO) test -tags long -count=1 -timeout 0 \
			-run '^TestSyncConvergesUnderRandomFaults$$' $(SUITES)/sync || exit; \
	done
	for seed in $$(seq 11 20); do \
		VALISE_SCALE=12000 VALISE_CHAOS_SEED=$$seed $(GO) test -tags external -count=1 -timeout 0 \
			-run '^TestMountConvergesUnderRandomFaults$$' $(SUITES)/sync || exit; \
	done
