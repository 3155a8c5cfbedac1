# The project's commands. `make run` and `make test` install any missing dependencies themselves. Pass extra arguments
# to tandem or cargo with ARGS: make run ARGS="--exit", make test ARGS="-p sip".
SHELL := /bin/sh
ENV := . scripts/build-env
ARGS ?=

.PHONY: help docs soak console fuzz run test test-long variations timing kernel qemu api network sinks siprec stir incidents sim check deny oldest fix bench pages speech load week cluster figures failover upgrade release dist deploy-check deb

help:
	@echo 'make run           build and start the demo: a three-site cluster with calls and real audio'
	@echo 'make test          run the CI tests, including those with real user agents'
	@echo 'make test-long     run all long suites in turn; with BEFORE=FILE also the upgrade test'
	@echo 'make variations    run the load tests and fault variations that make test leaves out'
	@echo 'make timing        run the real-time tests one at a time on a release build, and enforce their targets'
	@echo 'make api           check the HTTP API against its OpenAPI document with Schemathesis'
	@echo 'make console       perform all tasks of the web console in Chromium'
	@echo 'make network       test the failover matrix and deployment guides in network namespaces (needs root)'
	@echo 'make kernel        run the media and takeover tests with the kernel fast path (needs root)'
	@echo 'make qemu          test kernel forwarding on Linux 6.1 and 6.12 under QEMU'
	@echo 'make sim           run SEEDS=1000 simulated clusters, each with different faults'
	@echo 'make fuzz          run each fuzz target RUNS=10000000 times under libFuzzer'
	@echo 'make check         check formatting, crate layering and lints; changes no files'
	@echo 'make docs          build the manual as a searchable site, and check its links'
	@echo 'make deny          check the licences and sources of dependencies'
	@echo 'make oldest        check the build with the minimum supported Rust version'
	@echo 'make fix           format the code and apply automatic lint fixes'
	@echo 'make release       build an optimised executable, without link-time optimisation'
	@echo 'make dist          build the shipped executable with full LTO; BOLT=1 adds profile-guided layout'
	@echo 'make bench         compare capacity with Kamailio and rtpengine'
	@echo 'make pages         time the console and portal pages with 1,000 customers and a million DIDs'
	@echo 'make speech        score speech through each codec pair between real user agents, with PESQ'
	@echo 'make sinks         test the ClickHouse and Kafka sinks, and a database outage of minutes'
	@echo 'make siprec        record a call with Kamailio and rtpengine while its site is killed'
	@echo 'make stir          pass a signed call through the STIR/SHAKEN verifier of Kamailio'
	@echo 'make incidents     replay a night of incidents against Prometheus, and print what was reported and how soon'
	@echo 'make cluster       run the long cluster tests: 100 rounds at a trunk limit, rolling restarts, S3 with MinIO'
	@echo 'make week          keep pjsua2, baresip and Linphone calls on hold for ten minutes'
	@echo 'make soak          check that memory and descriptors level off in MINUTES=60 of mixed traffic'
	@echo 'make figures       measure changes, imports and cross-site requests on three release-build nodes'
	@echo 'make failover      kill nodes during 1,000 calls with audio and report the results'
	@echo 'make upgrade       upgrade three nodes from the executable BEFORE=FILE and back, with live calls'
	@echo 'make deploy-check  check the alert rules, dashboards, systemd unit and Helm chart in deploy/'
	@echo 'make deb           build and test the Debian package, and write it to the target directory'
	@echo 'make load          send 200 CPS from SIPp for 60 s through a release build'

# Naming a test target gives the dependencies the features that they have in `make test`, which then reuses this build.
run:
	@scripts/install build kernel
	@$(ENV); cargo build --workspace --bin tandem --test start
	@$(ENV); exec "$$CARGO_TARGET_DIR/debug/tandem" demo $(ARGS)

release:
	@scripts/install build kernel
	@$(ENV); cargo build --release -p tandem --features kafka,kernel

# The executable that is shipped, with link-time optimisation across all crates and, with BOLT=1, a
# profile-guided code layout.
dist:
	@scripts/install build dist
	@$(ENV); scripts/dist "$$CARGO_TARGET_DIR/laid-out/tandem"

test:
	@scripts/install build test
	@scripts/test $(ARGS)

