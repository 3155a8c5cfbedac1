//! Checks the files in `deploy/` with their standard tools, and installs and removes the package. Checks with a missing
//! tool are reported and skipped, unless every test has to run.

use std::path::{Path, PathBuf};
use std::process::Command;
use tests::node;
use tests::prerequisites::{Tool, has, lacks, program};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs a program in the source root, and returns its output. It must succeed.
#[track_caller]
pub(crate) fn passes(program: impl AsRef<Path>, words: &[&str]) -> String {
    let output = Command::new(program.as_ref()).current_dir(root()).args(words).output().expect("it runs");
    let (printed, complaints) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{} {words:?}: {printed}\n{complaints}", program.as_ref().display());
    printed.into_owned()
}

/// Rules, alerts, dashboards, unit, chart, scripts.
#[test]
fn deploy_files_pass_their_standard_validators() {
    let output = passes(root().join("scripts/check-deploy"), &["--quick"]);
    // helm is in no package of Debian; the chart is rendered without it.
    let missing = output.lines().filter_map(|line| line.strip_prefix("check-deploy: not here "));
    for what in missing.filter(|what| !what.starts_with("(helm)")) {
        lacks(what);
    }
    let is_tried = |what: &str| output.lines().any(|line| line.starts_with("check-deploy: ok") && line.contains(what));
    for (tool, what) in [("promtool", "rules"), ("systemd-analyze", "tandem.service")] {
        assert!(is_tried(what) || program(tool).is_none(), "{tool} is here, and was not asked for {what}: {output}");
    }
}

#[test]
fn package_installs_and_uninstalls_cleanly() {
    if has(Tool::Dpkg) {
        passes(root().join("scripts/check-deb"), &[&node::executable().to_string_lossy()]);
    }
}
