//! Splits large files into chunks at row boundaries, because the TOML parser needs twenty times the size of its input
//! in memory.
//!
//! Each line is checked first. A rate deck, a log or any other file named by mistake is rejected at the first line that
//! cannot belong to a table, however large it is.

use super::TOP_LEVEL_TABLE_NAMES;
use super::heading::{TableKindSet, TomlHeaderError, TomlHeaderKind, bare};
use super::secrets::masked;
use super::syntax_hints::{of_line, shown};

/// Files of up to this many bytes are parsed whole.
pub(super) const MAX_UNSPLIT_TOML_BYTES: usize = 1 << 20;

/// The target size of a chunk, in bytes.
const TOML_CHUNK_BYTES: usize = 256 << 10;

/// The most values and lines in one row. A list of a million numbers has four million.
const MAX_ROW_VALUES_AND_LINES: usize = 10_000_000;

/// The most keys under one header.
const MAX_SECTION_KEYS: usize = 1_000;

/// How many bytes of a line are searched for its key.
const TOML_KEY_SEARCH_BYTES: usize = 256;

/// The memory that the TOML parser takes per byte of its input, and in addition for each inline table.
const PARSER_BYTES_PER_TOML_BYTE: usize = 20;
const PARSER_BYTES_PER_INLINE_TABLE: usize = 1_000;

/// A chunk of consecutive rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct TomlChunk<'t> {
    pub(super) text: &'t str,
    /// The line of the file on which the chunk starts, counted from 1.
    pub(super) line: u32,
    /// Set if the chunk continues an earlier row: `deck` if it starts with a rate, `plan` if with a route.
    pub(super) within: Option<&'static str>,
}

impl TomlChunk<'_> {
    /// About the memory that parsing takes, in bytes. The parser cannot be stopped, and one row may fill the file.
    pub(super) fn parser_bytes(&self) -> usize {
        self.text.len() * PARSER_BYTES_PER_TOML_BYTE + self.text.matches('{').count() * PARSER_BYTES_PER_INLINE_TABLE
    }
}

/// Why the rest of a file is not read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TomlSplitError {
    pub(super) line: u32,
    pub(super) what: String,
    pub(super) hint: String,
}

/// Iterates over the chunks of a file, up to the first invalid line.
#[derive(Debug)]
pub(super) struct TomlChunks<'t> {
    rest: &'t str,
    line: u32,
    is_whole: bool,
    /// A chunk ends at the first row boundary after this many bytes.
    size: usize,
    /// Tables written inline as `user = […]`, which can have no further rows.
    closed: TableKindSet,
}

impl<'t> TomlChunks<'t> {
    pub(super) const fn of(text: &'t str) -> Self {
        Self {
            rest: text,
            line: 1,
            is_whole: text.len() <= MAX_UNSPLIT_TOML_BYTES,
            size: TOML_CHUNK_BYTES,
            closed: TableKindSet::NONE,
        }
    }

    /// Iterates over the rest of a large file, which starts at this line.
    pub(super) const fn from(rest: &'t str, line: u32) -> Self {
        Self { rest, line, is_whole: false, size: TOML_CHUNK_BYTES, closed: TableKindSet::NONE }
    }

    /// Like [`Self::from`], with one row per chunk.
    pub(super) const fn rows(rest: &'t str, line: u32) -> Self {
        Self { size: 1, ..Self::from(rest, line) }
    }

    /// The first line of the remaining text; `None` at the end.
    pub(super) fn left(&self) -> Option<u32> {
        (!self.rest.trim_ascii().is_empty()).then_some(self.line)
    }

    /// The line on which the next chunk starts, or an earlier line.
    pub(super) const fn line(&self) -> u32 {
        self.line
    }

