# "make build" and "make test" need only Go. CONTRIBUTING.md describes the other targets.
GO ?= go
export GO

# Released binaries are built without cgo, so that is also what is tested. It makes compiling and linking faster, too.
# Only the race detector needs cgo, and with it a C compiler.
export CGO_ENABLED := 0
WITH_CGO := CGO_ENABLED=1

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
.PHONY: test test-cluster test-package test-all test-models test-long test-faults test-scale race race-core race-clusters
.PHONY: test-external test-mail test-login test-page test-install test-go-install precompile-releases precompile-windows
.PHONY: check lint lint-web release-check jitter bench fuzz soak chaos simulate models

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
	$(GO) test -vet=off ./cmd/valise -run TestReferenceIsCurrent -update

screenshots: ## the README's screenshots in docs/images, from Chromium
	VALISE_PICTURES=$(CURDIR)/docs/images $(WITH_TOOLS) $(GO) test -vet=off -count=1 -tags external \
		-run '^TestScreenshots' $(SUITES)/browser

demo: build ## start three nodes at two sites and send a message through them; Ctrl-C stops it
	./bin/valise demo

clean:
	rm -rf bin

# Tests. Build tags and marks such as "//test:exhaustive" decide which target runs a test. CONTRIBUTING.md describes them.

PKG ?= ./...
SUITES := ./testnet/internal/tests
# Cluster tests mostly wait for other nodes, so more of them run at once than there are cores. "make lint" runs vet.
TESTFLAGS := -vet=off -shuffle=on -timeout 20m -parallel 8
TIER := $(GO) run ./internal/testutil/tiers
# Installs the third-party programs of the current target, and runs its arguments with their paths in the environment.
WITH_TOOLS = sh scripts/install-test-tools.sh $@
RETRY := -retry
EXTERNAL = $(WITH_TOOLS) $(TIER) $(RETRY) -tag external -only external
LONG = $(WITH_TOOLS) $(TIER) -tag long -only long -except model

# The packages whose tests start whole nodes, or many replicas.
CLUSTER_PATTERN := /(integration|testnet|testnet/internal/tests/.*|cmd/valise|configgen|sitecmd|replication|replication/replicas)$$
CLUSTER_PATTERN := /node(/(web/console|directory|federation|health|mail))?$$|$(CLUSTER_PATTERN)
CLUSTER_PKG = $$($(GO) list ./... | grep -E '$(CLUSTER_PATTERN)')
UNIT_PKG = $$($(GO) list ./... | grep -vE '$(CLUSTER_PATTERN)')

test: ## unit tests, and one end-to-end test of each main job; PKG=./node runs all untagged tests of some packages
ifeq ($(PKG),./...)
	@$(TIER) -only endtoend ./... -- $(TESTFLAGS) & \
	$(TIER) -except exhaustive,alone $(UNIT_PKG) -- $(TESTFLAGS) -p 4; \
	status=$$?; wait $$! && exit $$status
else
	$(GO) test $(TESTFLAGS) -p 4 $(PKG)
endif

test-cluster: ## the untagged tests that "make test" leaves out; needs only Go
	$(TIER) -except endtoend,exhaustive,alone $(CLUSTER_PKG) -- $(TESTFLAGS) -timeout 40m -p 3
	$(TIER) -only exhaustive -except alone ./... -- $(TESTFLAGS)
	$(TIER) -only alone ./... -- $(TESTFLAGS)

test-package: ## installs the Debian package into an overlay of this system, and follows its demo; needs root
	sh scripts/test-package.sh $(TESTFLAGS)

test-all: ## all tiers of tests; needs root on Debian
	$(MAKE) test
	$(MAKE) test-cluster
	$(MAKE) test-package
	$(MAKE) test-long
	$(MAKE) test-external
	$(MAKE) race-core
	$(MAKE) race-clusters

test-long: ## all tests with the tag "long"
	$(MAKE) test-faults
	$(MAKE) test-scale
	$(MAKE) test-models

test-faults: precompile-releases ## clusters under failures, chaos, upgrades, overload and, as root, in network namespaces
	$(LONG) ./testnet/... -- $(TESTFLAGS) -p 2

test-scale: ## the long tests of single packages
	$(LONG) $$($(GO) list -tags long ./... | grep -v /testnet) -- $(TESTFLAGS) -p 2

test-models: ## all pairs of concurrent operations, and all saved histories of sharing and restores
	VALISE_SAMPLE= $(TIER) -tag long -only model ./node/... -- $(TESTFLAGS)

test-external: ## all tests with third-party programs; as root, installs those that are missing
	$(MAKE) test-mail
	$(MAKE) test-login
	$(MAKE) test-page
	$(MAKE) test-install

test-install: precompile-releases ## the Debian package, certificates, and a deployment on three machines
	$(EXTERNAL) $(SUITES)/install -- $(TESTFLAGS)

test-mail: ## Postfix, Dovecot, Cyrus, OpenDKIM, rspamd, clamd and Python's MIME parser
	$(EXTERNAL) ./mailgw/... $(SUITES)/mail $(SUITES)/mailservers -- $(TESTFLAGS)

