//! The header line of an exported file, with the digest of the tables at export.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

/// The text before the tables' digest in the header line of an exported file.
const EXPORT_HEADER_PREFIX: &str = "# Exported from tables ";
const EXPORT_HEADER_SUFFIX: &str = ": by this line `tandem apply` sees what has changed since";
const EXPORT_DIGEST_DIGITS: usize = 16;

/// The header line, if the digest is known.
pub(super) fn line(digest: &str) -> Option<String> {
    (digest.len() == EXPORT_DIGEST_DIGITS).then(|| format!("{EXPORT_HEADER_PREFIX}{digest}{EXPORT_HEADER_SUFFIX}"))
}

/// The position and value of the digest in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExportHeaderDigest {
    file: PathBuf,
    at: usize,
    pub(super) digest: String,
}

impl ExportHeaderDigest {
    /// Finds a file's header line, if any.
    pub(super) fn of(file: &Path, text: &str) -> Option<Self> {
        let begin = if text.starts_with(EXPORT_HEADER_PREFIX) {
            0
        } else {
            text.find(&format!("\n{EXPORT_HEADER_PREFIX}"))? + 1
        };
        let at = begin + EXPORT_HEADER_PREFIX.len();
        let digest = text.get(at..at + EXPORT_DIGEST_DIGITS)?;
        let is_digest = digest.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_digest.then(|| Self { file: file.to_owned(), at: at + before_text(file), digest: digest.to_owned() })
    }

    /// Overwrites the digest in place, now that the file matches the tables.
    pub(super) fn renew(&self, digest: &str) {
        if digest.len() == EXPORT_DIGEST_DIGITS
            && let Err(error) = self.write(digest)
        {
            let file = self.file.display();
            let note = "still has the digest of the previous tables, so applying it again may be rejected";
            // Standard output is reserved for the result.
            let _ = writeln!(io::stderr(), "note: {file} {note}: {error}");
        }
    }

    fn write(&self, digest: &str) -> io::Result<()> {
        let mut file = File::options().read(true).write(true).open(&self.file)?;
        let at = SeekFrom::Start(self.at as u64);
        file.seek(at)?;
        let mut there = [0; EXPORT_DIGEST_DIGITS];
        file.read_exact(&mut there)?;
        if there != self.digest.as_bytes() {
            return Err(io::Error::other("the file was edited while the command ran"));
        }
        file.seek(at)?;
        file.write_all(digest.as_bytes())
    }
}

/// The length of the file's UTF-8 BOM, if any.
fn before_text(file: &Path) -> usize {
    // Reopening a pipe would block until it has a writer.
    if !file.is_file() {
        return 0;
    }
    let mut begin = [0; 3];
    let is_marked =
        File::open(file).and_then(|mut file| file.read_exact(&mut begin)).is_ok() && &begin == b"\xef\xbb\xbf";
    if is_marked { begin.len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_digest_is_found_and_updated_in_place() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("tables.toml");
        let text = |digest: &str| format!("# ours\n{}\n[[user]]\n", line(digest).expect("a digest"));
        std::fs::write(&file, text("0123456789abcdef")).expect("it writes");
        let mark = ExportHeaderDigest::of(&file, &text("0123456789abcdef")).expect("it is there");
        assert_eq!(mark.digest, "0123456789abcdef");
        mark.renew("fedcba9876543210");
        assert_eq!(std::fs::read_to_string(&file).expect("it reads"), text("fedcba9876543210"));
        assert!(mark.write("0000000000000000").is_err(), "somebody else has renewed it");
        let pipe = folder.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());
        assert!(ExportHeaderDigest::of(&pipe, &text("0123456789abcdef")).is_some());
        let marked = |digest: &str| ["\u{feff}", &text(digest)].concat();
        std::fs::write(&file, marked("0123456789abcdef")).expect("it writes");
        ExportHeaderDigest::of(&file, &text("0123456789abcdef")).expect("it is there").renew("fedcba9876543210");
        assert_eq!(std::fs::read_to_string(&file).expect("it reads"), marked("fedcba9876543210"));
    }

    #[test]
    fn file_without_export_header_has_no_digest() {
        for text in ["", "[[user]]\n", "x # Exported from tables 0123456789abcdef", "# Exported from tables 01234567"] {
            assert_eq!(ExportHeaderDigest::of(Path::new("x"), text), None, "{text}");
        }
        assert_eq!(line(""), None);
    }
}
