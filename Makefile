# SPDX-License-Identifier: Apache-2.0

GO ?= go
export CGO_ENABLED = 0
# For tests too, or all that we import would be compiled twice. The target vet makes the checks that go test would repeat.
export GOFLAGS := -trimpath -vet=off $(filter-out -trimpath -vet=off,$(shell $(GO) env GOFLAGS 2>/dev/null))
BIN = bin/tandem

.PHONY: build hooked install demo picture reference examples help test test-all test-data test-share shares test-waiting test-computing data-waiting data-computing quick check vet lint audit unit unit-plain unit-concurrent race arm64 e2e
.PHONY: trial evidence bench licences packages release reproducible provider provider-install provider-check tools

# What the program says of its source. A source without git has no commit or date.
VERSION ?= $(shell sed -n 's/^var version = "\(.*\)"/\1/p' internal/cli/version.go)
COMMIT ?= $(shell git rev-parse HEAD 2>/dev/null)
DATE ?= $(shell TZ=UTC git log -1 --format=%cd --date=format-local:%Y-%m-%dT%H:%M:%SZ 2>/dev/null)
LDFLAGS = -X tandem/internal/cli.version=$(VERSION) -X tandem/internal/cli.commit=$(COMMIT) -X tandem/internal/cli.date=$(DATE)

build: ## the tandem binary
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/tandem

HOOKED = bin/hooked/tandem
export TANDEM_HOOKED = $(CURDIR)/$(HOOKED)
hooked: build ## the same with the hooks for tests, in bin/hooked
	$(GO) build -trimpath -tags testhooks -ldflags '$(LDFLAGS)' -o $(HOOKED) ./cmd/tandem

# As root after "make", this needs no Go: it builds only what is older than its source.
PREFIX ?= /usr/local
install: ## program, manual pages, completions and units, below PREFIX; DESTDIR goes before it
	@test -x $(BIN) && test -z "$$(find . -name '.?*' -prune -o -path ./bin -prune -o -path './dist*' -prune -o \
		-name '*.md' ! -path './docs/*' -o -name '*_test.go' -o -type f -newer $(BIN) -print -quit)" || $(MAKE) build
	@DESTDIR='$(DESTDIR)' PREFIX='$(PREFIX)' packaging/install.sh $(BIN)

demo: build ## boot a fault-tolerant pair, kill the primary, lose nothing
	$(BIN) demo $(DEMO)

picture: build ## docs/start/demo.svg: the demo's output, as it came
	$(BIN) demo $(DEMO) | $(GO) run ./internal/cli/demo/picture '$$ tandem demo' >$(BIN).svg && mv $(BIN).svg docs/start/demo.svg

reference: ## rewrite the tables of the manual and the API's OpenAPI document, which are made from the code
	TANDEM_UPDATE=1 $(GO) test -count=1 -run '^TestReference' $(addprefix ./internal/cluster/,api condition vmspec node/records node/metrics)

examples: tools hooked ## rewrite the output of the manual's examples from a real cluster, and take the dashboard's pictures; as root
	TANDEM_UPDATE=1 TANDEM_TIER=long TANDEM=$(CURDIR)/$(BIN) $(GO) test -count=1 -timeout 30m -tags e2e -run '^TestManual$$' ./test/e2e/admin

LIST = sed -n 's/^\([a-z0-9-]*\):.* \#\# /\1\t/p' $(1) | awk -F '\t' '{ printf "%-20s %s\n", $$1, $$2 }'
help: ## list the targets
	@$(call LIST,Makefile)

# A trial can also be named like a target, as in "make sim".
TRIALS := $(shell sed -n 's/^\([a-z0-9-]*\):.* \#\# .*/\1/p' test/trials.mk)
trial: ## run the long trial or measurement T=name; without T, list them
	@$(if $(T),$(MAKE) --no-print-directory -f test/trials.mk $(T),$(call LIST,test/trials.mk))
ifeq ($(firstword $(MAKEFILE_LIST)),Makefile)
.PHONY: $(TRIALS) bench-ft netbench
$(TRIALS):
	@$(MAKE) --no-print-directory trial T=$@
bench-ft netbench:
	@$(MAKE) --no-print-directory bench BENCH='--set $(if $(filter netbench,$@),network $(NETBENCH),paper $(FT))'
endif

evidence: tools hooked ## all long trials, for several hours, and their table in bin/evidence; it resumes, and ONLY=regexp picks some
	$(GO) run ./test/evidence -only '$(value ONLY)'

