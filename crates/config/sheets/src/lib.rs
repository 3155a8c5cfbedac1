//! Turns uploaded files into UTF-8 text, in bounded memory.
//!
//! Bytes are fed in chunks, and text is emitted as soon as it is decoded. All common encodings and line endings are
//! supported, in plain, gzip or ZIP files. A workbook can only be parsed whole, so [`FileDecoder::finish`] returns its
//! bytes and [`Workbook::read`] converts its sheets to CSV (RFC 4180). This crate does not interpret rows and opens no
//! files.

mod buffered_file;
mod text;
mod workbook;
pub mod write;

pub use workbook::{FORMULA_PLACEHOLDER, MAX_WORKBOOK_TEXT_BYTES, STRIKETHROUGH_MARKER, Sheet, Workbook};

use buffered_file::BufferedFile;
use flate2::write::MultiGzDecoder;
use serde::{Deserialize, Serialize};
use std::io::Write as _;
use text::TextDecoder;

/// Why a file cannot be read, and how to fix it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("{what}; {hint}")]
pub struct ReadError {
    /// The problem.
    pub what: String,
    /// How to fix it.
    #[serde(rename = "mend")]
    pub hint: String,
}

impl ReadError {
    /// An error and its fix.
    pub fn new(what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { what: what.into(), hint: hint.into() }
    }
}

impl From<ReadError> for String {
    fn from(error: ReadError) -> Self {
        error.to_string()
    }
}

/// The detected kind of file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DetectedFile {
    /// Text, all of which went to the sink.
    Text,
    /// The bytes of a workbook, for [`Workbook::read`]. Nothing went to the sink.
    Workbook(Vec<u8>),
}

/// Receives decoded text, a few megabytes at most at a time. An error stops decompression.
pub type TextSink<'s, E> = dyn FnMut(&str) -> Result<(), E> + 's;

/// Bytes needed to recognize a file type.
const FILE_SIGNATURE_BYTES: usize = 512;

/// The most levels of nested compression. Some archives contain themselves.
const MAX_COMPRESSION_NESTING: u8 = 4;

/// Compressed bytes inflated at a time. Deflate expands by a factor of 1,032 at most.
const COMPRESSED_CHUNK_BYTES: usize = 1 << 10;

/// Bytes of text decoded at a time.
const TEXT_CHUNK_BYTES: usize = 1 << 20;

/// A file being read.
#[derive(Debug)]
pub struct FileDecoder {
    /// Bytes still allowed, counted after decompression.
    left: u64,
    /// Levels of compression still allowed.
    nesting: u8,
    state: DecoderState,
}

#[derive(Debug)]
enum DecoderState {
    /// Too few bytes to recognize the file type.
    Begin(Vec<u8>),
    Text(TextDecoder),
    Gzip(Box<Gzip>),
    Whole(BufferedFile),
}

#[derive(Debug)]
struct Gzip {
    outer: MultiGzDecoder<Vec<u8>>,
    inner: FileDecoder,
}

impl FileDecoder {
    /// Creates a reader for an uploaded file. `most` is the size limit in bytes, after decompression.
    #[must_use]
    pub const fn new(most: u64) -> Self {
        Self { left: most, nesting: MAX_COMPRESSION_NESTING, state: DecoderState::Begin(Vec::new()) }
    }

    /// Creates a reader for the content of a compressed file.
    fn within(left: u64, nesting: u8) -> Result<Self, ReadError> {
        let too_deep = || {
            ReadError::new("the file has too many nested layers of compression", "extract it and import its content")
        };
        Ok(Self { left, nesting: nesting.checked_sub(1).ok_or_else(too_deep)?, state: DecoderState::Begin(Vec::new()) })
    }

