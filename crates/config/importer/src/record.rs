//! Streaming CSV parser (RFC 4180): handles fields and quotes, and tracks the line on which each record starts.
//!
//! Stricter than many parsers: a quote can only open at the start of a field, and the field must end after the closing
//! quote.

/// Maximum record size in bytes. A longer record indicates an unclosed quote.
pub(super) const MAX_CSV_RECORD_BYTES: usize = 64 * 1024;

/// One CSV record, with its fields unquoted.
#[derive(Clone, Default, Debug)]
pub(super) struct CsvRecord {
    bytes: Vec<u8>,
    /// The end offset of each field.
    ends: Vec<usize>,
    /// The 1-based line on which the record starts.
    pub(super) line: u32,
}

impl CsvRecord {
    pub(super) const fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns a trimmed field. Invalid UTF-8 yields U+FFFD, which no value parser accepts.
    pub(super) fn field(&self, at: usize) -> Option<&str> {
        let end = *self.ends.get(at)?;
        let begin = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some(std::str::from_utf8(&self.bytes[begin..end]).map_or("\u{fffd}", str::trim))
    }

    /// Creates a record with this many empty fields.
    pub(super) fn empty(fields: usize, line: u32) -> Self {
        Self { bytes: Vec::new(), ends: vec![0; fields], line }
    }

    /// The fields that are not empty.
    pub(super) fn written(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).filter_map(|at| self.field(at)).filter(|text| !text.is_empty())
    }

    /// The non-empty fields as one line of text. Commas are kept, because they may be decimal separators.
    pub(super) fn text(&self, separator: u8) -> String {
        let mut text = String::new();
        for field in self.written() {
            let is_decimal = separator == b','
                && text.ends_with(|sign: char| sign.is_ascii_digit())
                && field.starts_with(|sign: char| sign.is_ascii_digit());
            text.extend([
                if text.is_empty() {
                    ""
                } else if is_decimal {
                    ","
                } else {
                    " "
                },
                field,
            ]);
        }
        text
    }

    /// Whether the record contains only whitespace.
    pub(super) fn is_blank(&self) -> bool {
        self.bytes.iter().all(u8::is_ascii_whitespace)
    }

    fn clear(&mut self, line: u32) {
        self.bytes.clear();
        self.ends.clear();
        self.line = line;
    }
}

/// A syntax error after which record boundaries cannot be found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CsvSyntaxError {
    /// Text between a closing quote and the separator.
    AfterQuote,
    /// A quote that is open at the end of the file.
    OpenQuote,
    /// Longer than [`MAX_CSV_RECORD_BYTES`].
    Long,
}

/// The parser's position within a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CsvParserState {
    /// Before the first byte of a record.
    Start,
    /// At the start of a field.
    Begin,
    Plain,
    Quoted,
    /// After a quote inside a quoted field: either the closing quote or the first of an escaped pair.
    Quote,
}

/// Assembles records from chunks of bytes.
#[derive(Debug)]
pub(super) struct CsvParser {
    separator: u8,
    at: CsvParserState,
    line: u32,
    record: CsvRecord,
}

impl CsvParser {
    /// `line` is the line number of the first input byte.
    pub(super) fn new(separator: u8, line: u32) -> Self {
        Self { separator, at: CsvParserState::Start, line, record: CsvRecord { line, ..CsvRecord::default() } }
    }

    /// Consumes `bytes` up to the end of the next record. Returns `None` if the input ends first.
    pub(super) fn next(&mut self, bytes: &mut &[u8]) -> Result<Option<&CsvRecord>, CsvSyntaxError> {
        if self.at == CsvParserState::Start {
            self.record.clear(self.line);
        }
        while let Some((&byte, rest)) = bytes.split_first() {
            if self.record.bytes.len() + self.record.ends.len() > MAX_CSV_RECORD_BYTES {
                return Err(CsvSyntaxError::Long);
            }
            if self.at == CsvParserState::Plain && byte != self.separator && byte != b'\n' {
                self.run(bytes);
                continue;
            }
            *bytes = rest;
            if byte == b'\n' {
                self.line += 1;
                if self.at != CsvParserState::Quoted {
                    return Ok(Some(self.close()));
                }
            }
            self.take(byte)?;
        }
        Ok(None)
    }

    /// Returns the record after the last line break, if any.
    pub(super) fn last(&mut self) -> Result<Option<&CsvRecord>, CsvSyntaxError> {
        if self.at == CsvParserState::Quoted {
            return Err(CsvSyntaxError::OpenQuote);
        }
        Ok(if self.at == CsvParserState::Start { None } else { Some(self.close()) })
    }

    /// Consumes the available part of an unquoted field.
    fn run(&mut self, bytes: &mut &[u8]) {
        let separator = self.separator;
        let end = bytes.iter().position(|byte| *byte == separator || *byte == b'\n').unwrap_or(bytes.len());
        let (run, rest) = bytes.split_at(end);
        self.record.bytes.extend_from_slice(run);
        *bytes = rest;
    }

