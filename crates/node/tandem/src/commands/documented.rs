//! Checks that the reference lists every command with its options, defaults and help, and that no page mentions a
//! nonexistent one.

use super::Cli;
use clap::{Arg, ArgAction, Command, CommandFactory as _};
use std::path::{Path, PathBuf};

/// Options common to all client commands, which the page lists once.
const REACH: [&str; 4] = ["node", "token", "ca", "json"];

/// Formats an argument as a table row of the reference page.
fn row(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(|names| names.first()).map_or_else(String::new, ToString::to_string);
    let takes_value = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
    let long =
        arg.get_long().map(|long| if takes_value { format!("`--{long} {value}`") } else { format!("`--{long}`") });
    let name = long.unwrap_or_else(|| format!("`{value}`"));
    let short = arg.get_short().map_or_else(String::new, |short| format!("`-{short}`, "));
    let default = arg.get_default_values().first().map(|default| default.to_string_lossy()).unwrap_or_default();
    let default = match &*default {
        _ if arg.is_required_set() => "required".to_owned(),
        "" => "—".to_owned(),
        _ if !takes_value => "—".to_owned(),
        default => format!("`{default}`"),
    };
    format!("| {short}{name} | {default} | {} |", arg.get_help().map(ToString::to_string).unwrap_or_default())
}

/// Collects each runnable command with its table rows.
fn commands(path: &str, command: &Command, found: &mut Vec<(String, Vec<String>)>) {
    for inner in command.get_subcommands() {
        commands(&format!("{path} {}", inner.get_name()), inner, found);
    }
    if !command.is_subcommand_required_set() {
        let own = |arg: &&Arg| !arg.is_global_set() && !["help", "version"].contains(&arg.get_id().as_str());
        found.push((path.to_owned(), command.get_arguments().filter(own).map(row).collect()));
    }
}

#[test]
fn every_command_is_in_the_reference() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/commands.md");
    let page = std::fs::read_to_string(page).expect("the page is there");
    let rows = |heading: &str| -> Option<Vec<&str>> {
        let (_, below) = page.split_once(&format!("\n## {heading}\n"))?;
        let section = below.split("\n## ").next().unwrap_or_default();
        Some(section.lines().filter(|line| line.starts_with("| `")).collect())
    };
    let mut known = Vec::new();
    commands("tandem", &Cli::command(), &mut known);
    for (command, wanted) in &known {
        let found = rows(&format!("`{command}`")).unwrap_or_else(|| panic!("no heading `{command}`"));
        assert_eq!(found, *wanted, "below `{command}` stand:\n{}", wanted.join("\n"));
    }
    assert_eq!(page.matches("\n## `tandem ").count(), known.len(), "a heading for each of {known:?}");
    let export = Cli::command().find_subcommand("export").cloned().expect("it asks a node");
    let reach: Vec<String> =
        REACH.iter().filter_map(|id| export.get_arguments().find(|arg| arg.get_id() == *id)).map(row).collect();
    assert_eq!(rows("Options of commands that ask a node").expect("the heading"), reach);
}

/// All Markdown pages under a directory, skipping hidden and build directories.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("readable").map(|entry| entry.expect("readable").path());
    let (folders, files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    let is_ours = |path: &&PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        !name.starts_with('.') && !["target", "node_modules"].contains(&&*name)
    };
    let mut found: Vec<_> =
        files.into_iter().filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect();
    folders.iter().filter(is_ours).for_each(|inner| found.extend(pages(inner)));
    found
}

/// The first word of a command line that `tandem` does not know. Upper-case words are placeholders.
fn unknown(line: &str) -> Option<&str> {
    let root = Cli::command();
    let mut path = vec![&root];
    let mut names_command = true;
    let is_ours = |word: &&str| !word.starts_with(['#', '|', '&', '>', ';', '<', '…']) && !word.contains("$(");
    for word in line.split_whitespace().skip(1).take_while(is_ours) {
        let here = *path.last()?;
        if let Some(inner) = here.find_subcommand(word).filter(|_| names_command) {
            path.push(inner);
            continue;
        }
        let has = |is_it: &dyn Fn(&Arg) -> bool| path.iter().any(|command| command.get_arguments().any(is_it));
        let is_known = match (word.strip_prefix("--"), word.strip_prefix('-')) {
            (Some("help" | "version"), _) => true,
            (Some(long), _) => has(&|arg| arg.get_long() == long.split(['=', ')']).next()),
            // A negative number is a value, not an option.
            (None, Some(short)) => {
                short.starts_with(|sign: char| sign.is_ascii_digit())
                    || has(&|arg| arg.get_short() == short.chars().next())
            }
            (None, None) => !names_command || !here.is_subcommand_required_set() || word == word.to_uppercase(),
        };
        if !is_known {
            return Some(word);
        }
        names_command = false;
    }
    None
}

#[test]
fn no_page_has_a_command_that_is_not_there() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let (mut seen, mut wrong) = (0, Vec::new());
    for page in pages(&root) {
        let text = std::fs::read_to_string(&page).expect("a page is UTF-8");
        for (at, line) in text.lines().enumerate() {
            let typed = line.trim_start();
            let commands = line.split('`').skip(1).step_by(2).chain(line.starts_with("    ").then_some(typed));
            for command in commands.filter(|code| code.starts_with("tandem ")) {
                seen += 1;
                let describe = |word| format!("{}:{}: `{word}` in `{command}`", page.display(), at + 1);
                wrong.extend(unknown(command).map(describe));
            }
        }
    }
    assert!(seen > 150, "only {seen} commands were found: the test looks for the wrong signs");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(unknown("tandem cluster status --node http://127.0.0.1:8060 | less -S"), None);
    assert_eq!(unknown("tandem cluster state"), Some("state"));
    assert_eq!(unknown("tandem apply -f a.toml --force"), Some("--force"));
}