# gotestsum prints a line for each package, and keeps the results for the list of skipped tests.
GOTESTSUM = $(HOME)/.cache/tandem/tools/gotestsum-v1.13.0/gotestsum
$(GOTESTSUM):
	GOBIN=$(dir $@) $(GO) install gotest.tools/gotestsum@v1.13.0
# Installing Debian's package of promtool would start a Prometheus server.
PROMTOOL = $(HOME)/.cache/tandem/tools/prometheus/promtool
export PATH := $(PATH):$(dir $(PROMTOOL))
$(PROMTOOL): | tools
	mkdir -p $(dir $@) && cd $(dir $@) && { apt-get download -qq promtool 2>/dev/null || apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }; } && \
		dpkg-deb --fsys-tarfile *.deb | tar -x --strip-components 3 ./usr/bin/promtool && rm *.deb
RESULTS = bin/results
GOTEST = $(GOTESTSUM) --hide-summary skipped --jsonfile $(RESULTS)/$@.json
# NOT_DONE notes a check that can't be made here.
NOT_DONE = mkdir -p $(RESULTS) && echo "NOT DONE: $(1)" | tee -a $(RESULTS)/not-done
# RETRIES lists and counts what lab.Retry has logged.
RETRIES = grep -so 'RETRY: [^\]*' $(RESULTS)/e2e.json | awk '{ print } END { print "Retries: " NR }'

# Tests that wait for clocks and other processes leave much CPU time, which the others use at a low priority.
test: export TANDEM_TIER = short
test-all test-data test-share: export TANDEM_TIER = long
SHORT = $(filter short,$(or $(TANDEM_TIER),short))
test: ## vet, the tests of all packages and the shorter end-to-end tests; it ends with a list of what was skipped or retried
test-all: ## the same with lint, the race detector, emulated ARM64, more seeds and the longer end-to-end tests
test test-all: tools build $(GOTESTSUM)
	@rm -rf $(RESULTS); $(MAKE) --no-print-directory -j2 test-waiting test-computing; status=$$?; \
		$(GOTESTSUM) --format none --hide-summary failed,errors --raw-command -- sh -c 'cat $(RESULTS)/*.json' | grep -v '^$$'; \
		cat $(RESULTS)/not-done 2>/dev/null; $(RETRIES); exit $$status

# These long tests guard what was acknowledged, and the messages that say when it is in danger.
DATA_TESTS = ^Test(PowerCut|InterruptedChanges|ReplicatedLive|ReplicatedCopies|Notifications|ChecksAndMutes|Matrix|OneCommand)$$$$
test-data: tools build $(GOTESTSUM) ## the race detector, the daemons' largest simulations, and the long tests of power cuts, interrupted changes and notifications
	$(MAKE) --no-print-directory -j2 data-waiting data-computing
	@$(RETRIES)

data-waiting:
	MAKEFLAGS= $(MAKE) race
	MAKEFLAGS= $(MAKE) e2e E2E_PACKAGES=./test/e2e/cluster E2E_TESTS='$(DATA_TESTS)' DEBIAN_NETWORK=

data-computing:
	nice $(GOTEST) -- -timeout 60m -run '$(DATA_TESTS)' ./test/emergency ./test/truth ./test/twoservers

# The other long tests take turns, by the day of the last commit in UTC. So a commit always gets the same share.
SHARES = test/shares.sh '$(subst $$$$,$$,$(DATA_TESTS))'
SHARE ?= $(shell echo $$(($$(git log -1 --format=%ct) / 86400 % $$($(SHARES) | wc -l) + 1)))
shares: ## list the shares of the long tests, and say whose turn it is
	@$(SHARES) && echo "It is the turn of share $(SHARE)."

test-share: CHOSEN = $(or $(shell $(SHARES) | grep '^$(SHARE) '),$(error there is no share $(SHARE): make shares lists them))
test-share: tools shares ## the share of the long tests whose turn it is, or the one with the number SHARE
	$(MAKE) e2e E2E_PACKAGES=$(word 2,$(CHOSEN)) E2E_TESTS='^($(word 3,$(CHOSEN)))$$$$' $(if $(filter %/admin,$(CHOSEN)),,DEBIAN_NETWORK=)
	@$(RETRIES)

# The compiler is a sixth faster with less garbage collection. The end-to-end tests keep the default.
build vet lint race unit-concurrent unit-plain data-computing arm64 provider-check: export GOGC = 400

test-waiting:
	MAKEFLAGS= $(MAKE) $(if $(SHORT),unit-concurrent,race) e2e

