//! OpenDocument spreadsheets (OpenDocument 1.3, part 3, §9), streamed from `content.xml`.
//!
//! calamine is not used for these: it drops currencies and merged ranges, and expands repeated rows in memory.

use super::csv_writer::CsvWriter;
use super::format::{CellStyle, NumberFormat};
use super::xml::{XmlEvent, attribute, walk};
use super::{Archive, Workbook, unreadable};
use crate::ReadError;
use quick_xml::events::BytesStart;
use std::collections::BTreeSet;

pub(super) fn read(archive: &mut Archive<'_>, book: &mut Workbook) -> Result<(), ReadError> {
    let mut content = OdsContentParser::default();
    walk(archive, "content.xml", |node| match node {
        XmlEvent::Start(name, tag) => {
            content.start(name, tag, book.room());
            Ok(())
        }
        XmlEvent::End(name) => content.end(name, book),
        XmlEvent::Text(text) => {
            content.text(text);
            Ok(())
        }
    })?;
    if content.table.is_some() { Err(unreadable("it ends in the middle of a sheet")) } else { Ok(()) }
}

#[derive(Default)]
struct OdsContentParser {
    /// The style being defined.
    style: String,
    /// Styles that hide a sheet.
    hiding: BTreeSet<String>,
    /// Styles that strike text through.
    striking: BTreeSet<String>,
    table: Option<OdsTable>,
    cell: Option<OdsCell>,
    /// The text of the comment or text box being read.
    comment: Option<String>,
    /// Depth of paragraphs. Text outside them is only indentation.
    paragraphs: u32,
}

#[derive(Default)]
struct OdsTable {
    name: String,
    lines: CsvWriter,
    row: u32,
    /// How often the current row is repeated.
    repeats: u32,
    column: u32,
    /// The cells of the current row that have content, each with its first column.
    cells: Vec<(u32, OdsCell)>,
}

struct OdsCell {
    value: OdsCellValue,
    /// The cell's text as displayed.
    text: String,
    repeats: u32,
    rows: u32,
    is_struck: bool,
}

enum OdsCellValue {
    Text,
    Number {
        number: f64,
        currency: Option<String>,
    },
    /// A date, time, truth value or string that is given by an attribute.
    Literal(String),
    /// A formula that was never calculated.
    Missing,
}

fn count(tag: &BytesStart<'_>, name: &str) -> u32 {
    attribute(tag, name).map_or(1, |text| text.parse().unwrap_or(u32::MAX))
}

impl OdsContentParser {
    fn start(&mut self, name: &str, tag: &BytesStart<'_>, room: usize) {
        let has_style =
            |styles: &BTreeSet<String>, key: &str| attribute(tag, key).is_some_and(|name| styles.contains(&name));
        match name {
            "style" => self.style = attribute(tag, "style:name").unwrap_or_default(),
            "table-properties" if attribute(tag, "table:display").as_deref() == Some("false") => {
                self.hiding.insert(self.style.clone());
            }
            "text-properties" if attribute(tag, "style:text-line-through-style").is_some_and(|line| line != "none") => {
                self.striking.insert(self.style.clone());
            }
            "annotation" | "text-box" | "custom-shape" => self.comment = Some(String::new()),
            "table" if !has_style(&self.hiding, "table:style-name") => {
                let table = |name| OdsTable { name, lines: CsvWriter::new(room), ..OdsTable::default() };
                self.table = attribute(tag, "table:name").map(table);
            }
            "table-row" => {
                if let Some(table) = &mut self.table {
                    (table.column, table.repeats) = (0, count(tag, "table:number-rows-repeated"));
                }
            }
            "table-cell" | "covered-table-cell" => {
                self.cell = Some(OdsCell::of(tag, has_style(&self.striking, "table:style-name")));
            }
            "p" => {
                self.paragraphs += 1;
                self.text("\n");
            }
            "s" | "tab" => self.text(" "),
            "line-break" => self.text("\n"),
            _ => {}
        }
    }

