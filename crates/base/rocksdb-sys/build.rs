//! Links the system's RocksDB if a compatible one is installed, and otherwise compiles the published crate's copy.
//!
//! The published `librocksdb-sys` uses the system's library only when environment variables say so, and
//! `cargo install --git` ignores the repository's `.cargo/config.toml`. Without this script every such installation would
//! spend ten minutes or more compiling C++.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The `rocksdb` crate calls functions that RocksDB 8 removed.
const SUPPORTED: &str = "#define ROCKSDB_MAJOR 7";

fn main() -> Result<()> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let (compile, library) = (setting("ROCKSDB_COMPILE"), setting("ROCKSDB_LIB_DIR"));
    let include = PathBuf::from(setting("ROCKSDB_INCLUDE_DIR").unwrap_or_else(|| "/usr/include".into()));
    let version = include.join("rocksdb/version.h");
    println!("cargo:rerun-if-changed=build.rs");
    if compile.is_none() && fs::read_to_string(&version).is_ok_and(|header| header.contains(SUPPORTED)) {
        println!("cargo:rerun-if-changed={}", version.display());
        link_system(&include, library, &out)?;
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

fn link_system(include: &Path, library: Option<String>, out: &Path) -> Result<()> {
    let bindings = bindgen::Builder::default()
        .header(include.join("rocksdb/c.h").to_string_lossy())
        .allowlist_function("rocksdb_.*")
        .allowlist_var("rocksdb_.*")
        .allowlist_type("rocksdb_.*")
        .ctypes_prefix("libc")
        .layout_tests(false)
        .generate()?;
    bindings.write_to_file(out.join("bindings.rs"))?;
    if let Some(directory) = library {
        println!("cargo:rustc-link-search=native={directory}");
    }
    println!("cargo:rustc-link-lib=dylib=rocksdb");
    Ok(())
}

/// Builds the published crate as a project of its own: as a dependency it would be replaced by this one.
fn compile_published(out: &Path) -> Result<()> {
    let project = out.join("published");
    fs::create_dir_all(&project)?;
    fs::write(project.join("lib.rs"), "")?;
    fs::write(
        project.join("Cargo.toml"),
        "package = { name = 'published', version = '0.0.0', edition = '2021' }\nlib.path = 'lib.rs'\nworkspace = {}\n\
         dependencies.librocksdb-sys = '=0.10.0'\n",
    )?;
    let status = Command::new(env::var("CARGO")?)
        .args(["build", "--release", "--target", &env::var("TARGET")?, "--target-dir", "target"])
        .current_dir(&project)
        // GCC 13 no longer includes this header implicitly.
        .env("CXXFLAGS", format!("{} -include cstdint", env::var("CXXFLAGS").unwrap_or_default()))
        .env_remove("ROCKSDB_LIB_DIR")
        .env_remove("ROCKSDB_INCLUDE_DIR")
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .stdout(Stdio::null())
        .status()?;
    if !status.success() {
        return Err(
            "failed to compile RocksDB; install a C++ compiler, or RocksDB 7 (Debian 12: librocksdb-dev)".into()
        );
    }
    let builds = fs::read_dir(project.join("target").join(env::var("TARGET")?).join("release/build"))?;
    let mut outputs = builds.flatten().map(|build| build.path().join("out"));
    let built = outputs.find(|output| output.join("librocksdb.a").exists()).ok_or("librocksdb.a was not built")?;
    fs::copy(built.join("bindings.rs"), out.join("bindings.rs"))?;
    println!("cargo:rustc-link-search=native={}", built.display());
    println!("cargo:rustc-link-lib=static=rocksdb");
    Ok(())
}