# Building and running the linter and the check of the licences takes longer than any package's tests, and says nothing about the machine.
SOURCE_CHECKS = $(if $(or $(TANDEM_CI),$(if $(SHORT),,long)),lint licences)
test-computing:
	MAKEFLAGS= nice $(MAKE) vet unit-plain $(if $(SHORT),,arm64) provider-check $(SOURCE_CHECKS)
	@$(if $(SOURCE_CHECKS),true,$(call NOT_DONE,make lint and make licences. Both are part of .ci/run and of make test-all))
	@$(if $(SHORT),$(call NOT_DONE,make race and make arm64. The first is part of make test-data and both are part of make test-all))

quick: build ## a first verdict: vet, one real failover, and the tests of what has changed since BASE, of its importers and of the simulations
	$(GOFMT)
	$(GO) vet ./...
	$(BIN) demo --before 1s --after 1s $(DEMO)
	$(GO) run ./test/quick -base '$(BASE)'

check: vet lint ## what "make vet" does, and golangci-lint on what is new

# The host's packages that have files for particular architectures.
NATIVE = ./internal/host/codemem ./internal/host/confine ./internal/host/heir ./internal/host/mmu
GOFMT = @wrong=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$wrong" || { echo "run gofmt on:" $$wrong; exit 1; }
vet: ## formatting, vet, a host without a translator, known vulnerabilities
	$(GOFMT)
	@$(SHARES) >/dev/null
	$(GO) vet ./... && $(GO) vet -tags e2e,testhooks ./test/e2e/... ./cmd/tandem
	GOARCH=riscv64 $(GO) build -gcflags='all=-N -l -dwarf=false' ./internal/machine/... $(NATIVE)
	@if curl -fsSo /dev/null --max-time 10 $(VULNDB)/index/db.json 2>/dev/null; then $(MAKE) audit; \
		else $(call NOT_DONE,make audit. $(VULNDB) is out of reach and so nobody looked for known vulnerabilities); fi

# Older code is left as it is until somebody changes it.
GOLANGCI = github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
GOLANGCI_SUM = v2.16.0	h1:Er6YTUyprObczJMwYGBKo1VGQQL8SkVxeDUWCXrGnl8=
LINTER ?= $(HOME)/.cache/tandem/tools/golangci-lint
LINT_SINCE ?= df7a360
# Git must follow the files that have moved since then, also those that have changed much. The patch has untracked files too.
LINT = { git diff -M20% -l0 --relative $(LINT_SINCE); git ls-files -o --exclude-standard '*.go' | xargs -rn1 git diff --no-index /dev/null; true; } \
	>$(CURDIR)/bin/lint.patch && $(1) $(LINTER) run --new-from-patch $(CURDIR)/bin/lint.patch
lint: ## golangci-lint on what is new since LINT_SINCE, tests too
	@git cat-file -e '$(LINT_SINCE)^{commit}' 2>/dev/null || git fetch -q --unshallow || \
		{ echo "make lint needs the commit $(LINT_SINCE) to know what is new: use a clone with the whole history"; exit 1; }
	{ $(GO) version -m $(LINTER) 2>/dev/null | grep -qF '$(GOLANGCI_SUM)' || GOBIN=$(dir $(LINTER)) $(GO) install $(GOLANGCI); } && \
		mkdir -p bin && $(LINT) ./... && (cd provider && $(LINT) .) && $(call LINT,GOARCH=arm64) ./internal/machine/jit/... ./internal/machine/riscv/jit/... $(NATIVE)

GOVULNCHECK = golang.org/x/vuln/cmd/govulncheck@v1.11.0
VULNDB ?= https://vuln.go.dev
audit:
	$(GO) run $(GOVULNCHECK) -db $(VULNDB) ./...

# The packages whose own code starts goroutines.
CONCURRENT = $(shell grep -rlE --include='*.go' --exclude='*_test.go' --exclude-dir=provider --exclude-dir=lab '^\s*go [a-zA-Z]|\.Go.func|AfterFunc' . | sed 's|/[^/]*$$||' | sort -u)

PACKAGES = $(patsubst tandem%,.%,$(shell $(GO) list ./...))

