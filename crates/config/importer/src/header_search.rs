//! The start of a file: its separator, its header line, and the title lines above the header.

use super::columns::FileSchema;
use super::record::{CsvParser, CsvRecord, CsvSyntaxError};

/// The header must be within this many lines.
const MAX_TITLE_LINES: u32 = 60;

const CSV_SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// A header that was found.
#[derive(Debug)]
pub(super) struct DetectedHeader {
    pub(super) separator: u8,
    /// The lines above the header that are not empty.
    pub(super) titles: Vec<CsvRecord>,
    /// The header line. All its fields are empty if the file has no header and the operator mapped columns by number.
    pub(super) header: CsvRecord,
    /// The offset and line at which the rows begin.
    pub(super) end: usize,
    pub(super) next_line: u32,
    /// How well the line fits as a header: whether it names every required field, and how many fields it names.
    score: (bool, usize),
}

/// Why no header line was found in a file.
#[derive(Debug)]
pub(super) enum HeaderError {
    Empty,
    /// Two CSV separators fit the header line equally well.
    Unclear(u32),
    /// No line names a field. Holds the line that looks most like a header, or else the first row, and the next lines.
    Nameless(Vec<CsvRecord>),
    /// The first line cannot be parsed.
    Broken(CsvSyntaxError, u32),
}

/// Finds the header in the first bytes of a file.
pub(super) fn open(schema: &FileSchema, head: &[u8]) -> Result<DetectedHeader, HeaderError> {
    let (separators, start) = match declared_separator(head) {
        Some((separator, end)) => (vec![separator], end),
        None => (CSV_SEPARATORS.to_vec(), 0),
    };
    let first_line = if start > 0 { 2 } else { 1 };
    let scans: Vec<HeaderScan> =
        separators.into_iter().map(|separator| HeaderScan::of(schema, head, start, first_line, separator)).collect();
    // Without a header, choose the separator that yields the most fields.
    let widest = scans.iter().rev().filter_map(|scan| Some((scan.separator, scan.first.clone()?)));
    let first = widest.max_by_key(|(_, record)| record.len());
    // Valid quotes look broken under the wrong separator.
    let is_chosen = |scan: &&HeaderScan| {
        first.as_ref().is_none_or(|(separator, line)| *separator == scan.separator || line.len() == 1)
    };
    let broken = scans.iter().filter(is_chosen).find_map(|scan| scan.broken);
    let mut openings: Vec<DetectedHeader> = scans.into_iter().filter_map(|scan| scan.best).collect();
    openings.sort_by_key(|opening| std::cmp::Reverse(opening.score));
    // A single field name may just be a value in a row, such as `HeaderError`, unless the field is required and the
    // line has no number.
    let is_header = |line: &CsvRecord| {
        let is_required = |field: &usize| schema.columns[*field].needed;
        schema.named(line).iter().any(is_required) && line.written().all(|text| text.contains(char::is_alphabetic))
    };
    let has_header = openings.first().is_some_and(|best| best.score > (false, 1) || is_header(&best.header));
    // The values of a CDR may spell several fields, such as `ANSWERED` and `carrier`, but no header has a timestamp.
    let is_row = openings.first().is_some_and(|best| best.header.written().any(is_timestamp));
    if let (false, Some(width), Some((separator, first))) = (has_header && !is_row, schema.numbered_width(), &first) {
        let header = CsvRecord::empty(width.max(first.len()), first.line);
        let (separator, titles) = (*separator, Vec::new());
        return Ok(DetectedHeader { separator, titles, header, end: start, next_line: first_line, score: (false, 0) });
    }
    let is_number =
        |text: &str| text.contains(|sign: char| sign.is_ascii_digit()) && !text.contains(char::is_alphabetic);
    openings.retain(|opening| has_header || opening.score.0 || !opening.header.written().any(is_number));
    if let [best, second, ..] = &openings[..]
        && best.score == second.score
    {
        // A list with one column fits every separator that it does not contain.
        let (most, line) = (best.score, best.header.line);
        let is_alone = |opening: &DetectedHeader| {
            opening.score == most && opening.header.len() == 1 && !head.contains(&opening.separator)
        };
        let alone = openings.iter().position(is_alone);
        return alone.map(|at| openings.swap_remove(at)).ok_or(HeaderError::Unclear(line));
    }
    match (openings.into_iter().next(), broken, first) {
        (Some(best), ..) => Ok(best),
        (None, Some((why, line)), _) => Err(HeaderError::Broken(why, line)),
        (None, None, Some(_)) => Err(HeaderError::Nameless(unnamed_table(head))),
        (None, None, None) => Err(HeaderError::Empty),
    }
}

