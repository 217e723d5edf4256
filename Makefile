# `make run` starts a node, and `make test` runs the quick tests. `make help` lists the other targets.
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
export CARGO_BUILD_JOBS ?= 2
export MATURIN_NO_INSTALL_RUST := 1
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# Let Python cache its bytecode. The tests start hundreds of processes, and each would otherwise compile its modules.
export PYTHONDONTWRITEBYTECODE :=

PACKAGE_LISTS := pyproject.toml tests/locks/tools.txt
RUST_LOG = target/$(@:.%=%).log
RUST_SOURCES := Cargo.toml $(wildcard Cargo.lock) $(shell find rust -name '*.rs' -o -name '*.toml')

.PHONY: help run setup engine tools wheel dist release-check container cluster cluster-hosts test test-slow test-all test-release test-newest lock notices lint audit format bench bench-agents bench-broadcasts bench-calls bench-claims bench-cluster bench-core bench-flood bench-gateway bench-hold bench-livekit bench-machines bench-media bench-networks bench-node bench-recording bench-growth bench-records bench-regions bench-rooms bench-senders bench-servers bench-small-calls bench-overload bench-page bench-people bench-start bench-turn bench-web fuzz sim soak soak-agents soak-cluster soak-doors soak-histories soak-media soak-mix soak-operations soak-recordings soak-rooms soak-sessions test-pipecat upgrade-test site autobahn bench-signaling rolling-restart client docs pictures newest clean
DAILY_TARGETS := run setup test test-slow lint format client docs cluster bench
HELP_COLUMNS := sed 's/^/  /; s/:.*\#\# /\t/' | expand -t 22

help: ## list the targets
	@echo "Daily work:"
	@for target in $(DAILY_TARGETS); do grep -h "^$$target:.*##" $(MAKEFILE_LIST); done | $(HELP_COLUMNS)
	@printf '\nOther targets:\n'
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | grep -v $(DAILY_TARGETS:%=-e ^%:) | sort -t : -k 1,1 | $(HELP_COLUMNS)

run: $(VENV)/.node ## install what a node needs, and start a development node
	@$(BIN)/palaver dev $(ARGS)

setup: $(VENV)/.whole ## install the release build of Palaver, with the command at .venv/bin/palaver

engine: $(VENV)/.node ## build the native media engine, which `make run` otherwise builds in the background
	@$(INSTALL) --core engine

tools: $(VENV)/.tools ## install a debug build of Palaver, and the tools for tests and checks

INSTALL = $(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "palaver needs Python 3.11 or newer: make PYTHON=python3.12 setup"; exit 1; }; \
	$(PYTHON) tools/install.py $(VENV)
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
	@$(PYTHON) benches/targets.py $(MAKECMDGOALS)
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

# The report of missing results needs only git and the standard library, so a new clone builds nothing for it.
ONLY_REPORTS = $(filter --missing,$(ARGS))
release-check: $(if $(ONLY_REPORTS),,$(VENV)/.tools $(VENV)/.dist $(VENV)/.npm) ## check the wheel, deployments, upgrades, benchmarks and release tests, where results are missing (ARGS=--missing lists those; ARGS=upgrade runs one step)
	$(if $(ONLY_REPORTS),$(PYTHON),$(BIN)/python) -m tools.release_check $(ARGS)

container: wheel ## build a container image from Debian packages, without a base image (needs root, buildah, mmdebstrap)
	sh deploy/container/build.sh dist $(ARGS)

# The quick tests install nothing, so their npm packages are part of the set-up.
$(VENV)/.npm: clients/js/package-lock.json | $(VENV)/.tools
	@command -v npm >/dev/null || exit 0; \
	PYTHONPATH=tests $(BIN)/python -c 'from harness.programs.npm import compiler; compiler()' && touch $@

# tests/harness/suite/suites.py defines the suites. If ARGS names tests, only those run. Other ARGS are options for pytest.
NAMED_TESTS = $(filter tests tests/% ./tests/% benches benches/% $(CURDIR)/%,$(ARGS))
LAST_RELEASE_TESTS := tests/compat/test_last_release.py
# Each run writes the result and the duration of every test to target/reports.
PYTEST_SUITE = $(BIN)/pytest --durations=10 --durations-min=10 --junit-xml=target/reports/$(@:.%=%).xml $(ARGS) --suite

