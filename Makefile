# The project's commands, which install missing dependencies themselves. docs/build.md describes ARGS and SUITE.
SHELL := /bin/sh
ENV := . scripts/build-env
GENERATED := --manifest-path tests/generated/Cargo.toml
ARGS ?=

.PHONY: help run test test-system test-long check fix docs fuzz bench release dist deb

help:
	@echo 'make run          build and start the demo: a three-site cluster with calls and real audio'
	@echo 'make test         run the unit tests, the simulation and a few process tests'
	@echo 'make test-system  test real clusters, third-party peers and the console in Chromium'
	@echo 'make test-long    run the long suites that this commit has not passed, or SUITE=NAME; SUITE=list names them'
	@echo 'make check        check formatting, lints, generated code and licences; changes no files'
	@echo 'make fix          regenerate code, apply automatic lint fixes and format'
	@echo 'make docs         build the manual as a searchable site, and check its links'
	@echo 'make fuzz         run each fuzz target RUNS=10000000 times under libFuzzer'
	@echo 'make bench        compare capacity with Kamailio and rtpengine; SUITE=list names other benchmarks'
	@echo 'make release      build an optimised executable'
	@echo 'make dist         build the same with static RocksDB, for shipping'
	@echo 'make deb          build the Debian package and the tarball in the target directory'

# Naming a test target gives the dependencies the features that they have in `make test`, which then reuses this build.
run:
	@scripts/install build
	@$(ENV); cargo build --workspace --bin tandem --test start
	@$(ENV); exec "$$CARGO_TARGET_DIR/debug/tandem" demo $(ARGS)

test:
	@scripts/install build
	@scripts/test $(ARGS)

test-system:
	@scripts/install build system
	@scripts/test-system $(ARGS)

test-long:
	@scripts/test-long '$(SUITE)' $(ARGS)

check:
	@scripts/install build lint deny
	@$(ENV); scripts/timed 'format' sh -c 'cargo fmt --all --check && cargo fmt --check $(GENERATED)'
	@$(ENV); scripts/timed 'generated code' cargo test --quiet --locked $(GENERATED)
	@$(ENV); scripts/timed 'clippy' scripts/clippy -- -D warnings
	@scripts/timed 'Python lint' scripts/lint-python
	@$(ENV); scripts/timed 'licences and sources' cargo deny --locked check --hide-inclusion-graph bans licenses sources

fix:
	@$(ENV); TANDEM_REGENERATE=1 cargo test --quiet $(GENERATED)
	@$(ENV); scripts/clippy --fix --allow-dirty --allow-staged
	@$(ENV); cargo fmt --all && cargo fmt $(GENERATED)

docs:
	@scripts/install docs
	@$(ENV); PATH="$${CARGO_HOME:-$$HOME/.cargo}/bin:$$PATH" scripts/build-manual "$$CARGO_TARGET_DIR"

fuzz:
	@scripts/install build
	@scripts/fuzz $(ARGS)

bench:
	@scripts/bench '$(SUITE)' $(ARGS)

release:
	@scripts/install build
	@$(ENV); cargo build --release -p tandem --features kafka,kernel

# BOLT=1 adds a profile-guided code layout.
dist:
	@scripts/install build dist
	@$(ENV); scripts/dist "$$CARGO_TARGET_DIR/laid-out/tandem"

deb: dist
	@$(ENV); scripts/package-deb "$$CARGO_TARGET_DIR/laid-out/tandem" "$$CARGO_TARGET_DIR"
