//! Runs the commands in `docs/` exactly as printed, so tests always check the current text.

use std::path::Path;
use std::process::Command;

/// Programs with which the commands of a runbook begin.
const RUNBOOK_PROGRAMS: [&str; 8] =
    ["tandem ", "systemctl ", "journalctl ", "install ", "cat ", "curl ", "openssl ", "date "];
/// The indentation of a command block. The text of a step is indented less.
const INDENT: &str = "    ";
/// Text between two of these fences is only displayed, not run.
const CODE_FENCE: &str = "```";
/// In a step, the text after this marker applies only if the step fails.
const STOP_IF_MARKER: &str = "**Stop if**";
/// A sandbox with loopback and a `/tmp` whose existing files are readable and whose writes are private.
const SANDBOX_SCRIPT: &str = "set -e; ip link set lo up; mount -t tmpfs none /mnt; mkdir /mnt/new /mnt/work; \
                     mount -t overlay -o lowerdir=/tmp,upperdir=/mnt/new,workdir=/mnt/work none /tmp; set +e; ";

/// See the module.
pub struct Page {
    name: String,
    text: String,
}

impl Page {
    /// A page of `docs/`, such as `operate/drain.md`.
    #[track_caller]
    pub fn read(name: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
        let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        Self { name: name.to_owned(), text }
    }

    /// The text below a heading or, with no heading given, the text before the first one.
    #[track_caller]
    fn section(&self, heading: &str) -> String {
        let below = match heading {
            "" => self.text.as_str(),
            _ => {
                let found = self.text.split_once(&format!("\n## {heading}\n"));
                found.unwrap_or_else(|| panic!("{} has no heading `{heading}`", self.name)).1
            }
        };
        let section = below.split("\n## ").next().unwrap_or_default();
        section.split(CODE_FENCE).step_by(2).collect()
    }

    /// The headings below which commands stand, in their order.
    pub fn headings(&self) -> Vec<&str> {
        let all = self.text.split("\n## ").skip(1).filter_map(|section| section.lines().next());
        all.filter(|heading| self.section(heading).lines().any(|line| line.starts_with(INDENT))).collect()
    }

    /// The commands of a runbook below a heading, in their order: lines of their own, and those within the text of a
    /// step.
    #[track_caller]
    pub fn commands(&self, heading: &str) -> Vec<String> {
        let commands = self.found(heading);
        assert!(!commands.is_empty(), "{}: no command below `{heading}`", self.name);
        commands
    }

    #[track_caller]
    fn found(&self, heading: &str) -> Vec<String> {
        let mut commands = Vec::new();
        let mut step = String::new();
        for line in self.section(heading).lines().chain([""]) {
            let text = line.trim();
            let is_command = line.starts_with(INDENT) && begins(text);
            let is_next = line.starts_with(|sign: char| sign.is_ascii_digit());
            // The text of a step is broken into lines anywhere, also within a command.
            if is_command || is_next || !line.starts_with("   ") {
                commands.extend(within(&step));
                step.clear();
            }
            if is_command {
                commands.push(text.to_owned());
            } else if is_next || (line.starts_with("   ") && !line.starts_with(INDENT)) {
                step.push_str(text);
                step.push(' ');
            }
        }
        commands
    }

    /// The first table below a heading as rows of cells, the header row first.
    #[track_caller]
    pub fn table(&self, heading: &str) -> Vec<Vec<String>> {
        let section = self.section(heading);
        let rows = section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
        let cells = |row: &str| row.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect();
        rows.filter(|row| !row.starts_with("|-")).map(cells).collect()
    }

    /// The contents of its fenced blocks in `language`, without indentation.
    pub fn listings(&self, language: &str) -> Vec<String> {
        let blocks = self.text.split(CODE_FENCE).skip(1).step_by(2).filter_map(|block| block.strip_prefix(language));
        blocks.map(|block| block.trim().lines().flat_map(|line| [line.trim(), "\n"]).collect()).collect()
    }

    /// Commands that are named anywhere in its text.
    pub fn mentions(&self) -> Vec<String> {
        let text = self.text.split(CODE_FENCE).step_by(2).flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
        text.split('`').skip(1).step_by(2).filter(|code| begins(code)).map(str::to_owned).collect()
    }

    /// The command blocks below a heading, each as it would be pasted into a shell.
    #[track_caller]
    pub fn blocks(&self, heading: &str) -> Vec<String> {
        let mut blocks = vec![String::new()];
        for line in self.section(heading).lines() {
            match line.strip_prefix(INDENT) {
                Some(command) => {
                    let block = blocks.last_mut().expect("there is one");
                    block.push_str(command);
                    block.push('\n');
                }
                None => blocks.push(String::new()),
            }
        }
        blocks.retain(|block| !block.is_empty());
        assert!(!blocks.is_empty(), "{}: no command below `{heading}`", self.name);
        blocks
    }
}

