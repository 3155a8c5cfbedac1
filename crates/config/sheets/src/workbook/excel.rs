//! XLSX, XLSB and XLS workbooks, parsed by calamine.

use super::csv_writer::CsvWriter;
use super::format::{CellStyle, NumberFormat};
use super::xml::{XmlEvent, attribute, walk};
use super::{Archive, FORMULA_PLACEHOLDER, Workbook, biff, unreadable};
use crate::ReadError;
use calamine::{
    Data, DataRef, Dimensions, ExcelDateTime, Reader as _, SheetType, SheetVisible, Xls, XlsError, XlsOptions, Xlsb,
    Xlsx,
};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Cursor;

/// The most cells that the sheets of an XLS file may span, including empty ones, because all are held in memory.
const MAX_XLS_CELLS: usize = 4 << 20;

/// The index and name of each visible worksheet.
fn visible(sheets: &[calamine::Sheet]) -> Vec<(usize, String)> {
    let is_visible =
        |sheet: &calamine::Sheet| sheet.visible == SheetVisible::Visible && sheet.typ == SheetType::WorkSheet;
    sheets
        .iter()
        .enumerate()
        .filter(|(_, sheet)| is_visible(sheet))
        .map(|(at, sheet)| (at, sheet.name.clone()))
        .collect()
}

fn lines(book: &Workbook, merged: &[Dimensions]) -> CsvWriter {
    let mut lines = CsvWriter::new(book.room());
    merged.iter().for_each(|range| lines.merge(range.start, range.end.0));
    lines
}

pub(super) fn read_xlsx(bytes: &[u8], archive: &mut Archive<'_>, book: &mut Workbook) -> Result<(), ReadError> {
    let mut file = Xlsx::new(Cursor::new(bytes)).map_err(unreadable)?;
    let (plain, is_unfinished) = (CellStyle::default(), awaits_calculation(archive)?);
    for (_, name) in visible(file.sheets_metadata()) {
        let mut lines = lines(book, &file.merge_cells_by_sheet_name(&name).map_err(unreadable)?);
        let uncalculated = uncalculated(&mut file, &name, is_unfinished).map_err(unreadable)?;
        let mut cells = file.worksheet_cells_reader(&name).map_err(unreadable)?;
        let styles: Vec<CellStyle> = cells.styles().iter().map(style).collect();
        while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(unreadable)? {
            let at = cell.get_position();
            if uncalculated.contains(&at) {
                lines.put(at, FORMULA_PLACEHOLDER)?;
            } else {
                lines.put(at, &shown(&cell.get_value().clone().into(), styles.get(style).unwrap_or(&plain)))?;
            }
        }
        book.add_sheet(&name, lines.finish()?)?;
    }
    Ok(())
}

/// Whether the workbook asks to be calculated when it is opened, as those written by scripts do (ECMA-376 part 1,
/// §18.2.2).
fn awaits_calculation(archive: &mut Archive<'_>) -> Result<bool, ReadError> {
    const WORKBOOK_XML_PATH: &str = "xl/workbook.xml";
    let mut is_set = false;
    if archive.index_for_name(WORKBOOK_XML_PATH).is_some() {
        walk(archive, WORKBOOK_XML_PATH, |node| {
            if let XmlEvent::Start("calcPr", tag) = node {
                is_set = matches!(attribute(tag, "fullCalcOnLoad").as_deref(), Some("1" | "true"));
            }
            Ok(())
        })?;
    }
    Ok(is_set)
}

/// The formulas that have no stored result. In a workbook that `is_unfinished`, 0 is only a placeholder. This takes a
/// pass of its own: calamine gives either a cell's style or its formula.
fn uncalculated(
    file: &mut Xlsx<Cursor<&[u8]>>,
    sheet: &str,
    is_unfinished: bool,
) -> Result<BTreeSet<(u32, u32)>, calamine::XlsxError> {
    let (mut cells, mut found) = (file.worksheet_cells_reader(sheet)?, BTreeSet::new());
    while let Some(cell) = cells.next_cell_with_formula_metadata()? {
        let is_placeholder = is_unfinished && [DataRef::Float(0.0), DataRef::Int(0)].contains(&cell.value);
        if cell.formula.is_some() && (cell.value == DataRef::Empty || is_placeholder) {
            found.insert(cell.pos);
        }
    }
    Ok(found)
}