test: $(VENV)/.tools $(VENV)/.npm ## install everything and run the quick tests, in three to five minutes once built (ARGS=tests/… runs only those)
	@$(if $(NAMED_TESTS),$(BIN)/pytest $(ARGS),$(MAKE) --no-print-directory --jobs 2 --keep-going .test-python .test-rust)

.PHONY: .test-python .test-rust .test-simulations
.test-python: # simulated histories repeat exactly only with the same order of sets
	@PYTHONHASHSEED=0 $(PYTEST_SUITE) quick --numprocesses 3 --dist loadfile -p no:benchmark --ignore=tests/browser
.test-simulations: RUST_TESTS := --test simulations
.test-rust .test-simulations: # the output goes to a file, so that it does not mix with that of pytest
	@PYO3_NO_PYTHON=1 cargo test -q --workspace --features pyo3/extension-module $(RUST_TESTS) >$(RUST_LOG) 2>&1 || { cat $(RUST_LOG); exit 1; }
	@awk '/^test result/ { passed += $$4; failed += $$6 } END { print "\nRust: " passed " passed, " failed " failed" }' $(RUST_LOG)

test-slow: $(VENV)/.tools ## run the other tests: simulations, real processes, networks and browsers (about 40 minutes; some need root)
	@$(MAKE) --no-print-directory --jobs 1 --keep-going .test-packages .test-programs .test-simulations .test-alone .test-background .test-processes .test-browser .test-last-release

.PHONY: .test-packages .test-programs .test-alone .test-background .test-processes .test-browser .test-last-release
.test-packages .test-programs:
	PYTHONPATH=tests $(BIN)/python -m harness.programs.prepare $(@:.test-%=%)
.test-alone .test-release-alone .test-background:
	$(PYTEST_SUITE) $(@:.test-%=%) --benchmark-disable tests benches
.test-processes:
	$(PYTEST_SUITE) slow --numprocesses 4 --dist loadfile --benchmark-disable tests benches --ignore=tests/browser --ignore=$(LAST_RELEASE_TESTS)
.test-browser:
	$(PYTEST_SUITE) slow --numprocesses 2 --dist loadfile -p no:benchmark tests/browser
.test-last-release: # each of these few tests is a long run of pytest, so each gets its own process
	$(PYTEST_SUITE) slow --numprocesses 6 --dist load -p no:benchmark $(LAST_RELEASE_TESTS)

test-release: $(VENV)/.tools ## run the further seeds and variants of tests, which CI leaves to release-check
	@$(MAKE) --no-print-directory --jobs 1 --keep-going .test-packages .test-programs .test-release-alone .test-release .test-properties

.PHONY: .test-release-alone .test-release .test-properties
.test-properties: # with all 100 examples
	$(PYTEST_SUITE) quick -m hypothesis --hypothesis-profile=seeded --numprocesses 2 --dist loadfile -p no:benchmark
.test-release: # xdist would start the files with one test last, although some of those tests take longest
	$(PYTEST_SUITE) release --numprocesses 2 --dist loadfile --no-loadscope-reorder --benchmark-disable tests benches

test-all: test ## run the quick tests, then the slow tests (ARGS=tests/… runs only those)
	$(if $(NAMED_TESTS),,@$(MAKE) --no-print-directory test-slow)

test-newest: $(VENV)/.tools newest ## run the tests of proxies, NATS, coturn, Prometheus and Pion with their newest releases
	$(PYTEST_SUITE) newest tests/integration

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

cluster-hosts: $(VENV)/.tools ## test a cluster with network failures, in network namespaces (needs root, ip, nft; HOSTS=20)
	HOSTS=$(or $(HOSTS),20) $(BIN)/pytest tests/integration/cluster/test_cluster_hosts.py --durations=0 $(ARGS)

rolling-restart: $(VENV)/.release ## restart three nodes under the full load of `palaver bench mixed` (EARLIER=…/bin/python starts them with an earlier release)
	$(BIN)/python -m benches.rooms.rolling_restart $(if $(EARLIER),--earlier $(EARLIER)) $(ARGS)

# benches/targets.py has the program of each benchmark.
MEASURE = @$(BIN)/python -m benches.program $@ $(if $(EARLIER),--earlier $(EARLIER)) $(ARGS)

