//! Rules on the dependency graph, read from `cargo metadata`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;

use crate::source::{all_crates, crates};

/// The folders of `crates`, from the bottom. A crate may depend on its own subject and on lower ones.
const SUBJECTS: &str =
    "base media config billing messages signalling cdr invoices cluster runtime management tools node";

/// The crates of each layer, from the bottom. A crate may depend on its own layer and on lower ones.
const LAYERS: [&str; 7] = [
    "primitives memory-budget raft-histogram dtls transcoder prompts srtp stir placement proto sheets rules sip isup",
    "schema importer access protection rating ledger sell-decks invoicing fraud cdr cdr-reports lookup routing trunk \
     registrar coordinator ownership call call-record mail-queue mailboxes messaging availability",
    "net rocksdb-sys supervise api fastpath relay recordings audio-stream raft-store mesh cdr-log cdr-store cdr-sinks \
     events documents smtp backups enrolment kv-store transport trace load local-cluster test-call audio-file \
     state-file side-state",
    "switch",
    "control",
    "cli http-server console",
    "tandem",
];

/// Dependencies that the layers allow, but that would rebuild the first crate after unrelated changes.
const FORBIDDEN_DEPENDENCIES: [(&str, &str); 9] = [
    ("switch", "audio-file"),
    ("switch", "importer"),
    ("switch", "sheets"),
    ("cli", "switch"),
    ("cdr-log", "call"),
    ("api", "raft-store"),
    ("transport", "relay"),
    ("relay", "sip"),
    ("events", "sip"),
];

/// The crates that may use `rsip`.
pub(crate) const RSIP_USERS: &[&str] = &["sip", "sip-agent", "test-call"];

/// The crates without I/O, threads or a clock, which lets a call be tested in virtual time and moved to another site.
pub(crate) fn pure_crates() -> impl Iterator<Item = &'static str> {
    LAYERS[..2].iter().flat_map(|layer| layer.split(' '))
}

/// The crates that no pure crate may depend on, even indirectly.
const IMPURE_CRATES: [&str; 12] = [
    "tokio",
    "ractor",
    "tonic",
    "rocksdb",
    "librocksdb-sys",
    "socket2",
    "mio",
    "hickory-resolver",
    "tracing-subscriber",
    "axum",
    "ureq",
    "async-std",
];

/// Crates that only tests use.
const DEV_ONLY: [&str; 7] = ["sip-agent", "testenv", "testkit", "tests", "fuzz-targets", "layering", "benches"];

/// Package name → names of its normal and build dependencies, over the whole resolved graph.
fn graph() -> BTreeMap<String, BTreeSet<String>> {
    let metadata = metadata();
    let names: BTreeMap<&str, &str> =
        list(&metadata["packages"]).iter().map(|p| (text(&p["id"]), text(&p["name"]))).collect();
    let mut graph: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for node in list(&metadata["resolve"]["nodes"]) {
        let to = graph.entry(names[text(&node["id"])].to_owned()).or_default();
        for dependency in list(&node["deps"]) {
            if list(&dependency["dep_kinds"]).iter().any(|kind| kind["kind"] != "dev") {
                to.insert(names[text(&dependency["pkg"])].to_owned());
            }
        }
    }
    graph
}

fn metadata() -> Value {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let host = host_triple();
    let output = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--filter-platform", &host])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .expect("cargo starts");
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON")
}

/// Without a platform the graph holds crates for other systems, which would have to be downloaded.
fn host_triple() -> String {
    let output = Command::new("rustc").arg("-vV").output().expect("rustc starts");
    let version = String::from_utf8_lossy(&output.stdout).into_owned();
    version.lines().find_map(|line| line.strip_prefix("host: ")).expect("rustc names its host").to_owned()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string in cargo metadata")
}

/// Everything reachable from `root`, each with the path by which it was reached.
fn closure<'g>(graph: &'g BTreeMap<String, BTreeSet<String>>, root: &'g str) -> BTreeMap<&'g str, String> {
    let mut seen = BTreeMap::from([(root, root.to_owned())]);
    let mut open = vec![root];
    while let Some(name) = open.pop() {
        let path = seen[name].clone();
        for next in graph.get(name).into_iter().flatten() {
            if !seen.contains_key(next.as_str()) {
                seen.insert(next, format!("{path} → {next}"));
                open.push(next);
            }
        }
    }
    seen
}

fn layer(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.split(' ').any(|member| member == name))
}

#[test]
fn unrelated_crates_do_not_depend_on_each_other() {
    let graph = graph();
    for (name, unwanted) in FORBIDDEN_DEPENDENCIES {
        assert!(graph.contains_key(name) && graph.contains_key(unwanted), "{name} or {unwanted} is not a crate");
        assert_eq!(closure(&graph, name).get(unwanted), None);
    }
}

#[test]
fn pure_crates_reach_no_io() {
    let graph = graph();
    for pure in pure_crates() {
        let reached = closure(&graph, pure);
        for impure in IMPURE_CRATES {
            assert!(!reached.contains_key(impure), "{pure} is pure, yet reaches {impure}: {}", reached[impure]);
        }
    }
}

#[test]
fn only_sip_and_test_agents_depend_on_rsip() {
    for (name, dependencies) in graph() {
        let may = RSIP_USERS.contains(&name.as_str());
        assert!(may || !dependencies.contains("rsip"), "{name} depends on rsip; only {RSIP_USERS:?} may");
    }
}

#[test]
fn no_crate_depends_upward() {
    let graph = graph();
    for name in graph.keys() {
        let Some(own) = layer(name) else { continue };
        for dependency in &graph[name] {
            assert!(!DEV_ONLY.contains(&dependency.as_str()), "{name} ships {dependency}, which is for tests only");
            let below = layer(dependency).is_none_or(|layer| layer <= own);
            assert!(below, "{name} (layer {own}) depends on {dependency}, which stands above it");
        }
    }
}

#[test]
fn every_crate_has_its_layer() {
    for name in all_crates() {
        let known = layer(&name).is_some() || DEV_ONLY.contains(&name.as_str());
        assert!(known, "add {name} to LAYERS in tests/layering/dependencies.rs");
    }
}

#[test]
fn subjects_depend_one_way() {
    let rank = |name: &str| SUBJECTS.split(' ').position(|subject| crates().join(subject).join(name).exists());
    let graph = graph();
    for name in all_crates() {
        assert!(rank(&name).is_some(), "add the folder of {name} to SUBJECTS");
        for dependency in graph.get(&name).into_iter().flatten() {
            assert!(rank(dependency) <= rank(&name), "{name} depends on {dependency}, of a higher subject");
        }
    }
}