fn style(style: &calamine::Style) -> CellStyle {
    let number = match &style.number_format {
        Some(format) if format.format_code == "General" => NumberFormat::builtin(format.format_id.unwrap_or(0)),
        Some(format) => NumberFormat::of_code(&format.format_code),
        None => NumberFormat::default(),
    };
    CellStyle { number, is_struck: style.font.as_ref().is_some_and(calamine::Font::has_strikethrough) }
}

pub(super) fn read_xlsb(bytes: &[u8], archive: &mut Archive<'_>, book: &mut Workbook) -> Result<(), ReadError> {
    if biff::xlsb_has_units(archive)? {
        let what =
            "the workbook has cell formats with a currency, a unit or leading zeros, which cannot be read from XLSB";
        return Err(ReadError::new(what, "save it as XLSX"));
    }
    let mut file = Xlsb::new(Cursor::new(bytes)).map_err(unreadable)?;
    for (_, name) in visible(file.sheets_metadata()) {
        let mut lines = lines(book, &file.merge_cells_by_sheet_name(&name).map_err(unreadable)?);
        let mut cells = file.worksheet_cells_reader(&name).map_err(unreadable)?;
        while let Some(cell) = cells.next_cell().map_err(unreadable)? {
            lines.put(cell.get_position(), &shown(&cell.get_value().clone().into(), &CellStyle::default()))?;
        }
        book.add_sheet(&name, lines.finish()?)?;
    }
    Ok(())
}

pub(super) fn read_xls(bytes: &[u8], book: &mut Workbook) -> Result<(), ReadError> {
    let mut options = XlsOptions::default();
    options.max_cells = MAX_XLS_CELLS;
    let mut file = Xls::new_with_options(Cursor::new(bytes), options).map_err(|error| {
        if matches!(error, XlsError::CellLimitExceeded { .. }) {
            ReadError::new(
                "the workbook spans too many cells",
                "delete stray cells far from the table and save it again",
            )
        } else {
            unreadable(error)
        }
    })?;
    let (styles, plain) = (biff::XlsStyles::read(bytes).map_err(unreadable)?, CellStyle::default());
    for (index, name) in visible(file.sheets_metadata()) {
        let mut lines = lines(book, &file.merge_cells_by_sheet_name(&name).map_err(unreadable)?);
        styles.notes(index).into_iter().try_for_each(|note| note.add_to(book))?;
        let (range, styles) = (file.worksheet_range(&name).map_err(unreadable)?, styles.of_sheet(index));
        let (top, left) = range.start().unwrap_or_default();
        for (row, cells) in (top..).zip(range.rows()) {
            for (column, cell) in (left..).zip(cells) {
                lines.put((row, column), &shown(cell, styles.get(&(row, column)).copied().unwrap_or(&plain)))?;
            }
        }
        book.add_sheet(&name, lines.finish()?)?;
    }
    Ok(())
}

/// A cell as its sheet displays it, except that numbers and dates have one notation.
fn shown(cell: &Data, style: &CellStyle) -> String {
    style.mark(match cell {
        Data::Empty => String::new(),
        Data::String(text) | Data::DateTimeIso(text) | Data::DurationIso(text) => text.clone(),
        Data::Int(number) => style.number.show(*number as f64),
        Data::Float(number) => style.number.show(*number),
        Data::Bool(is) => if *is { "TRUE" } else { "FALSE" }.to_owned(),
        Data::DateTime(time) => moment(time),
        Data::Error(error) => error.to_string(),
    })
}

fn moment(time: &ExcelDateTime) -> String {
    let (year, month, day, hour, minute, second, _) = time.to_ymd_hms_milli();
    let mut text = String::new();
    let is_time_alone = time.as_f64() < 1.0;
    if !is_time_alone {
        let _ = write!(text, "{year:04}-{month:02}-{day:02}");
    }
    if is_time_alone || (hour, minute, second) != (0, 0, 0) {
        let blank = if text.is_empty() { "" } else { " " };
        let _ = write!(text, "{blank}{hour:02}:{minute:02}:{second:02}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use calamine::ExcelDateTimeType;

    #[test]
    fn dates_and_times_have_one_notation() {
        let date = |value| Data::DateTime(ExcelDateTime::new(value, ExcelDateTimeType::DateTime, false));
        let shown =
            [46_393.0, 46_393.5, 0.042_361_111_111_111_11].map(|value| shown(&date(value), &CellStyle::default()));
        assert_eq!(shown, ["2027-01-06", "2027-01-06 12:00:00", "01:01:00"]);
    }
}