bench: $(VENV)/.release ## measure the costs and rates of a node beside Centrifugo, in about six minutes once built; writes tables and a chart to target/bench
	$(MEASURE)

bench-page: $(VENV)/.release ## measure all tables of the manual at one commit, in about 80 minutes (needs root, ip, nft, go, node, chromium; ARGS=bench-rooms repeats one)
	@$(BIN)/python -m benches.all_tables $(ARGS)

bench-signaling: $(VENV)/.release ## measure the cost of each signaling message and of its steps (pytest-benchmark)
	$(MEASURE)

bench-gateway: $(VENV)/.release ## compare the gateway with a relay in C, and measure the cost of TLS and the memory of a session
	$(MEASURE)

bench-servers: $(VENV)/.release ## compare a node with Centrifugo and LiveKit's server (needs go; EARLIER=…/bin/python adds an earlier release); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-web: $(VENV)/.release ## compare Palaver in uvicorn with python-socketio (needs redis-server); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-machines: $(VENV)/.release ## as bench, and compare workers and a cluster with separate nodes (needs go, redis-server; EARLIER=…/bin/python adds an earlier release); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-media: $(VENV)/.release ## compare the native media engine with pion and Janus (EARLIER=…/bin/python adds an earlier release); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-small-calls: $(VENV)/.release ## measure the cost of a person in a video call (ARGS=--all adds audio calls on several threads); ARGS=--write writes docs/load-testing.md
	$(MEASURE)

bench-recording: $(VENV)/.release ## measure the CPU time and memory of a recorded call; ARGS=--write writes docs/load-testing.md
	$(MEASURE)

bench-turn: $(VENV)/.release ## compare the cost of a packet at the TURN server with coturn (needs turnserver); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-networks: $(VENV)/.release ## measure calls in Chromium with delay, loss, congestion and changing addresses (needs root, ip, nft, chromium, go, npm); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-senders: $(VENV)/.release ## measure browsers and encoders on lossy links, with and without a node (needs root, ip, nft, chromium, npm, GStreamer); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-regions: $(VENV)/.release ## measure traffic, failures and delay of a room with media in several regions (needs root, ip, nft, chromium)
	$(MEASURE)

bench-broadcasts: $(VENV)/.release ## compare broadcasts with Zenoh and ZeroMQ, and measure their latency and their rate over a distance (which needs root, ip, nft); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-cluster: $(VENV)/.release ## compare the detection of crashes and the cost of an idle node with Serf (needs root, ip, nft); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-rooms: $(VENV)/.release ## measure the pause after a killed or frozen node (ARGS=--all adds the cost of replicas); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-claims: bench-rooms ## the same as bench-rooms

bench-people: $(VENV)/.release ## measure the signaling of whole calls: joining, staying and leaving; ARGS=--write writes docs/load-testing.md
	$(MEASURE)

bench-hold: $(VENV)/.release ## keep up to 100,000 people in calls, and kill a worker (ARGS=--hold=20000 sets the number); ARGS=--write writes docs/load-testing.md
	$(MEASURE)

bench-overload: $(VENV)/.release ## measure the loss of a busy node and a rush of calls (needs root, node, npm; ARGS=--help lists more cases); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-agents: $(VENV)/.release ## measure a caller's silence after the worker of a voice agent is killed or frozen; ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-calls: $(VENV)/.release ## measure the cost of filling calls of 2, 4 and 25 people, by Palaver's protocol and by LiveKit's
	$(MEASURE)

bench-livekit: bench-calls ## the same as bench-calls

bench-start: $(VENV)/.release ## measure the duration of the first `make run`, and the speed of its node
	$(MEASURE)

bench-core: $(VENV)/.release ## compare the native core with memberlist, chitchat, plain Python and other libraries (ARGS=--rust adds the crates); ARGS=--write writes docs/benchmarks/
	$(MEASURE)

bench-flood: $(VENV)/.release ## measure the round trips of a member while a node gets a flood of invalid signatures
	$(MEASURE)

bench-records: $(VENV)/.release ## count the bytes, writes and memory that old attributes and records cost (EARLIER=…/bin/python adds an earlier release)
	$(MEASURE)

bench-growth: $(VENV)/.release ## count how the bytes and messages of lists, idle links and stops grow with a cluster
	$(MEASURE)

bench-node: $(VENV)/.release ## measure the operations of a ProductionNode with 100 and 10,000 members (EARLIER=…/bin/python adds an earlier release)
	$(MEASURE)

