# `make run` starts a node, and `make test` runs the quick tests. `make help` lists the other targets.
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
export CARGO_BUILD_JOBS ?= 2
export MATURIN_NO_INSTALL_RUST := 1
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# Let Python cache its bytecode. The tests start hundreds of processes, and each would otherwise compile its modules.
export PYTHONDONTWRITEBYTECODE :=
# .ci/run installs the programs that Debian lacks there.
export PATH := $(PATH):$(CURDIR)/target/programs/bin

PACKAGE_LISTS := pyproject.toml tests/locks/tools.txt
RUST_LOG = target/$(@:.%=%).log
RUST_SOURCES := Cargo.toml $(wildcard Cargo.lock) $(shell find rust -name '*.rs' -o -name '*.toml')

.PHONY: help run setup engine tools wheel dist release-check container cluster cluster-hosts check test test-slow test-all test-release test-newest test-pipecat lock notices lint audit format bench bench-list bench-page bench-claims bench-livekit fuzz sim soak soak-list upgrade-test site autobahn rolling-restart client docs pictures newest clean

# `make help` shows the comment with two number signs of each of these targets. docs/internals/developing.md has the others.
HELP = printf '%s\n' $(1); for target in $(2); do sed -n "s/^\($$target\):.*\#\# /  \1\t/p" $(MAKEFILE_LIST); done | expand -t 18

help:
	@$(call HELP,Use:,run setup engine cluster bench bench-list)
	@$(call HELP,'' Test:,test check test-slow soak soak-list release-check lint fuzz audit)
	@$(call HELP,'' Update:,format client docs lock notices)
	@$(call HELP,'' Build:,wheel dist container site clean)

run: $(VENV)/.node ## install what a node needs, and start a development node
	@$(BIN)/palaver dev $(ARGS)

setup: $(VENV)/.whole ## install the release build of Palaver, with the command at .venv/bin/palaver

engine: $(VENV)/.node ## build the native media engine, which `make run` otherwise builds in the background
	@$(INSTALL) --core engine

tools: $(VENV)/.tools # install a debug build of Palaver, and the tools for tests and checks

REQUIRE_PYTHON = $(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 14))' || { \
	echo "palaver needs Python 3.14 or newer: make PYTHON=python3.14 $(MAKECMDGOALS)"; \
	echo "If your system has none: micromamba create -y -p ~/python -c conda-forge python=3.14, and then PYTHON=~/python/bin/python"; \
	exit 1; }
INSTALL = $(REQUIRE_PYTHON); $(PYTHON) tools/install.py $(VENV)
# Options of install.py for the prerequisites that have changed: the packages of kind $(1), the native core of kind $(2).
outdated = $(if $(filter $(PACKAGE_LISTS),$?),--packages $(1)) $(if $(filter-out $(PACKAGE_LISTS),$?),--core $(2))

# All builds install their libraries at the same place. install.py removes the stamp .tools when it installs an optimized
# library, and the other three stamps when it installs a debug library.
$(VENV)/.node: pyproject.toml $(RUST_SOURCES)
	@$(INSTALL) $(call outdated,node,$(if $(wildcard target/release/lib_native.*),whole,node))
	@touch $@

$(VENV)/.whole: pyproject.toml $(RUST_SOURCES)
	@$(INSTALL) $(call outdated,node,whole)
	@touch $(VENV)/.node $@

$(VENV)/.release: $(PACKAGE_LISTS) $(RUST_SOURCES) # also the packages and the media clients of the benchmarks
	@$(REQUIRE_PYTHON); $(PYTHON) benches/targets.py $(MAKECMDGOALS)
	@$(INSTALL) $(call outdated,tools,callers)
	@touch $(VENV)/.node $(VENV)/.whole $@

$(VENV)/.tools: $(PACKAGE_LISTS) $(RUST_SOURCES)
	@$(INSTALL) $(call outdated,tools,tested)
	@touch $@

