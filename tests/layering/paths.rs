//! Source files that a page mentions must exist, so that moving a file also updates the docs.

use std::fs;
use std::path::Path;

use crate::links::{pages, prose, root};

/// Characters that mark a path as a pattern.
const PATTERN_CHARS: [char; 9] = ['*', '{', '}', '<', '>', '…', '$', '@', ':'];

/// The paths of source files in a line: the first word of what stands in backticks.
fn sources(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split('`').skip(1).step_by(2).filter_map(|code| code.split_whitespace().next());
    words.filter(|word| ["/src/", "/tests/"].iter().any(|part| word.contains(part)) && !word.contains(PATTERN_CHARS))
}

/// Pages omit `crates/`, and a directory's own pages may use paths relative to it.
fn is_there(root: &Path, page: &Path, source: &str) -> bool {
    let folders = [Some(root), Some(&*root.join("crates")), page.parent()].map(|folder| folder.map(|f| f.join(source)));
    folders.into_iter().flatten().any(|path| path.exists())
}

#[test]
fn every_source_file_that_a_page_names_is_there() {
    let (root, mut wrong, mut seen) = (root(), Vec::new(), 0);
    for page in pages(&root) {
        let text = fs::read_to_string(&page).expect("a page is UTF-8");
        for (line, source) in prose(&text).flat_map(|(at, line)| sources(line).map(move |source| (at, source))) {
            seen += 1;
            if !is_there(&root, &page, source) {
                wrong.push(format!("{}:{line}: {source}", page.strip_prefix(&root).unwrap_or(&page).display()));
            }
        }
    }
    assert!(seen > 50, "only {seen} were found: the test looks for the wrong signs");
    assert!(wrong.is_empty(), "there are no such files:\n{}", wrong.join("\n"));
}