sim: $(VENV)/.release ## simulate clusters with many seeds and check their figures
	cargo build -q --release -p palaver-sim
	$(BIN)/python -m benches.gossip.simulate $(ARGS)

soak: soak-cluster soak-rooms soak-histories soak-operations soak-sessions soak-media soak-agents soak-doors soak-mix soak-recordings ## run all ten soak tests

soak-cluster: ## check the cluster's guarantees in random simulated histories (SEEDS=10000)
	cargo run -q --release -p palaver-sim --bin palaver-soak -- $(or $(SEEDS),10000)

soak-rooms: $(VENV)/.tools ## check random histories of rooms whose nodes are killed, frozen and cut off (SEEDS=10000 FIRST=0)
	$(BIN)/python tests/soak/rooms.py $(or $(SEEDS),10000) $(or $(FIRST),0)

soak-histories: $(VENV)/.tools ## judge the decisions, leases and locks that clients see in 10,000 histories (ARGS=--help)
	$(BIN)/python tests/soak/histories.py $(ARGS)

soak-operations: $(VENV)/.tools ## add, drain, clone and restore the chart's pods while clients hold leases (needs root; ARGS=--help)
	$(BIN)/python tests/soak/operations.py $(ARGS)

fuzz: ## fuzz the native decoders with libFuzzer (needs a C++ compiler; INPUTS=10000000)
	INPUTS=$(or $(INPUTS),10000000) sh rust/lab/fuzz/run.sh

soak-sessions: $(VENV)/.tools ## run thousands of sessions for ten minutes, and check for leaks and lost events
	$(BIN)/python tests/soak/soak.py $(ARGS)

soak-media: $(VENV)/.release ## run a meeting of fifteen for ten minutes, and check for leaks and lost packets
	$(BIN)/python tests/soak/media.py $(ARGS)

soak-agents: $(VENV)/.tools ## kill or freeze one of 20 agent workers every second, and measure the time without an agent
	$(BIN)/python tests/soak/agents.py $(ARGS)

soak-doors: $(VENV)/.tools ## send expensive and random inputs to every entrance, and abandon 50,000 sessions at each
	DOOR_ROUNDS=20 $(BIN)/pytest -q tests/properties/test_door_parsers.py tests/integration/doors/test_entrance_bytes.py
	$(BIN)/python tests/soak/doors.py $(ARGS)

soak-mix: $(VENV)/.tools ## mix two hours of media whose clocks drift, and check lip sync and memory
	$(BIN)/python tests/soak/mix.py $(ARGS)

soak-recordings: $(VENV)/.tools ## record calls into SeaweedFS under systemd, through restarts, a full disk and outages (CALLS=200)
	$(BIN)/python tests/soak/recordings.py --calls $(or $(CALLS),200) $(ARGS)

test-pipecat: $(VENV)/.tools ## test the Pipecat agent of docs/agents.md with the real package (installs 750 MB)
	$(BIN)/pytest tests/soak/pipecat_agent.py $(ARGS)

upgrade-test: $(VENV)/.tools ## upgrade a cluster from an earlier release during calls (FROM=ee884b5a)
	FROM=$(FROM) $(BIN)/pytest tests/integration/cluster/test_rolling_upgrade.py tests/soak/upgrade_core.py tests/soak/upgrade_recordings.py tests/soak/upgrade_rooms.py $(ARGS)

autobahn: $(VENV)/.tools ## run the Autobahn fuzzing client against the gateway (skips without Python 2.7)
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

pictures: $(VENV)/.tools ## update the screenshot of the meeting page (needs Chromium)
	@$(BIN)/python docs/pictures.py

newest: ## unpack the newest nginx, HAProxy, NATS and others for test-newest (needs apt-get, but no root)
	@sh tools/newest.sh target/newest

site: $(VENV)/.tools ## build the documentation as a web site in site/
	@$(BIN)/python docs/site.py site

format: $(VENV)/.tools ## format the code, and apply ruff's fixes
	$(BIN)/ruff check -q --fix python rust/core tests tools benches docs deploy examples
	$(BIN)/ruff format -q python rust/core tests tools benches docs deploy examples
	cargo fmt --all

clean: ## remove the virtual environment and target/
	rm -rf $(VENV) target
