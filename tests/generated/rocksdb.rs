//! Generates the bindings to RocksDB's C API.

use crate::assert_current;
use std::fs;

/// The bindings follow Debian 12's RocksDB, which the package links. Later headers lack functions that the `rocksdb`
/// crate names but Tandem never calls.
const REFERENCE_VERSION: [&str; 2] = ["#define ROCKSDB_MAJOR 7\n", "#define ROCKSDB_MINOR 8\n"];

#[test]
fn rocksdb_bindings_are_current() {
    let installed = fs::read_to_string("/usr/include/rocksdb/version.h").unwrap_or_default();
    if !REFERENCE_VERSION.iter().all(|line| installed.contains(line)) {
        return testenv::skip("the headers of RocksDB 7.8");
    }
    let bindings = bindgen::Builder::default()
        .header("/usr/include/rocksdb/c.h")
        .allowlist_function("rocksdb_.*")
        .allowlist_var("rocksdb_.*")
        .allowlist_type("rocksdb_.*")
        .ctypes_prefix("libc")
        .layout_tests(false)
        .generate_comments(false)
        .merge_extern_blocks(true)
        .generate();
    assert_current("crates/base/rocksdb-sys/generated/bindings.rs", &bindings.expect("a valid header").to_string());
}
