//! Excel and LibreOffice workbooks: each sheet as CSV, with the cells as the spreadsheet displays them.

mod biff;
mod csv_writer;
mod excel;
mod format;
mod notes;
mod ods;
mod xml;

use crate::ReadError;
use serde::{Deserialize, Serialize};
use std::io::Cursor;
use zip::ZipArchive;
use zip::result::ZipError;

/// Limit on the text of all sheets of a workbook, in bytes.
pub const MAX_WORKBOOK_TEXT_BYTES: usize = 256 << 20;

/// The marker around the text of a struck-through cell. Carriers mark withdrawn rows that way.
pub const STRIKETHROUGH_MARKER: &str = "~~";

/// The placeholder for a formula without a stored result, so that it is not mistaken for an empty cell.
pub const FORMULA_PLACEHOLDER: &str = "#FORMULA";

/// The most visible sheets per workbook.
const MAX_SHEETS: usize = 256;

/// The most distinct comments and text boxes per workbook.
const MAX_COMMENTS: usize = 1_000;

/// Signature of a compound file ([MS-CFB] 2.2), the container of XLS and of encrypted workbooks.
pub(crate) const COMPOUND_FILE_SIGNATURE: &[u8] = b"\xd0\xcf\x11\xe0";

type Archive<'b> = ZipArchive<Cursor<&'b [u8]>>;

/// The workbook formats that are ZIP archives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ZipFormat {
    Xlsx,
    Xlsb,
    Ods,
}

impl ZipFormat {
    /// The format of an archive with these entries, if it is a workbook.
    pub(crate) fn of_archive(names: &[String]) -> Option<Self> {
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        match () {
            () if has("xl/workbook.bin") => Some(Self::Xlsb),
            () if names.iter().any(|name| name.starts_with("xl/")) => Some(Self::Xlsx),
            () if has("content.xml") => Some(Self::Ods),
            () => None,
        }
    }
}

/// The visible content of a workbook.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Workbook {
    /// The sheets in tab order, without hidden and empty ones.
    pub sheets: Vec<Sheet>,
    /// Text outside the grid: cell comments, text boxes, page headers and footers.
    pub comments: Vec<String>,
}

/// One sheet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sheet {
    /// The name on its tab.
    pub name: String,
    /// The sheet as CSV. Lines and columns match the spreadsheet; a line break within a cell is `U+2028`.
    pub text: String,
}

impl Workbook {
    /// Parses the bytes of [`crate::DetectedFile::Workbook`].
    ///
    /// The result is limited to [`MAX_WORKBOOK_TEXT_BYTES`], but the parsers' working memory is not: a crafted file of
    /// a few kilobytes can make them allocate gigabytes. Call this in a process with a memory limit unless the file is
    /// trusted.
    ///
    /// # Errors
    /// Fails if the workbook is damaged, encrypted, empty or too large.
    pub fn read(bytes: &[u8]) -> Result<Self, ReadError> {
        let mut book = Self::default();
        if bytes.starts_with(COMPOUND_FILE_SIGNATURE) {
            let mark: Vec<u8> = "EncryptedPackage".encode_utf16().flat_map(u16::to_le_bytes).collect();
            if memchr::memmem::find(bytes, &mark).is_some() {
                return Err(ReadError::new("the workbook is password-protected", "save it without a password"));
            }
            excel::read_xls(bytes, &mut book)?;
        } else {
            let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
            let names: Vec<String> = archive.file_names().flatten().map(String::from).collect();
            match ZipFormat::of_archive(&names).ok_or_else(|| unreadable("unknown format"))? {
                ZipFormat::Xlsx => excel::read_xlsx(bytes, &mut archive, &mut book)?,
                ZipFormat::Xlsb => excel::read_xlsb(bytes, &mut archive, &mut book)?,
                ZipFormat::Ods => ods::read(&mut archive, &mut book)?,
            }
            notes::read(&mut archive, &names, &mut book)?;
        }
        if book.sheets.is_empty() {
            return Err(ReadError::new("the workbook is empty", "check that it is the right file"));
        }
        Ok(book)
    }

    /// The remaining size budget for further sheets, in bytes.
    fn room(&self) -> usize {
        MAX_WORKBOOK_TEXT_BYTES.saturating_sub(self.sheets.iter().map(|sheet| sheet.text.len()).sum())
    }

    fn add_sheet(&mut self, name: &str, text: String) -> Result<(), ReadError> {
        if !text.is_empty() {
            self.sheets.push(Sheet { name: name.chars().take(100).collect(), text });
        }
        if self.sheets.len() > MAX_SHEETS { Err(too_large()) } else { Ok(()) }
    }

    fn add_comment(&mut self, text: &str) -> Result<(), ReadError> {
        let text = text.trim();
        if !text.is_empty() && !self.comments.iter().any(|known| known == text) {
            self.comments.push(text.to_owned());
        }
        if self.comments.len() > MAX_COMMENTS || text.len() > 32 << 10 { Err(too_large()) } else { Ok(()) }
    }
}

/// The error for a ZIP archive or entry that cannot be opened.
pub(crate) fn damaged(error: ZipError) -> ReadError {
    if matches!(error, ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED) | ZipError::InvalidPassword) {
        return ReadError::new("the archive is password-protected", "extract the file first");
    }
    let is_unsupported = matches!(&error, ZipError::Io(error) if error.kind() == std::io::ErrorKind::Unsupported);
    if is_unsupported || matches!(error, ZipError::CompressionMethodNotSupported(_) | ZipError::UnsupportedArchive(_)) {
        return ReadError::new("the archive uses an unsupported compression method", "extract the file first");
    }
    ReadError::new(format!("the archive or workbook is damaged ({error})"), "get a new copy")
}

fn unreadable(cause: impl std::fmt::Display) -> ReadError {
    let cause: String = cause.to_string().chars().take(200).collect();
    ReadError::new(format!("the workbook cannot be read ({cause})"), "save the sheet as CSV")
}

fn too_large() -> ReadError {
    ReadError::new("the workbook contains more data than an import can hold in memory", "save the sheet as CSV")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encrypted_and_damaged_workbooks_are_distinguished() {
        let mark: Vec<u8> = "EncryptedPackage".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let error =
            |bytes: &[u8]| Workbook::read(&[COMPOUND_FILE_SIGNATURE, bytes].concat()).expect_err("no workbook").what;
        assert_eq!(error(&mark), "the workbook is password-protected");
        assert!(error(b"x").starts_with("the workbook cannot be read"));
    }
}
