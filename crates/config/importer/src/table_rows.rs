//! Import of the rows of a table, such as accounts, trunks or routes. The columns are the table's declared keys.
//!
//! A line creates its row or changes the keys that it has values for. Several lines for one row add to its lists.

mod keys;
mod list;
mod packed;
mod value;

pub use list::{ParsedRows, ResolvedTableChange};

use crate::cells::RecordCells;
use crate::columns::{ColumnLayout, FieldSpec};
use crate::file_errors::FileErrors;
use crate::list::InterpretationReport;
use crate::prefix_cell::codes;
use crate::sheet::{ImportFormat, SheetReader, reader};
use crate::values::CellResult;
use keys::{ColumnKey, ImportableTableKeys};
use list::ParsedRow;
use packed::PackedFields;
use schema::import_options::ImportOptions;
use schema::{Kind, Name, RowKey};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::sync::Arc;
use value::CellReader;

reader! {
    /// Reads a file with rows of one table.
    TableRows of ConfigTableFormat => ParsedRows
}

impl TableRows {
    /// The tables that can be imported, each before those that refer to it.
    pub const KINDS: [Kind; 5] = keys::IMPORTABLE_KINDS;
    /// The options of a [`ImportOptions`] that apply.
    pub const OPTIONS: &[&str] = &["column", "ignore_column", "dates", "decimal"];

    /// Creates a reader; `None` unless `kind` is one of [`Self::KINDS`]. `file` is the path shown in error messages.
    #[must_use]
    pub fn new(file: &Path, kind: Kind) -> Option<Self> {
        let written =
            ParsedRows { kind, file: file.into(), rows: BTreeMap::new(), report: InterpretationReport::default() };
        let form = ConfigTableFormat { keys: ImportableTableKeys::of(kind)?, reader: CellReader::default(), written };
        Some(Self { sheet: SheetReader::new(file, form) })
    }
}

struct ConfigTableFormat {
    keys: &'static ImportableTableKeys,
    reader: CellReader,
    written: ParsedRows,
}

impl ImportFormat for ConfigTableFormat {
    const COLUMNS: &'static [FieldSpec] = &[];

    const MAX_ROWS: usize = 100_000;

    const HAS_DIGITS: bool = false;

    fn columns(&self) -> &'static [FieldSpec] {
        &self.keys.columns
    }

    fn configure(&mut self, profile: &ImportOptions) {
        self.reader = CellReader::new(profile);
    }

    /// An unknown column may hold a limit or a balance, so none is skipped unasked.
    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        for &place in &layout.unmapped {
            let header = &layout.headers[place];
            let map = layout.map_option(place, self.keys.nearest(header).unwrap_or("KEY"));
            let hint = format!("map it with {map}, or skip it with {}", layout.ignore_option(place));
            errors.cell(layout.line, place, header, format!("{} have no such key", self.written.kind.plural()), hint);
        }
    }

    fn stands_in(&mut self, file: &Arc<Path>) {
        self.written.file = file.clone();
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        self.reader.line = cells.line();
        let (known_errors, mut fields, mut prefixes) = (errors.count(), json!({}), Vec::new());
        for (at, key) in self.keys.keys.iter().enumerate() {
            let Some(header) = cells.layout.header(at) else { continue };
            if key.path == "prefix" {
                prefixes = cells.need(at, errors, route_prefixes).unwrap_or_default();
            } else if self.keys.columns[at].needed || !value::is_empty(key.declared, cells.text(at)) {
                let value = cells.need(at, errors, |text| self.reader.read(key.declared, header, text));
                value.into_iter().for_each(|value| set(&mut fields, key, value));
            }
        }
        let currencies = std::mem::take(&mut self.reader.currencies);
        if errors.count() > known_errors {
            return;
        }
        let line = cells.line();
        if self.written.kind != Kind::Route {
            let key = fields["name"].as_str().and_then(|name| RowKey::of_id(self.written.kind, None, name));
            return self.add(key, ParsedRow { line, fields: PackedFields::pack(&fields), currencies }, errors);
        }
        let plan = fields.as_object_mut().and_then(|fields| fields.remove("plan")).unwrap_or_default();
        let plan: Option<Name> = plan.as_str().map(Into::into);
        let [hours, origin] = ["hours", "origin"].map(|key| fields[key].as_str().map(Name::from));
        // The prefix is only in the key, so that all routes of a range share their values.
        let row = ParsedRow { line, fields: PackedFields::pack(&fields), currencies };
        for prefix in prefixes {
            let key =
                plan.clone().map(|plan| RowKey::Route { plan, prefix, hours: hours.clone(), origin: origin.clone() });
            self.add(key, row.clone(), errors);
            // A range has thousands of prefixes, and each may be merged with another line.
            memory_budget::rows_done(self.rows());
        }
    }

    fn rows(&self) -> usize {
        self.written.rows.len()
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        if let Some((line, amount)) = self.reader.ambiguous_amount() {
            let what = format!("the point in {amount} may separate thousands");
            errors.line(*line, what, "save the file without thousands separators, or give --decimal point".into());
        }
        self.written.report = report;
    }
}

