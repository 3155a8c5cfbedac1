//! Detects a text file's encoding and line endings.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Decoder, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Decodes bytes to UTF-8 with LF or CRLF line endings.
#[derive(Debug)]
pub(crate) struct TextDecoder {
    coding: TextEncoding,
    ends: LineEndings,
    /// A CR is held back until the next character shows whether it ends a line by itself.
    held: bool,
}

enum TextEncoding {
    /// Valid UTF-8 so far; `rest` may be the start of a character.
    Utf8 {
        has_letters: bool,
        rest: Vec<u8>,
    },
    Other(Box<Decoder>),
}

impl std::fmt::Debug for TextEncoding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Utf8 { .. } => f.write_str("Utf8"),
            Self::Other(decoder) => f.write_str(decoder.encoding().name()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LineEndings {
    /// No line has ended yet.
    Unknown,
    /// LF or CRLF.
    Usual,
    /// CR alone, as on old Macs.
    Return,
}

impl TextDecoder {
    /// Chooses a decoder from the file's first bytes.
    pub(crate) fn begins(head: &[u8]) -> Self {
        let other =
            |encoding: &'static Encoding| TextEncoding::Other(Box::new(encoding.new_decoder_with_bom_removal()));
        let coding = match (Encoding::for_bom(head), head) {
            (Some((encoding, _)), _) => other(encoding),
            // In UTF-16, every other byte of ASCII text is zero.
            (None, [first, 0, ..]) if *first != 0 => other(UTF_16LE),
            (None, [0, second, ..]) if *second != 0 => other(UTF_16BE),
            (None, _) => TextEncoding::Utf8 { has_letters: false, rest: Vec::new() },
        };
        Self { coding, ends: LineEndings::Unknown, held: false }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8], text: &mut String) {
        let begin = text.len();
        self.decode(bytes, false, text);
        self.end_lines(begin, false, text);
    }

    pub(crate) fn finish(&mut self, text: &mut String) {
        let begin = text.len();
        self.decode(&[], true, text);
        self.end_lines(begin, true, text);
    }

    fn decode(&mut self, bytes: &[u8], is_last: bool, text: &mut String) {
        let (has_letters, rest) = match &mut self.coding {
            TextEncoding::Other(decoder) => return decode(decoder, bytes, is_last, text),
            TextEncoding::Utf8 { has_letters, rest } => (has_letters, rest),
        };
        rest.extend_from_slice(bytes);
        let (good, error) = match std::str::from_utf8(rest) {
            Ok(good) => (good.len(), None),
            Err(error) => (error.valid_up_to(), Some(error)),
        };
        *has_letters |= !rest[..good].is_ascii();
        text.push_str(std::str::from_utf8(&rest[..good]).unwrap_or_default());
        rest.drain(..good);
        let is_begun = error.is_some_and(|error| error.error_len().is_none());
        if error.is_none() || is_begun && !is_last {
            return;
        }
        // An invalid byte after valid non-ASCII UTF-8 is just corruption; as the first non-ASCII byte, it indicates
        // another encoding.
        let encoding = if *has_letters { UTF_8 } else { guess(rest) };
        let rest = std::mem::take(rest);
        let mut decoder = encoding.new_decoder_without_bom_handling();
        decode(&mut decoder, &rest, is_last, text);
        self.coding = TextEncoding::Other(Box::new(decoder));
    }

    /// Normalises the line endings in the text after `begin`.
    fn end_lines(&mut self, begin: usize, is_last: bool, text: &mut String) {
        if std::mem::take(&mut self.held) {
            text.insert(begin, '\r');
        }
        if self.ends == LineEndings::Unknown
            && let Some(at) = text[begin..].find(['\r', '\n'])
        {
            self.ends = match text.as_bytes()[begin + at..] {
                [b'\r'] if !is_last => {
                    text.pop();
                    self.held = true;
                    return;
                }
                [b'\n', ..] | [b'\r', b'\r' | b'\n', ..] => LineEndings::Usual,
                _ => LineEndings::Return,
            };
        }
        if self.ends == LineEndings::Return {
            let new = text[begin..].replace('\r', "\n");
            text.replace_range(begin.., &new);
        }
    }
}

/// Guesses the most likely encoding.
fn guess(letters: &[u8]) -> &'static Encoding {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(letters, true);
    detector.guess(None, Utf8Detection::Deny)
}

fn decode(decoder: &mut Decoder, bytes: &[u8], is_last: bool, text: &mut String) {
    // With this much space, one call decodes everything.
    text.reserve(decoder.max_utf8_buffer_length(bytes.len()).unwrap_or(bytes.len() * 4 + 16));
    let _ = decoder.decode_to_string(bytes, text, is_last);
}