$(VENV)/.wheel: pyproject.toml # only the packages that build a wheel
	@$(INSTALL) --packages wheel
	@touch $@

# With its option --sdist, maturin would compile all dependencies again in a temporary folder.
wheel: export MATURIN_NO_MISSING_BUILD_BACKEND_WARNING := 1
wheel: $(VENV)/.wheel ## build wheels and sdists of palaver-rtc and palaver-core in dist/
	$(BIN)/maturin sdist --out dist
	$(BIN)/maturin build --release --out dist
	$(BIN)/python rust/core/build_backend.py
	$(BIN)/maturin sdist --manifest-path rust/core/Cargo.toml --out dist
	$(BIN)/maturin build --manifest-path rust/core/Cargo.toml --profile release --out dist

$(VENV)/.dist: $(PACKAGE_LISTS) | $(VENV)/.tools
	@$(INSTALL) --packages dist
	@touch $@

dist: $(VENV)/.dist ## build the files of a release in dist/: sdist, wheels, SBOMs, checksums (MACHINES="x86_64 aarch64")
	$(BIN)/python tools/dist.py dist $(or $(MACHINES),x86_64 aarch64)

# The programs of the checks show their help without an installation.
ONLY_HELP := $(filter --help -h,$(ARGS))
CHECK_TOOLS := $(if $(ONLY_HELP),,$(VENV)/.tools $(VENV)/.npm)
CHECK_PYTHON := $(if $(ONLY_HELP),$(PYTHON),$(BIN)/python)

release-check: $(CHECK_TOOLS) $(if $(ONLY_HELP),,$(VENV)/.dist) ## test the wheels, the installation, the containers and the upgrade (ARGS=--help)
	@$(CHECK_PYTHON) -m tools.release_check $(ARGS)

container: wheel ## build a container image from Debian packages, without a base image (needs root, buildah, mmdebstrap, micromamba)
	sh deploy/container/build.sh dist $(ARGS)

# The quick tests install nothing, so their npm packages are part of the set-up.
$(VENV)/.npm: clients/js/package-lock.json | $(VENV)/.tools
	@command -v npm >/dev/null || exit 0; \
	PYTHONPATH=tests $(BIN)/python -c 'from harness.programs.npm import compiler; compiler()' && touch $@

# tests/harness/suite/suites.py defines the suites. If ARGS names tests, only those run. Other ARGS are options for pytest.
NAMED_TESTS = $(filter tests tests/% ./tests/% benches benches/% $(CURDIR)/%,$(ARGS))
LAST_RELEASE_TESTS := tests/compat/test_last_release.py
# Simulated histories repeat exactly only with the same order of sets.
PYTEST := PYTHONHASHSEED=0 $(BIN)/pytest
# Each run writes the result and the duration of every test to target/reports.
REPORT = $(@:.%=%)
PYTEST_SUITE = $(PYTEST) --durations=10 --durations-min=10 --junit-xml=target/reports/$(REPORT).xml $(ARGS) --suite

test: $(VENV)/.tools $(VENV)/.npm ## install everything and run the quick tests, in three to five minutes once built (ARGS=tests/… runs only those)
	@$(if $(NAMED_TESTS),$(PYTEST) $(ARGS),$(MAKE) --no-print-directory --jobs 2 --keep-going .test-python .test-rust)

check: $(CHECK_TOOLS) ## test a change in 15 minutes: the quick tests, the linters, and the slow tests of its areas (ARGS=--help)
	@$(CHECK_PYTHON) -m tools.check $(ARGS)

.PHONY: .test-python .test-rust .test-simulations
.test-python:
	@$(PYTEST_SUITE) quick --numprocesses 3 --dist loadfile -p no:benchmark --ignore=tests/browser
.test-simulations: RUST_TESTS := --test simulations
.test-rust .test-simulations: # the output goes to a file, so that it does not mix with that of pytest
	@PYO3_NO_PYTHON=1 cargo test -q --workspace --features pyo3/extension-module $(RUST_TESTS) >$(RUST_LOG) 2>&1 || { cat $(RUST_LOG); exit 1; }
	@awk '/^test result/ { passed += $$4; failed += $$6 } END { print "\nRust: " passed " passed, " failed " failed" }' $(RUST_LOG)

