//! Generates the tables of keys in `docs/reference/tables.md`, and the paragraph above each.

use crate::sections;
use schema::column::{Column, TableDescription};
use std::path::Path;

const HEADER: &str = "| key | type | default | meaning |\n|---|---|---|---|\n";

fn line(column: &Column) -> String {
    let Column { key, label, meaning, unset, .. } = column;
    let list = if column.is_list { "list of " } else { "" };
    let default = column.default.as_ref().map(|default| format!("`{default}`").replace(',', ", "));
    format!("| `{key}` | {list}{label} | {} | {meaning} |\n", default.as_deref().unwrap_or(unset))
}

/// Rewrites the text below a heading, up to the end of its table of keys.
fn regenerated(section: &TableDescription, text: &str) -> String {
    let below = text.split_once(HEADER).map_or(text, |(_, below)| below);
    let rest: String = below.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    let lines: String = section.columns.iter().map(line).collect();
    format!("{}\n\n{}\n\n{HEADER}{lines}{rest}", section.heading, section.about)
}

#[test]
fn reference_page_matches_the_declarations() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/tables.md");
    let (page, mut sections) = (std::fs::read_to_string(&path).unwrap(), sections());
    let update = |part: &str| {
        let (heading, text) = part.split_once('\n').unwrap_or((part, ""));
        let section = sections.remove(heading);
        assert!(section.is_some() || !text.contains(HEADER), "no declaration has the heading {heading}");
        section.map_or_else(|| part.to_owned(), |section| regenerated(section, text))
    };
    let current = page.split("\n## ").map(update).collect::<Vec<_>>().join("\n## ");
    assert!(sections.is_empty(), "add these headings to tables.md: {:?}", sections.keys());
    if std::env::var_os("TANDEM_UPDATE_DOCS").is_some() {
        std::fs::write(&path, &current).unwrap();
    } else {
        let first = page.lines().zip(current.lines()).find(|(was, now)| was != now);
        assert!(page == current, "tables.md is out of date; run this test with TANDEM_UPDATE_DOCS=1\n{first:#?}");
    }
}
