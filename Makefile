# Two commands matter: `make run` and `make test`. Everything else is for developers.
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
export CARGO_BUILD_JOBS ?= 2
export MATURIN_NO_INSTALL_RUST := 1
export PIP_DISABLE_PIP_VERSION_CHECK := 1
# The tests start hundreds of processes. One that has to compile all of its source takes seconds longer.
export PYTHONDONTWRITEBYTECODE :=

SIGNALING_BENCHES := $(filter-out benches/test_core.py benches/test_media.py,$(wildcard benches/test_*.py))
RUST_SOURCES := Cargo.toml $(wildcard Cargo.lock) $(shell find rust -name '*.rs' -o -name '*.toml')

.PHONY: help run setup engine tools wheel dist container cluster cluster-hosts test lint format bench bench-cluster bench-core bench-gateway bench-livekit bench-media bench-networks bench-rooms bench-people bench-start fuzz sim soak soak-agents soak-cluster soak-media soak-rooms soak-sessions test-pipecat upgrade-test site autobahn bench-signaling rolling-restart client docs pictures newest clean
help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 18

run: $(VENV)/.node ## set up what a node needs, and start a development node
	@$(BIN)/palaver dev $(ARGS)

setup: $(VENV)/.whole ## install palaver as a package has it; leaves the command at .venv/bin/palaver

engine: $(VENV)/.node ## build the native media engine now: `make run` does it behind the node
	@$(INSTALL) --core engine

tools: $(VENV)/.tools ## install what tests, checks and benchmarks need, too

INSTALL = $(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "palaver needs Python 3.11 or newer: make PYTHON=python3.12 setup"; exit 1; }; \
	$(PYTHON) tools/install.py $(VENV)
is_new = $(if $(filter pyproject.toml,$?),--packages $(1)) $(if $(filter-out pyproject.toml,$?),--core $(2))

$(VENV)/.node: pyproject.toml $(RUST_SOURCES)
	@$(INSTALL) $(call is_new,node,$(if $(wildcard $(VENV)/.whole),quick,node))
	@touch $@

$(VENV)/.whole: pyproject.toml $(RUST_SOURCES)
	@$(INSTALL) $(call is_new,node,whole)
	@touch $(VENV)/.node $@

$(VENV)/.tools: pyproject.toml $(RUST_SOURCES)
	@$(INSTALL) $(call is_new,tools,tested)
	@touch $(VENV)/.node $(VENV)/.whole $@

$(VENV)/.release: $(RUST_SOURCES) | $(VENV)/.tools # the core as packages have it, for whoever measures
	@$(INSTALL) --core release
	@touch $@

$(VENV)/.wheel: pyproject.toml # only what builds one
	@$(INSTALL) --packages wheel
	@touch $@

wheel: $(VENV)/.wheel ## a wheel and an sdist in dist/, to install elsewhere
	$(BIN)/maturin build --release --sdist --out dist

$(VENV)/.dist: pyproject.toml | $(VENV)/.tools
	@$(INSTALL) --packages dist
	@touch $@

dist: $(VENV)/.dist ## all that a release has, in dist/: sdist, wheels, SBOMs, checksums (MACHINES="x86_64 aarch64")
	$(BIN)/python tools/dist.py dist $(or $(MACHINES),x86_64 aarch64)

container: wheel ## an image of a node from packages of Debian, where none can be pulled (root, buildah, mmdebstrap)
	sh deploy/container/build.sh dist $(ARGS)

test: $(VENV)/.tools ## set everything up and pass all tests (ARGS=tests/unit/… for some)
	PYO3_NO_PYTHON=1 cargo test -q --workspace --features pyo3/extension-module
	$(if $(findstring tests/,$(ARGS)),$(BIN)/pytest $(ARGS),@$(MAKE) --no-print-directory --jobs 2 --output-sync .computing .waiting)
	$(if $(findstring tests/,$(ARGS)),,$(BIN)/pytest tests/browser $(ARGS)) # video takes all the processors there are

