//! Reads TOML files in any common encoding and with any line endings. Files are streamed, so that naming a wrong file
//! is cheap.

use crate::os_errors::why;
use sheets::DetectedFile;
use std::io::Read as _;
use std::path::Path;

/// Read buffer size in bytes.
const TOML_READ_BUFFER_BYTES: usize = 64 << 10;

/// Reads the text of a file of at most `most` bytes.
///
/// # Errors
/// Returns a message that explains why the file cannot be read, with a hint.
pub fn text(path: &Path, most: u64) -> Result<String, String> {
    let mut text = String::new();
    each(path, most, |piece| {
        text.push_str(piece);
        Ok(())
    })?;
    Ok(text)
}

/// Passes the file's text to `take` as it is read.
///
/// # Errors
/// As [`text`], or the error from `take`, which stops the reading.
pub fn each(path: &Path, most: u64, mut take: impl FnMut(&str) -> Result<(), String>) -> Result<(), String> {
    let size = std::fs::metadata(path).map_or(0, |file| if file.is_file() { file.len() } else { 0 });
    if size > most {
        return Err(format!("it has {size} bytes, but the limit for such a file is {most}; check the file name"));
    }
    let unreadable = |error: std::io::Error| why(&error);
    let mut from = std::fs::File::open(path).map_err(unreadable)?;
    let (mut file, mut piece) = (sheets::FileDecoder::new(most), vec![0; TOML_READ_BUFFER_BYTES]);
    loop {
        let count = from.read(&mut piece).map_err(unreadable)?;
        if count == 0 {
            break;
        }
        file.feed(&piece[..count], &mut take)?;
    }
    match file.finish(&mut take)? {
        DetectedFile::Text => Ok(()),
        DetectedFile::Workbook(_) => {
            Err("it is a workbook, but this command needs TOML; use `tandem import` for workbooks".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_and_line_endings_are_normalised() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("node.toml");
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).expect("written");
            text(&file, 1 << 10)
        };
        let wide: Vec<u8> = "\u{feff}a = 1\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&wide).as_deref(), Ok("a = 1\n"));
        assert_eq!(read(b"# K\xf6ln\na = 1\n").as_deref(), Ok("# K\u{f6}ln\na = 1\n"));
        assert!(read(&[b'a'; 2000]).expect_err("too large").starts_with("it has 2000 bytes"));
        assert!(text(folder.path(), 9).expect_err("a folder").contains("it is a directory"));
        assert!(text(&folder.path().join("x"), 9).expect_err("nothing").contains("no such file"));
    }
}