test-slow: $(VENV)/.tools ## run the other tests: simulations, real processes, networks and browsers (about 40 minutes; some need root)
	$(if $(NAMED_TESTS),$(PYTEST) --suite slow $(ARGS))
	$(if $(NAMED_TESTS),,@$(MAKE) --no-print-directory --jobs 1 --keep-going .test-packages .test-programs .test-simulations .test-alone .test-background .test-processes .test-browser .test-last-release)

.PHONY: .test-packages .test-programs .test-alone .test-background .test-processes .test-browser .test-last-release
.test-packages .test-programs:
	PYTHONPATH=tests $(BIN)/python -m harness.programs.prepare $(@:.test-%=%)
# `make check` sets FILES to the tests of the changed areas.
.test-alone .test-background:
	$(PYTEST_SUITE) slow --schedule $(@:.test-%=%) --benchmark-disable $(or $(FILES),tests benches)
.test-processes:
	$(PYTEST_SUITE) slow --schedule parallel --numprocesses 4 --dist loadfile --benchmark-disable $(or $(FILES),tests benches) --ignore=tests/browser --ignore=$(LAST_RELEASE_TESTS)
.test-browser:
	$(PYTEST_SUITE) slow --schedule parallel --numprocesses 2 --dist loadfile -p no:benchmark $(or $(FILES),tests/browser)
.test-last-release: # each of these few tests is a long run of pytest, so each gets its own process
	$(PYTEST_SUITE) slow --schedule parallel --numprocesses 6 --dist load -p no:benchmark $(LAST_RELEASE_TESTS)

test-all: test
	$(if $(NAMED_TESTS),,@$(MAKE) --no-print-directory test-slow)

lock: ## update the lock files of the tests' Python and npm packages
	$(PYTHON) tools/lock.py

notices: ## update THIRD-PARTY-NOTICES.txt, the licences of the linked crates, after a change of Cargo.lock
	$(PYTHON) tools/notices.py

lint: $(VENV)/.tools ## run the linters, type checkers and format checks
	@$(MAKE) --no-print-directory --jobs 2 --keep-going --output-sync .lint-python .lint-rust

# Clippy checks the features of both wheels and those of the first `make run`. The tests are built with the default ones.
CLIPPY := PYO3_NO_PYTHON=1 cargo clippy -q --features pyo3/extension-module

.PHONY: .lint-python .lint-rust
.lint-python:
	$(BIN)/ruff check python rust/core tests tools benches docs deploy examples
	$(BIN)/ruff format --check python rust/core tests tools benches docs deploy examples
	$(BIN)/mypy
	$(BIN)/mypy examples/clinic examples/classroom tests/planted_mistakes.py
	$(BIN)/lint-imports
	$(BIN)/python -m mypy.stubtest palaver.core._native palaver.media._engine
.lint-rust:
	cargo fmt --all --check
	$(CLIPPY) --workspace --all-targets --test simulations --features palaver-bindings/media -- -D warnings
	$(CLIPPY) --package palaver-bindings --no-default-features -- -D warnings

# The tools have their own folder, so that no other target waits for them. Each check fails if it cannot reach its database.
AUDIT := target/audit

audit: ## check the locked crates, Python packages and npm packages for security advisories (needs the network and npm)
	@$(MAKE) --no-print-directory --keep-going .audit-crates .audit-python .audit-npm

.PHONY: .audit-crates .audit-python .audit-npm
.audit-crates:
	cargo install --quiet --locked --root $(AUDIT) --version '>=0.22.1, <0.24' cargo-audit
	$(AUDIT)/bin/cargo-audit audit