COMPUTING := tests/unit tests/properties
SLOWEST := --durations=20 --durations-min=10
.PHONY: .computing .waiting
.computing:
	$(BIN)/pytest $(COMPUTING) $(SLOWEST) $(ARGS)
	$(BIN)/pytest benches --benchmark-disable # each benchmark once, so that it goes on saying what it measures
.waiting: # for processes and clocks, mostly: several have room beside each other
	$(BIN)/pytest --numprocesses 4 --dist loadfile tests $(COMPUTING:%=--ignore=%) --ignore=tests/browser $(SLOWEST) $(ARGS)

lint: $(VENV)/.tools ## every check that is not a test
	@$(MAKE) --no-print-directory --jobs 2 --output-sync .lint-python .lint-rust

.PHONY: .lint-python .lint-rust
.lint-python:
	$(BIN)/ruff check python tests tools benches docs deploy
	$(BIN)/ruff format --check python tests tools benches docs deploy
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python -m mypy.stubtest palaver.core._native palaver.media._engine
.lint-rust:
	cargo fmt --all --check
	PYO3_NO_PYTHON=1 cargo clippy -q --workspace --all-targets --features pyo3/extension-module -- -D warnings

cluster: $(VENV)/.node ## start five nodes on this machine and watch them (NODES=5)
	@$(BIN)/palaver cluster try --nodes $(or $(NODES),5)

cluster-hosts: $(VENV)/.tools ## what a cluster makes of a network that fails, on hosts of its own (root, ip, nft; HOSTS=20)
	HOSTS=$(or $(HOSTS),20) $(BIN)/pytest tests/integration/test_cluster_hosts.py --durations=0 $(ARGS)

rolling-restart: $(VENV)/.release ## restart three nodes under the whole load of `palaver bench mixed` (EARLIER=…/bin/python: of the release before)
	WHOLE=1 EARLIER=$(EARLIER) $(BIN)/pytest tests/integration/test_rolling_restart.py $(ARGS)

# Says how long a benchmark takes, and ends one that takes too long.
MEASURE = @$(BIN)/python benches/program.py $@

bench: $(VENV)/.release ## measure the headline figures beside plain baselines, in a few minutes; writes a table and a chart to target/bench
	@$(INSTALL) --core callers
	$(MEASURE) $(BIN)/python benches/headline.py $(ARGS)

bench-signaling: $(VENV)/.release ## what a message costs in the signaling plane, whole and part by part (pytest-benchmark)
	$(MEASURE) $(BIN)/pytest $(SIGNALING_BENCHES) --benchmark-columns=min,median,mean,ops --benchmark-disable-gc $(ARGS)

bench-gateway: $(VENV)/.release ## the gateway beside its rivals (C, Go, PeerJS); writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/compare_gateway.py $(ARGS)

bench-media: $(VENV)/.release ## the native media engine beside pion and Janus; ARGS=--write writes docs/internals/benchmarks.md
	@$(INSTALL) --core callers
	$(MEASURE) $(BIN)/python benches/compare_media.py $(ARGS)

bench-networks: $(VENV)/.tools ## calls in Chromium over long, lossy, narrow and changing lines (root, ip, nft, chromium); ARGS=--write writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/real_networks.py $(ARGS)

bench-cluster: $(VENV)/.release ## a cluster of twenty nodes beside one of Serf (root, ip, nft, serf); ARGS=--write writes docs/internals/gossip.md
	$(MEASURE) $(BIN)/python benches/compare_cluster.py $(ARGS)

bench-rooms: $(VENV)/.release ## rooms that span nodes: what a killed node and a second one cost; ARGS=--write writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/compare_rooms.py $(ARGS)

bench-people: $(VENV)/.release ## what 15,000 people in calls cost one node, and four; ARGS=--write writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/people.py $(ARGS)
	$(if $(findstring write,$(ARGS)),$(BIN)/python docs/generate.py)

bench-livekit: $(VENV)/.release ## what a join by LiveKit's protocol costs beside one by Palaver's; ARGS=--write writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/livekit_joins.py $(ARGS)