# These tests of the CONCURRENT packages only compute, which takes many times as long under the race detector.
SEQUENTIAL = Test(Documents|Examples|EverySettingReachesTheReplica|SmallDisk)\b
SEQUENTIAL_IN = $(shell grep -lE '^func $(SEQUENTIAL)' $(wildcard $(CONCURRENT:=/*_test.go)) | sed 's|/[^/]*$$||' | sort -u)

unit: race unit-plain arm64 ## tests of packages

unit-plain: $(GOTESTSUM)
	$(GOTEST) -- -timeout 60m $(filter-out $(CONCURRENT) ./internal/cluster/web,$(PACKAGES))
	$(GOTEST) --jsonfile $(RESULTS)/sequential.json -- -timeout 60m -run '$(SEQUENTIAL)' $(SEQUENTIAL_IN)

# Only the race detector needs cgo. As root, the daemons that the tests of cli start take the nice value -10.
# The other tests get nearly as much, or their etcd would starve; with all of it, TestPrioritize would prove nothing.
HIGH_PRIORITY = $(if $(filter 0,$(shell id -u)),nice -n -9)
CONCURRENT_TESTS = -skip '$(SEQUENTIAL)' -timeout 20m -parallel $(PARALLEL) $(CONCURRENT) ./internal/cluster/web
race: $(GOTESTSUM) $(PROMTOOL) ## tests of the packages that start goroutines, under the race detector, and of the dashboard
	CGO_ENABLED=1 $(HIGH_PRIORITY) $(GOTEST) -- -race $(CONCURRENT_TESTS)

unit-concurrent: $(GOTESTSUM) $(PROMTOOL)
	$(HIGH_PRIORITY) $(GOTEST) -- $(CONCURRENT_TESTS)

# What differs on an arm64 host, emulated; and logs go from amd64 to arm64 and back.
# The empty -vet turns the checks of go test on again, because the target vet does not see the files for arm64.
ARM64 = GOARCH=arm64 $(GO) test -vet= -timeout 60m -exec qemu-aarch64
arm64:
	$(ARM64) ./internal/machine/jit/native
	$(ARM64) -skip 'TestViews/NewAnonymous|TestAnonymousName|TestRelease' ./internal/host/codemem # this QEMU can't map such memory twice, and ignores MADV_REMOVE
	TANDEM_TIER=short $(ARM64) -run 'Lockstep[^D]|Translated' ./internal/machine ./internal/machine/riscv/oracle
	for guest in riscv64 amd64; do \
		rm -rf bin/logs && mkdir -p bin/logs; \
		for run in "$(GO) test" "$(ARM64)" "$(GO) test"; do \
			env TANDEM_TEST_GUEST=$$guest TANDEM_LOGS=$(CURDIR)/bin/logs $$run -count=1 -run TestAcrossHosts ./internal/machine || exit 1; \
		done; \
	done

# Tests of clusters often wait, so three of them share two CPUs. The packages take turns, or that limit would multiply.
PARALLEL ?= $(shell n=$$(nproc); echo $$((n < 11 ? (3 * n + 1) / 2 : 16)))
E2E_PACKAGES = ./test/e2e/...
DEBIAN_NETWORK = $(if $(SHORT),,bin/debian-network.tar)
e2e: hooked $(GOTESTSUM) $(DEBIAN_NETWORK) ## the whole system on this machine: a real kernel, a real socket, a real kill; PARALLEL tests at a time
	TANDEM=$(CURDIR)/$(BIN) TANDEM_DEBIAN_NETWORK=$(abspath $(DEBIAN_NETWORK)) \
		$(GOTEST) --format testname -- -tags e2e -timeout 60m -p 1 -parallel $(PARALLEL) -run '$(E2E_TESTS)' $(E2E_PACKAGES)

# mmdebstrap passes a descriptor to a shell that knows only those below 10, so it fails if it inherits a few.
MMDEBSTRAP = mmdebstrap 3<&- 4<&- 5<&- 6<&- 7<&- 8<&- 9<&-
# A Debian with systemd, and all the programs for which docs/run/network.md has a recipe.
MIRROR = $(or $(TANDEM_MIRROR),$(shell apt-get indextargets --format '$$(REPO_URI)' 'Label: Debian' 2>/dev/null | head -n 1))
bin/debian-network.tar: | tools
	$(MMDEBSTRAP) --variant=minbase --include=systemd-sysv,dbus,udev,iproute2,ifupdown,bridge-utils,netplan.io,network-manager,nftables,iptables \
		trixie $@.part.tar $(MIRROR) && mv $@.part.tar $@

# Three rounds are too few for benchstat's usual confidence, so it shows every difference, and at least the range of three rounds.
BENCHSTAT = $(GO) run golang.org/x/perf/cmd/benchstat@v0.0.0-20260929162123-406019bb8b68 -row /row -col /engine -confidence 0.75 -alpha 1
# TABULATE keeps a command's results in bin/TARGET.txt and prints their tables, also if it fails halfway.
TABULATE = { $(1); echo $$? >bin/$@.status; } | tee -i bin/$@.txt; $(BENCHSTAT) bin/$@.txt && exit $$(cat bin/$@.status)
bench: TOOLS = gcc libc6-dev gcc-riscv64-linux-gnu libc6-dev-riscv64-cross qemu-system-misc qemu-system-x86 mtools iperf3 iputils-ping iproute2 busybox-static openssh-client
bench: tools build ## benchmarks; flags in BENCH, such as "--set servers", "--set paper" or "--set network"
	$(call TABULATE,$(GO) run ./test/bench --tandem $(CURDIR)/$(BIN) $(BENCH))

export GO_LICENSES = $(HOME)/.cache/tandem/tools/go-licenses-v2.0.1/go-licenses
$(GO_LICENSES):
	GOBIN=$(dir $@) $(GO) install github.com/google/go-licenses/v2@v2.0.1
CYCLONEDX = $(HOME)/.cache/tandem/tools/cyclonedx-gomod-v1.10.0/cyclonedx-gomod
$(CYCLONEDX):
	GOBIN=$(dir $@) $(GO) install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
SBOM = $(CYCLONEDX) bin -json -std -noserial -notimestamp -version v$(VERSION)
PERMISSIVE = Apache-2.0,BSD-2-Clause,BSD-3-Clause,ISC,MIT
NOTICES = packaging/licences.sh cmd/tandem $(PERMISSIVE)
PROVIDER_NOTICES = packaging/licences.sh provider $(PERMISSIVE),MPL-2.0
licences: $(GO_LICENSES) ## refuse a dependency whose licence the packages can't have
	$(NOTICES) >/dev/null && $(PROVIDER_NOTICES) >/dev/null

# A program like this needs no C library, so a package is for any distribution.
NFPM = github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
ARCHES ?= amd64 arm64 riscv64
DIST ?= dist
# A version in development sorts before its release, and after those of earlier commits.
PACKAGE_VERSION ?= $(subst -dev,~git$(shell echo $(DATE) | tr -cd 0-9).$(shell echo $(COMMIT) | cut -c-12),$(VERSION))
# OpenTofu and Terraform look for the provider in this directory, below a directory of plugins.
PROVIDER_DIR = tandem.internal/tandem/tandem/$(firstword $(subst -, ,$(VERSION)))
packages: build $(GO_LICENSES) $(CYCLONEDX) ## tandem and tandem-automation as .deb and .rpm, for each of ARCHES, in DIST: the same source gives the same bytes
	rm -rf $(DIST) && mkdir -p $(DIST)/man $(DIST)/completion && cp -r ansible $(DIST) && cp LICENSE $(DIST)/ansible
	for a in $(ARCHES); do \
		export GOARCH=$$a; plugin=$(abspath $(DIST))/$$a/plugins/$(PROVIDER_DIR)/linux_$$a; \
		$(GO) build -trimpath -buildvcs=false -ldflags '-s -w -buildid= $(LDFLAGS)' -o $(DIST)/$$a/tandem ./cmd/tandem || exit 1; \
		$(GO) -C provider build -trimpath -buildvcs=false -ldflags '-s -w -buildid=' -o $$plugin/$(notdir $(PROVIDER)) . || exit 1; \
		$(NOTICES) >$(DIST)/$$a/NOTICES && $(SBOM) $(DIST)/$$a/tandem >$(DIST)/$$a/sbom.cdx.json || exit 1; \
		$(PROVIDER_NOTICES) >$$plugin/NOTICES && $(SBOM) $$plugin/$(notdir $(PROVIDER)) >$$plugin/sbom.cdx.json && cp LICENSE $$plugin || exit 1; \
	done
	chmod -R u=rwX,go=rX $(DIST) && find $(DIST)/ansible $(DIST)/*/plugins -exec touch -d $(DATE) {} +
	$(BIN) man $(DIST)/man && gzip -n9 $(DIST)/man/*.1
	for s in bash:tandem.bash zsh:_tandem fish:tandem.fish; do \
		$(BIN) completion $${s%%:*} >$(DIST)/completion/$${s#*:} || exit 1; \
	done
	printf 'tandem (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md in the package tandem.\n\n -- %s  %s\n' '$(PACKAGE_VERSION)' \
		"$$(sed -n 's/^maintainer: //p' packaging/nfpm.yaml)" "$$(date -uRd $(DATE))" | gzip -n9 >$(DIST)/changelog.gz
	GOBIN=$(CURDIR)/bin $(GO) install $(NFPM)
	for a in $(ARCHES); do for config in nfpm.yaml nfpm-automation.yaml; do \
		sed 's|@ARCH@|'$$a'|g; s|@VERSION@|$(PACKAGE_VERSION)|; s|@DIST@|$(DIST)|' packaging/$$config >$(DIST)/$$a/$$config; \
		for kind in deb rpm; do \
			env SOURCE_DATE_EPOCH=$$(date -d $(DATE) +%s) bin/nfpm package --config $(DIST)/$$a/$$config --packager $$kind --target $(DIST) || exit 1; \
		done; \
	done; done
	cd $(DIST) && sha256sum */tandem *.deb *.rpm >SHA256SUMS

ARCHIVE = tar --sort=name --owner=0 --group=0 --numeric-owner --use-compress-program='gzip -n9' -cf
release: ## all files of a release, with their checksums, in DIST/release; with TAG, that must be the version's
	@test -z '$(TAG)' || test '$(TAG)' = 'v$(VERSION)' || { echo "the tag is $(TAG), but internal/cli/version.go says $(VERSION)"; exit 1; }
	$(MAKE) packages
	mkdir $(DIST)/release && ln $(DIST)/*.deb $(DIST)/*.rpm $(DIST)/release
	$(ARCHIVE) $(DIST)/release/tandem-ansible_$(PACKAGE_VERSION).tar.gz -C $(DIST) ansible
	for a in $(ARCHES); do \
		$(ARCHIVE) $(DIST)/release/$(notdir $(PROVIDER))_$(PACKAGE_VERSION)_linux_$$a.tar.gz -C $(DIST)/$$a plugins || exit 1; \
	done
	cd $(DIST)/release && sha256sum * >SHA256SUMS

reproducible: ## build the packages twice, in two folders and with no cache in common, and compare
	rm -rf $(DIST)-again && mkdir -p $(DIST)-again/source && git archive HEAD | tar -x -C $(DIST)-again/source
	$(MAKE) packages
	$(MAKE) -C $(DIST)-again/source packages GOCACHE=$(CURDIR)/$(DIST)-again/cache \
		VERSION=$(VERSION) COMMIT=$(COMMIT) DATE=$(DATE) PACKAGE_VERSION=$(PACKAGE_VERSION)
	diff $(DIST)/SHA256SUMS $(DIST)-again/source/$(DIST)/SHA256SUMS
	rm -rf $(DIST)-again

# The provider is a module of its own. OpenTofu and Terraform find it below PLUGINS.
PROVIDER = bin/terraform-provider-tandem
PLUGINS ?= $(HOME)/.terraform.d
provider: ## the provider for OpenTofu and Terraform
	$(GO) -C provider build -o ../$(PROVIDER) .

provider-install: provider ## install the provider for this user
	install -D $(PROVIDER) -t '$(PLUGINS)/plugins/$(PROVIDER_DIR)/$(shell $(GO) env GOOS)_$(shell $(GO) env GOARCH)'

provider-check:
	cd provider && $(GO) vet . && $(GO) test .

# Debian packages that the tests use beside Go: oracles and standard clients.
TOOLS = qemu-user gcc-riscv64-linux-gnu libc6-dev-riscv64-cross binutils-riscv64-linux-gnu binutils \
	binutils-aarch64-linux-gnu device-tree-compiler e2fsprogs xfsprogs btrfs-progs fdisk libarchive-tools nbdkit qemu-utils libnbd-bin opensbi u-boot-qemu chromium \
	gvncviewer xorriso mtools grub-common binutils-x86-64-linux-gnu gcc libc6-dev \
	gdb-multiarch acpica-tools xz-utils iproute2 nftables mmdebstrap systemd-container dnsmasq-base
tools: ## install what the tests (or the benchmark) need, as root; otherwise name it
	@missing=$$(for p in $(TOOLS); do dpkg-query -W -f '$${Status}\n' $$p 2>/dev/null | grep -q 'install ok installed' || echo $$p; done); \
	if [ -z "$$missing" ]; then exit 0; fi; \
	if [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null; then \
		echo "installing:" $$missing; \
		apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $$missing; \
	else \
		echo "these Debian packages are needed:" $$missing; echo "install them: apt-get install" $$missing; exit 1; \
	fi