    fn take(&mut self, byte: u8) -> Result<(), CsvSyntaxError> {
        match (self.at, byte) {
            (CsvParserState::Start | CsvParserState::Begin | CsvParserState::Plain | CsvParserState::Quote, byte)
                if byte == self.separator =>
            {
                self.record.ends.push(self.record.bytes.len());
                self.at = CsvParserState::Begin;
            }
            (CsvParserState::Start | CsvParserState::Begin, b'"') => self.at = CsvParserState::Quoted,
            (CsvParserState::Quoted, b'"') => self.at = CsvParserState::Quote,
            (CsvParserState::Quote, b'"') => {
                self.record.bytes.push(byte);
                self.at = CsvParserState::Quoted;
            }
            (CsvParserState::Quote, b' ' | b'\t' | b'\r') => {}
            (CsvParserState::Quote, _) => return Err(CsvSyntaxError::AfterQuote),
            (CsvParserState::Start | CsvParserState::Begin | CsvParserState::Plain, _) => {
                self.record.bytes.push(byte);
                self.at = CsvParserState::Plain;
            }
            (CsvParserState::Quoted, _) => self.record.bytes.push(byte),
        }
        Ok(())
    }

    fn close(&mut self) -> &CsvRecord {
        self.record.ends.push(self.record.bytes.len());
        self.at = CsvParserState::Start;
        &self.record
    }

    /// The line number of the next byte.
    pub(super) const fn line(&self) -> u32 {
        self.line
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Parses text in chunks of `size` bytes, and returns each record with its line.
    fn read(text: &[u8], size: usize) -> Result<Vec<(u32, Vec<String>)>, CsvSyntaxError> {
        let mut records = CsvParser::new(b',', 1);
        let mut found = Vec::new();
        let own = |record: &CsvRecord| {
            let fields = (0..record.len()).map(|at| record.field(at).expect("within").to_owned()).collect();
            (record.line, fields)
        };
        for mut piece in text.chunks(size) {
            while let Some(record) = records.next(&mut piece)? {
                found.push(own(record));
            }
        }
        found.extend(records.last()?.map(own));
        Ok(found)
    }

    #[test]
    fn fields_quotes_and_lines() {
        let text = b"a, b ,c\r\n\"x, \"\"y\"\"\nz\" ,,\"\"\n5\" pipe\nlast";
        for size in [1, 2, 3, 7, 100] {
            let records = read(text, size).unwrap();
            let fields: Vec<&[String]> = records.iter().map(|(_, fields)| &fields[..]).collect();
            assert_eq!(fields[0], ["a", "b", "c"]);
            assert_eq!(fields[1], ["x, \"y\"\nz", "", ""]);
            assert_eq!(fields[2], ["5\" pipe"]);
            assert_eq!(fields[3], ["last"]);
            let lines: Vec<u32> = records.iter().map(|(line, _)| *line).collect();
            assert_eq!(lines, [1, 2, 4, 5], "in pieces of {size}");
        }
    }

    #[test]
    fn ambiguous_input_is_refused() {
        assert_eq!(read(b"\"a\"b,c\n", 4), Err(CsvSyntaxError::AfterQuote));
        assert_eq!(read(b"a,\"b\n", 4), Err(CsvSyntaxError::OpenQuote));
        let long = [b"\"".to_vec(), vec![b'\n'; MAX_CSV_RECORD_BYTES + 10]].concat();
        assert_eq!(read(&long, 1000), Err(CsvSyntaxError::Long));
        assert_eq!(
            read(&[b','; MAX_CSV_RECORD_BYTES + 10], 1000),
            Err(CsvSyntaxError::Long),
            "empty fields take memory too"
        );
        assert!(read(b"", 1).unwrap().is_empty());
    }

    proptest! {
        #[test]
        fn records_written_by_the_rules_read_back(rows in prop::collection::vec(prop::collection::vec("[a-c,\"\n]{0,5}", 1..4), 0..8), size in 1..9usize) {
            let quoted = |field: &String| format!("\"{}\"", field.replace('"', "\"\""));
            let line = |row: &Vec<String>| row.iter().map(quoted).collect::<Vec<_>>().join(",") + "\r\n";
            let text: String = rows.iter().map(line).collect();
            let found: Vec<Vec<String>> = read(text.as_bytes(), size).unwrap().into_iter().map(|(_, fields)| fields).collect();
            let trimmed: Vec<Vec<String>> =
                rows.iter().map(|row| row.iter().map(|field| field.trim().to_owned()).collect()).collect();
            prop_assert_eq!(found, trimmed);
        }

        #[test]
        fn chunk_boundaries_do_not_affect_parsing(text in prop::collection::vec(prop::sample::select(b"ab,\"\n\r \xff".to_vec()), 0..60), size in 1..9usize) {
            prop_assert_eq!(read(&text, size), read(&text, 1000));
        }
    }
}