    fn text(&mut self, text: &str) {
        let target = self.comment.as_mut().or(self.cell.as_mut().map(|cell| &mut cell.text));
        if let Some(target) = target.filter(|_| self.paragraphs > 0) {
            target.push_str(text);
        }
    }

    fn end(&mut self, name: &str, book: &mut Workbook) -> Result<(), ReadError> {
        match (name, &mut self.table) {
            ("p", _) => self.paragraphs = self.paragraphs.saturating_sub(1),
            ("annotation" | "text-box" | "custom-shape", table) => {
                let comment = self.comment.take().filter(|_| table.is_some());
                book.add_comment(&comment.unwrap_or_default())?;
            }
            ("table-cell" | "covered-table-cell", Some(table)) => table.end_cell(self.cell.take()),
            ("table-row", Some(table)) => table.end_row()?,
            ("table", table) => {
                if let Some(OdsTable { name, lines, .. }) = table.take() {
                    book.add_sheet(&name, lines.finish()?)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl OdsTable {
    fn end_cell(&mut self, cell: Option<OdsCell>) {
        let Some(mut cell) = cell else { return };
        let column = self.column;
        self.column = column.saturating_add(cell.repeats);
        cell.text = CellStyle { is_struck: cell.is_struck, ..CellStyle::default() }.mark(cell.shown());
        if !cell.text.is_empty() && cell.repeats > 0 {
            self.cells.push((column, cell));
        }
    }

    /// Finishes a row. Empty rows are only counted, because LibreOffice ends a sheet with a million of them. The other
    /// rows are limited by [`CsvWriter`].
    fn end_row(&mut self) -> Result<(), ReadError> {
        let (cells, first) = (std::mem::take(&mut self.cells), self.row);
        self.row = first.saturating_add(self.repeats);
        if cells.is_empty() {
            return Ok(());
        }
        for row in first..self.row {
            for (start, cell) in &cells {
                for column in *start..start.saturating_add(cell.repeats) {
                    self.lines.merge((row, column), row.saturating_add(cell.rows.saturating_sub(1)));
                    self.lines.put((row, column), &cell.text)?;
                }
            }
        }
        Ok(())
    }
}

impl OdsCell {
    fn of(tag: &BytesStart<'_>, is_struck: bool) -> Self {
        let get = |name: &str| attribute(tag, name);
        let literals = ["office:date-value", "office:time-value", "office:boolean-value", "office:string-value"];
        let value = if get("calcext:value-type").as_deref() == Some("error") {
            OdsCellValue::Text
        } else if let Some(number) = get("office:value").and_then(|text| text.parse().ok()) {
            OdsCellValue::Number { number, currency: get("office:currency") }
        } else if let Some(text) = literals.into_iter().find_map(get).filter(|text| !text.is_empty()) {
            OdsCellValue::Literal(text)
        } else if get("table:formula").is_some() && get("office:value-type").is_none() {
            OdsCellValue::Missing
        } else {
            OdsCellValue::Text
        };
        let (repeats, rows) = (count(tag, "table:number-columns-repeated"), count(tag, "table:number-rows-spanned"));
        Self { value, text: String::new(), repeats, rows, is_struck }
    }

    fn shown(&self) -> String {
        let text = self.text.trim();
        match &self.value {
            // LibreOffice writes an empty paragraph for a formula whose result is the empty string.
            OdsCellValue::Missing if self.text.is_empty() => super::FORMULA_PLACEHOLDER.to_owned(),
            OdsCellValue::Text | OdsCellValue::Missing => text.to_owned(),
            OdsCellValue::Number { number, currency: Some(code) } => NumberFormat::of_currency(code).show(*number),
            OdsCellValue::Number { number, currency: None } => NumberFormat::of_display(text).show(*number),
            OdsCellValue::Literal(text) => text.clone(),
        }
    }
}
