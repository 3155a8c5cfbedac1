//! Files that can only be read once they are complete: workbooks and ZIP archives.

use crate::workbook::{COMPOUND_FILE_SIGNATURE, ZipFormat, damaged};
use crate::{DetectedFile, FileDecoder, ReadError, TextSink};
use std::io::{Cursor, Read as _};
use zip::ZipArchive;

/// Size limit of a workbook or archive as uploaded, in bytes.
const MAX_BUFFERED_UPLOAD_BYTES: usize = 64 << 20;

/// Size limit of the file in an archive, in bytes.
const MAX_EXTRACTED_BYTES: u64 = 1 << 30;

/// The most entries per archive. Its directory is held in memory, at several times its size.
const MAX_ARCHIVE_ENTRIES: usize = 10_000;

/// Unsupported archive formats, each with the offset of its signature.
const UNSUPPORTED_ARCHIVES: [(&str, usize, &[u8]); 6] = [
    ("tar", 257, b"ustar"),
    ("xz", 0, b"\xfd7zXZ\0"),
    ("bzip2", 4, b"1AY&SY"),
    ("7z", 0, b"7z\xbc\xaf\x27\x1c"),
    ("RAR", 0, b"Rar!\x1a\x07"),
    ("Zstandard", 0, b"\x28\xb5\x2f\xfd"),
];

/// A file that is buffered until it ends.
#[derive(Debug)]
pub(crate) struct BufferedFile {
    bytes: Vec<u8>,
    is_archive: bool,
}

impl BufferedFile {
    /// Returns a buffer if a file that starts with `head` needs one.
    ///
    /// # Errors
    /// Fails if the file type is not supported.
    pub(crate) fn begins(head: &[u8]) -> Result<Option<Self>, ReadError> {
        let is_archive = head.starts_with(b"PK\x03\x04");
        if is_archive || head.starts_with(COMPOUND_FILE_SIGNATURE) {
            return Ok(Some(Self { bytes: Vec::new(), is_archive }));
        }
        for (name, offset, signature) in UNSUPPORTED_ARCHIVES {
            if head.get(offset..).is_some_and(|rest| rest.starts_with(signature)) {
                let what = format!("{name} archives are not supported");
                return Err(ReadError::new(what, "extract the file, or use ZIP or gzip"));
            }
        }
        let begin = head.trim_ascii_start();
        let begin = begin.strip_prefix(b"\xef\xbb\xbf").unwrap_or(begin);
        let is = |sign: &str| begin.get(..sign.len()).is_some_and(|is| is.eq_ignore_ascii_case(sign.as_bytes()));
        let hint = "open it in a spreadsheet and save it as XLSX or CSV";
        match () {
            () if is("%PDF") => Err(ReadError::new("the file is a PDF", "ask the sender for XLSX or CSV")),
            () if ["<html", "<!doctype", "<table", "<meta"].into_iter().any(is) => {
                Err(ReadError::new("the file contains HTML", hint))
            }
            () if is("<?xml") => Err(ReadError::new("the file contains XML", hint)),
            () => Ok(None),
        }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Result<(), ReadError> {
        if self.bytes.len() + bytes.len() > MAX_BUFFERED_UPLOAD_BYTES {
            let what = format!("the workbook or archive is larger than {} MB", MAX_BUFFERED_UPLOAD_BYTES >> 20);
            return Err(ReadError::new(what, "save the sheet as CSV, or split it into several files"));
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns a workbook as it is, or streams the only file of an archive to `sink`.
    pub(crate) fn read<E: From<ReadError>>(
        self,
        left: u64,
        nesting: u8,
        sink: &mut TextSink<'_, E>,
    ) -> Result<DetectedFile, E> {
        if !self.is_archive {
            return Ok(DetectedFile::Workbook(self.bytes));
        }
        if memchr::memmem::find_iter(&self.bytes, b"PK\x01\x02").nth(MAX_ARCHIVE_ENTRIES).is_some() {
            let what = format!("the archive has more than {MAX_ARCHIVE_ENTRIES} files");
            return Err(ReadError::new(what, "import one file at a time").into());
        }
        let mut archive = ZipArchive::new(Cursor::new(&*self.bytes)).map_err(damaged)?;
        let names = archive.file_names().map(|name| name.map(String::from)).collect::<Result<Vec<_>, _>>();
        let names = names.map_err(damaged)?;
        if ZipFormat::of_archive(&names).is_some() {
            drop(archive);
            return Ok(DetectedFile::Workbook(self.bytes));
        }
        // macOS adds a directory of metadata.
        let files: Vec<&String> =
            names.iter().filter(|name| !name.ends_with('/') && !name.starts_with("__MACOSX/")).collect();
        let [name] = &files[..] else {
            let names = files.iter().take(5).map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
            let what = format!("the archive has {} files ({names})", files.len());
            return Err(ReadError::new(what, "extract the one to import").into());
        };
        let mut inner = FileDecoder::within(left.min(MAX_EXTRACTED_BYTES), nesting)?;
        let mut entry = archive.by_name(name).map_err(damaged)?;
        let mut piece = vec![0; 64 << 10];
        loop {
            match entry.read(&mut piece).map_err(|error| damaged(error.into()))? {
                0 => return inner.finish(sink),
                len => inner.feed(&piece[..len], sink)?,
            }
        }
    }
}