/// Whether a cell begins like `2026-01-31 12:00:00`.
pub(super) fn is_timestamp(text: &str) -> bool {
    const PATTERN: &[u8] = b"0000-00-00 00:00:00";
    let fits = |(byte, wanted): (u8, &u8)| if *wanted == b'0' { byte.is_ascii_digit() } else { byte == *wanted };
    text.len() >= PATTERN.len() && text.bytes().zip(PATTERN).all(fits)
}

/// The first `count` records of `text` that are not blank.
pub(super) fn first_records(mut text: &[u8], separator: u8, count: usize) -> Vec<CsvRecord> {
    let (mut records, mut found) = (CsvParser::new(separator, 1), Vec::new());
    while !text.is_empty() && found.len() < count {
        let record = match records.next(&mut text) {
            Ok(Some(record)) => Some(record.clone()),
            Ok(None) => records.last().ok().flatten().cloned(),
            Err(_) => break,
        };
        found.extend(record.filter(|record| !record.is_blank()));
    }
    found
}

/// The lines that may be the header, under each separator.
pub(super) fn header_candidates(head: &[u8]) -> impl Iterator<Item = CsvRecord> {
    CSV_SEPARATORS.into_iter().flat_map(move |separator| first_records(head, separator, MAX_TITLE_LINES as usize))
}

/// The table of a file without a known header, from its first line of full width.
fn unnamed_table(head: &[u8]) -> Vec<CsvRecord> {
    let width = |records: &[CsvRecord]| records.iter().map(|record| record.written().count()).max().unwrap_or(0);
    let tables =
        CSV_SEPARATORS.into_iter().rev().map(|separator| first_records(head, separator, MAX_TITLE_LINES as usize));
    let table = tables.max_by_key(|records| width(records)).unwrap_or_default();
    let full = width(&table);
    table.into_iter().skip_while(|record| record.written().count() < full.min(3)).collect()
}

/// The first lines of a file, parsed with one candidate separator.
struct HeaderScan {
    separator: u8,
    best: Option<DetectedHeader>,
    first: Option<CsvRecord>,
    broken: Option<(CsvSyntaxError, u32)>,
}

impl HeaderScan {
    fn of(schema: &FileSchema, head: &[u8], start: usize, line: u32, separator: u8) -> Self {
        let mut scan = Self { separator, best: None, first: None, broken: None };
        let (mut records, mut rest, mut above) = (CsvParser::new(separator, line), &head[start..], Vec::new());
        while !rest.is_empty() && records.line() <= MAX_TITLE_LINES {
            let next = records.next(&mut rest).map(|record| record.cloned());
            let record = match next.transpose().or_else(|| records.last().map(|record| record.cloned()).transpose()) {
                Some(Ok(record)) if record.is_blank() => continue,
                Some(Ok(record)) => record,
                Some(Err(why)) => {
                    scan.broken = Some((why, records.line()));
                    break;
                }
                None => break,
            };
            scan.first.get_or_insert_with(|| record.clone());
            let fields = schema.named(&record);
            let score = (schema.is_complete(&fields), fields.len());
            // A title such as `Currency: | USD` names a field too, but is narrower than the header.
            let is_better = |best: &DetectedHeader| {
                (score, record.written().count()) > (best.score, best.header.written().count().max(2))
                    || score > best.score
            };
            if scan.best.as_ref().map_or(!fields.is_empty(), is_better) {
                let (titles, header, end) = (above.clone(), record.clone(), head.len() - rest.len());
                scan.best = Some(DetectedHeader { separator, titles, header, end, next_line: records.line(), score });
            }
            // A complete header further down would begin another table.
            if score.0 {
                break;
            }
            above.push(record);
        }
        scan
    }
}

/// Excel's `sep=;` line, and the offset of its end.
fn declared_separator(head: &[u8]) -> Option<(u8, usize)> {
    let end = head.iter().position(|byte| *byte == b'\n')? + 1;
    let line = std::str::from_utf8(&head[..end]).ok()?.trim_matches(['"', '\r', '\n']);
    match line.as_bytes() {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator, ..] => Some((*separator, end)),
        _ => None,
    }
}
