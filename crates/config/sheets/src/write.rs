//! Writes a table as an XLSX workbook with one worksheet (ECMA-376 part 1, §18).
//!
//! Text is written as inline strings in the text format, so a spreadsheet neither evaluates it as a formula nor turns a
//! long prefix into a number.

use crate::ReadError;
use std::fmt::Write as _;
use std::io::{self, BufWriter, Cursor, Write as _};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// The most rows below the header that a worksheet can have.
const MAX_WRITTEN_ROWS: usize = 1_048_575;

/// The significant digits that a spreadsheet keeps of a number.
const MAX_SIGNIFICANT_DIGITS: usize = 15;

const SPREADSHEET_XML_NAMESPACE: &str = "http://schemas.openxmlformats.org/spreadsheetml/2006/main";
const PACKAGE_NAMESPACE: &str = "http://schemas.openxmlformats.org/package/2006";
const RELATIONSHIPS_NAMESPACE: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
const MEDIA_TYPE_PREFIX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml";
const XML_DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8" standalone="yes"?>"#;

/// Cell styles by index: general, text, bold text, and an amount with four to ten decimals.
const STYLES_XML: &str = concat!(
    r#"<numFmts count="1"><numFmt numFmtId="164" formatCode="0.0000######"/></numFmts>"#,
    r#"<fonts count="2"><font><sz val="11"/><name val="Calibri"/></font>"#,
    r#"<font><b/><sz val="11"/><name val="Calibri"/></font></fonts>"#,
    r#"<fills count="2"><fill><patternFill patternType="none"/></fill>"#,
    r#"<fill><patternFill patternType="gray125"/></fill></fills>"#,
    r#"<borders count="1"><border/></borders><cellStyleXfs count="1"><xf/></cellStyleXfs>"#,
    r#"<cellXfs count="4"><xf numFmtId="0" fontId="0" xfId="0"/>"#,
    r#"<xf numFmtId="49" fontId="0" xfId="0" applyNumberFormat="1"/>"#,
    r#"<xf numFmtId="49" fontId="1" xfId="0" applyNumberFormat="1" applyFont="1"/>"#,
    r#"<xf numFmtId="164" fontId="0" xfId="0" applyNumberFormat="1"/></cellXfs>"#,
    r#"<cellStyles count="1"><cellStyle name="Normal" xfId="0" builtinId="0"/></cellStyles>"#,
);

/// What the cells of a column contain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnContentKind {
    /// Text, even if it consists of digits.
    Text,
    /// Whole numbers.
    Count,
    /// Decimal amounts.
    Amount,
}

/// Writes a worksheet called `title`, with a header row and up to 26 `columns`. Empty strings become empty cells.
///
/// # Errors
/// Fails if there are more rows than a worksheet can have.
pub fn workbook(
    title: &'static str,
    columns: &[(&str, ColumnContentKind)],
    mut rows: impl Iterator<Item = Vec<String>>,
) -> Result<Vec<u8>, ReadError> {
    let bytes = package(title, columns, rows.by_ref().take(MAX_WRITTEN_ROWS))
        .map_err(|error| ReadError::new(format!("failed to write the workbook: {error}"), "use CSV"))?;
    match rows.next() {
        Some(_) => Err(ReadError::new("a worksheet cannot have more than 1,048,575 rows", "use CSV")),
        None => Ok(bytes),
    }
}

