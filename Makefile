# The commands of this project. `make run` and `make test` install what the machine lacks and need nothing before them.
# Extra words for tandem or cargo: make run ARGS="--exit", make test ARGS="-p sip".
SHELL := /bin/sh
ENV := . scripts/build-env
# Of all that compiles tests: they are compiled once, by the compiler that also lints.
TEST_ENV := . scripts/test-env
ARGS ?=

.PHONY: help run test test-long network sim check deny oldest fix bench load week cluster figures failover upgrade release dist deploy-check deb

help:
	@echo 'make run     build and start the demo: three sites, one switch, calls with real audio'
	@echo 'make test    every test that .ci/run runs, real user agents included'
	@echo 'make test-long every long suite in turn; with BEFORE=FILE also the upgrade test'
	@echo 'make network the failover matrix and the deployment guides, in network namespaces (needs root)'
	@echo 'make sim     SEEDS=1000: so many simulated clusters, each with faults of its own'
	@echo 'make check   format, layering and lint; writes nothing'
	@echo 'make deny    licences and sources of what is built in'
	@echo 'make oldest  whether the oldest Rust that is promised compiles it'
	@echo 'make fix     format, and mend what the linter can mend'
	@echo 'make release an optimised build, in a quarter of the time of what is shipped'
	@echo 'make dist    what is shipped and measured: optimised over all crates, its code laid out by how it runs'
	@echo 'make bench   capacity side by side with Kamailio and rtpengine'
	@echo 'make cluster the long tests of several nodes: a hundred rounds at a limit, rolling restarts'
	@echo 'make week    calls of pjsua2, baresip and Linphone that are on hold for ten minutes'
	@echo 'make figures the figures of a release build of three nodes: changes, imports, requests at the wrong site'
	@echo 'make failover 1,000 calls with audio while nodes die: the table of what must hold'
	@echo 'make upgrade BEFORE=FILE: three nodes from the release of that executable to this one and back, with calls'
	@echo 'make deploy-check rules, alerts, dashboards, unit and chart of deploy/, with the tools of those who use them'
	@echo 'make deb     the Debian package of a node, built, checked in a root and under a systemd of its own, and put into the target folder'
	@echo 'make load    200 calls/s from SIPp for 60 s through a release build'

# A newcomer waits for it: a profile of its own, built sooner than what is measured and shipped.
run:
	@scripts/install build
	@$(ENV); cargo build --profile demo -p tandem
	@$(ENV); exec "$$CARGO_TARGET_DIR/demo/tandem" demo $(ARGS)

release:
	@scripts/install build
	@$(ENV); cargo build --release -p tandem

# As it is shipped, and measured: optimised over all crates at once, its code laid out by how it runs. It takes four times as long.
dist:
	@scripts/install build dist
	@$(ENV); scripts/dist "$$CARGO_TARGET_DIR/laid-out/tandem"

test:
	@scripts/install build test
	@scripts/test $(ARGS)

# One suite at a time, even under `make -j`, because several of them measure. A failed suite does not stop the others.
LONG_SUITES = network cluster week load figures failover $(if $(BEFORE),upgrade) sim
test-long:
	@failed=; for suite in $(LONG_SUITES); do $(MAKE) --no-print-directory $$suite ARGS= || failed="$$failed $$suite"; done; \
	test -n "$(BEFORE)" || echo 'NOT RUN: make upgrade needs BEFORE=FILE, the executable of an earlier release'; \
	test -z "$$failed" || { echo "make test-long: failed:$$failed" >&2; exit 1; }

# Prints the table of docs/operate/failover.md. FAILURES='Drain,Site down' selects columns. `--test start` builds the executable.
network:
	@scripts/install build test network
	@$(TEST_ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test network -- --ignored --nocapture --test-threads 1 $(ARGS)

# Each seed is a run of its own, on all cores at once; one that fails says what it saw. Optimised, for they are many.
SEEDS ?= 1000
sim:
	@scripts/install build
	@$(ENV); SEEDS=$(SEEDS) cargo test --profile simulation -p tests --test sim -- --many $(ARGS)

# Here and in all that runs tests it is the whole workspace, also where one package is meant: cargo chooses features by what it is asked for,
# and compiles what is below once for each choice.
check:
	@scripts/install build
	@$(ENV); scripts/timed 'format' cargo fmt --all --check
	@$(TEST_ENV); scripts/timed 'layering' cargo test --workspace --test layering
	@scripts/timed 'compilation and lint' scripts/lint

# What a new dependency brings along: deny.toml says what may be.
deny:
	@scripts/install build deny
	@$(ENV); scripts/timed 'licences and sources' cargo deny --locked check --hide-inclusion-graph bans licenses sources

oldest:
	@scripts/timed 'oldest Rust' scripts/oldest-rust

fix:
	@$(ENV); cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	@$(ENV); cargo fmt --all

bench:
	@scripts/install build dist bench
	@$(ENV); scripts/dist "$$CARGO_TARGET_DIR/laid-out/tandem" && \
	cargo run --release -p benches -- all --tandem "$$CARGO_TARGET_DIR/laid-out/tandem" $(ARGS)

load: release
	@scripts/install test
	@$(TEST_ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	cargo test --workspace --test peers -- --ignored --nocapture sixty_seconds

# 1,000 calls with audio while nodes die: the table of what must hold, with its figures.
failover: release
	@scripts/install test
	@$(ENV); ulimit -n 20000; export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	cargo test --release -p tests --test chaos -- --ignored --nocapture --test-threads 1 $(or $(ARGS),full_size)

# From an earlier release to this one and back, one node after the other, with calls: BEFORE names its executable.
upgrade:
	@scripts/install build test
	@test -x "$(BEFORE)" || { echo 'make upgrade: BEFORE= the executable of an earlier release' >&2; exit 2; }
	@$(TEST_ENV); export TANDEM_BEFORE="$(abspath $(BEFORE))"; \
	cargo test --workspace --test chaos -- --ignored --nocapture an_upgrade $(ARGS)

# Phones of others on hold for ten minutes.
week:
	@scripts/install build test week
	@$(TEST_ENV); cargo test --workspace --test peers -- --ignored --nocapture week:: $(ARGS)

# What takes longer than the usual run allows; with the figures. The tests of the executable (`start`) have it built.
cluster:
	@scripts/install build test
	@$(TEST_ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test cluster -- --ignored --nocapture --test-threads 1 --skip figure_ $(ARGS)

# What a debug build cannot show; the processes are of a release build, on a machine that does nothing else.
figures: release
	@scripts/install test
	@$(TEST_ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	cargo test --workspace --test cluster -- --include-ignored --nocapture --test-threads 1 figure_ two_milliseconds $(ARGS)

# The Debian package.
deb: dist
	@$(ENV); scripts/check-deb "$$CARGO_TARGET_DIR/laid-out/tandem" && \
	{ scripts/check-unit "$$CARGO_TARGET_DIR/laid-out/tandem" || [ $$? = 2 ]; } && \
	scripts/package-deb "$$CARGO_TARGET_DIR/laid-out/tandem" "$$CARGO_TARGET_DIR"

# What operations run, checked with their own tools.
deploy-check:
	@scripts/install deploy kubernetes
	@scripts/check-deploy
