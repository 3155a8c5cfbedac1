//! Text tables: columns sized to their content and the terminal, with numbers right-aligned.

use crate::output::print_line;
use comfy_table::{CellAlignment, ColumnConstraint, Row, Table, Width, presets};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::IsTerminal as _;

/// A column is not made narrower than this to fit a terminal.
const MIN_COLUMN_WIDTH: usize = 8;
/// Spaces between columns.
const COLUMN_GAP: u16 = 2;
/// Placeholder for an unknown or missing value.
const MISSING_VALUE: &str = "-";

/// A column: its heading, and the field that it shows.
pub(super) type Column = (&'static str, &'static str);

/// Prints rows, or `nothing` if there are none. On a terminal, lists span several lines and the table is made to fit:
/// empty columns are dropped and wide ones truncated, except the first, which identifies the row and gets copied. Piped
/// output is complete, with one line per row.
pub(super) fn print(columns: &[Column], rows: &[impl Serialize], nothing: &str) {
    if rows.is_empty() {
        return print_line(nothing);
    }
    table(columns, &Vec::from_iter(rows.iter().map(|row| json!(row))), terminal())
        .iter()
        .for_each(|line| print_line(line));
}

/// A row with the fields of `item`, which those of `cells` extend or replace.
pub(super) fn with_cells(item: impl Serialize, cells: Value) -> Value {
    match (json!(item), cells) {
        (Value::Object(item), Value::Object(cells)) => item.into_iter().chain(cells).collect(),
        (item, _) => item,
    }
}

/// As [`cell`], for a typed value.
pub(super) fn cell_of(value: impl Serialize) -> String {
    cell(Some(&json!(value)))
}

/// The terminal width; `usize::MAX` if standard output is not a terminal.
pub(super) fn terminal() -> usize {
    let width =
        ratatui::crossterm::terminal::size().ok().map(|(width, _)| usize::from(width)).filter(|width| *width > 0);
    width.filter(|_| std::io::stdout().is_terminal()).unwrap_or(usize::MAX)
}

