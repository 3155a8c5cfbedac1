//! Every source file must be compiled. A file that no module declares is never checked, and its tests never run.

use std::fs;
use std::path::{Path, PathBuf};

use crate::source::{crates, rust_files};

/// Files that cargo finds by itself, and generated code, which is included.
fn is_root(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let folder = path.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
    matches!(&*name, "main.rs" | "lib.rs" | "build.rs")
        || matches!(&*folder, "tests" | "benches" | "examples" | "bin" | "generated")
}

/// The files that may declare this one as a module: those in its directory, or the directory's own module file.
fn parents(path: &Path) -> Option<Vec<PathBuf>> {
    let folder = path.parent()?;
    Some(vec![folder.join("main.rs"), folder.join("lib.rs"), folder.with_extension("rs")])
}

fn is_named(path: &Path) -> Option<bool> {
    let module = format!("mod {};", path.file_stem()?.to_string_lossy());
    // However far it may be seen: `pub mod`, `pub(super) mod`.
    let is_seen = |before: &str| before.is_empty() || before.starts_with("pub") && before.ends_with(' ');
    let names = |parent: &PathBuf| {
        let text = fs::read_to_string(parent).unwrap_or_default();
        text.lines().any(|line| line.trim_start().strip_suffix(&module).is_some_and(is_seen))
    };
    Some(parents(path)?.iter().any(names))
}

#[test]
fn every_file_belongs_to_a_program() {
    let all = ["../crates", "../tests", "../benches"].map(|folder| crates().join(folder).join("."));
    let files: Vec<PathBuf> = all.iter().flat_map(|folder| rust_files(folder)).filter(|path| !is_root(path)).collect();
    assert!(files.len() > 500, "only {} files were found", files.len());
    let lost: Vec<_> = files.iter().filter(|path| is_named(path) != Some(true)).collect();
    assert!(lost.is_empty(), "no `mod` names these, so they are never compiled: {lost:#?}");
}
