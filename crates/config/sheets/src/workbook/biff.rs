//! Cell formats and notes of the binary Excel formats, which calamine does not expose.

use super::format::{CellStyle, NumberFormat};
use super::{Archive, unreadable};
use crate::ReadError;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Cursor, Read as _};

// Record types of [MS-XLS] 2.3.
const BIFF_FORMULA: u16 = 0x0006;
const BIFF_EOF: u16 = 0x000a;
const BIFF_HEADER: u16 = 0x0014;
const BIFF_FOOTER: u16 = 0x0015;
const BIFF_FONT: u16 = 0x0031;
const BIFF_CONTINUE: u16 = 0x003c;
const BIFF_BOUND_SHEET: u16 = 0x0085;
const BIFF_MUL_RK: u16 = 0x00bd;
const BIFF_XF: u16 = 0x00e0;
const BIFF_LABEL_SST: u16 = 0x00fd;
const BIFF_TXO: u16 = 0x01b6;
const BIFF_NUMBER: u16 = 0x0203;
const BIFF_LABEL: u16 = 0x0204;
const BIFF_RK: u16 = 0x027e;
const BIFF_FORMAT: u16 = 0x041e;
const BIFF_BOF: u16 = 0x0809;

// Record types of [MS-XLSB] 2.3.
const BRT_FMT: u64 = 44;
const BRT_XF: u64 = 47;
const BRT_BEGIN_HEADER_FOOTER: u64 = 479;
const BRT_BEGIN_CELL_XFS: u64 = 617;
const BRT_END_CELL_XFS: u64 = 618;
const BRT_COMMENT_TEXT: u64 = 637;

/// A text outside the grid of a binary workbook.
pub(super) enum TextOutsideGrid {
    /// A cell comment or text box.
    Plain(String),
    /// A page header or footer, with Excel's `&` codes.
    Margin(String),
}

/// The little-endian number at `offset`, or 0 past the end.
fn short(data: &[u8], offset: usize) -> u16 {
    data.get(offset..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u16::from_le_bytes(*bytes))
}

fn utf16(data: &[u8]) -> String {
    String::from_utf16_lossy(&data.chunks_exact(2).map(|pair| short(pair, 0)).collect::<Vec<_>>())
}

/// The text from `offset`. Since Excel 97, the byte before it says whether it is UTF-16 ([MS-XLS] 2.5.294).
fn text_at(data: &[u8], offset: usize, is_unicode: bool) -> String {
    let text = data.get(offset..).unwrap_or_default();
    let is_wide = is_unicode && data.get(offset - 1).is_some_and(|flags| flags & 1 != 0);
    if is_wide { utf16(text) } else { encoding_rs::WINDOWS_1252.decode(text).0.into_owned() }
}

/// The type and body of each record of an XLS substream, without those of embedded charts.
fn records(mut stream: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let mut depth = 0u32;
    std::iter::from_fn(move || {
        loop {
            let (kind, length) = (short(stream, 0), usize::from(short(stream, 2)));
            let (data, rest) = stream.get(4..)?.split_at_checked(length)?;
            stream = rest;
            match kind {
                BIFF_BOF => depth += 1,
                BIFF_EOF if depth <= 1 => return None,
                BIFF_EOF => depth -= 1,
                _ if depth <= 1 => return Some((kind, data)),
                _ => {}
            }
        }
    })
}

/// The cell styles and notes of an XLS file.
pub(super) struct XlsStyles {
    stream: Vec<u8>,
    is_unicode: bool,
    /// The styles by XF index.
    styles: Vec<CellStyle>,
    /// The offset of each sheet in the stream.
    sheets: Vec<usize>,
}

