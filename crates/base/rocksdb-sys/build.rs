//! Links the system's RocksDB if a compatible one is installed, and otherwise compiles the published crate's copy.
//!
//! The published `librocksdb-sys` uses the system's library only when environment variables say so, and `cargo install
//! --git` ignores the repository's `.cargo/config.toml`. Without this script every such installation would spend ten
//! minutes or more compiling C++.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Later versions removed some functions of the bindings. Tandem calls none of them, or the link would fail.
const OLDEST_MAJOR_VERSION: u32 = 7;
/// Tandem reads RocksDB's write-ahead log itself after a crash, and another major version may change that format.
const TESTED_MAJOR_VERSIONS: [u32; 2] = [7, 9];

fn main() -> Result<()> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let (compile, library) = (setting("ROCKSDB_COMPILE"), setting("ROCKSDB_LIB_DIR"));
    let include = PathBuf::from(setting("ROCKSDB_INCLUDE_DIR").unwrap_or_else(|| "/usr/include".into()));
    let version = include.join("rocksdb/version.h");
    println!("cargo:rerun-if-changed=build.rs");
    let installed = if compile.is_none() { major_version(&version) } else { None };
    if let Some(major) = installed.filter(|major| *major >= OLDEST_MAJOR_VERSION) {
        if !TESTED_MAJOR_VERSIONS.contains(&major) {
            println!(
                "cargo:warning=Tandem has not been tested with the installed RocksDB {major}, only with the major \
                 versions {TESTED_MAJOR_VERSIONS:?}. Set ROCKSDB_COMPILE=1 to build a tested version instead."
            );
        }
        println!("cargo:rerun-if-changed={}", version.display());
        if let Some(directory) = library {
            println!("cargo:rustc-link-search=native={directory}");
        }
        println!("cargo:rustc-link-lib=dylib=rocksdb");
    } else {
        compile_published(&out)?;
    }
    println!("cargo:rustc-link-lib=dylib=stdc++");
    Ok(())
}

fn setting(name: &str) -> Option<String> {
    println!("cargo:rerun-if-env-changed={name}");
    env::var(name).ok()
}

fn major_version(header: &Path) -> Option<u32> {
    let text = fs::read_to_string(header).ok()?;
    text.lines().find_map(|line| line.strip_prefix("#define ROCKSDB_MAJOR")?.trim().parse().ok())
}

/// Builds the published crate as a project of its own: as a dependency it would be replaced by this one.
fn compile_published(out: &Path) -> Result<()> {
    let project = out.join("published");
    fs::create_dir_all(&project)?;
    fs::write(project.join("lib.rs"), "")?;
    fs::write(project.join("Cargo.toml"), include_str!("fallback.toml"))?;
    fs::write(project.join("Cargo.lock"), include_str!("fallback.lock"))?;
    let status = Command::new(env::var("CARGO")?)
        .args(["build", "--locked", "--release", "--target", &env::var("TARGET")?, "--target-dir", "target"])
        .current_dir(&project)
        // GCC 13 no longer includes this header implicitly.
        .env("CXXFLAGS", format!("{} -include cstdint", env::var("CXXFLAGS").unwrap_or_default()))
        .env_remove("ROCKSDB_LIB_DIR")
        .env_remove("ROCKSDB_INCLUDE_DIR")
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .stdout(Stdio::null())
        .status()?;
    if !status.success() {
        return Err("failed to compile RocksDB; install RocksDB 7 or newer, or a C++ compiler and libclang".into());
    }
    let builds = fs::read_dir(project.join("target").join(env::var("TARGET")?).join("release/build"))?;
    let mut outputs = builds.flatten().map(|build| build.path().join("out"));
    let built = outputs.find(|output| output.join("librocksdb.a").exists()).ok_or("librocksdb.a was not built")?;
    println!("cargo:rustc-link-search=native={}", built.display());
    println!("cargo:rustc-link-lib=static=rocksdb");
    println!("cargo:rustc-link-lib=static=snappy");
    Ok(())
}
