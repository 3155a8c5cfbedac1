//! Runs the getting-started steps of `README.md` and `docs/start.md` verbatim in a shell, with the pages' addresses and
//! directories, in a private network and `/tmp`.

mod selling;

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use tests::process::report;
use tests::{Lab, Page, Tool, node, page};

/// Reports each failing command. Directories that a real reader of the pages has left on this machine are hidden.
/// `await HOST PATH TEXT` polls a node until its response contains the text.
const SHELL_PRELUDE: &str = r#"trap 'echo "FAILED with $?: $BASH_COMMAND"' ERR
rm -rf /tmp/tandem-local /tmp/tandem-three-sites /tmp/selling
await() {
    for _ in $(seq 450); do
        (exec 3<>/dev/tcp/$1/8060 && printf 'GET %s HTTP/1.0\r\nHost: %s:8060\r\n\r\n' $2 $1 >&3 && grep -q "$3" <&3) 2>/dev/null && return
        sleep 0.2
    done
    echo "FAILED to get $3 from $1$2"; exit 1
}
"#;
/// Commands whose result the page awaits with a `sleep`, which may be too short on a busy machine, and the conditions
/// that are awaited after it.
const AWAITED_COMMANDS: [(&str, &str); 3] = [
    ("done", "for host in 127.0.0.1 127.0.2.1 127.0.3.1; do await $host /readyz '^ready'; done"),
    ("lon-1.pid)\"", "await 127.0.0.1 /api/v1/cluster fenced"),
    ("lon-1.pid", "await 127.0.2.1 /readyz '^ready'"),
];
/// The first terminal, which the page leaves to a node: it is no job of the second one.
const FIRST_TERMINAL: &str = "(tandem node -c cluster/local.toml 2>/tmp/first.log & echo $! >/tmp/first.pid)\n\
                              await 127.0.0.1 /readyz '^ready'\n";
const CTRL_C: &str = "kill -INT $(cat /tmp/first.pid); while [ -e /proc/$(cat /tmp/first.pid) ]; do sleep 0.1; done\n";
/// The report of the last calls, which a reader waits for before continuing. It counts the audio lost during the site
/// failure as a failure.
const AWAIT_REPORT: &str = "wait $! || true\n";
/// The commands that run before there is a node, or in its terminal.
const PRE_NODE_SECTIONS: [&str; 2] = ["The demo", "One node"];
/// The steps for which the first node must have stopped.
const CLUSTER_SECTION: &str = "Three sites";

/// The page as one script: every command that stands on it.
#[track_caller]
fn script(page: &Page) -> String {
    let mut script = SHELL_PRELUDE.to_owned();
    let checked = page.blocks("One node").concat();
    let [check, runs] = checked.lines().collect::<Vec<_>>()[..] else { panic!("a check and a start: {checked}") };
    assert!(FIRST_TERMINAL.contains(runs), "it is started by: {runs}");
    script.push_str(&format!("{check}\n{FIRST_TERMINAL}"));
    let headings = page.headings();
    assert!(
        headings.starts_with(&PRE_NODE_SECTIONS) && headings.contains(&CLUSTER_SECTION),
        "the page goes another way: {headings:?}"
    );
    for heading in headings.into_iter().skip(PRE_NODE_SECTIONS.len()) {
        if heading == CLUSTER_SECTION {
            script.push_str(CTRL_C);
        }
        for block in page.blocks(heading) {
            script.push_str(&block);
            if block.contains("kill -9") {
                script.push_str(AWAIT_REPORT);
            }
        }
    }
    for (command, condition) in AWAITED_COMMANDS {
        let printed = format!("{command}\nsleep 5\n");
        assert!(script.contains(&printed), "the page lacks: {printed}");
        script = script.replace(&printed, &format!("{printed}{condition}\n"));
    }
    script
}