    /// The remaining text.
    pub(super) const fn rest(&self) -> &'t str {
        self.rest
    }

    /// The remaining length in bytes.
    pub(super) const fn len(&self) -> usize {
        self.rest.len()
    }

    fn cut(&mut self) -> Result<TomlChunk<'t>, TomlSplitError> {
        let (rest, first_line) = (self.rest, self.line);
        let mut scan = TomlScanState::new(first_line == 1);
        // A chunk excludes leading and trailing blank lines and comments.
        let (mut begin, mut end, mut read, mut within) = (None, 0, 0, None);
        // The tables that have rows in this chunk.
        let mut here = TableKindSet::NONE;
        for line in rest.split_inclusive('\n') {
            let broken = |(what, hint): TomlHeaderError| TomlSplitError { line: self.line, what, hint };
            let heading =
                if scan.is_between() { TomlHeaderKind::of(line).map_err(broken)? } else { TomlHeaderKind::None };
            let is_full = begin.is_some_and(|(at, _)| read - at >= self.size);
            match heading {
                TomlHeaderKind::Row(_) if is_full || within.is_some() => break,
                // A rate continues the last deck, which may be in an earlier chunk.
                TomlHeaderKind::Within(name)
                    if is_full || begin.is_some() && within != Some(name) && !here.has(name) =>
                {
                    break;
                }
                TomlHeaderKind::Below(name) if !here.has(name) && within != Some(name) => {
                    let what = format!("{} is not below its `[[{name}]]`", shown(line.trim()));
                    return Err(broken((what, "write it there, before the next `[[…]]`".into())));
                }
                TomlHeaderKind::Row(_)
                | TomlHeaderKind::Within(_)
                | TomlHeaderKind::Below(_)
                | TomlHeaderKind::None => {}
            }
            if let TomlHeaderKind::Row(Some(name)) | TomlHeaderKind::Within(name) = heading
                && self.closed.has(name)
            {
                let what = format!("{} is in the same row as another `{name}`", shown(line.trim()));
                return Err(broken((what, format!("write `[[{name}]]` above each"))));
            }
            let is_silent = scan.is_between() && matches!(line.trim_start().bytes().next(), None | Some(b'#'));
            if !is_silent {
                let key = scan.take(line, heading).map_err(broken)?;
                key.into_iter().for_each(|name| self.closed.add(name));
                if let TomlHeaderKind::Row(Some(name)) = heading {
                    here.add(name);
                }
                if begin.is_none() {
                    begin = Some((read, self.line));
                    within = if let TomlHeaderKind::Within(name) = heading { Some(name) } else { None };
                }
                end = read + line.len();
            } else if begin.is_some() {
                scan.parts += 1;
            }
            read += line.len();
            self.line = self.line.saturating_add(1);
        }
        let (begin, line) = begin.unwrap_or((end, first_line));
        self.rest = &rest[read..];
        Ok(TomlChunk { text: &rest[begin..end], line, within })
    }
}

impl<'t> Iterator for TomlChunks<'t> {
    type Item = Result<TomlChunk<'t>, TomlSplitError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        if self.is_whole {
            return Some(Ok(TomlChunk { text: std::mem::take(&mut self.rest), line: 1, within: None }));
        }
        let piece = self.cut();
        if piece.is_err() {
            self.rest = "";
        }
        Some(piece)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum QuoteStyle {
    /// A string in `"` or `'`, which must end on the same line.
    Short(u8),
    /// A multi-line string in triple quotes.
    Long(u8),
}

/// The scanner's position within a value, and its counts since the last header or row.
struct TomlScanState {
    quote: Option<QuoteStyle>,
    depth: usize,
    parts: usize,
    keys: usize,
    /// No header has been seen yet.
    is_top: bool,
}

impl TomlScanState {
    const fn new(is_top: bool) -> Self {
        Self { quote: None, depth: 0, parts: 0, keys: 0, is_top }
    }

    /// Whether the next line starts a header or a key, rather than continuing a value.
    const fn is_between(&self) -> bool {
        self.quote.is_none() && self.depth == 0
    }