.audit-python: # without --strict, pip-audit skips the packages that it cannot look up
	$(PYTHON) -m venv $(AUDIT)/python
	$(AUDIT)/python/bin/pip install --quiet 'pip-audit>=2.10,<3'
	$(AUDIT)/python/bin/pip-audit --strict --disable-pip --no-deps --requirement tests/locks/tools.txt
.audit-npm: # an npm that is configured as offline would report no advisories
	npm audit --no-offline --package-lock-only --include=dev --prefix clients/js

cluster: $(VENV)/.node ## start a cluster on this machine and show its members (NODES=5)
	@$(BIN)/palaver cluster try --nodes $(or $(NODES),5)

cluster-hosts: $(VENV)/.tools # test a cluster with network failures, in network namespaces (needs root, ip, nft; HOSTS=20)
	HOSTS=$(or $(HOSTS),20) $(BIN)/pytest tests/integration/cluster/test_cluster_hosts.py --durations=0 $(ARGS)

rolling-restart: $(VENV)/.release # restart three nodes under the full load of `palaver bench mixed` (EARLIER=…/bin/python starts them with an earlier release)
	$(BIN)/python -m benches.rooms.rolling_restart $(if $(EARLIER),--earlier $(EARLIER)) $(ARGS)

# benches/targets.py has the program of each benchmark.
MEASURE = @$(BIN)/python -m benches.program $@ $(if $(EARLIER),--earlier $(EARLIER)) $(ARGS)

bench: $(VENV)/.release ## measure the costs and rates of a node beside other servers, in about eight minutes once built
	$(MEASURE)

bench-list: ## list the other benchmarks; `make bench-NAME` runs one
	@$(PYTHON) benches/targets.py --list

bench-%: $(VENV)/.release
	$(MEASURE)

bench-page: $(VENV)/.release
	@$(BIN)/python -m benches.all_tables $(ARGS)

bench-claims: bench-rooms
bench-livekit: bench-calls

sim: $(VENV)/.release # simulate clusters with many seeds and check their figures
	cargo build -q --release -p palaver-sim
	$(BIN)/python -m benches.gossip.simulate $(ARGS)

soak: ## run the long seeds and variants, in slices of at most 45 minutes (SLICE="browsers failures" selects some)
	@$(PYTHON) -m tools.soak $(SLICE) $(ARGS)

soak-list: ## list the slices; `make soak-NAME` runs one
	@$(PYTHON) -m tools.soak --list

# tests/harness/suite/slices.py has the slices of this rule, and tools/soak.py describes those with a rule of their own.
# Without the last option, xdist would start the files with one test last, although some of those tests take longest.
# One of the two runs may have no tests, for which pytest ends with status 5.
soak-%: REPORT = $@$(addprefix -,$(1))
SOAK_TESTS = $(PYTEST_SUITE) soak --slice $* --schedule $(1) --strict-skips --benchmark-disable $(if $(NAMED_TESTS),,tests benches)
soak-%: $(VENV)/.tools $(VENV)/.npm
	@$(BIN)/python -m tools.soak --list $* >/dev/null
	@$(MAKE) --no-print-directory .test-packages .test-programs $(filter newest,$*)
	$(call SOAK_TESTS,alone); alone=$$?; \
	$(call SOAK_TESTS,parallel) --numprocesses 2 --dist loadfile --no-loadscope-reorder; \
	case $$alone$$? in 00 | 05 | 50) ;; *) exit 1 ;; esac

test-release: soak
test-newest: soak-newest
test-pipecat: soak-pipecat

soak-properties: PYTEST += --hypothesis-profile=seeded
soak-properties: $(VENV)/.tools
	$(PYTEST_SUITE) quick -m hypothesis --numprocesses 2 --dist loadfile -p no:benchmark

# The native libraries use the stable ABI, so another Python needs no new build.
soak-newest-python: PYTEST := PYTHONHASHSEED=0 target/newest-python/bin/pytest
soak-newest-python: $(VENV)/.tools $(VENV)/.npm
	python=$$($(BIN)/python -m tools.pythons) && $$python tools/install.py target/newest-python --packages tools
	$(PYTEST_SUITE) quick --numprocesses 2 --dist loadfile -p no:benchmark