/// The project's root directory.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs a script with `tandem` on its path in private namespaces, and returns its output. It must succeed.
#[track_caller]
pub(crate) fn typed(lab: &Lab, script: &str) -> String {
    symlink(node::executable(), lab.path("tandem")).expect("the lab's folder is writable");
    let path = std::env::var("PATH").expect("there is a path");
    let mut shell = page::world(script);
    shell.env("PATH", format!("{}:{path}", lab.dir().display()));
    // A newcomer has none of these.
    for set in ["TANDEM_NODE", "TANDEM_TOKEN", "CARGO_TARGET_DIR", "MAKEFLAGS"] {
        shell.env_remove(set);
    }
    shell.current_dir(root());
    let output = shell.output().expect("it starts");
    let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    report(&printed);
    assert!(output.status.success(), "{printed}");
    printed
}

#[test]
fn the_first_steps_work_as_documented() {
    if !tests::has(Tool::World) {
        return;
    }
    let lab = Lab::beside();
    let output = typed(&lab, &script(&Page::read("start.md")));
    assert!(!output.contains("FAILED"), "{output}");
    for seen in
        ["13 change(s) made", "INVITE sdp", "caller  bye", "nothing is registered", "fenced", "20 completed, 0 failed"]
    {
        assert!(output.contains(seen), "nothing says `{seen}`: {output}");
    }
    assert!(
        output.trim_end().lines().filter(|line| line.starts_with("tones ")).all(|line| line.contains(" 0 wrong")),
        "{output}"
    );
}

/// A clone of the project, with a `cargo` that has built the program already.
#[track_caller]
fn built_clone(lab: &Lab) -> PathBuf {
    let clone = lab.path("clone");
    fs::create_dir(&clone).expect("the lab's folder is writable");
    for entry in fs::read_dir(root()).expect("the project has a folder") {
        let entry = entry.expect("readable");
        if entry.file_name() != "target" {
            let path = entry.path().canonicalize().expect("it is there");
            symlink(path, clone.join(entry.file_name())).expect("the clone is writable");
        }
    }
    let cargo = lab.path("cargo");
    let built = "mkdir -p target/debug && ln -s \"$(command -v tandem)\" target/debug/tandem";
    let script = format!("#!/bin/sh\n[ \"$1\" = build ] && {built}\n");
    fs::write(&cargo, script).expect("the lab's folder is writable");
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).expect("it is ours");
    clone
}

/// Ends the demo that is typed once it has a cluster. `ps` may be missing; `/proc` is that of this world alone.
/// Before that the compiler has the same word for a moment, and so has what the demo starts.
const STOP_DEMO_SCRIPT: &str = "until grep -qs 'one cluster' ../demo.log; do sleep 0.1; [ -n \"$(jobs -r)\" ] || break; done
    demo=$(grep -lzx 'dem[o]' /proc/[0-9]*/cmdline 2>/dev/null | tr -dc '0-9\\n' | sort -n | head -n 1)
    kill -TERM $demo
    for _ in $(seq 600); do [ -n \"$(jobs -r)\" ] || break; sleep 0.1; done
    cat ../demo.log
    echo \"$(cat /proc/[0-9]*/comm | grep -c tandem) processes left, $(ls -d \"${TMPDIR:-/tmp}/tandem-demo-$demo\" 2>/dev/null | wc -l) folders\"
";

#[test]
fn stopping_the_demo_stops_its_nodes() {
    if !tests::has(Tool::World) {
        return;
    }
    let readme = Page::read("../README.md").blocks("").concat();
    let [run, test] = readme.lines().collect::<Vec<_>>()[..] else { panic!("two commands: {readme}") };
    let demo = Page::read("start.md").blocks("The demo");
    let [again, path] = &demo[..] else { panic!("the demo, and its program: {demo:?}") };
    assert!(run.starts_with(again.trim_end()), "two ways to the demo: {run}, {again}");
    // The other command is typed for every change.
    let ci = fs::read_to_string(root().join(".ci/run")).expect("it is there");
    assert!(ci.lines().any(|line| test.starts_with(line) && line == "make test"), "nobody types: {test}");

    let lab = Lab::beside();
    let clone = built_clone(&lab);
    let begin = format!("cd {}\n{{ {run}\n}} >../demo.log 2>&1 &\n", clone.display());
    let output = typed(&lab, &format!("{begin}{STOP_DEMO_SCRIPT}{path}command -v tandem"));
    assert!(output.contains("one cluster after") && output.contains("0 processes left, 0 folders"), "{output}");
    assert!(output.trim_end().ends_with("clone/target/debug/tandem"), "{output}");
}