impl XlsStyles {
    pub(super) fn read(bytes: &[u8]) -> io::Result<Self> {
        let mut file = cfb::CompoundFile::open(Cursor::new(bytes))?;
        // Excel 5 and 95 call the stream `Book`, and have no Unicode strings.
        let is_unicode = file.exists("/Workbook");
        let mut stream = Vec::new();
        file.open_stream(if is_unicode { "/Workbook" } else { "/Book" })?.read_to_end(&mut stream)?;
        let (mut formats, mut struck, mut xfs, mut sheets) = (BTreeMap::new(), Vec::new(), Vec::new(), Vec::new());
        for (kind, data) in records(&stream) {
            match kind {
                BIFF_FONT => struck.push(short(data, 2) & 8 != 0),
                BIFF_FORMAT => {
                    let code = text_at(data, if is_unicode { 5 } else { 3 }, is_unicode);
                    formats.insert(short(data, 0), NumberFormat::of_code(&code));
                }
                BIFF_XF => xfs.push((short(data, 0), short(data, 2))),
                BIFF_BOUND_SHEET => sheets.push(usize::from(short(data, 2)) << 16 | usize::from(short(data, 0))),
                _ => {}
            }
        }
        let style = |(font, format): (u16, u16)| CellStyle {
            number: formats.get(&format).cloned().unwrap_or_else(|| NumberFormat::builtin(format.into())),
            // There is no font 4 ([MS-XLS] 2.5.129).
            is_struck: struck.get(usize::from(font - u16::from(font > 4))) == Some(&true),
        };
        Ok(Self { styles: xfs.into_iter().map(style).collect(), stream, is_unicode, sheets })
    }

    fn records_of(&self, sheet: usize) -> impl Iterator<Item = (u16, &[u8])> {
        records(self.sheets.get(sheet).and_then(|offset| self.stream.get(*offset..)).unwrap_or_default())
    }

    /// The comments, text boxes, page header and footer of a sheet.
    pub(super) fn notes(&self, sheet: usize) -> Vec<TextOutsideGrid> {
        let (mut notes, mut records) = (Vec::new(), self.records_of(sheet).peekable());
        while let Some((kind, data)) = records.next() {
            if matches!(kind, BIFF_HEADER | BIFF_FOOTER) {
                notes.push(TextOutsideGrid::Margin(text_at(
                    data,
                    if self.is_unicode { 3 } else { 1 },
                    self.is_unicode,
                )));
            } else if kind == BIFF_TXO {
                // The text follows in pieces, and then its formatting ([MS-XLS] 2.4.329).
                let (mut text, mut missing) = (String::new(), usize::from(short(data, 10)));
                while let Some((_, piece)) = records.next_if(|(kind, _)| *kind == BIFF_CONTINUE && missing > 0) {
                    let piece = text_at(piece, 1, true);
                    missing = missing.saturating_sub(piece.encode_utf16().count());
                    text.push_str(&piece);
                }
                notes.push(TextOutsideGrid::Plain(text));
            }
        }
        notes
    }

    /// The cells of a sheet that do not have the default style.
    pub(super) fn of_sheet(&self, index: usize) -> BTreeMap<(u32, u32), &CellStyle> {
        let (mut cells, plain) = (BTreeMap::new(), CellStyle::default());
        for (kind, data) in self.records_of(index) {
            let count = match kind {
                BIFF_FORMULA | BIFF_LABEL_SST | BIFF_NUMBER | BIFF_LABEL | BIFF_RK => 1,
                BIFF_MUL_RK => data.len().saturating_sub(6) / 6,
                _ => 0,
            };
            for (column, at) in (u32::from(short(data, 2))..).zip(0..count) {
                let style = self.styles.get(usize::from(short(data, 4 + 6 * at))).filter(|style| **style != plain);
                cells.extend(style.map(|style| ((u32::from(short(data, 0)), column), style)));
            }
        }
        cells
    }
}

/// Whether a cell format of an XLSB file changes what a number means.
pub(super) fn xlsb_has_units(archive: &mut Archive<'_>) -> Result<bool, ReadError> {
    let Ok(entry) = archive.by_name("xl/styles.bin") else { return Ok(false) };
    has_units(BufReader::new(entry)).map_err(unreadable)
}

fn has_units(mut styles: impl BufRead) -> io::Result<bool> {
    let (mut codes, mut is_cell_format) = (BTreeMap::new(), false);
    while let Some((kind, data)) = xlsb_record(&mut styles, &[BRT_FMT, BRT_BEGIN_CELL_XFS, BRT_END_CELL_XFS, BRT_XF])? {
        match kind {
            BRT_FMT => drop(codes.insert(short(&data, 0), utf16(data.get(6..).unwrap_or_default()))),
            BRT_BEGIN_CELL_XFS | BRT_END_CELL_XFS => is_cell_format = kind == BRT_BEGIN_CELL_XFS,
            BRT_XF if is_cell_format => {
                let id = short(&data, 2);
                let format =
                    codes.get(&id).map_or_else(|| NumberFormat::builtin(id.into()), |code| NumberFormat::of_code(code));
                let shown = format.show(1.0);
                // The letters of a date format are not a unit.
                let is_date = ["yy", "mm"].iter().any(|letters| shown.to_lowercase().contains(letters));
                if shown != "1" && !is_date {
                    return Ok(true);
                }
            }
            _ => {}
        }
    }
    Ok(false)
}

