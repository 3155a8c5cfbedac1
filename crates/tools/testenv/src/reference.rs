//! Keeps the generated sections of `docs/reference` up to date.

use std::path::Path;

/// Ends the generated part of a section. The text after it is kept.
const HANDWRITTEN_MARKER: &str = "\n<!-- written -->\n";

/// Checks that `page` has the `sections`, each a second-level heading and its text. With `TANDEM_UPDATE_DOCS` set, it
/// writes them instead, and puts a new section after the preceding one.
///
/// # Panics
/// The page is out of date, or cannot be read or written.
#[track_caller]
pub fn generate(page: &str, sections: &[(String, String)]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(page);
    let old = std::fs::read_to_string(&path).expect("the page is readable");
    let mut parts: Vec<String> = old.split("\n## ").map(str::to_owned).collect();
    let mut at = 0;
    for (heading, text) in sections {
        let found = parts.iter().position(|part| part.lines().next() == Some(heading.as_str()));
        at = found.unwrap_or(at + 1);
        if found.is_none() {
            parts.insert(at, String::new());
        }
        let written = parts[at].find(HANDWRITTEN_MARKER).map_or("", |start| &parts[at][start..]);
        parts[at] = format!("{heading}\n\n{}\n{written}", text.trim_end());
    }
    let new = parts.join("\n## ");
    if std::env::var_os("TANDEM_UPDATE_DOCS").is_some() {
        std::fs::write(&path, new).expect("the page is writable");
    } else {
        let first = old.lines().zip(new.lines()).find(|(was, now)| was != now);
        assert!(old == new, "{page} is out of date; run this test with TANDEM_UPDATE_DOCS=1\n{first:#?}");
    }
}

/// A Markdown table, or nothing if there are no rows.
#[must_use]
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let line = |row: [String; N]| format!("| {} |\n", row.map(|cell| cell.replace('|', "\\|")).join(" | "));
    let lines: String = rows.into_iter().map(line).collect();
    if lines.is_empty() { lines } else { format!("| {} |\n|{}\n{lines}", header.join(" | "), "---|".repeat(N)) }
}

/// A table cell with each name as code, or a dash if there are none.
#[must_use]
pub fn codes(names: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let all: Vec<String> = names.into_iter().map(|name| format!("`{name}`")).collect();
    if all.is_empty() { "—".to_owned() } else { all.join(", ") }
}
