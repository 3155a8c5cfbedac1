//! Rules on the identifiers that source code may use. Comments, strings and test-only code are ignored.

use std::path::{Path, PathBuf};

use crate::dependencies::{RSIP_USERS, pure_crates};
use crate::syntax::tokens;

/// Identifiers that a pure crate must not use, because each would bring in time, randomness or I/O.
const IMPURE_WORDS: [(&str, &str); 16] = [
    ("Instant::now", "time comes in as `now`"),
    ("SystemTime::now", "time comes in as `now`"),
    ("std::fs", "no files"),
    ("std::env::", "configuration comes in as values"),
    ("std::process", "no processes"),
    ("std::thread", "no threads"),
    ("thread::sleep", "no threads"),
    ("UdpSocket", "no sockets"),
    ("TcpStream", "no sockets"),
    ("TcpListener", "no sockets"),
    ("tokio::", "no runtime"),
    ("thread_rng", "randomness comes in as a seed"),
    ("rand::rng()", "randomness comes in as a seed"),
    ("OsRng", "randomness comes in as a seed"),
    ("getrandom", "randomness comes in as a seed"),
    ("RandomState", "iteration order must not differ from run to run"),
];

/// Identifiers that no crate may use.
const FORBIDDEN_WORDS: [(&str, &str); 9] = [
    ("unbounded_channel", "every queue has a limit"),
    ("unbounded()", "every queue has a limit"),
    ("mpsc::channel()", "the standard channel has no limit; use sync_channel"),
    ("ractor::registry", "names are global to the process: two nodes in one process would collide"),
    ("where_is(", "names are global to the process: two nodes in one process would collide"),
    ("ractor::pg", "groups are global to the process: two nodes in one process would collide"),
    ("Actor::spawn(Some(", "names are global to the process: two nodes in one process would collide"),
    ("spawn_linked(Some(", "names are global to the process: two nodes in one process would collide"),
    ("std::process::exit", "only main decides when the process ends"),
];

/// File names that do not describe their content.
const VAGUE_FILE_NAMES: [&str; 6] = ["mod", "utils", "util", "helper", "helpers", "manager"];

pub(crate) fn crates() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates")
}

pub(crate) fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let Ok(entries) = std::fs::read_dir(folder) else { return files };
    for entry in entries {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// A file's code without white space, and for each byte the line that it came from: a rule is then found however the
/// formatter broke the line.
struct Code {
    text: String,
    lines: Vec<usize>,
}

fn code(source: &str) -> Code {
    let mut code = Code { text: String::new(), lines: Vec::new() };
    for token in tokens(source) {
        code.text.push_str(token.text);
        code.lines.resize(code.text.len(), token.line);
    }
    code
}

fn find(code: &Code, word: &str) -> Option<usize> {
    Some(code.lines[code.text.find(word)?])
}

pub(crate) fn is_test_file(path: &Path) -> bool {
    path.file_stem().is_some_and(|stem| stem == "tests" || stem.to_string_lossy().ends_with("_tests"))
        || path.components().any(|part| part.as_os_str() == "tests")
}

/// Every use of `words` in the `src` directory of crate `name`, one per line.
fn breaches(name: &str, words: &[(&str, &str)]) -> Vec<String> {
    let folder = sources_of(name);
    let mut found = Vec::new();
    for path in rust_files(&folder).into_iter().filter(|path| !is_test_file(path.strip_prefix(&folder).unwrap_or(path)))
    {
        let code = code(&std::fs::read_to_string(&path).expect("a source file is UTF-8"));
        for (word, reason) in words {
            if let Some(line) = find(&code, word) {
                found.push(format!("{}:{line}: `{word}`: {reason}", path.display()));
            }
        }
    }
    found
}

/// The directories of all crates: `crates/SUBJECT/NAME`.
fn crate_dirs() -> impl Iterator<Item = PathBuf> {
    let children = |dir| std::fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("readable").path());
    children(crates()).flat_map(children)
}

/// The `src` directory of a crate.
pub(crate) fn sources_of(name: &str) -> PathBuf {
    crate_dirs().find(|dir| dir.ends_with(name)).unwrap_or_else(|| panic!("there is no crate {name}")).join("src")
}

pub(crate) fn all_crates() -> Vec<String> {
    crate_dirs().filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned())).collect()
}

#[test]
fn pure_crates_use_nothing_impure() {
    let found: Vec<String> = pure_crates().flat_map(|name| breaches(name, &IMPURE_WORDS)).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn every_http_client_is_configured_by_net() {
    let words = ["config_builder(", "new_with_defaults(", "ureq::agent(", "ureq::get(", "ureq::post("]
        .map(|word| (word, "use `net::http::client`, which trusts the private CAs and follows no redirect"));
    // `local-cluster` only polls the nodes that it has started.
    let crates = all_crates().into_iter().filter(|name| name != "net" && name != "local-cluster");
    let found: Vec<String> = crates.flat_map(|name| breaches(&name, &words)).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn no_crate_has_a_queue_without_limit_or_a_global_name() {
    let found: Vec<String> = all_crates()
        .iter()
        .filter(|name| *name != "tandem")
        .flat_map(|name| breaches(name, &FORBIDDEN_WORDS))
        .collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn duration_constants_name_their_subject_and_role() {
    let units_and_sip_timers = ["MS", "MILLISECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "T1", "T2", "T4"];
    let mut found = Vec::new();
    for path in rust_files(&crates()) {
        let source = std::fs::read_to_string(&path).expect("a source file is UTF-8");
        let names = source.lines().filter_map(|line| Some(line.split_once("const ")?.1.split_once(": Duration =")?.0));
        let terse = names.filter(|name| !name.contains('_') && !units_and_sip_timers.contains(name));
        found.extend(terse.map(|name| format!("{}: {name}", path.display())));
    }
    assert!(found.is_empty(), "name these like REPLICA_RETRY_INTERVAL:\n{}", found.join("\n"));
}

#[test]
fn only_sip_and_test_agents_use_rsip() {
    let found: Vec<String> = all_crates()
        .iter()
        .filter(|name| !RSIP_USERS.contains(&name.as_str()))
        .flat_map(|name| breaches(name, &[("rsip::", "use the types of `sip`")]))
        .collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn every_file_has_a_meaningful_name() {
    for path in rust_files(&crates()) {
        let stem = path.file_stem().expect("a file has a name").to_string_lossy().into_owned();
        assert!(!VAGUE_FILE_NAMES.contains(&stem.as_str()), "{}: name it after what is in it", path.display());
    }
}

#[test]
fn source_scanner_ignores_formatting_and_test_code() {
    let seen = code(
        "fn f() {\n    // Instant::now is banned\n    Actor::spawn(\n        Some(x))\n}\n#[cfg(test)]\nmod tests { Instant::now }\nfs::read",
    );
    assert_eq!(find(&seen, "Actor::spawn(Some("), Some(3));
    assert_eq!(find(&seen, "fs::read"), Some(8));
    assert_eq!(find(&seen, "Instant::now"), None);
}
