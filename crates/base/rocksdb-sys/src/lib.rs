//! Bindings to RocksDB's C API. `build.rs` explains why this crate replaces the published `librocksdb-sys`.
#![allow(non_camel_case_types, non_snake_case, non_upper_case_globals, clippy::all)]

include!("../generated/bindings.rs");
