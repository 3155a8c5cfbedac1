//! What the release with protocol 13 accepted, stored and exported keeps its meaning. Do not regenerate the fixtures.

use crate::{read, sections};
use schema::column::{Column, CustomerAccess, JsonType};
use schema::{Kind, Row, SelfService, Tables, VersionGate};
use std::collections::BTreeSet;

const RELEASED_PROTOCOL: u32 = 13;
/// The properties of each column, below the heading of its table.
const COLUMNS: &str = include_str!("released/columns.txt");
/// Rows of every table as they were stored, each after the lowest protocol version that was allowed to store it.
const ROWS: &str = include_str!("released/rows.txt");
/// The export of those rows.
const EXPORT: &str = include_str!("released/export.toml");

fn properties(column: &Column) -> Vec<String> {
    let value = column.value;
    let kind = match value.kind {
        JsonType::Text => "text".to_owned(),
        JsonType::Integer => format!("{}..={}", value.range.0, value.range.1),
        JsonType::Boolean => "boolean".to_owned(),
        JsonType::Object(section) => section.heading.to_owned(),
    };
    let is_granted_by_default =
        matches!(column.customer, CustomerAccess::Change(right) if SelfService::default().grants(right));
    let flags = [
        ("list", column.is_list),
        // Every DID of that release was in service.
        ("required", column.is_required || column.unset == "required in service"),
        ("secret", value.is_secret),
        ("free text", column.is_list && value.is_free_text),
        ("provider only", column.customer == CustomerAccess::Hidden),
        ("customer may change", is_granted_by_default),
    ];
    let is_released = |word: &&str| {
        !column.later_values.iter().any(|(text, since)| *since > RELEASED_PROTOCOL && word.contains(text))
    };
    let mut all = vec![column.key.to_owned(), kind];
    all.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()));
    all.extend([value.format, value.unit, value.table].into_iter().flatten().map(str::to_owned));
    all.extend(value.keywords.iter().copied().filter(is_released).map(|word| format!("{word:?}")));
    all.extend(column.default.iter().map(|default| format!("default {default}")));
    all.extend((column.since > 1).then(|| format!("since {}", column.since)));
    all
}

fn stored_rows() -> impl Iterator<Item = (u32, Row)> {
    ROWS.lines().map(|line| {
        let (protocol, row) = line.split_once(' ').expect(line);
        (protocol.parse().expect(line), serde_json::from_str(row).expect(line))
    })
}

#[test]
fn released_columns_are_unchanged_and_new_ones_have_a_later_version() {
    let sections = sections();
    let mut differences = Vec::new();
    for table in COLUMNS.split("\n\n") {
        let (heading, columns) = table.split_once('\n').unwrap();
        let was: BTreeSet<String> = columns.lines().map(str::to_owned).collect();
        let columns = sections[heading].columns.iter().filter(|column| column.since <= RELEASED_PROTOCOL);
        let now: BTreeSet<String> = columns.map(|column| properties(column).join("; ")).collect();
        differences.extend(was.difference(&now).map(|line| format!("{heading} had {line}")));
        differences.extend(now.difference(&was).map(|line| format!("{heading} has {line}")));
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

/// Programs read the console's CSV downloads by position. A download leaves out the rows of a child table.
#[test]
fn released_columns_keep_their_positions() {
    for table in COLUMNS.split("\n\n") {
        let (heading, columns) = table.split_once('\n').unwrap();
        let Some(kind) = Kind::all().find(|kind| kind.section().heading == heading) else { continue };
        let is_own = |key: &&str| kind.child().is_none_or(|child| child.as_str() != *key);
        let was: Vec<&str> = columns.lines().filter_map(|line| line.split(';').next()).filter(is_own).collect();
        let now: Vec<&str> = kind.section().columns.iter().map(|column| column.key).filter(is_own).collect();
        assert_eq!(now[..was.len()], was, "{heading}");
    }
}

#[test]
fn stored_rows_and_their_export_mean_the_same() {
    let mut tables = Tables::default();
    stored_rows().for_each(|(_, row)| tables.put(row));
    assert_eq!(tables.to_toml(), EXPORT);
    for row in read(EXPORT).unwrap().rows() {
        assert_eq!(tables.get(&row.key()).as_ref(), Some(row));
    }
    assert_eq!(Kind::all().map(|kind| tables.count(kind)).sum::<usize>(), stored_rows().count());
    assert_eq!(Tables::default().diff(&tables).put.len(), stored_rows().count());
}

#[test]
fn rows_need_the_same_protocol_versions() {
    for (since, row) in stored_rows() {
        let lowest =
            (1..=RELEASED_PROTOCOL).find(|protocol| VersionGate::from_node("n", *protocol).check([&row], None).is_ok());
        assert_eq!(lowest, Some(since), "{}", row.key());
    }
    let released: BTreeSet<Kind> = stored_rows().map(|(_, row)| row.key().kind()).collect();
    assert_eq!(released, Kind::all().filter(|kind| kind.section().since <= RELEASED_PROTOCOL).collect());
}

#[test]
fn the_same_tables_are_encrypted() {
    let encrypted: Vec<Kind> =
        Kind::all().filter(|kind| kind.has_secrets() && kind.section().since <= RELEASED_PROTOCOL).collect();
    assert_eq!(encrypted, [Kind::Account, Kind::Trunk, Kind::User, Kind::Webhook, Kind::Lookup, Kind::Stream]);
}
