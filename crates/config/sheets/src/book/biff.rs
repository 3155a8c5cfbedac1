//! Cell formats of the binary Excel formats, which calamine does not expose.

use super::format::{NumberFormat, Style};
use super::{Archive, unreadable};
use crate::Unreadable;
use std::collections::BTreeMap;
use std::io::{self, Cursor, Read as _};

// Record types of [MS-XLS] 2.3.
const FORMULA: u16 = 0x0006;
const EOF: u16 = 0x000a;
const FONT: u16 = 0x0031;
const BOUND_SHEET: u16 = 0x0085;
const MUL_RK: u16 = 0x00bd;
const XF: u16 = 0x00e0;
const LABEL_SST: u16 = 0x00fd;
const NUMBER: u16 = 0x0203;
const LABEL: u16 = 0x0204;
const RK: u16 = 0x027e;
const FORMAT: u16 = 0x041e;
const BOF: u16 = 0x0809;

// Record types of [MS-XLSB] 2.3.
const BRT_FMT: usize = 44;
const BRT_XF: usize = 47;
const BRT_BEGIN_CELL_XFS: usize = 617;
const BRT_END_CELL_XFS: usize = 618;

/// The little-endian number at `offset`, or 0 past the end.
fn short(data: &[u8], offset: usize) -> u16 {
    data.get(offset..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u16::from_le_bytes(*bytes))
}

fn utf16(data: &[u8]) -> String {
    String::from_utf16_lossy(&data.chunks_exact(2).map(|pair| short(pair, 0)).collect::<Vec<_>>())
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
                BOF => depth += 1,
                EOF if depth <= 1 => return None,
                EOF => depth -= 1,
                _ if depth <= 1 => return Some((kind, data)),
                _ => {}
            }
        }
    })
}

/// The cell styles of an XLS file.
pub(super) struct XlsStyles {
    stream: Vec<u8>,
    /// The styles by XF index.
    styles: Vec<Style>,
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
                FONT => struck.push(short(data, 2) & 8 != 0),
                FORMAT => {
                    let text = data.get(if is_unicode { 5 } else { 3 }..).unwrap_or_default();
                    let is_wide = is_unicode && short(data, 4) & 1 != 0;
                    let code =
                        if is_wide { utf16(text) } else { encoding_rs::WINDOWS_1252.decode(text).0.into_owned() };
                    formats.insert(short(data, 0), NumberFormat::of_code(&code));
                }
                XF => xfs.push((short(data, 0), short(data, 2))),
                BOUND_SHEET => sheets.push(usize::from(short(data, 2)) << 16 | usize::from(short(data, 0))),
                _ => {}
            }
        }
        let style = |(font, format): (u16, u16)| Style {
            number: formats.get(&format).cloned().unwrap_or_else(|| NumberFormat::builtin(format.into())),
            // There is no font 4 ([MS-XLS] 2.5.129).
            is_struck: struck.get(usize::from(font - u16::from(font > 4))) == Some(&true),
        };
        Ok(Self { styles: xfs.into_iter().map(style).collect(), stream, sheets })
    }

    /// The cells of a sheet that do not have the default style.
    pub(super) fn of_sheet(&self, index: usize) -> BTreeMap<(u32, u32), &Style> {
        let stream = self.sheets.get(index).and_then(|offset| self.stream.get(*offset..)).unwrap_or_default();
        let (mut cells, plain) = (BTreeMap::new(), Style::default());
        for (kind, data) in records(stream) {
            let count = match kind {
                FORMULA | LABEL_SST | NUMBER | LABEL | RK => 1,
                MUL_RK => data.len().saturating_sub(6) / 6,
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
pub(super) fn xlsb_has_units(archive: &mut Archive<'_>) -> Result<bool, Unreadable> {
    let Ok(mut entry) = archive.by_name("xl/styles.bin") else { return Ok(false) };
    let mut bytes = Vec::new();
    entry.read_to_end(&mut bytes).map_err(unreadable)?;
    Ok(has_units(&bytes))
}

fn has_units(mut styles: &[u8]) -> bool {
    let (mut codes, mut is_cell_format) = (BTreeMap::new(), false);
    while let Some((kind, data)) = xlsb_record(&mut styles) {
        match kind {
            BRT_FMT => drop(codes.insert(short(data, 0), utf16(data.get(6..).unwrap_or_default()))),
            BRT_BEGIN_CELL_XFS | BRT_END_CELL_XFS => is_cell_format = kind == BRT_BEGIN_CELL_XFS,
            BRT_XF if is_cell_format => {
                let id = short(data, 2);
                let format =
                    codes.get(&id).map_or_else(|| NumberFormat::builtin(id.into()), |code| NumberFormat::of_code(code));
                let shown = format.show(1.0);
                // The letters of a date format are not a unit.
                let is_date = ["yy", "mm"].iter().any(|letters| shown.to_lowercase().contains(letters));
                if shown != "1" && !is_date {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}

/// The next record. Type and length have seven bits per byte ([MS-XLSB] 2.1.4).
fn xlsb_record<'b>(bytes: &mut &'b [u8]) -> Option<(usize, &'b [u8])> {
    let mut number = || {
        let length = bytes.iter().take(4).position(|byte| byte & 0x80 == 0)? + 1;
        let digits = bytes.split_off(..length)?;
        Some(digits.iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)))
    };
    let (kind, length) = (number()?, number()?);
    Some((kind, bytes.split_off(..length)?))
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
        let found = ["0.0000", "yyyy\\-mm\\-dd", "[$$-409]0.00", "000"].map(|code| has_units(&styles(code)));
        assert_eq!(found, [false, false, true, true]);
    }
}