fn package(
    title: &str,
    columns: &[(&str, ColumnContentKind)],
    rows: impl Iterator<Item = Vec<String>>,
) -> io::Result<Vec<u8>> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in fixed_parts(title) {
        zip.start_file(name, SimpleFileOptions::default())?;
        write!(zip, "{XML_DECLARATION}{text}")?;
    }
    zip.start_file("xl/worksheets/sheet1.xml", SimpleFileOptions::default())?;
    let mut out = BufWriter::with_capacity(1 << 16, &mut zip);
    write!(
        out,
        r#"{XML_DECLARATION}<worksheet xmlns="{SPREADSHEET_XML_NAMESPACE}"><sheetViews><sheetView workbookViewId="0"><pane ySplit="1" topLeftCell="A2" state="frozen"/></sheetView></sheetViews><cols><col min="1" max="{}" width="21" customWidth="1"/></cols><sheetData>"#,
        columns.len()
    )?;
    let header = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
    let mut line = String::new();
    for (number, row) in (1..).zip(std::iter::once(header).chain(rows)) {
        line.clear();
        for ((letter, (_, content)), text) in ('A'..='Z').zip(columns).zip(&row) {
            cell(&mut line, (letter, number), *content, text);
        }
        write!(out, r#"<row r="{number}">{line}</row>"#)?;
    }
    out.write_all(b"</sheetData></worksheet>")?;
    out.flush()?;
    drop(out);
    Ok(zip.finish()?.into_inner())
}

fn fixed_parts(title: &str) -> [(&'static str, String); 5] {
    let part = |name: &str, kind: &str| {
        format!(r#"<Override PartName="/xl/{name}.xml" ContentType="{MEDIA_TYPE_PREFIX}.{kind}+xml"/>"#)
    };
    let parts = [part("workbook", "sheet.main"), part("worksheets/sheet1", "worksheet"), part("styles", "styles")];
    let default =
        r#"<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>"#;
    let link = |kind: &str, to: &str| {
        format!(r#"<Relationship Id="{kind}" Type="{RELATIONSHIPS_NAMESPACE}/{kind}" Target="{to}"/>"#)
    };
    let links =
        |all: String| format!(r#"<Relationships xmlns="{PACKAGE_NAMESPACE}/relationships">{all}</Relationships>"#);
    let sheet = format!(r#"<sheets><sheet name="{title}" sheetId="1" r:id="worksheet"/></sheets>"#);
    [
        (
            "[Content_Types].xml",
            format!(r#"<Types xmlns="{PACKAGE_NAMESPACE}/content-types">{default}{}</Types>"#, parts.concat()),
        ),
        ("_rels/.rels", links(link("officeDocument", "xl/workbook.xml"))),
        (
            "xl/workbook.xml",
            format!(
                r#"<workbook xmlns="{SPREADSHEET_XML_NAMESPACE}" xmlns:r="{RELATIONSHIPS_NAMESPACE}">{sheet}</workbook>"#
            ),
        ),
        (
            "xl/_rels/workbook.xml.rels",
            links(link("worksheet", "worksheets/sheet1.xml") + &link("styles", "styles.xml")),
        ),
        ("xl/styles.xml", format!(r#"<styleSheet xmlns="{SPREADSHEET_XML_NAMESPACE}">{STYLES_XML}</styleSheet>"#)),
    ]
}

fn cell(line: &mut String, (column, row): (char, usize), content: ColumnContentKind, text: &str) {
    if text.is_empty() {
        return;
    }
    let is_number =
        text.len() <= MAX_SIGNIFICANT_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let _ = match content {
        ColumnContentKind::Count if is_number => write!(line, r#"<c r="{column}{row}"><v>{text}</v></c>"#),
        ColumnContentKind::Amount if is_number => write!(line, r#"<c r="{column}{row}" s="3"><v>{text}</v></c>"#),
        ColumnContentKind::Text | ColumnContentKind::Count | ColumnContentKind::Amount => {
            let (style, text) = (if row == 1 { 2 } else { 1 }, escaped(text));
            write!(line, r#"<c r="{column}{row}" s="{style}" t="inlineStr"><is><t>{text}</t></is></c>"#)
        }
    };
}

fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for (at, sign) in text.char_indices() {
        match sign {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            // A spreadsheet reads `_x003D_` as `=` (§22.9.2.19).
            '_' if matches!(text.as_bytes()[at..], [_, b'x', _, _, _, _, b'_', ..]) => safe.push_str("_x005F_"),
            // XML cannot contain these.
            '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => safe.push(char::REPLACEMENT_CHARACTER),
            _ => safe.push(sign),
        }
    }
    safe
}