    /// Takes the next bytes and passes their text to `sink`.
    ///
    /// # Errors
    /// Fails if the file is damaged, too large or of an unsupported type, or the sink failed.
    pub fn feed<E: From<ReadError>>(&mut self, bytes: &[u8], sink: &mut TextSink<'_, E>) -> Result<(), E> {
        self.left = self.left.checked_sub(bytes.len() as u64).ok_or_else(too_large)?;
        if let DecoderState::Begin(head) = &mut self.state {
            head.extend_from_slice(bytes);
            return if head.len() < FILE_SIGNATURE_BYTES { Ok(()) } else { self.recognize(sink) };
        }
        self.state.feed(bytes, sink)
    }

    /// Completes reading after the last bytes of the file, and returns its kind.
    ///
    /// # Errors
    /// As [`FileDecoder::feed`], or the file is truncated.
    pub fn finish<E: From<ReadError>>(mut self, sink: &mut TextSink<'_, E>) -> Result<DetectedFile, E> {
        self.recognize(sink)?;
        match self.state {
            DecoderState::Begin(_) => Ok(DetectedFile::Text),
            DecoderState::Text(mut decoder) => {
                let mut text = String::new();
                decoder.finish(&mut text);
                sink(&text).map(|()| DetectedFile::Text)
            }
            DecoderState::Gzip(mut gzip) => {
                gzip.outer.try_finish().map_err(truncated)?;
                gzip.pass(sink)?;
                gzip.inner.finish(sink)
            }
            DecoderState::Whole(whole) => whole.read(self.left, self.nesting, sink),
        }
    }

    /// Chooses the decoder from the bytes collected so far, unless one is already chosen.
    fn recognize<E: From<ReadError>>(&mut self, sink: &mut TextSink<'_, E>) -> Result<(), E> {
        let DecoderState::Begin(head) = &mut self.state else { return Ok(()) };
        let head = std::mem::take(head);
        self.state = if head.starts_with(b"\x1f\x8b") {
            let inner = Self::within(self.left, self.nesting)?;
            DecoderState::Gzip(Box::new(Gzip { outer: MultiGzDecoder::new(Vec::new()), inner }))
        } else {
            BufferedFile::begins(&head)?
                .map_or_else(|| DecoderState::Text(TextDecoder::begins(&head)), DecoderState::Whole)
        };
        self.state.feed(&head, sink)
    }
}

impl DecoderState {
    fn feed<E: From<ReadError>>(&mut self, bytes: &[u8], sink: &mut TextSink<'_, E>) -> Result<(), E> {
        match self {
            Self::Begin(_) => Ok(()),
            Self::Text(decoder) => bytes.chunks(TEXT_CHUNK_BYTES).try_for_each(|piece| {
                let mut text = String::new();
                decoder.feed(piece, &mut text);
                sink(&text)
            }),
            Self::Gzip(gzip) => bytes.chunks(COMPRESSED_CHUNK_BYTES).try_for_each(|piece| {
                gzip.outer.write_all(piece).map_err(truncated)?;
                gzip.pass(sink)
            }),
            Self::Whole(whole) => Ok(whole.feed(bytes)?),
        }
    }
}

impl Gzip {
    /// Passes the decompressed bytes to the inner reader.
    fn pass<E: From<ReadError>>(&mut self, sink: &mut TextSink<'_, E>) -> Result<(), E> {
        let bytes = std::mem::take(self.outer.get_mut());
        self.inner.feed(&bytes, sink)
    }
}

fn truncated(error: std::io::Error) -> ReadError {
    ReadError::new(format!("the gzip file is damaged or truncated ({error})"), "get a new copy")
}

