//! A node starts no thread and no looping task outside its supervision tree, because a panic would end it unnoticed.
//!
//! A task counts as looping if its argument has `loop` or `while`, or calls an `async fn` of the same crate that has a
//! `loop` and neither `break` nor `return`. An actor's worker may loop if it survives panics with
//! `supervise::catch_panic`. The code that starts a node may spawn no task at all.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{all_crates, crates, is_test_file, rust_files, sources_of};
use crate::syntax::tokens;

/// Code that does not run in a node, and the supervisors themselves.
const EXEMPT_PATHS: [&str; 4] = ["tools/", "management/cli/", "node/tandem/src/demo", "base/supervise/"];
/// The code that starts a node. Its tasks come from other crates.
const STARTUP_PATHS: [&str; 3] =
    ["node/tandem/", "runtime/switch/src/node.rs", "management/control/src/live/services.rs"];

/// The exceptions: file, number of spawns, and reason.
const ALLOWED_SPAWNS: &[(&str, usize, &str)] = &[
    ("cdr/cdr-log/src/feed.rs", 1, "a scoped thread that reads one batch"),
    ("cdr/cdr-log/src/outbox/writer.rs", 1, "the CDR log's writer; without it, the next sync writes its entries"),
    ("cluster/raft-store/src/priority.rs", 1, "a probe that is joined at once"),
    ("cluster/raft-store/src/raft/writer.rs", 1, "Raft's log writer; without it, Raft's next write fails"),
    ("media/fastpath/src/liveness_lock.rs", 1, "it only holds a lock, whose release signals the death of the process"),
    ("media/relay/src/start.rs", 1, "a worker reports its exit to its actor"),
    ("node/tandem/src/cluster_runtime.rs", 1, "a heartbeat that must depend on nothing but the runtime"),
    ("node/tandem/src/watchdog.rs", 3, "it must work when the actors hang"),
];

fn words(source: &str) -> Vec<&str> {
    tokens(source).into_iter().map(|token| token.text).collect()
}

/// The words from the first `open` up to the matching `close`.
fn enclosed<'w, 's>(words: &'w [&'s str], open: &str, close: &str) -> &'w [&'s str] {
    let (rest, mut depth) = (&words[words.iter().position(|word| *word == open).unwrap_or(words.len())..], 0);
    let end = rest.iter().position(|word| {
        depth += i32::from(*word == open) - i32::from(*word == close);
        depth == 0
    });
    &rest[..end.unwrap_or(rest.len())]
}

fn endless_functions<'s>(words: &[&'s str]) -> BTreeSet<&'s str> {
    let endless = |at: usize| {
        let ["async", "fn", name, rest @ ..] = &words[at..] else { return None };
        let body = enclosed(rest, "{", "}");
        (body.contains(&"loop") && !body.contains(&"break") && !body.contains(&"return")).then_some(*name)
    };
    (0..words.len()).filter_map(endless).collect()
}

fn count_detached(words: &[&str], endless: &BTreeSet<&str>, is_startup: bool) -> usize {
    let loops = |pair: &[&str]| matches!(pair[0], "loop" | "while") || pair[1] == "(" && endless.contains(pair[0]);
    let is_detached = |at: &usize| match &words[*at..] {
        ["thread", "::", "spawn" | "Builder", ..] => true,
        ["tokio" | "task" | "supervise" | "runtime", "::" | ".", "spawn", rest @ ..] => {
            let task = enclosed(rest, "(", ")");
            is_startup || task.windows(2).any(loops) && !task.contains(&"catch_panic")
        }
        _ => false,
    };
    (0..words.len()).filter(is_detached).count()
}

#[test]
fn no_loop_runs_outside_the_supervision_tree() {
    let mut found = BTreeMap::new();
    for name in all_crates() {
        let read = |path: std::path::PathBuf| {
            let file = path.strip_prefix(crates()).ok().filter(|file| !is_test_file(file))?.to_str()?.to_owned();
            let is_checked = !EXEMPT_PATHS.iter().any(|start| file.starts_with(start));
            is_checked.then(|| (file, std::fs::read_to_string(&path).expect("a source file is UTF-8")))
        };
        let sources: Vec<_> = rust_files(&sources_of(&name)).into_iter().filter_map(read).collect();
        let files: Vec<_> = sources.iter().map(|(file, source)| (file, words(source))).collect();
        let endless = files.iter().flat_map(|(_, words)| endless_functions(words)).collect();
        for (file, words) in &files {
            let count = count_detached(words, &endless, STARTUP_PATHS.iter().any(|start| file.starts_with(start)));
            found.extend((count > 0).then(|| ((*file).clone(), count)));
        }
    }
    let stale: Vec<_> = ALLOWED_SPAWNS.iter().filter(|(file, count, _)| found.remove(*file) != Some(*count)).collect();
    assert!(
        found.is_empty() && stale.is_empty(),
        "make these a `supervise::ServiceSpec` or an actor's `AbortOnDropTask`: {found:#?}\nthese exceptions do not match: {stale:#?}"
    );
}

#[test]
fn threads_and_looping_tasks_are_recognised() {
    let endless =
        endless_functions(&words("async fn run() { loop { tick().await } } async fn ask() { loop { break } }"));
    for (source, expected) in [
        ("std::thread::Builder::new().spawn(work)", 1),
        ("tokio::spawn(async move { while let Some(job) = jobs.recv().await {} })", 1),
        ("supervise::spawn(Arc::clone(&it).run())", 1),
        ("supervise::spawn(ask()); loop {}", 0),
        ("supervise::spawn(async { while catch_panic(kind, run()).await.is_none() {} })", 0),
        ("Task::spawn(run(), ended)", 0),
    ] {
        assert_eq!(count_detached(&words(source), &endless, false), expected, "{source}");
    }
}
