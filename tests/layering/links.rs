//! Every link from one page of the project to another leads somewhere, down to the heading that it names.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use crate::source::crates;

/// The project's root directory.
pub(crate) fn root() -> PathBuf {
    let root = crates().join("..");
    root.canonicalize().expect("the project has a folder")
}

/// Every Markdown page below a directory, skipping build and hidden directories.
pub(crate) fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("readable") {
        let path = entry.expect("readable").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" {
            found.extend(pages(&path));
        } else if name.ends_with(".md") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The lines of a page outside fenced code, each with its number.
pub(crate) fn prose(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    page.lines().enumerate().filter_map(move |(at, line)| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        (!fenced && !fence).then_some((at + 1, line))
    })
}

/// The link targets in a line, ignoring code spans.
fn targets(line: &str) -> Vec<String> {
    let text: String = line.split('`').step_by(2).collect();
    let after = text.split("](").skip(1);
    after.filter_map(|rest| Some(rest.split_once(')')?.0.to_owned())).collect()
}

/// The anchors of a page, as GitHub makes them of its headings.
fn anchors(page: &str) -> Vec<String> {
    let mut seen: HashMap<String, usize> = HashMap::new();
    let headings = prose(page).filter_map(|(_, line)| {
        let text = line.trim_start_matches('#');
        (text.len() < line.len()).then(|| text.strip_prefix(' ')).flatten()
    });
    let anchor = |heading: &str| -> String {
        let kept = heading.trim().chars().filter(|sign| sign.is_alphanumeric() || matches!(sign, ' ' | '-' | '_'));
        kept.map(|sign| if sign == ' ' { '-' } else { sign }).flat_map(char::to_lowercase).collect()
    };
    let numbered = headings.map(|heading| {
        let anchor = anchor(heading);
        let before = seen.entry(anchor.clone()).or_default();
        *before += 1;
        if *before == 1 { anchor } else { format!("{anchor}-{}", *before - 1) }
    });
    numbered.collect()
}

/// Why a link leads nowhere.
fn broken(page: &Path, target: &str) -> Option<&'static str> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { page.to_owned() } else { page.parent()?.join(file) };
    if !path.exists() {
        return Some("there is no such file");
    }
    if anchor.is_empty() || path.extension().is_none_or(|extension| extension != "md") {
        return None;
    }
    let text = fs::read_to_string(&path).expect("a page is UTF-8");
    (!anchors(&text).iter().any(|known| known == anchor)).then_some("there is no such heading")
}

#[test]
fn every_link_leads_somewhere() {
    let root = root();
    let mut wrong = Vec::new();
    let mut seen = 0;
    for page in pages(&root) {
        let text = fs::read_to_string(&page).expect("a page is UTF-8");
        for (line, target) in prose(&text).flat_map(|(at, line)| targets(line).into_iter().map(move |to| (at, to))) {
            seen += 1;
            if let Some(why) = broken(&page, &target) {
                let page = page.strip_prefix(&root).unwrap_or(&page).display();
                wrong.push(format!("{page}:{line}: {target}: {why}"));
            }
        }
    }
    assert!(seen > 50, "only {seen} links were found: the test looks for the wrong signs");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The site has only the pages of the table of contents.
#[test]
fn every_page_is_in_the_table_of_contents() {
    let docs = root().join("docs");
    let contents = fs::read_to_string(docs.join("SUMMARY.md")).expect("a page is UTF-8");
    let files = contents.lines().flat_map(targets).chain(["SUMMARY.md".to_owned()]);
    let listed: BTreeSet<PathBuf> = files.filter_map(|file| docs.join(file).canonicalize().ok()).collect();
    let is_lost = |page: &PathBuf| !listed.contains(page) && !page.ends_with("samples/README.md");
    let lost: Vec<PathBuf> = pages(&root()).into_iter().filter(is_lost).collect();
    assert!(lost.is_empty(), "add these to docs/SUMMARY.md: {lost:#?}");
}

/// Operators keep alert rules and logs after an upgrade. `scripts/check-deb` and `scripts/build-manual` check the same
/// list in the package and the site.
#[test]
fn links_in_released_alerts_and_messages_still_work() {
    let readme = root().join("README.md");
    for link in include_str!("released-links.txt").lines() {
        assert_eq!(broken(&readme, link), None, "{link}");
    }
}

#[test]
fn headings_and_links_are_read_as_github_does() {
    let page = "# Calls of a node\n```\n# no heading\n```\n## `[[plan.route]]`\n## A key, out\n## A key, out\n";
    assert_eq!(anchors(page), ["calls-of-a-node", "planroute", "a-key-out", "a-key-out-1"]);
    assert_eq!(targets("see [a](b.md#c), `[x](y)` and ![d](e.svg)"), ["b.md#c", "e.svg"]);
}