/// Calls `visit` with each comment, page header and footer in a part of an XLSB file.
pub(super) fn read_xlsb_notes(
    mut part: impl BufRead,
    mut visit: impl FnMut(TextOutsideGrid) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    const NOTE_RECORD_TYPES: &[u64] = &[BRT_BEGIN_HEADER_FOOTER, BRT_COMMENT_TEXT];
    while let Some((kind, data)) = xlsb_record(&mut part, NOTE_RECORD_TYPES).map_err(unreadable)? {
        // Flags precede the strings.
        if kind == BRT_BEGIN_HEADER_FOOTER {
            let mut strings = data.get(2..).unwrap_or_default();
            std::iter::from_fn(|| xlsb_string(&mut strings))
                .try_for_each(|text| visit(TextOutsideGrid::Margin(text)))?;
        } else if let Some(text) = xlsb_string(&mut data.get(1..).unwrap_or_default()) {
            visit(TextOutsideGrid::Plain(text))?;
        }
    }
    Ok(())
}

/// The next `XLNullableWideString` of [MS-XLSB].
fn xlsb_string(bytes: &mut &[u8]) -> Option<String> {
    let length = u32::from_le_bytes(*bytes.split_off(..4)?.first_chunk()?);
    let length = if length == u32::MAX { 0 } else { usize::try_from(length).ok()? };
    bytes.split_off(..length.checked_mul(2)?).map(utf16)
}

/// The type and body of the next record of one of these types. The others, such as a sheet's cells, are not kept.
fn xlsb_record(part: &mut impl BufRead, kinds: &[u64]) -> io::Result<Option<(u64, Vec<u8>)>> {
    while let (Some(kind), Some(length)) = (xlsb_number(part)?, xlsb_number(part)?) {
        let mut body = part.take(length);
        if kinds.contains(&kind) {
            let mut data = Vec::new();
            body.read_to_end(&mut data)?;
            return Ok(Some((kind, data)));
        }
        while let skipped @ 1.. = body.fill_buf()?.len() {
            body.consume(skipped);
        }
    }
    Ok(None)
}

/// A record's type or length, which has seven bits per byte ([MS-XLSB] 2.1.4). `None` at the end of the part.
fn xlsb_number(part: &mut impl BufRead) -> io::Result<Option<u64>> {
    let mut number = 0;
    for (shift, byte) in [0, 7, 14, 21].into_iter().zip(part.bytes()) {
        let byte = byte?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(Some(number));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn xlsb_formats_with_a_unit_are_detected() {
        let styles = |code: &str| {
            let text: Vec<u8> = code.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let length = u8::try_from(text.len() + 6).expect("short");
            // Format 164, BrtBeginCellXFs, and a cell format that uses it.
            [&[44, length, 164, 0, 0, 0, 0, 0][..], &text, &[0xe9, 4, 0], &[47, 4, 0, 0, 164, 0]].concat()
        };
        let found = ["0.0000", "yyyy\\-mm\\-dd", "[$$-409]0.00", "000"].map(|code| has_units(&*styles(code)).unwrap());
        assert_eq!(found, [false, false, true, true]);
    }

    #[test]
    fn xlsb_footers_and_comments_are_read() {
        // No header and the footer "60/1", then a comment "EUR" with its count of formatting runs.
        let part =
            b"\xdf\x03\x12\0\0\xff\xff\xff\xff\x04\0\0\x006\x000\0/\x001\0\xfd\x04\x0f\x01\x03\0\0\0E\0U\0R\0\0\0\0\0";
        // They follow a record of 2 MB, which spans many buffers.
        let cells = (&[0, 0x80, 0x80, 0x80, 1][..]).chain(io::repeat(0xdf).take(2 << 20));
        let mut book = crate::Workbook::default();
        read_xlsb_notes(BufReader::new(cells.chain(&part[..])), |note| note.add_to(&mut book)).expect("short");
        assert_eq!(book.comments, ["60/1", "EUR"]);
    }
}