fn begins(text: &str) -> bool {
    RUNBOOK_PROGRAMS.iter().any(|program| text.starts_with(program))
}

/// The commands in the text of a step, up to what is done only if it fails.
fn within(step: &str) -> Vec<String> {
    let text = step.split(STOP_IF_MARKER).next().unwrap_or_default();
    text.split('`').skip(1).step_by(2).filter(|code| begins(code)).map(str::to_owned).collect()
}

/// Whether a process can have a network and files of its own here.
pub(crate) fn has_world() -> bool {
    world("true").output().is_ok_and(|tried| tried.status.success())
}

/// A shell with a network and a `/tmp` of its own, so that it can use addresses and folders as they are printed. When
/// it ends, so does whatever it has started.
pub fn world(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.env("TANDEM_CLIENT_CONFIG", "");
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["bash", "-c", &format!("{SANDBOX_SCRIPT}{script}")]);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The folders of `docs/` that have runbooks.
    const RUNBOOK_DIRS: [&str; 7] = ["billing", "console", "deploy", "integrate", "media", "operate", "routing"];
    /// Their pages with examples on partners' files. `operations` runs `selling.md` as one script.
    const EXAMPLE_PAGES: [&str; 4] =
        ["billing/records-and-rates.md", "billing/sell-decks.md", "billing/selling.md", "routing/call-blocking.md"];

    fn pages(folder: &str) -> Vec<Page> {
        let page = |(file, text): (String, String)| Page { name: format!("{folder}/{file}"), text };
        files(&format!("../docs/{folder}")).into_iter().map(page).collect()
    }

    /// The text of the files of a folder.
    fn files(folder: &str) -> Vec<(String, String)> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
        let files = std::fs::read_dir(folder).expect("it is there").map(|file| file.expect("readable"));
        let files = files.filter(|file| file.file_type().is_ok_and(|kind| kind.is_file()));
        let named = |file: std::fs::DirEntry| {
            let text = std::fs::read_to_string(file.path()).expect("it is text");
            (file.file_name().to_string_lossy().into_owned(), text)
        };
        files.map(named).collect()
    }

    /// All Rust code in and below a path.
    fn rust_source(path: &Path) -> String {
        if path.extension().is_some_and(|extension| extension == "rs") {
            return std::fs::read_to_string(path).expect("it is text");
        }
        std::fs::read_dir(path)
            .into_iter()
            .flatten()
            .map(|entry| rust_source(&entry.expect("readable").path()))
            .collect()
    }

    /// An untested runbook eventually becomes wrong.
    #[test]
    fn every_runbook_is_typed_by_a_test() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let tests = ["cluster", "chaos", "network", "console"].map(|suite| rust_source(&root.join(suite))).concat();
        let (mut typed, mut untyped) = (0, Vec::new());
        for page in RUNBOOK_DIRS.into_iter().flat_map(pages).filter(|page| !EXAMPLE_PAGES.contains(&page.name.as_str()))
        {
            let read = format!("\"{}\"", page.name);
            if tests.contains(&format!("Page::read({read}).mentions()")) {
                typed += 1;
                continue;
            }
            let headings = page.text.split("\n## ").skip(1).filter_map(|section| section.lines().next());
            for heading in [""].into_iter().chain(headings).filter(|heading| !page.found(heading).is_empty()) {
                if tests.contains(&read) && (heading.is_empty() || tests.contains(&format!("\"{heading}\""))) {
                    typed += 1;
                } else {
                    untyped.push(format!("{}: {heading}", page.name));
                }
            }
        }
        assert!(typed > 20, "only {typed} were found: the test looks for the wrong signs");
        assert!(untyped.is_empty(), "no test types these: {untyped:?}");
    }

    #[test]
    fn commands_are_found_where_a_user_would_type_them() {
        let text = "# A\n\nUse `tandem top`.\n\n    tandem a --b    # why\n\n1. Do `tandem\n   c`, look at `d`. **Stop if** not: \
                    `tandem e`.\n2. So:\n\n       systemctl stop tandem\n\n   and `tandem f`\n\n## B\n\n    tandem g &\n    sleep 2\n\n    wait\n\n```\n    seen\n```\n";
        let page = Page { name: "a page".into(), text: text.into() };
        assert_eq!(page.commands(""), ["tandem a --b    # why", "tandem c", "systemctl stop tandem", "tandem f"]);
        assert_eq!(page.mentions()[..3], ["tandem top", "tandem c", "tandem e"]);
        assert_eq!(page.blocks("B"), ["tandem g &\nsleep 2\n", "wait\n"]);
        assert_eq!(page.headings(), ["B"]);
    }
}