impl ConfigTableFormat {
    fn into_list(self) -> ParsedRows {
        self.written
    }

    fn add(&mut self, key: Option<RowKey>, row: ParsedRow, errors: &mut FileErrors) {
        let Some(key) = key else { return errors.line(row.line, "the row has no name".into(), "fill it in".into()) };
        match self.written.rows.entry(key) {
            Entry::Vacant(place) => drop(place.insert(row)),
            Entry::Occupied(mut first) => {
                first.get_mut().currencies.extend(row.currencies);
                let mut fields = first.get().fields.unpack();
                match merge(&mut fields, row.fields.unpack(), "") {
                    Ok(()) => first.get_mut().fields = PackedFields::pack(&fields),
                    Err(what) => {
                        let what = format!("{} is also on line {}, {what}", first.key(), first.get().line);
                        errors.line(row.line, what, "correct or remove one of the lines".into());
                    }
                }
            }
        }
    }
}

/// The most entries that several lines may add to one list.
const MAX_MERGED_LIST_ENTRIES: usize = 1_000;

fn route_prefixes(text: &str) -> CellResult<Vec<schema::Prefix>> {
    if text == "*" || text.eq_ignore_ascii_case("default") {
        return Ok(vec![schema::Prefix::EMPTY]);
    }
    Ok(codes(text, "")?.into_vec())
}

/// Sets a key. One such as `trunks.priority` applies to each item that the line has in that list.
fn set(fields: &mut Value, key: &ColumnKey, value: Value) {
    let mut path: Vec<&str> = key.path.split('.').collect();
    let Some(last) = path.pop() else { return };
    let above = path.into_iter().fold(fields, |table, name| &mut table[name]);
    match above.as_array_mut() {
        Some(items) => items.iter_mut().filter(|it| it.is_object()).for_each(|it| it[last] = value.clone()),
        None if key.is_of_items => *above = json!([{ last: value }]),
        None => above[last] = value,
    }
}

/// Adds a further line of a row. The error says how it conflicts.
fn merge(known: &mut Value, more: Value, key: &str) -> Result<(), String> {
    match (known, more) {
        (known @ Value::Null, more) => *known = more,
        (known @ Value::Object(_), Value::Object(more)) => {
            for (key, value) in more {
                merge(&mut known[&key], value, &key)?;
            }
        }
        (Value::Array(known), Value::Array(mut more)) => {
            if known.len() + more.len() > MAX_MERGED_LIST_ENTRIES {
                return Err(format!("and would have more than {MAX_MERGED_LIST_ENTRIES} entries in `{key}`"));
            }
            more.retain(|item| !known.contains(item));
            known.extend(more);
        }
        (known, more) if *known == more => {}
        _ => return Err(format!("with another `{key}`")),
    }
    Ok(())
}
