# `make run` in a minimal Debian 13, and its data in the package's RocksDB
scripts/install roots
[ -n "${TANDEM_BIN:-}" ] || make --no-print-directory dist
limited scripts/check-distributions source "${TANDEM_BIN:-$CARGO_TARGET_DIR/laid-out/tandem}"