# One suite at a time, even under `make -j`, because several of them measure. A failed suite does not stop the others.
LONG_SUITES = variations timing deploy-check docs kernel qemu api console network sinks siprec stir incidents cluster week soak load figures failover $(if $(BEFORE),upgrade) sim
test-long:
	@failed=; for suite in $(LONG_SUITES); do $(MAKE) --no-print-directory $$suite ARGS= || failed="$$failed $$suite"; done; \
	test -n "$(BEFORE)" || echo 'NOT RUN: make upgrade needs BEFORE=FILE, the executable of an earlier release'; \
	test -z "$$failed" || { echo "make test-long: failed:$$failed" >&2; exit 1; }

# The complement of the default filter in .config/nextest.toml, and the full sizes of the mesh and Raft tests.
variations: release
	@scripts/install test
	@$(ENV); MESH_SEEDS=40 TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem" \
	scripts/test --ignore-default-filter -E 'not default() | package(mesh) & test(chaos)' $(ARGS)
	@$(ENV); cargo test --release -p raft-store -- --ignored --test-threads 1

# Run it on an otherwise idle machine. Panics can be injected only into a debug build.
TIMED_TESTS = package(/^(tests|load|relay|switch|transport)$$/) - binary_id(tests::sim) - test(/^panics::/)
timing: release
	@scripts/install test
	@$(ENV); NEXTEST_TEST_THREADS=1 TANDEM_TEST_TIMING=1 TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem" \
	scripts/test --ignore-default-filter -E '$(TIMED_TESTS)' $(ARGS)

# `make test` runs the same tests on the userspace path.
KERNEL_TESTS = binary_id(tests::chaos) | binary_id(tests::cluster) & test(/^(calls|media_services|menus|recording|siprec|streams|uplink)::/) | binary_id(tests::peers) & test(/^(basic|browser|encryption|media|phones|pjsua|strangers|transfer)/)
kernel:
	@scripts/install build test
	@TANDEM_TEST_KERNEL=1 scripts/test --ignore-default-filter -E '$(KERNEL_TESTS)' $(ARGS)
	@TANDEM_TEST_KERNEL=shared scripts/test --ignore-default-filter -E '$(KERNEL_TESTS)' $(ARGS)

qemu: release
	@scripts/install test qemu
	@$(ENV); scripts/check-kernels "$$CARGO_TARGET_DIR/release/tandem" $(ARGS)

api:
	@scripts/install build kernel api
	@$(ENV); cargo build --workspace --bin tandem --test start && scripts/check-api "$$CARGO_TARGET_DIR/debug/tandem" $(ARGS)

# Prints the table of docs/operate/failover.md. FAILURES='Drain,Site down' selects columns.
network: release
	@scripts/install test network
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	TANDEM_TEST_TIMING=1 cargo test --workspace --test network -- --ignored --nocapture --test-threads 1 $(ARGS)

# Runs one simulation per seed, on all cores, in an optimised build. A failing seed prints the violation.
SEEDS ?= 1000
sim:
	@scripts/install build kernel
	@$(ENV); SEEDS=$(SEEDS) cargo test --profile simulation -p tests --test sim -- --many $(ARGS)

check:
	@scripts/install build kernel lint
	@$(ENV); scripts/timed 'format' cargo fmt --all --check
	@$(ENV); scripts/timed 'layering' cargo test -p layering
	@$(ENV); scripts/timed 'clippy' cargo clippy --workspace --all-targets -- -D warnings
	@scripts/timed 'Python lint' scripts/lint-python

# Checks the licences and sources of dependencies against deny.toml.
deny:
	@scripts/install build deny
	@$(ENV); scripts/timed 'licences and sources' cargo deny --locked check --hide-inclusion-graph bans licenses sources

docs:
	@scripts/install docs
	@$(ENV); PATH="$${CARGO_HOME:-$$HOME/.cargo}/bin:$$PATH" scripts/build-manual "$$CARGO_TARGET_DIR"

oldest:
	@scripts/timed 'oldest Rust' scripts/oldest-rust

fix:
	@$(ENV); cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	@$(ENV); cargo fmt --all

# Measures the manual's figures, or the benchmarks named in ARGS, on the release build or on the executable TANDEM_BIN.
# Naming both packages gives the dependencies the features that they have in `make release`, whose build is then reused.
bench: $(if $(TANDEM_BIN),,release)
	@scripts/install build kernel bench
	@$(ENV); cargo build --release -p tandem -p benches --features tandem/kafka,tandem/kernel --bin benches
	@$(ENV); ulimit -n "$$(ulimit -Hn)"; \
	"$$CARGO_TARGET_DIR/release/benches" --tandem "$(or $(TANDEM_BIN),$$CARGO_TARGET_DIR/release/tandem)" $(ARGS)

