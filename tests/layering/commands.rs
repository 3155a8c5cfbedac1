//! The Makefile's targets and the packages that they install must be documented.

use std::collections::BTreeSet;
use std::fs;

use crate::links::{pages, prose, root};

fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).expect("it is there")
}

/// The Makefile's targets.
fn targets(makefile: &str) -> BTreeSet<&str> {
    let names = makefile.lines().filter_map(|line| line.split_once(':')).map(|(name, _)| name);
    names.filter(|name| !name.is_empty() && name.chars().all(|sign| sign.is_ascii_lowercase() || sign == '-')).collect()
}

/// The targets that a line of a page names: in backticks, or as a line to be typed.
fn asked(line: &str) -> Vec<&str> {
    let typed = line.strip_prefix("    ").filter(|_| !line.contains('`'));
    let codes = line.split('`').skip(1).step_by(2).chain(typed);
    let names = codes.filter_map(|code| code.trim().strip_prefix("make ")?.split_whitespace().next());
    names.filter(|name| !name.contains('=')).collect()
}

/// The Debian packages that `scripts/install` asks for.
fn installed(script: &str) -> BTreeSet<&str> {
    let asked = script.lines().filter_map(|line| line.split_once("need \"")?.1.split_once("\" "));
    let words = asked.flat_map(|(_, packages)| packages.split_whitespace());
    words.filter(|word| word.starts_with(|sign: char| sign.is_ascii_lowercase())).collect()
}

#[test]
fn documented_and_existing_targets_match() {
    let makefile = read("Makefile");
    let (targets, page) = (targets(&makefile), read("docs/build.md"));
    assert!((10..=14).contains(&targets.len()), "expected about a dozen targets, and found {targets:?}");
    let help = makefile.split_once("help:\n").expect("there is help").1.split("\n\n").next().unwrap_or_default();
    for target in &targets {
        assert!(page.contains(&format!("`make {target}")), "docs/build.md lacks `make {target}`");
        assert!(*target == "help" || help.contains(&format!("'make {target} ")), "`make help` lacks `make {target}`");
    }
    let mut unknown = Vec::new();
    for path in pages(&root()) {
        let text = fs::read_to_string(&path).expect("a page is UTF-8");
        let names = prose(&text).flat_map(|(at, line)| asked(line).into_iter().map(move |name| (at, name)));
        unknown.extend(
            names
                .filter(|(_, name)| !targets.contains(name))
                .map(|(at, name)| format!("{}:{at}: make {name}", path.display())),
        );
    }
    assert!(unknown.is_empty(), "the Makefile does not know these:\n{}", unknown.join("\n"));
}

#[test]
fn required_packages_are_documented_with_reasons() {
    let (script, page) = (read("scripts/install"), read("docs/build.md"));
    let packages = installed(&script);
    assert!(packages.len() > 20, "only {packages:?} were found: the test looks for the wrong signs");
    let is_documented = |package: &str| page.split(['`', ' ']).any(|word| word == package);
    let undocumented: Vec<_> = packages.into_iter().filter(|package| !is_documented(package)).collect();
    assert!(undocumented.is_empty(), "docs/build.md does not say that these are installed: {undocumented:?}");
}

#[test]
fn commands_are_read_as_they_are_written() {
    let makefile = "SHELL := /bin/sh\n.PHONY: a\nall: dist\n\t@echo b: c\ndeploy-check:\n";
    assert_eq!(targets(makefile), BTreeSet::from(["all", "deploy-check"]));
    assert_eq!(asked("run `make test ARGS=\"-p sip\"`, make sure, then `make dist`"), ["test", "dist"]);
    assert_eq!(asked("    make run    # builds it"), ["run"]);
    assert_eq!(installed("x || need \"why, so\" a b-1 ;;\n    need \"y\" \"$z\"\n"), BTreeSet::from(["a", "b-1"]));
}