/// Renders a table as lines of at most `most` terminal cells, if possible.
pub(super) fn table(columns: &[Column], rows: &[Value], most: usize) -> Vec<String> {
    let mut table = Table::new();
    // No cell contains this delimiter, so text is truncated at the column's edge and not at a space.
    table.load_style(presets::NOTHING).set_truncation_indicator("…").set_delimiter('\0');
    table.set_header(columns.iter().map(|(heading, _)| *heading));
    table.add_rows(rows.iter().flat_map(|row| lines(columns, row, most < usize::MAX)));
    let widths = fit(table.column_max_content_widths(), columns, rows, most);
    for ((column, (_, field)), width) in table.column_iter_mut().zip(columns).zip(widths) {
        let fixed = |width: u16| ColumnConstraint::Absolute(Width::Fixed(width.saturating_add(COLUMN_GAP)));
        column.set_padding((0, COLUMN_GAP)).set_constraint(width.map_or(ColumnConstraint::Hidden, fixed));
        let mut known = rows.iter().filter_map(|row| row.get(field)).filter(|value| !value.is_null()).peekable();
        if known.peek().is_some() && known.all(Value::is_number) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}

/// The lines of one row. On a terminal, each item of a list gets its own.
fn lines(columns: &[Column], row: &Value, terminal: bool) -> Vec<Row> {
    let items = |(_, field): &Column| match row.get(field) {
        Some(Value::Array(items)) if terminal && !items.is_empty() => items.iter().map(Some).map(cell).collect(),
        value => vec![cell(value)],
    };
    let cells: Vec<Vec<String>> = columns.iter().map(items).collect();
    let line = |index: usize| {
        let mut line = Row::from(cells.iter().map(|items| items.get(index).map_or("", String::as_str)));
        if terminal {
            line.max_height(1);
        }
        line
    };
    (0..cells.iter().map(Vec::len).max().unwrap_or(0)).map(line).collect()
}

/// Drops the empty columns (`None`), then narrows the widest, until the table fits or no column can shrink.
fn fit(content: Vec<u16>, columns: &[Column], rows: &[Value], most: usize) -> Vec<Option<u16>> {
    let mut widths: Vec<_> = content.into_iter().map(Some).collect();
    let too_wide = |widths: &[Option<u16>]| {
        let gap = usize::from(COLUMN_GAP);
        widths.iter().flatten().map(|width| usize::from(*width) + gap).sum::<usize>().saturating_sub(gap) > most
    };
    if too_wide(&widths) {
        for (width, (_, field)) in widths.iter_mut().zip(columns).skip(1) {
            *width = width.filter(|_| rows.iter().any(|row| cell(row.get(field)) != MISSING_VALUE));
        }
    }
    while too_wide(&widths) {
        let shrinkable = widths.iter_mut().zip(columns).skip(1).filter_map(|(width, (heading, _))| {
            width.as_mut().filter(|width| usize::from(**width) > heading.chars().count().max(MIN_COLUMN_WIDTH))
        });
        let Some(widest) = shrinkable.max() else { break };
        *widest -= 1;
    }
    widths
}

/// Replaces control characters, since phones can send arbitrary names.
pub(super) fn harmless(text: &str) -> String {
    text.chars().map(|one| if one.is_control() { char::REPLACEMENT_CHARACTER } else { one }).collect()
}

/// One value as text.
pub(super) fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => MISSING_VALUE.to_owned(),
        Some(Value::String(text)) if text.is_empty() => MISSING_VALUE.to_owned(),
        Some(Value::String(text)) => harmless(text),
        Some(Value::Bool(true)) => "yes".to_owned(),
        Some(Value::Bool(false)) => "no".to_owned(),
        Some(Value::Number(number)) => number.to_string(),
        Some(Value::Array(list)) => list.iter().map(|item| cell(Some(item))).collect::<Vec<_>>().join(", "),
        Some(Value::Object(object)) => {
            object.iter().map(|(name, item)| format!("{name}={}", cell(Some(item)))).collect::<Vec<_>>().join(" ")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const COLUMNS: [Column; 3] = [("ID", "id"), ("SECS", "secs"), ("CONTACT", "contact")];

    #[test]
    fn numbers_are_right_aligned_and_cells_that_fit_are_not_truncated() {
        let rows = [json!({ "id": "a", "secs": 5, "contact": "x" }), json!({ "id": "bc", "secs": 12 })];
        let lines = table(&COLUMNS, &rows, usize::MAX);
        assert_eq!(lines, ["ID  SECS  CONTACT", "a      5  x", "bc    12  -"]);
    }

    #[test]
    fn wide_columns_are_truncated_except_the_first() {
        let (id, contact) = ("i".repeat(30), "c".repeat(30));
        let rows = [json!({ "id": id, "secs": 5, "contact": contact })];
        let lines = table(&COLUMNS, &rows, 50);
        assert_eq!(lines[1], format!("{id}     5  {}…", "c".repeat(11)));
        assert!(lines.iter().all(|line| line.chars().count() <= 50), "{lines:?}");
        let lines = table(&COLUMNS, &rows, 20);
        assert!(lines[1].starts_with(&id) && lines[1].ends_with("ccccccc…"), "{lines:?}");
    }

    #[test]
    fn wide_characters_keep_the_columns_aligned() {
        let rows = [json!({ "id": "東京", "secs": 5 }), json!({ "id": "oslo", "secs": 6 })];
        assert_eq!(table(&COLUMNS[..2], &rows, 80), ["ID    SECS", "東京     5", "oslo     6"]);
    }

    #[test]
    fn a_user_agent_name_cannot_control_the_terminal() {
        assert_eq!(cell(Some(&json!("x\u{1b}[2J\n\u{9b}y"))), "x\u{fffd}[2J\u{fffd}\u{fffd}y");
    }

    #[test]
    fn on_a_terminal_lists_wrap_and_empty_columns_are_dropped_first() {
        let rows = [json!({ "id": "a", "contact": ["one", "two"] }), json!({ "id": "b", "contact": ["three"] })];
        assert_eq!(table(&COLUMNS, &rows, usize::MAX)[1], "a   -     one, two", "a pipe gets a line a row");
        assert_eq!(
            table(&COLUMNS, &rows, 80),
            ["ID  SECS  CONTACT", "a   -     one", "          two", "b   -     three"]
        );
        assert_eq!(table(&COLUMNS, &rows, 12), ["ID  CONTACT", "a   one", "    two", "b   three"]);
    }
}