OTHER_EXTERNAL = $$($(GO) list -tags external ./... | grep -vE '/mailgw|/tests/(mail|mailservers|browser|install)$$')
test-login: precompile-windows ## Dex, ejabberd, upload and WebDAV clients, document converters, the mount and the desktop app
	$(EXTERNAL) $(OTHER_EXTERNAL) -- $(TESTFLAGS) -p 2 -parallel 2

test-page: ## all pages in Chromium, the essential flows in Firefox and WebKit, and the add-on in Thunderbird
	$(EXTERNAL) $(SUITES)/browser -- $(TESTFLAGS) -parallel 3 -timeout 30m

# The race detector makes tests five times slower, so it skips the packages that start no goroutine.
SEQUENTIAL := chunking|codec|delta|console|desktop|dsn|filebatch|filerecords|httpdigest|i18n|ignore|layers|placeholder|placement
SEQUENTIAL := $(SEQUENTIAL)|progress|reconcile|redact|status|tiers|voters|zipstream
concurrent = $$($(GO) list $(1) | grep -vE '/($(SEQUENTIAL))$$')
RACE := $(WITH_CGO) $(TIER) -except norace
RACEFLAGS := -race $(TESTFLAGS) -timeout 45m -parallel 4

RACE_PKG := ./authz ./cmd/valise/internal/... ./cmd/valise-desktop/... ./dht ./internal/... ./mailgw ./mailgw/internal/... ./node/... ./replication/...
race: race-core race-clusters ## the race detector, on all packages that start goroutines
	$(RACE) -tag long $(call concurrent,$(RACE_PKG)) -- $(RACEFLAGS)

# These packages share the most state between goroutines.
RACE_CORE_PKG := ./dht ./internal/base/... ./internal/client/... ./internal/netio/... ./node/audit/auditchain ./node/web/filesserver
RACE_CORE_PKG += ./node/cluster ./node/mail/outbox ./node/storage/... ./replication/...
race-core: ## the race detector, on the end-to-end tests, and on the ledger, the store, replication, jobs and clients
	$(RACE) -only endtoend $(SUITES)/... -- $(RACEFLAGS) -p 2
	$(RACE) -except exhaustive,alone $(call concurrent,$(RACE_CORE_PKG)) -- $(RACEFLAGS) -p 3

race-clusters: ## the race detector, on whole clusters with concurrent users and faults
	VALISE_CHAOS_USERS=2 VALISE_SCALE=6000 $(RACE) -tag long -only race $(SUITES)/... -- $(RACEFLAGS) -p 1

# The releases that tests run: the previous one, and one that is refused.
RELEASES := a680b83df 65eb3bff3
precompile-releases: # fills the build cache, so that the upgrade tests do not time out
	for release in $(RELEASES); do \
		(cd "$$(sh scripts/released.sh $$release)" && $(GO) list -buildvcs=false -export ./cmd/valise >/dev/null) || exit; \
	done

precompile-windows: # likewise for the Windows test
	GOOS=windows $(GO) list -export ./cmd/valise ./cmd/valise-desktop >/dev/null

# Static checks

check: ## the static checks and "make test": run this before each commit
	$(MAKE) lint
	$(MAKE) lint-web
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
RELEASE_PARTS ?= lint lint-web test test-cluster test-package test-long race test-mail test-login test-page test-install fuzz release test-go-install
release-check: ## all checks and tests without retries, the full race run, fuzzers, all builds and packages, and "go install"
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

ENDLESS := -vet=off -timeout 0 -p 1
CHAOS ?= 30m
chaos: ## the tests with random faults, each for CHAOS; SEED repeats a run
	VALISE_CHAOS=$(CHAOS) VALISE_CHAOS_SEED=$(SEED) $(RACE) -tag long -only chaos $(SUITES)/... -- -race $(ENDLESS) -count=1 -v
	VALISE_CHAOS=$(CHAOS) VALISE_CHAOS_SEED=$(SEED) $(TIER) -tag long -only chaos,norace $(SUITES)/... -- $(ENDLESS) -count=1 -v

OPERATIONS ?= 1000000
simulate: ## the sync engine in a simulation, for OPERATIONS; SEED repeats a run
	GOGC=400 $(GO) test -vet=off -count=1 -timeout 0 -run '^TestSimulation$$' ./internal/client/foldersync \
		-operations $(OPERATIONS) -seed $(or $(SEED),0)

MODELS ?= 1h
models: ## the sharing and restore models with fresh seeds, for MODELS; a history that fails is saved
	VALISE_CHAOS=$(MODELS) $(GO) test -vet=off -count=1 -timeout 0 -run 'ModelWithFreshSeeds$$' ./node/backup/integration

soak: chaos simulate models ## chaos, the simulation, the models, COUNT rounds of the other long tests, and a million operations in synced folders
	$(RACE) -tag long -only soak $(SUITES)/... -- -race $(ENDLESS) -count=$(COUNT)
	for seed in $$(seq 101 150); do \
		VALISE_SCALE=20000 VALISE_CHAOS_SEED=$$seed $(GO) test -tags long -count=1 -timeout 0 \
			-run '^TestSyncConvergesUnderRandomFaults$$' $(SUITES)/sync || exit; \
	done
	for seed in $$(seq 11 20); do \
		VALISE_SCALE=12000 VALISE_CHAOS_SEED=$$seed $(GO) test -tags external -count=1 -timeout 0 \
			-run '^TestMountConvergesUnderRandomFaults$$' $(SUITES)/sync || exit; \
	done