pages: $(if $(TANDEM_BIN),,release)
	@$(ENV); python3 -B benches/pages.py "$(or $(TANDEM_BIN),$$CARGO_TARGET_DIR/release/tandem)" $(ARGS)

speech: release
	@scripts/install test bench speech
	@$(ENV); unshare --map-root-user --net "$$TANDEM_VENV/bin/python" -B benches/speech/score.py \
	"$$CARGO_TARGET_DIR/release/tandem" $(ARGS)

load: release
	@scripts/install test
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	cargo test --workspace --test peers -- --ignored --nocapture sixty_seconds

# Kills nodes during 1,000 calls with audio, and prints each failover requirement with its measured value.
failover: release
	@scripts/install test
	@$(ENV); ulimit -n 20000; export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	cargo test --release -p tests --test chaos -- --ignored --nocapture --test-threads 1 $(or $(ARGS),full_size)

# A rolling upgrade from an earlier release and back, with live calls. BEFORE is the earlier executable.
upgrade:
	@scripts/install build test
	@test -x "$(BEFORE)" || { echo 'make upgrade: set BEFORE=FILE to the executable of an earlier release' >&2; exit 2; }
	@$(ENV); export TANDEM_BEFORE="$(abspath $(BEFORE))" TANDEM_BIN="$${TANDEM_BIN:-$$CARGO_TARGET_DIR/debug/tandem}"; \
	cargo test --workspace --test start --test chaos -- --ignored --nocapture an_upgrade $(ARGS)

# Keeps calls from third-party softphones on hold for ten minutes.
week:
	@scripts/install build test week
	@$(ENV); cargo test --workspace --test peers -- --ignored --nocapture week:: $(ARGS)

# Uses the benchmarks' peers, Kamailio and rtpengine, as a SIPREC recorder.
siprec:
	@scripts/install build test bench
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test peers -- --ignored --nocapture siprec:: $(ARGS)

stir:
	@scripts/install build test stir
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test peers -- --ignored --nocapture stir::kamailio:: $(ARGS)

# The cluster tests that are too long for `make test`. `--test start` builds the executable.
cluster:
	@scripts/install build test s3
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test cluster -- --ignored --nocapture --test-threads 1 --skip figure_ $(ARGS)

# All tasks of the console in Chromium. TASKS=a,b selects tasks by part of their name.
console:
	@scripts/install build test console
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test console -- --ignored --nocapture --test-threads 1 daily_tasks $(if $(TASKS),,deployment::) $(ARGS)

# TANDEM_PICTURES=DIR keeps pictures of the dashboards.
incidents:
	@scripts/install build test deploy network
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --test start --test operations -- --ignored --nocapture incidents:: $(ARGS)

# The sink tests that need large peers or take minutes.
sinks:
	@scripts/install build test sinks
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/debug/tandem"; \
	cargo test --workspace --features tandem/kafka --test start --test sinks -- --ignored --nocapture --test-threads 1 --skip figure_ --skip soak:: $(ARGS)

MINUTES ?= 60
soak: release
	@scripts/install test
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	SOAK_MINUTES=$(MINUTES) cargo test --workspace --test sinks -- --ignored --nocapture soak:: $(ARGS)

# Measures a release build. Run it on an otherwise idle machine.
figures: release
	@scripts/install test sinks
	@$(ENV); export TANDEM_BIN="$$CARGO_TARGET_DIR/release/tandem"; \
	TANDEM_TEST_TIMING=1 cargo test --workspace --test cluster --test fraud --test sinks -- --include-ignored --nocapture --test-threads 1 figure_ two_milliseconds $(ARGS)
	@$(ENV); cargo test --release -p stir -- --ignored --nocapture figure_

fuzz:
	@scripts/install build
	@scripts/fuzz $(ARGS)

# The Debian package.
deb: dist
	@$(ENV); scripts/check-deb "$$CARGO_TARGET_DIR/laid-out/tandem" && \
	{ scripts/check-unit "$$CARGO_TARGET_DIR/laid-out/tandem" || [ $$? = 2 ]; } && \
	scripts/package-deb "$$CARGO_TARGET_DIR/laid-out/tandem" "$$CARGO_TARGET_DIR"

# Checks the files in deploy/ with promtool, systemd-analyze, helm and other standard tools.
deploy-check:
	@scripts/install deploy kubernetes
	@scripts/check-deploy
