//! The header of a file: which column holds which field.

use super::currency;
use super::file_errors::{FileErrors, begin};
use super::phrase::HeaderPhrase;
use super::preview::ImportQuestionAnswer;
use super::record::CsvRecord;
use super::spelling::plain;
use super::values::{CellResult, problem};
use schema::import_options::{ImportOptions, normalized, quoted};

/// The most columns in a header, not counting trailing empty ones.
pub(super) const MAX_COLUMNS: usize = 1_024;

/// A field that a column can hold.
#[derive(Clone, Copy, Debug)]
pub(super) struct FieldSpec {
    /// The field's name in the manual and in `--column`.
    pub(super) name: &'static str,
    /// Alternative headers for the field, normalised by [`plain`].
    pub(super) spellings: &'static [&'static str],
    /// Patterns of further headers, for [`HeaderPhrase::matches`].
    phrases: &'static [&'static str],
    /// Whether the column is required.
    pub(super) needed: bool,
    /// Whether several columns of one file may hold this field.
    repeats: bool,
}

impl FieldSpec {
    /// A required column.
    pub(super) const fn needed(name: &'static str, spellings: &'static [&'static str]) -> Self {
        Self { name, spellings, phrases: &[], needed: true, repeats: false }
    }

    /// An optional column.
    pub(super) const fn optional(name: &'static str, spellings: &'static [&'static str]) -> Self {
        Self { name, spellings, phrases: &[], needed: false, repeats: false }
    }

    /// A required column that may occur several times in a file.
    pub(super) const fn several(name: &'static str, spellings: &'static [&'static str]) -> Self {
        Self { name, spellings, phrases: &[], needed: true, repeats: true }
    }

    /// A column that may occur several times in a file.
    pub(super) const fn repeated(name: &'static str, spellings: &'static [&'static str]) -> Self {
        Self { name, spellings, phrases: &[], needed: false, repeats: true }
    }

    /// Also recognizes the headers that match these patterns.
    pub(super) const fn or(self, phrases: &'static [&'static str]) -> Self {
        Self { phrases, ..self }
    }
}

/// Required fields that an option can supply instead.
const FIELDS_SUPPLIED_BY_OPTIONS: [(&str, &str); 1] = [("to", "--to")];

/// Unit words in a header, which are ignored when matching it to a field.
const IGNORED_HEADER_UNITS: [&str; 19] = [
    "per", "min", "mins", "minute", "minuten", "in", "us", "cent", "cents", "ct", "cts", "p", "pence", "s", "sec",
    "secs", "seconds", "net", "the",
];

/// The fields of one kind of file, and the operator's mapping of headers to them.
#[derive(Debug)]
pub(super) struct FileSchema {
    pub(super) columns: &'static [FieldSpec],
    /// The operator's mapping from a header or column number to a field.
    mapped: Vec<(String, HeaderMatch)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum HeaderMatch {
    /// The header names the field with this index.
    Column(usize),
    Ignored,
    Nothing,
}

impl FileSchema {
    pub(super) const fn unmapped(columns: &'static [FieldSpec]) -> Self {
        Self { columns, mapped: Vec::new() }
    }

    pub(super) fn new(columns: &'static [FieldSpec], profile: &ImportOptions) -> CellResult<Self> {
        let mut schema = Self::unmapped(columns);
        for (header, field) in &profile.columns {
            let found =
                match field.as_ref().map(|field| (field, columns.iter().position(|column| column.name == field))) {
                    None => HeaderMatch::Ignored,
                    Some((_, Some(at))) => HeaderMatch::Column(at),
                    Some((field, None)) => {
                        return problem(format!("--column names the unknown field `{field}`"), schema.fields());
                    }
                };
            if schema.by_header(header).is_some_and(|before| before != found) {
                return problem(format!("the options give column `{header}` two meanings"), "remove one of them");
            }
            schema.mapped.push((header.clone(), found));
        }
        Ok(schema)
    }

    /// The list of fields, for messages.
    pub(super) fn fields(&self) -> String {
        format!("the fields are {}", self.columns.iter().map(|column| column.name).collect::<Vec<_>>().join(", "))
    }

    /// The highest column number in the operator's column mapping, if that mapping gives a required field by number.
    /// The file then needs no header.
    pub(super) fn numbered_width(&self) -> Option<usize> {
        let numbered = || self.mapped.iter().filter_map(|(key, found)| Some((key.parse::<usize>().ok()?, *found)));
        let is_needed = |found: HeaderMatch| matches!(found, HeaderMatch::Column(at) if self.columns[at].needed);
        let width = numbered().map(|(number, _)| number.min(MAX_COLUMNS)).max();
        width.filter(|_| numbered().any(|(_, found)| is_needed(found)))
    }

    fn by_header(&self, text: &str) -> Option<HeaderMatch> {
        let text = (!self.mapped.is_empty()).then(|| normalized(text))?;
        // A column's number is no header, and may well be a value in the first row of a file without one.
        let is_number = |key: &str| key.parse().is_ok_and(|number: usize| number <= MAX_COLUMNS);
        self.mapped.iter().find(|(key, _)| !is_number(key) && normalized(key) == text).map(|(_, found)| *found)
    }

    fn by_number(&self, place: usize) -> Option<HeaderMatch> {
        self.mapped.iter().find(|(key, _)| key.parse() == Ok(place + 1)).map(|(_, found)| *found)
    }

    /// Matches a header to a field, ignoring case, spaces, punctuation and units: `Dial Code` equals `dial_code`, and
    /// `Rate (EUR/min)` equals `Rate`.
    fn by_spelling(&self, text: &str) -> HeaderMatch {
        let is_unit = |word: &&str| IGNORED_HEADER_UNITS.contains(&&*plain(word)) || currency::of_word(word).is_some();
        let bare: String = text.split(|sign: char| !sign.is_alphanumeric()).filter(|word| !is_unit(word)).collect();
        let field = |plain: String| {
            let is_name = |column: &FieldSpec| column.name.bytes().filter(u8::is_ascii_alphanumeric).eq(plain.bytes());
            self.columns.iter().position(|column| is_name(column) || column.spellings.contains(&&*plain))
        };
        let by_phrase = || {
            // Under the wrong separator, a whole line is one cell.
            let phrase = (text.contains(char::is_alphabetic) && !text.contains([',', ';', '|', '\t']))
                .then(|| HeaderPhrase::of(text))?;
            self.columns.iter().position(|column| column.phrases.iter().any(|pattern| phrase.matches(pattern)))
        };
        field(plain(text))
            .or_else(|| field(plain(&bare)))
            .or_else(by_phrase)
            .map_or(HeaderMatch::Nothing, HeaderMatch::Column)
    }

    /// The name of the field that a header holds if no option maps it.
    pub(super) fn field_spelt(&self, header: &str) -> Option<&'static str> {
        match self.by_spelling(header) {
            HeaderMatch::Column(at) => Some(self.columns[at].name),
            HeaderMatch::Ignored | HeaderMatch::Nothing => None,
        }
    }

    /// The fields that a CSV record's cells would name if the record were the header line.
    pub(super) fn named(&self, record: &CsvRecord) -> Vec<usize> {
        let field = |text: &str| match self.by_header(text).unwrap_or_else(|| self.by_spelling(text)) {
            HeaderMatch::Column(at) => Some(at),
            HeaderMatch::Ignored | HeaderMatch::Nothing => None,
        };
        record.written().take(MAX_COLUMNS).filter_map(field).collect()
    }

    /// Whether these fields include every required one.
    pub(super) fn is_complete(&self, fields: &[usize]) -> bool {
        (0..self.columns.len()).all(|at| !self.columns[at].needed || fields.contains(&at))
    }
}

/// The position of each field in a record, as a column index ("place") counted from 0.
#[derive(Debug, Default)]
pub(super) struct ColumnLayout {
    /// The column of each field.
    places: Vec<Option<usize>>,
    /// The field and column index of each additional column of a repeated field.
    further: Vec<(usize, usize)>,
    /// The fields that [`ColumnLayout::rename`] moved, as (from, to).
    renamed: Vec<(usize, usize)>,
    /// The columns that the operator mapped explicitly.
    explicit: Vec<usize>,
    /// The headers as written in the file.
    pub(super) headers: Vec<String>,
    /// The columns without a header, which must be empty.
    pub(super) unnamed: Vec<usize>,
    /// The columns whose header is neither a known field nor ignored.
    pub(super) unmapped: Vec<usize>,
    /// The line of the header.
    pub(super) line: u32,
    pub(super) separator: u8,
}

impl ColumnLayout {
    /// The column index of a field.
    pub(super) fn place(&self, column: usize) -> Option<usize> {
        self.places.get(column).copied().flatten()
    }

    /// All column indices of a repeated field.
    pub(super) fn places(&self, column: usize) -> impl Iterator<Item = usize> + '_ {
        let further = self.further.iter().filter(move |(field, _)| *field == column).map(|(_, place)| *place);
        self.place(column).into_iter().chain(further)
    }

    /// The header of a field, as the file writes it.
    pub(super) fn header(&self, column: usize) -> Option<&str> {
        self.place(column).map(|place| &*self.headers[place])
    }

    /// Whether the operator mapped a column to this field.
    pub(super) fn is_explicit(&self, column: usize) -> bool {
        self.place(column).is_some_and(|place| self.explicit.contains(&place))
    }

    /// The given fields that the file does not have.
    pub(super) fn lacks(&self, columns: &[usize]) -> Vec<usize> {
        columns.iter().copied().filter(|column| self.place(*column).is_none()).collect()
    }

    /// Reads the column of one field, if the file has it, as another field.
    pub(super) fn rename(&mut self, from: usize, to: usize) {
        if let Some(place) = self.places[from].take() {
            self.places[to] = Some(place);
            self.renamed.push((from, to));
        }
    }

    /// The field that a column had before [`ColumnLayout::rename`].
    pub(super) fn origin(&self, column: usize) -> usize {
        self.renamed.iter().find(|(_, to)| *to == column).map_or(column, |(from, _)| *from)
    }

    /// Assigns an unmapped column to a field.
    pub(super) fn adopt(&mut self, column: usize, place: usize) {
        self.unmapped.retain(|unmapped| *unmapped != place);
        self.places[column] = Some(place);
    }

    /// The text by which command-line options refer to a column: its header if that is short and unique, else its
    /// number.
    fn key(&self, place: usize) -> String {
        let header = &self.headers[place];
        let is_unique = self.headers.iter().filter(|other| other.eq_ignore_ascii_case(header)).count() == 1;
        let is_plain =
            (1..=64).contains(&header.len()) && !header.contains(|sign: char| sign.is_control() && sign != '\n');
        if is_unique && is_plain { header.clone() } else { (place + 1).to_string() }
    }

    /// The command-line option that maps a column to `field`.
    pub(super) fn map_option(&self, place: usize, field: &str) -> String {
        format!("--column{}", quoted(&format!("{}={field}", self.key(place))))
    }

    /// The command-line option that ignores a column.
    pub(super) fn ignore_option(&self, place: usize) -> String {
        format!("--ignore-column{}", quoted(&self.key(place)))
    }

    /// The answer that maps a column to `field`.
    pub(super) fn map_answer(&self, place: usize, field: &str) -> ImportQuestionAnswer {
        ImportQuestionAnswer::new("column", format!("{}={field}", self.key(place)))
    }

    pub(super) fn ignore_answer(&self, place: usize) -> ImportQuestionAnswer {
        ImportQuestionAnswer::new("ignore_column", self.key(place))
    }

    /// The answers for a column of unknown meaning: one of the `likely` fields, any other field, or none.
    pub(super) fn answers(&self, place: usize, likely: &[&str]) -> Vec<ImportQuestionAnswer> {
        let rest = [
            ImportQuestionAnswer::input("column", format!("{}=", self.key(place)), "FIELD"),
            self.ignore_answer(place),
        ];
        let answer = |field: &&str| match field.strip_suffix("ZONE") {
            Some(start) => ImportQuestionAnswer { input: Some("ZONE"), ..self.map_answer(place, start) },
            None => self.map_answer(place, field),
        };
        likely.iter().map(answer).chain(rest).collect()
    }

    /// The name of the field that a column holds.
    pub(super) fn field(&self, schema: &FileSchema, place: usize) -> Option<&'static str> {
        let field = (0..self.places.len()).find(|column| self.places(*column).any(|known| known == place));
        field.map(|column| schema.columns[column].name)
    }

    /// Each column that has a header or a field, with the name of that field.
    pub(super) fn describe(&self, schema: &FileSchema) -> Vec<(String, Option<&'static str>)> {
        let describe = |(place, header): (usize, &String)| {
            let field = self.field(schema, place);
            let name = if header.is_empty() { (place + 1).to_string() } else { begin(header) };
            (field.is_some() || !header.is_empty()).then_some((name, field))
        };
        self.headers.iter().enumerate().filter_map(describe).collect()
    }

    /// Parses a header and reports all its errors. `settle` runs before required fields are checked; the fields in
    /// `given` are supplied by options.
    pub(super) fn read(
        schema: &FileSchema,
        header: &CsvRecord,
        settle: fn(&mut Self),
        given: &[usize],
        errors: &mut FileErrors,
    ) -> Self {
        let mut layout = Self { places: vec![None; schema.columns.len()], line: header.line, ..Self::default() };
        let text = |place: usize| header.field(place).unwrap_or_default();
        layout.headers = (0..header.len()).map(|place| text(place).to_owned()).collect();
        if layout.headers.iter().skip(MAX_COLUMNS).any(|text| !text.is_empty()) {
            errors.fatal(header.line, &format!("the header has more than {MAX_COLUMNS} columns"), "remove some");
        }
        layout.headers.truncate(MAX_COLUMNS);
        for place in 0..layout.headers.len() {
            let mapped = schema.by_number(place).or_else(|| schema.by_header(text(place)));
            layout.explicit.extend(mapped.map(|_| place));
            match mapped.unwrap_or_else(|| schema.by_spelling(text(place))) {
                HeaderMatch::Column(column) => layout.assign(column, place, &schema.columns[column], errors),
                HeaderMatch::Ignored => {}
                HeaderMatch::Nothing if text(place).is_empty() => layout.unnamed.push(place),
                HeaderMatch::Nothing => layout.unmapped.push(place),
            }
        }
        settle(&mut layout);
        layout.report_missing(schema, given, errors);
        layout
    }

    fn assign(&mut self, at: usize, place: usize, column: &FieldSpec, errors: &mut FileErrors) {
        match self.places[at] {
            None => self.places[at] = Some(place),
            Some(_) if column.repeats => self.further.push((at, place)),
            Some(first) => self.report_twice(first, place, column.name, errors),
        }
    }

    /// Reports that two columns hold the same field.
    pub(super) fn report_twice(&self, first: usize, place: usize, field: &str, errors: &mut FileErrors) {
        let what = format!("columns {} and {} both hold `{field}`", first + 1, place + 1);
        let hint = format!("skip one with {} or {}", self.ignore_option(first), self.ignore_option(place));
        errors.cell(self.line, place, &self.headers[place], what, hint);
        errors.offer([self.ignore_answer(first)].into_iter().chain(self.answers(place, &[])));
    }

    /// Whether the operator mapped the column at this index.
    pub(super) fn is_mapped(&self, place: usize) -> bool {
        self.explicit.contains(&place)
    }

    /// Reports options that name no column, and required fields that no column holds.
    fn report_missing(&self, schema: &FileSchema, given: &[usize], errors: &mut FileErrors) {
        let list = |places: &mut dyn Iterator<Item = usize>| {
            places.take(30).map(|place| format!("`{}`", begin(&self.headers[place]))).collect::<Vec<_>>().join(", ")
        };
        for (key, _) in &schema.mapped {
            let is_number = key.parse().is_ok_and(|number| (1..=self.headers.len()).contains(&number));
            if !is_number && !self.headers.iter().any(|header| normalized(header) == normalized(key)) {
                let hint = format!("correct the option; the columns are {}", list(&mut (0..self.headers.len())));
                errors.line(self.line, format!("the file has no column `{}`", begin(key)), hint);
            }
        }
        for (at, column) in schema.columns.iter().enumerate() {
            if !column.needed || given.contains(&at) || self.places[at].is_some() {
                continue;
            }
            let mut what = format!("no column holds `{}`", column.name);
            if !self.unmapped.is_empty() {
                what += &format!(" (unmapped: {})", list(&mut self.unmapped.iter().copied()));
            }
            let option = FIELDS_SUPPLIED_BY_OPTIONS.iter().find(|(name, _)| *name == column.name);
            let option = option.map_or_else(String::new, |(_, option)| format!(", or give {option} for all rows"));
            let hint = format!("map one with --column \"HEADER={}\"{option}; {}", column.name, schema.fields());
            errors.line(self.line, what, hint);
            let free = self.unmapped.iter().chain(&self.unnamed).take(30);
            let any = ImportQuestionAnswer::input("column", "", "HEADER=FIELD");
            errors.offer(free.map(|place| self.map_answer(*place, column.name)).chain([any]));
        }
    }
}
