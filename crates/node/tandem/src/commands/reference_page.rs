//! Generates `docs/reference/commands.md`, and checks that no page mentions a nonexistent command.

use super::Cli;
use clap::{Arg, ArgAction, Command, CommandFactory as _};
use std::path::{Path, PathBuf};
use testenv::reference::{codes, generate, table};

const OPTION_DOCS_TABLE_HEADER: [&str; 3] = ["option", "default", "meaning"];

/// Whether all client commands have the option, so that the page lists it once.
fn is_common(arg: &Arg) -> bool {
    arg.is_global_set() && ["node", "token", "ca", "json"].contains(&arg.get_id().as_str())
}

/// Formats an argument as a table row of the reference page.
fn row(arg: &Arg) -> [String; 3] {
    let value = arg.get_value_names().unwrap_or_default().iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let takes_value = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
    let long = arg.get_long().map(|long| if takes_value { format!("--{long} {value}") } else { format!("--{long}") });
    let names = arg.get_short().map(|short| format!("-{short}")).into_iter().chain([long.unwrap_or(value)]);
    let defaults = arg.get_default_values().iter().filter(|default| takes_value && !default.is_empty());
    let default = codes(defaults.map(|default| default.to_string_lossy()));
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let scope = if arg.is_global_set() && !is_common(arg) { ". Also in subcommands" } else { "" };
    [codes(names), if arg.is_required_set() { "required".to_owned() } else { default }, help + scope]
}

/// Collects the section of each runnable command.
fn collect(path: &str, command: &Command, sections: &mut Vec<(String, String)>) {
    if !command.is_subcommand_required_set() {
        let about = command.get_about().expect("a command has a doc comment");
        let options = table(OPTION_DOCS_TABLE_HEADER, command.get_arguments().filter(|arg| !is_common(arg)).map(row));
        sections.push((format!("`{path}`"), format!("{about}.\n\n{options}")));
    }
    for inner in command.get_subcommands() {
        collect(&format!("{path} {}", inner.get_name()), inner, sections);
    }
}

#[test]
fn reference_page_has_every_command() {
    let root = Cli::command();
    let common = root.find_subcommand("export").unwrap().get_arguments().filter(|arg| is_common(arg));
    let mut sections =
        vec![("Options of commands that ask a node".to_owned(), table(OPTION_DOCS_TABLE_HEADER, common.map(row)))];
    collect("tandem", &root, &mut sections);
    generate("commands.md", &sections);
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