    /// Scans a line. Returns the table's name if the line defines a whole table inline, as in `user = […]`.
    fn take(&mut self, line: &str, heading: TomlHeaderKind) -> Result<Option<&'static str>, TomlHeaderError> {
        let table = if self.is_between() { self.begin(line, heading)? } else { None };
        if matches!(heading, TomlHeaderKind::Row(_) | TomlHeaderKind::Within(_)) {
            self.parts = 0;
        }
        self.pass(line.as_bytes()).map_err(|()| {
            let begin = &line[..line.floor_char_boundary(TOML_KEY_SEARCH_BYTES)];
            let what = format!("{} cannot be read", shown(masked(begin).trim()));
            (what, "close each quoted string on the same line, and each list with `]`".to_owned())
        })?;
        if self.parts > MAX_ROW_VALUES_AND_LINES {
            let what = format!("a row has more than {MAX_ROW_VALUES_AND_LINES} values and lines");
            return Err((what, "write `[[…]]` above each row".into()));
        }
        Ok(table)
    }

    /// Scans the start of a header or `key = value` line.
    fn begin(&mut self, line: &str, heading: TomlHeaderKind) -> Result<Option<&'static str>, TomlHeaderError> {
        if !matches!(heading, TomlHeaderKind::None) {
            (self.keys, self.is_top) = (0, false);
            return Ok(None);
        }
        let head = &line[..line.floor_char_boundary(TOML_KEY_SEARCH_BYTES)];
        let Some(key) = head.split_once('=').map(|(key, _)| key.trim()).filter(|key| is_key(key)) else {
            return Err(of_line_alone(line));
        };
        let table = TOP_LEVEL_TABLE_NAMES.iter().copied().find(|name| self.is_top && *name == bare(key));
        if self.is_top && table.is_none() {
            return Err((
                format!("there is no table `{}`", shown(key)),
                format!("the tables are {}", TOP_LEVEL_TABLE_NAMES.join(", ")),
            ));
        }
        self.keys += 1;
        if self.keys > MAX_SECTION_KEYS {
            return Err((
                format!("more than {MAX_SECTION_KEYS} keys are under one heading"),
                "write `[[…]]` above each row".into(),
            ));
        }
        Ok(table)
    }

    /// Tracks quotes and brackets to the end of the line. Fails on a character that TOML does not allow there.
    fn pass(&mut self, line: &[u8]) -> Result<(), ()> {
        let mut at = 0;
        while let Some(&byte) = line.get(at) {
            let is_long = |quote: u8| line[at..].starts_with(&[quote; 3]);
            match (self.quote, byte) {
                (None, b'#') => {
                    self.parts += 1;
                    return Ok(());
                }
                (None, b'"' | b'\'') if is_long(byte) => (self.quote, at) = (Some(QuoteStyle::Long(byte)), at + 2),
                (None, b'"' | b'\'') => (self.quote, self.parts) = (Some(QuoteStyle::Short(byte)), self.parts + 1),
                (None, b'[' | b'{') => self.depth += 1,
                (None, b']' | b'}') => self.depth = self.depth.saturating_sub(1),
                (None, b',' | b'=' | b'\n') => self.parts += 1,
                (None, byte) if self.depth > 0 && !is_of_value(byte) => return Err(()),
                (Some(QuoteStyle::Short(b'"') | QuoteStyle::Long(b'"')), b'\\') => at += 1,
                (Some(QuoteStyle::Short(quote)), byte) if byte == quote => self.quote = None,
                (Some(QuoteStyle::Short(_)), b'\n') => return Err(()),
                // Up to two more quotes may precede the closing ones.
                (Some(QuoteStyle::Long(quote)), _) if is_long(quote) => {
                    let quotes = line[at..].iter().take(5).take_while(|byte| **byte == quote).count();
                    (self.quote, at) = (None, at + quotes - 1);
                }
                (None | Some(_), _) => {}
            }
            at += 1;
        }
        Ok(())
    }
}

/// Whether text can be a key: dot-separated words, or anything with quotes.
fn is_key(text: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && !word.contains(char::is_whitespace);
    text.contains(['"', '\'']) || text.split('.').map(str::trim).all(is_word)
}

/// Whether a byte may appear unquoted in a list or inline table: in keys, numbers, dates and booleans.
const fn is_of_value(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte.is_ascii_whitespace() || matches!(byte, b'.' | b'-' | b'+' | b'_' | b':')
}