bench-start: $(VENV)/.release ## how long the first `make run` of a clone takes, and what its node can do; ARGS=--write writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/first_start.py $(ARGS)

bench-core: $(VENV)/.release ## the native core beside foca, chitchat, memberlist and plain Python; writes docs/internals/benchmarks.md
	$(MEASURE) $(BIN)/python benches/compare_core.py --write $(ARGS)

sim: $(VENV)/.release ## simulated clusters over many seeds, with bars; ARGS=--write puts them into docs/internals/gossip.md
	cargo build -q --release -p palaver-sim
	$(BIN)/python benches/simulate.py $(ARGS)

soak: soak-cluster soak-rooms soak-sessions soak-media soak-agents ## the promises of the cluster, then those of rooms, sessions, media and agents

soak-cluster: ## the six promises over ten thousand random histories of simulated clusters (SEEDS=10000)
	cargo run -q --release -p palaver-sim --bin palaver-soak -- $(or $(SEEDS),10000)

soak-rooms: $(VENV)/.tools ## ten thousand random histories of rooms whose nodes are killed, frozen and cut off (SEEDS=10000 FIRST=0)
	$(BIN)/python tests/soak/rooms.py $(or $(SEEDS),10000) $(or $(FIRST),0)

fuzz: ## ten million inputs for the decoders of the core, guided by coverage (libFuzzer, needs a C++ compiler)
	INPUTS=$(or $(INPUTS),10000000) sh rust/lab/fuzz/run.sh

soak-sessions: $(VENV)/.tools ## thousands of sessions for ten minutes: memory, tasks, lost events
	$(BIN)/python tests/soak/soak.py $(ARGS)

soak-media: $(VENV)/.release ## a meeting of fifteen through the native media engine for ten minutes: memory, lost packets
	@$(INSTALL) --core callers
	$(BIN)/python tests/soak/media.py $(ARGS)

soak-agents: $(VENV)/.tools ## 20 workers of agents, one of which is killed or frozen every second for a minute: time without an agent
	$(BIN)/python tests/soak/agents.py $(ARGS)

test-pipecat: $(VENV)/.tools ## the Pipecat agent of docs/agents.md with the real package (installs 750 MB)
	$(BIN)/pytest tests/soak/pipecat_agent.py $(ARGS)

upgrade-test: $(VENV)/.tools ## an earlier release (FROM=4f86923) beside this one, and replaced by it while people are in calls
	FROM=$(FROM) $(BIN)/pytest tests/soak/upgrade.py $(ARGS)

autobahn: $(VENV)/.tools ## run the Autobahn fuzzing client against the gateway (skips without Python 2.7)
	@$(BIN)/python tests/autobahn/run.py $(CASES)

client: $(VENV)/.node ## build the TypeScript client and the bundles of the pages: what npm packs, and what a node serves (needs npm)
	$(BIN)/palaver schema --typescript > clients/js/src/protocol.ts
	npm install --silent --prefix clients/js
	rm -rf clients/js/dist clients/js/served python/palaver/http/static/palaver*.js
	npm run --silent --prefix clients/js build
	npm run --silent --prefix clients/js served
	mv clients/js/served/palaver*.js python/palaver/http/static/
	rm -r clients/js/served
	npm run --silent --prefix clients/js pages

docs: $(VENV)/.tools ## put the generated tables into the documentation
	@$(BIN)/python docs/generate.py

pictures: $(VENV)/.tools ## take the picture of the meeting page anew (Chromium)
	@$(BIN)/python docs/pictures.py

newest: ## the newest nginx, HAProxy, NATS and others beside Debian's; tests then use both (apt-get, no root)
	@sh tools/newest.sh target/newest

site: $(VENV)/.tools ## the documentation as a site, with search, in site/
	@$(BIN)/python docs/site.py site

format: $(VENV)/.tools ## put the code into its form
	$(BIN)/ruff check -q --fix python tests tools benches docs deploy
	$(BIN)/ruff format -q python tests tools benches docs deploy
	cargo fmt --all

clean: ## remove what was built
	rm -rf $(VENV) target
