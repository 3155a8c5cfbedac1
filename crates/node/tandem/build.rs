//! Passes the commit to `tandem --version`. Only this crate, which no other depends on, is rebuilt after a commit.
//!
//! It reads Git's files, because `cargo install --git` works without the `git` command.

use std::path::Path;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-env-changed=TANDEM_COMMIT");
    let given = env::var("TANDEM_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(|| checked_out(Path::new("../../..")));
    println!("cargo::rustc-env=TANDEM_BUILT_FROM={:.12}", commit.as_deref().unwrap_or("unknown"));
}

/// The commit that `HEAD` names, if `root` is a repository or a worktree of one.
fn checked_out(root: &Path) -> Option<String> {
    let link = read(&root.join(".git"));
    let own = root.join(link.as_deref().and_then(|link| link.strip_prefix("gitdir: ")).unwrap_or(".git"));
    let common = own.join(read(&own.join("commondir")).unwrap_or_default());
    let head = read(&own.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    read(&common.join(branch)).or_else(|| {
        // The next commit creates the branch's file.
        watch(&common.join("refs"));
        let packed = read(&common.join("packed-refs"))?;
        packed.lines().find_map(|line| line.strip_suffix(branch)?.strip_suffix(' ')).map(str::to_owned)
    })
}

/// Reads a file and watches it. A missing one is not watched, because cargo would then rebuild every time.
fn read(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    watch(path);
    Some(text.trim().to_owned())
}

fn watch(path: &Path) {
    println!("cargo::rerun-if-changed={}", path.display());
}