fn of_line_alone(line: &str) -> TomlHeaderError {
    // The start of the line is enough for the message.
    of_line(&line[..line.floor_char_boundary(4 * TOML_KEY_SEARCH_BYTES)])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken(text: &str) -> TomlSplitError {
        TomlChunks::of(text).find_map(Result::err).expect("it is refused")
    }

    #[test]
    fn a_large_text_is_cut_where_a_row_begins() {
        let row = |at: u32| {
            format!(
                "\n# {at}\n[[plan]]\nname = \"p{at}\"\n[[plan.route]]\nprefix = \"[[plan]]\"\ntrunks = [\n  \"a\", # ]\n]\n"
            )
        };
        let text: String = (0..20_000).map(row).collect();
        let pieces: Vec<TomlChunk<'_>> = TomlChunks::of(&text).map(|piece| piece.expect("it is right")).collect();
        let begin =
            |piece: &TomlChunk<'_>| if piece.within.is_some() { "[[plan.route]]\nprefix" } else { "[[plan]]\nname" };
        assert!(pieces.len() > 3 && pieces.iter().all(|piece| piece.text.starts_with(begin(piece))));
        let lines: Vec<&str> = text.lines().collect();
        for piece in &pieces {
            let begins = piece.text.lines().take(2).collect::<Vec<_>>();
            assert_eq!(begins, lines[piece.line as usize - 1..][..2]);
        }
        let rows: usize = pieces.iter().map(|piece| piece.text.matches("name = ").count()).sum();
        assert_eq!(rows, 20_000);
    }

    #[test]
    fn long_deck_is_split_into_chunks() {
        let rates = "[[deck.rate]]\nprefix = \"44\"\nrate = \"1\"\n".repeat(30_000);
        let text = format!("[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n{rates}[[ user ]]\nname = \"u\"\n");
        let pieces: Vec<TomlChunk<'_>> = TomlChunks::of(&text).map(|piece| piece.expect("it is right")).collect();
        let within: Vec<_> = pieces.iter().map(|piece| piece.within).collect();
        assert_eq!((within[0], within[1], within.last()), (None, Some("deck"), Some(&None)));
        assert!(pieces.last().is_some_and(|piece| piece.text.starts_with("[[ user ]]")));
        let rates: usize = pieces.iter().map(|piece| piece.text.matches("prefix").count()).sum();
        assert_eq!(rates, 30_000);
    }

    #[test]
    fn non_table_input_is_rejected_at_its_first_line() {
        for (line, expected) in [
            ("Code,Destination,Rate\n", "is neither"),
            ("2026-12-23T10:00:00Z INFO started id=5\n", "is neither"),
            ("time=\"2026-12-23\" level=info msg=\"a b\"\n", "there is no table `time`"),
            ("{\"a\": 1},\n", "is not valid TOML"),
            ("\u{0}\u{0}\u{0}\u{0}", "is neither"),
        ] {
            let broken = broken(&line.repeat((2 << 20) / line.len()));
            assert!(broken.line == 1 && broken.what.contains(expected), "{line}: {broken:?}");
        }
        let long = "x".repeat(2 << 20);
        assert!(broken(&long).what.len() < 200);
    }

    #[test]
    fn invalid_text_in_a_valid_file_is_reported_with_its_line() {
        let good = "[[user]]\nname = \"u\"\npassword = \"p\"\n".repeat(40_000);
        let line = u32::try_from(good.lines().count()).expect("few") + 1;
        for wrong in ["44,UK,0.01\n", "codecs = [ 2026 (x)\n", "name = \"x\n"] {
            assert_eq!(broken(&format!("{good}{wrong}{good}")).line, line, "{wrong}");
        }
        let keys = "a = 1\n".repeat(300_000);
        assert!(broken(&format!("[[user]]\n{keys}")).what.contains("under one heading"));
        let lines = "\n".repeat(3 << 20);
        assert_eq!(TomlChunks::of(&lines).map(|piece| piece.expect("nothing is wrong").text.len()).sum::<usize>(), 0);
    }
}