REFUSE_ARGS = $(if $(ARGS),$(error make $@ takes no ARGS, only SEEDS and FIRST))

soak-cluster:
	$(REFUSE_ARGS)
	cargo run -q --release -p palaver-sim --bin palaver-soak -- $(or $(SEEDS),5000) $(or $(FIRST),0)
	SEEDS=60 PYO3_NO_PYTHON=1 cargo test -q --workspace --features pyo3/extension-module --test simulations -- \
		--include-ignored shared_map::leases shared_map::loading

soak-rooms: $(VENV)/.tools
	$(REFUSE_ARGS)
	$(BIN)/python tests/soak/rooms.py $(or $(SEEDS),1500) $(or $(FIRST),0)

soak-histories: $(VENV)/.tools
	$(BIN)/python tests/soak/histories.py $(ARGS)

soak-operations: $(VENV)/.tools
	$(BIN)/python tests/soak/operations.py $(ARGS)

fuzz: ## fuzz the native decoders with libFuzzer (needs a C++ compiler; INPUTS=10000000)
	INPUTS=$(or $(INPUTS),10000000) sh rust/lab/fuzz/run.sh

soak-sessions: $(VENV)/.tools
	$(BIN)/python tests/soak/soak.py $(ARGS)

soak-media: $(VENV)/.release
	$(BIN)/python tests/soak/media.py $(ARGS)

soak-agents: $(VENV)/.tools
	$(BIN)/python tests/soak/agents.py $(ARGS)

soak-doors: $(VENV)/.tools
	DOOR_ROUNDS=20 $(BIN)/pytest -q tests/properties/test_door_parsers.py tests/integration/doors/test_entrance_bytes.py
	$(BIN)/python tests/soak/doors.py $(ARGS)

soak-mix: $(VENV)/.tools
	$(BIN)/python tests/soak/mix.py $(ARGS)

soak-recordings: $(VENV)/.tools
	$(BIN)/python tests/soak/recordings.py --calls $(or $(CALLS),200) $(ARGS)

upgrade-test: $(VENV)/.tools # upgrade a cluster from an earlier release during calls (FROM=7d8e21cf)
	FROM=$(FROM) $(BIN)/pytest tests/integration/cluster/test_rolling_upgrade.py tests/soak/test_upgrade_core.py tests/soak/test_upgrade_rooms.py $(ARGS)

autobahn: $(VENV)/.tools # run the Autobahn fuzzing client against the gateway (skips without Python 2.7)
	@$(BIN)/python tests/autobahn/run.py $(CASES)

client: $(VENV)/.tools ## build the npm package and the pages and scripts that a node serves (needs npm)
	$(BIN)/palaver schema --typescript > clients/js/src/protocol.ts
	npm ci --silent --prefix clients/js
	rm -rf clients/js/dist
	npm run --silent --prefix clients/js build
	npm run --silent --prefix clients/js served
	rm -rf python/palaver/http/static
	mv clients/js/served python/palaver/http/static

docs: $(VENV)/.tools ## update the generated tables and the copies of examples/ in the documentation
	@$(BIN)/python docs/generate.py

pictures: $(VENV)/.tools # update the screenshot of the meeting page (needs Chromium)
	@$(BIN)/python docs/pictures.py

newest: # unpack the newest nginx, HAProxy, NATS and others for soak-newest (needs apt-get, but no root)
	@sh tools/newest.sh target/newest

site: $(VENV)/.tools ## build the documentation as a web site in site/
	@$(BIN)/python docs/site.py site

format: $(VENV)/.tools ## format the code, and apply ruff's fixes
	$(BIN)/ruff check -q --fix python rust/core tests tools benches docs deploy examples
	$(BIN)/ruff format -q python rust/core tests tools benches docs deploy examples
	cargo fmt --all

clean: ## remove the virtual environment and target/
	rm -rf $(VENV) target
