//! Speeds up validating a large document by skipping rows that differ from a validated row only in parts that no rule
//! checks.
//!
//! A row's shape is its text without long digit runs and without the letters and digits of names, so a list of a
//! million numbers has only a few shapes. Everything else, such as a key, a symbol, a keyword or a day of the month, is
//! part of the shape. Remaining errors, such as an out-of-range number, are left to the full parse.

use rustc_hash::FxHashSet;

/// The most row shapes (rows without their names and long digit runs) that are cached. A file with more is parsed row
/// by row.
const MAX_CACHED_ROW_SHAPES: usize = 1 << 17;

/// Digit runs up to this length are kept when rows are compared by shape, because they may be a day, an hour or a
/// country code.
const MAX_ROW_SHAPE_DIGIT_RUN: usize = 2;

/// The hashes of row shapes known to be valid. A shape is a row's text without its names and long digit runs.
#[derive(Debug, Default)]
pub(super) struct ValidRowShapeCache {
    right: FxHashSet<u64>,
}

/// The text of a row, up to the next `[[`.
struct ScannedRow {
    shape: u64,
    bytes: usize,
    lines: u32,
}

impl ValidRowShapeCache {
    /// The number of leading bytes and lines that are rows of known shapes. The last row is excluded because it may be
    /// unfinished.
    pub(super) fn known(&self, text: &str) -> (usize, u32) {
        let (mut bytes, mut lines) = (0, 0);
        while let Some(row) = ScannedRow::first(&text.as_bytes()[bytes..]).filter(|row| self.right.contains(&row.shape))
        {
            bytes += row.bytes;
            lines += row.lines;
        }
        (bytes, lines)
    }

    /// Records the shape of the text's first row, which has `bytes` bytes and was found valid.
    pub(super) fn learn(&mut self, text: &str, bytes: usize) {
        // The lengths differ if a string within the row contains `[[`.
        if let Some(row) = ScannedRow::first(text.as_bytes()).filter(|row| row.bytes == bytes)
            && self.right.len() < MAX_CACHED_ROW_SHAPES
        {
            self.right.insert(row.shape);
        }
    }
}

impl ScannedRow {
    /// The text's first row; `None` if the text ends before another row starts.
    fn first(text: &[u8]) -> Option<Self> {
        let (mut shape, mut bytes, mut lines) = (0, 0, 0);
        loop {
            let rest = &text[bytes..];
            let length = rest.iter().position(|byte| *byte == b'\n')? + 1;
            shape = with_line(shape, &rest[..length]);
            bytes += length;
            lines += 1;
            if begins_row(&text[bytes..]) {
                return Some(Self { shape, bytes, lines });
            }
        }
    }
}

/// Whether a new row starts here. `[[screen.emergency]]` continues its blocklist.
fn begins_row(text: &[u8]) -> bool {
    let Some(rest) = text.strip_prefix(b"[[") else { return false };
    let name = rest.split(|byte| *byte == b']').next().unwrap_or_default();
    !name.contains(&b'.') || name == b"deck.rate" || name == b"plan.route"
}

fn with(shape: u64, byte: u8) -> u64 {
    (shape ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23)
}

fn with_line(shape: u64, line: &[u8]) -> u64 {
    let begins = |keys: &[&str]| keys.iter().any(|key| line.starts_with(key.as_bytes()));
    if begins(&["name ", "password ", "destination ", "emergency_address "]) {
        return line
            .iter()
            .fold(shape, |shape, byte| with(shape, if byte.is_ascii_alphanumeric() { b'a' } else { *byte }));
    }
    if begins(&["ha1"]) {
        return line.iter().fold(shape, |shape, byte| with(shape, if byte.is_ascii_hexdigit() { b'0' } else { *byte }));
    }
    let (mut shape, mut at) = (shape, 0);
    while let Some(&byte) = line.get(at) {
        if !byte.is_ascii_digit() {
            (shape, at) = (with(shape, byte), at + 1);
            continue;
        }
        let run = line[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        for (place, digit) in line[at..at + run].iter().enumerate() {
            // Keep a leading 0: a price may have one, but a number never does.
            let is_bare = run <= MAX_ROW_SHAPE_DIGIT_RUN || place == 0 && *digit == b'0';
            shape = with(shape, if is_bare { *digit } else { b'9' });
        }
        at += run;
    }
    shape
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &str = "[[number]]\nnumber = \"+442071230000\"\nto = \"user:bob\"\n\n";

    #[test]
    fn unvalidated_parts_do_not_change_the_shape() {
        let mut shapes = ValidRowShapeCache::default();
        let text = [ROW, "[[user]]\nname = \"a.b1\"\nha1 = \"00ff\"\n", ROW].concat();
        assert_eq!(shapes.known(&text), (0, 0));
        shapes.learn(&text, ROW.len());
        assert_eq!(shapes.known(&text), (ROW.len(), 4));
        shapes.learn(&text[ROW.len()..], text.len() - 2 * ROW.len());
        assert_eq!(shapes.known(&text).0, text.len() - ROW.len(), "the last row may go on");
        let is_like = |from: &str, to: &str| shapes.known(&text.replace(from, to)).0 == text.len() - ROW.len();
        for (from, to) in [("1230000", "1239999"), ("+44", "+49"), ("a.b1", "x.y9"), ("00ff", "99ab")] {
            assert!(is_like(from, to), "{to}");
        }
        for (from, to) in [
            ("+44", "+04"),
            ("to =", "ot ="),
            ("bob\"", "bob'"),
            ("user:", "usre:"),
            ("00ff", "00fg"),
            ("a.b1", "a b1"),
        ] {
            assert!(!is_like(from, to), "{to}");
        }
        let mut none = ValidRowShapeCache::default();
        none.learn(&text, ROW.len() - 1);
        assert_eq!(none.known(&text), (0, 0), "it was another row");
    }
}