fn too_large() -> ReadError {
    ReadError::new("the file is too large", "split it into several files")
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Cursor;

    /// Feeds a file in pieces of `size` bytes.
    fn stream(
        bytes: &[u8],
        size: usize,
        most: u64,
        sink: &mut TextSink<'_, ReadError>,
    ) -> Result<DetectedFile, ReadError> {
        let mut file = FileDecoder::new(most);
        bytes.chunks(size).try_for_each(|piece| file.feed(piece, sink))?;
        file.finish(sink)
    }

    fn read(bytes: &[u8], size: usize) -> Result<String, ReadError> {
        let mut text = String::new();
        let end = stream(bytes, size, 1 << 20, &mut |piece| {
            text.push_str(piece);
            Ok(())
        });
        assert_eq!(end?, DetectedFile::Text);
        Ok(text)
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).expect("in memory");
        encoder.finish().expect("in memory")
    }

    fn zip(bytes: &[u8]) -> Vec<u8> {
        let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
        archive.start_file("r.csv", zip::write::SimpleFileOptions::default()).expect("in memory");
        archive.write_all(bytes).expect("in memory");
        archive.finish().expect("in memory").into_inner()
    }

    #[test]
    fn text_is_the_same_however_it_was_saved() {
        let text = "Länder;Preis\n49;0,01\n".to_owned() + &"Türkei;1\n".repeat(200);
        let latin: Vec<u8> = text.chars().map(|sign| u8::try_from(u32::from(sign)).expect("Latin")).collect();
        let wide = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        let ways = [
            text.clone().into_bytes(),
            ["\u{feff}", &text].concat().into_bytes(),
            latin,
            [b"\xff\xfe".to_vec(), wide(u16::to_le_bytes)].concat(),
            [b"\xfe\xff".to_vec(), wide(u16::to_be_bytes)].concat(),
            wide(u16::to_le_bytes),
            text.replace('\n', "\r").into_bytes(),
            gzip(text.as_bytes()),
            gzip(&gzip(text.as_bytes())),
            zip(text.as_bytes()),
        ];
        for (at, way) in ways.iter().enumerate() {
            for size in [1, 7, 600, 100_000] {
                assert_eq!(read(way, size).as_deref(), Ok(&*text), "way {at} in pieces of {size}");
            }
        }
        assert_eq!(read(b"a\r\nb\r\n", 1).as_deref(), Ok("a\r\nb\r\n"));
        assert_eq!(read(b"", 1).as_deref(), Ok(""));
    }

    #[test]
    fn compressed_files_are_limited_in_size_and_nesting() {
        let bomb = gzip(&vec![b'1'; 2 << 20]);
        assert_eq!(read(&bomb, 1000).expect_err("too large").what, "the file is too large");
        let whole = gzip("44;1\n".repeat(1000).as_bytes());
        assert!(read(&whole[..whole.len() - 9], 1000).expect_err("cut").what.contains("truncated"));
        let again = (0..6).fold(whole, |file, _| gzip(&file));
        assert_eq!(read(&again, 1000).expect_err("no end").what, "the file has too many nested layers of compression");
    }

    #[test]
    fn a_bomb_is_inflated_in_small_pieces_and_only_until_the_sink_stops() {
        let line = vec![b'1'; 8 << 20];
        for bomb in [gzip(&line), gzip(&gzip(&line)), zip(&line), gzip(&zip(&line))] {
            let mut received = 0;
            let end = stream(&bomb, usize::MAX, u64::MAX, &mut |piece| {
                received += piece.len();
                if received > 0 { Err(ReadError::new("enough", "")) } else { Ok(()) }
            });
            assert_eq!(end.expect_err("stopped").what, "enough");
            assert!(received <= TEXT_CHUNK_BYTES, "{received}");
        }
    }

    #[test]
    fn unsupported_archives_are_named() {
        let tar = [&[b'a'; 257][..], b"ustar\0", &[0; 300]].concat();
        // The general purpose flags and the method, in the local and in the central header.
        let patched = |offset: usize, value: u8| {
            let mut archive = zip(b"prefix,rate\n");
            let central = memchr::memmem::find(&archive, b"PK\x01\x02").expect("a central header");
            archive[offset] = value;
            archive[central + offset + 2] = value;
            archive
        };
        for (bytes, expected) in [
            (gzip(&tar), "tar archives are not supported"),
            (b"\xfd7zXZ\0....".to_vec(), "xz archives are not supported"),
            (b"7z\xbc\xaf\x27\x1c..".to_vec(), "7z archives are not supported"),
            (patched(6, 1), "the archive is password-protected"),
            (patched(8, 14), "the archive uses an unsupported compression method"),
        ] {
            assert_eq!(read(&bytes, 1000).expect_err(expected).what, expected);
        }
    }
}
