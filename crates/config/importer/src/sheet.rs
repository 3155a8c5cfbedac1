//! Reads a file: finds its header, then passes each record to a [`ImportFormat`].

mod format;
mod lines;
mod unreadable;

pub(super) use format::{ImportFormat, SheetNote};
pub(super) use lines::is_total_label;

use super::columns::{ColumnLayout, FileSchema, MAX_COLUMNS};
use super::file_errors::{FileErrors, begin, excerpt};
use super::header_search::{DetectedHeader, HeaderError, first_records, open};
use super::list::InterpretationReport;
use super::preview::{FilePreview, ImportQuestionAnswer};
use super::record::{CsvParser, CsvRecord, MAX_CSV_RECORD_BYTES};
use super::spelling::words;
use super::stored::{self, LayoutChange};
use super::survey::ColumnSurvey;
use super::workbook::{self, SelectedSheet};
use schema::ImportProfile;
use schema::error::{Error, SourceLine};
use schema::import_options::ImportOptions;
use sheets::{DetectedFile, FileDecoder, ReadError, Workbook};
use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use unreadable::{report_broken, report_closed};

/// Converts the bytes of a workbook, as [`Workbook::read`] does.
pub type WorkbookReader = Box<dyn FnOnce(Vec<u8>) -> Result<Workbook, ReadError> + Send>;

/// Options for reading a file that apply to every import format.
#[derive(Default)]
pub struct ReadOptions {
    /// The workbook sheet to import, unless the profile names one. Without either, exactly one sheet must have all
    /// required columns.
    pub sheet: Option<String>,
    /// The profiles of earlier imports. The one that fits the file supplies the options that `profile` lacks.
    pub stored: Vec<ImportProfile>,
    /// The operator's import profile.
    pub profile: ImportOptions,
    /// The workbook converter. Without one, workbooks are parsed in this process, which is safe only for trusted files.
    pub workbook: Option<WorkbookReader>,
}

/// Bytes collected before the header is looked for.
const HEADER_SEARCH_BYTES: usize = MAX_CSV_RECORD_BYTES + 4096;

/// The number of rows in a [`FilePreview`].
const PREVIEW_ROWS: usize = 5;

/// The number of rows from which a missing column is proposed.
const COLUMN_SURVEY_ROWS: usize = 200;

/// The size limit of a file after decompression, in bytes.
const MAX_FILE_BYTES: u64 = 8 << 30;

pub(super) struct SheetReader<F> {
    form: F,
    errors: FileErrors,
    schema: FileSchema,
    reading: ReadOptions,
    /// The decoder of the uploaded file; `None` after an error.
    file: Option<FileDecoder>,
    /// The start of the text, until the header is found.
    head: Vec<u8>,
    body: Option<SheetBody>,
    skipped: SkippedLines,
    /// The lines that `skip_line` names.
    left_out: SkippedLines,
    /// How the file's headers differ from the stored ones.
    change: Option<LayoutChange>,
    preview: FilePreview,
    survey: ColumnSurvey,
}

struct SheetBody {
    records: CsvParser,
    layout: ColumnLayout,
    count: usize,
}

/// Lines that are not rows.
#[derive(Default)]
struct SkippedLines {
    count: usize,
    /// The numbers of the first few skipped lines.
    lines: Vec<u32>,
}

/// Why decoding stopped.
enum DecodeError {
    Unreadable(ReadError),
    /// The import has failed, and its errors are already recorded.
    Failed,
}

impl From<ReadError> for DecodeError {
    fn from(error: ReadError) -> Self {
        Self::Unreadable(error)
    }
}

impl<F: ImportFormat> SheetReader<F> {
    pub(super) fn new(file: &Path, form: F) -> Self {
        let (errors, schema, reading) =
            (FileErrors::of(file), FileSchema::unmapped(form.columns()), ReadOptions::default());
        let (file, skipped) = (Some(FileDecoder::new(MAX_FILE_BYTES)), SkippedLines::default());
        let preview =
            FilePreview { fields: form.columns().iter().map(|column| column.name).collect(), ..FilePreview::default() };
        Self {
            form,
            errors,
            schema,
            reading,
            file,
            head: Vec::new(),
            body: None,
            skipped,
            left_out: SkippedLines::default(),
            change: None,
            preview,
            survey: ColumnSurvey::default(),
        }
    }

    pub(super) fn configure(&mut self, mut reading: ReadOptions) {
        reading.sheet = reading.profile.sheet.clone().or(reading.sheet);
        match FileSchema::new(self.schema.columns, &reading.profile) {
            Ok(schema) => self.schema = schema,
            Err(problem) => self.errors.fatal(1, &problem.what, &problem.hint),
        }
        self.form.configure(&reading.profile);
        self.reading = reading;
    }

    pub(super) const fn form_mut(&mut self) -> &mut F {
        &mut self.form
    }

    /// Adds the options of the stored profile that fits the file, once. `text` returns the table that a schema and a
    /// sheet name select.
    fn recall<'t>(&mut self, text: impl Fn(&FileSchema, Option<&str>) -> Option<Cow<'t, [u8]>>) {
        let known = std::mem::take(&mut self.reading.stored);
        if known.is_empty() {
            return;
        }
        let headers = |profile: &ImportOptions| {
            let schema = FileSchema::new(self.schema.columns, profile).ok()?;
            match open(&schema, &text(&schema, profile.sheet.as_deref())?) {
                Ok(opening) => Some(stored::headers(&opening.header)),
                Err(HeaderError::Nameless(table)) => table.first().map(stored::headers),
                Err(HeaderError::Empty | HeaderError::Unclear(_) | HeaderError::Broken(..)) => None,
            }
        };
        let (profile, change) = stored::recall(&known, &self.reading.profile, |one| headers(one).unwrap_or_default());
        self.change = change;
        match FileSchema::new(self.schema.columns, &profile) {
            Ok(schema) => self.schema = schema,
            Err(problem) => self.errors.fatal(1, &problem.what, &format!("{}, or use --layout new", problem.hint)),
        }
        self.form.configure(&profile);
        self.reading.profile = profile;
    }

    /// Adds the options of a known layout that `head` has.
    fn recognise(&mut self, head: &[u8]) {
        let columns = self.reading.profile.columns.len();
        self.form.recognise(head, &mut self.reading.profile);
        if self.reading.profile.columns.len() > columns
            && let Ok(schema) = FileSchema::new(self.schema.columns, &self.reading.profile)
        {
            self.schema = schema;
        }
        self.form.configure(&self.reading.profile);
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.errors.has_failed()
    }

    /// Takes the next bytes of the file.
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        // A workbook or archive is buffered before it yields any row.
        memory_budget::check();
        let Some(mut file) = self.file.take().filter(|_| !self.has_failed()) else { return };
        match file.feed(bytes, &mut |text| self.take_text(text.as_bytes())) {
            Ok(()) => self.file = Some(file),
            Err(stop) => self.stop(&stop),
        }
    }

    fn stop(&mut self, stop: &DecodeError) {
        if let DecodeError::Unreadable(error) = stop {
            self.errors.fatal(1, &error.what, &error.hint);
        }
    }

    fn take_text(&mut self, mut bytes: &[u8]) -> Result<(), DecodeError> {
        if self.body.is_none() && !self.has_failed() {
            let (head, rest) = bytes.split_at(bytes.len().min(HEADER_SEARCH_BYTES - self.head.len()));
            self.head.extend_from_slice(head);
            bytes = rest;
            if self.head.len() == HEADER_SEARCH_BYTES {
                self.open();
            }
        }
        self.take_rows(bytes);
        if self.has_failed() { Err(DecodeError::Failed) } else { Ok(()) }
    }

    fn take_rows(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && self.body.is_some() && !self.has_failed() {
            self.take_record(Some(&mut bytes));
        }
    }

    /// Reads up to one record from `bytes`, or without them the unterminated last one.
    fn take_record(&mut self, bytes: Option<&mut &[u8]>) {
        let Some(SheetBody { records, layout, count }) = &mut self.body else { return };
        let next = match bytes {
            Some(bytes) => records.next(bytes),
            None => records.last(),
        };
        let record = match next {
            Ok(Some(record)) => record,
            Ok(None) => return,
            Err(broken) => return report_broken(broken, records.line(), &mut self.errors),
        };
        *count += 1;
        if lines::is_left_out(&self.reading.profile, || record.text(b';')) {
            self.left_out.add(record.line);
        } else if !record.is_blank() && !lines::take(&mut self.form, &self.schema, layout, record, &mut self.errors) {
            self.skipped.add(record.line);
        } else {
            self.survey.add(record, |place| self.preview.columns[place].1.is_none());
        }
        memory_budget::rows_done(self.form.rows());
        if self.form.rows().max(*count) > F::MAX_ROWS {
            let what = format!("the file has more than {} rows", F::MAX_ROWS);
            self.errors.fatal(record.line, &what, "split it into several files");
        }
    }

    /// Processes the rest of the input after the last bytes, and returns the filled import format or the errors.
    pub(super) fn finish(mut self) -> (Result<F, Vec<Error>>, FilePreview) {
        if let Some(file) = self.file.take().filter(|_| !self.has_failed())
            && let Err(stop) = self.end_file(file)
        {
            self.stop(&stop);
        }
        if self.body.is_none() && !self.has_failed() {
            self.open();
        }
        if !self.has_failed() {
            self.take_record(None);
        }
        if let Some(body) = self.body.as_ref().filter(|_| !self.errors.has_failed()) {
            let columns = body.layout.describe(&self.schema);
            let notes =
                [self.skipped.note("as titles, headings, notes or totals"), self.left_out.note("by --skip-line")];
            let notes = notes.into_iter().flatten().collect();
            let warnings = self.change.take().map(|change| change.what).into_iter().collect();
            self.form.finish(InterpretationReport { columns, notes, warnings }, &mut self.errors);
        }
        let Self { form, errors: file_errors, mut reading, mut preview, survey, .. } = self;
        form.amend(&mut reading.profile);
        preview.profile = reading.profile.to_stored(std::mem::take(&mut preview.profile.headers));
        preview.questions = file_errors.into_questions();
        F::propose(&mut preview, &survey);
        let errors: Vec<Error> = preview.questions.iter().map(|question| question.error.clone()).collect();
        (if errors.is_empty() { Ok(form) } else { Err(errors) }, preview)
    }

    fn end_file(&mut self, file: FileDecoder) -> Result<(), DecodeError> {
        let bytes = match file.finish(&mut |text| self.take_text(text.as_bytes()))? {
            DetectedFile::Text if self.reading.sheet.is_some() => {
                return Err(ReadError::new("the file is not a workbook, so it has no sheets", "remove --sheet").into());
            }
            DetectedFile::Text => return Ok(()),
            DetectedFile::Workbook(bytes) => bytes,
        };
        let book = match self.reading.workbook.take() {
            Some(read) => read(bytes)?,
            None => Workbook::read(&bytes)?,
        };
        let (given, named) = (self.form.given(), self.reading.sheet.clone());
        let choose = |schema: &FileSchema, stored: Option<&str>| {
            // Senders rename their sheets, so a stored name is only a preference.
            let stored = stored.filter(|name| book.sheets.iter().any(|sheet| sheet.name.eq_ignore_ascii_case(name)));
            workbook::choose(schema, F::settle, &given, named.as_deref().or(stored), &book)
        };
        self.recall(|schema, sheet| match choose(schema, sheet).ok()?.text {
            Cow::Borrowed(text) => Some(Cow::Borrowed(text.as_bytes())),
            Cow::Owned(text) => Some(Cow::Owned(text.into_bytes())),
        });
        let wanted = named.clone().or_else(|| self.reading.profile.sheet.clone());
        let is_wanted = |name: &str| wanted.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(name));
        book.sheets.iter().filter(|it| is_wanted(&it.name)).for_each(|it| self.recognise(it.text.as_bytes()));
        let chosen = match choose(&self.schema, self.reading.profile.sheet.as_deref()) {
            Ok(chosen) => chosen,
            Err(error) => {
                self.errors.fatal(1, &error.what, &error.hint);
                let sheets = book.sheets.iter().filter(|_| named.is_none()).take(30);
                self.errors.offer(sheets.map(|sheet| ImportQuestionAnswer::new("sheet", sheet.name.clone())));
                return Err(DecodeError::Failed);
            }
        };
        let workbook = self.errors.place(1).file;
        let file = sheet_path(&workbook, chosen.name);
        self.form.stands_in(&file);
        self.errors.stand_in(file);
        self.take_text(chosen.text.as_bytes())?;
        if self.body.is_none() {
            self.open();
        }
        self.take_rest_of_book(&workbook, &book, &chosen);
        Ok(())
    }

    /// Passes the workbook's other sheets and comments to the import format for review.
    fn take_rest_of_book(&mut self, workbook: &Arc<Path>, book: &Workbook, chosen: &SelectedSheet<'_>) {
        let mut show = |file: &Arc<Path>, line: u32, text: &str, sheet: Option<&str>, is_pair: bool| {
            if !self.errors.has_failed() && !lines::is_left_out(&self.reading.profile, || text.to_owned()) {
                let place = SourceLine { file: file.clone(), line };
                self.form.note(&SheetNote { place, text, sheet, is_pair }, &mut self.errors);
            }
            !self.errors.has_failed()
        };
        show(workbook, 1, chosen.name, None, false);
        let comments = sheet_path(workbook, CELL_COMMENTS_LABEL);
        for (line, comment) in (1..).zip(&book.comments) {
            // Excel starts a comment with its author's name.
            let text =
                comment.split_once(":\n").filter(|(name, _)| !name.contains('\n')).map_or(&**comment, |(_, text)| text);
            show(&comments, line, text, Some(CELL_COMMENTS_LABEL), false);
        }
        for other in &chosen.others {
            let (file, name) = (sheet_path(workbook, &other.sheet.name), Some(&*other.sheet.name));
            show(&file, 1, &other.sheet.name, name, false);
            let each =
                |record: &CsvRecord| show(&file, record.line, &record.text(b','), name, record.written().count() > 1);
            if let Err(line) = other.each_note(each) {
                show(&file, line, "this line is too long to be checked", name, false);
            }
        }
    }

    /// Reads the header and the rows that have arrived so far.
    fn open(&mut self) {
        let head = std::mem::take(&mut self.head);
        self.recall(|_, _| Some(Cow::Borrowed(&head[..])));
        self.recognise(&head);
        let opening = match open(&self.schema, &head) {
            Ok(opening) => opening,
            Err(closed) => {
                self.report_change(1);
                report_closed(&closed, &self.schema, &mut self.preview, &mut self.errors);
                if let HeaderError::Nameless(table) = &closed {
                    self.survey = ColumnSurvey::of(self.preview.columns.len(), table);
                }
                return;
            }
        };
        self.report_change(opening.header.line);
        let mut layout =
            ColumnLayout::read(&self.schema, &opening.header, F::settle, &self.form.given(), &mut self.errors);
        layout.separator = opening.separator;
        self.show(&opening, &layout, &head);
        self.form.check(&layout, &mut self.errors);
        if !self.errors.is_empty() {
            return self.errors.stop();
        }
        for title in &opening.titles {
            let (place, text) = (self.errors.place(title.line), title.text(opening.separator));
            if lines::is_left_out(&self.reading.profile, || text.clone()) {
                self.left_out.add(title.line);
                continue;
            }
            let note = SheetNote { place, text: &text, sheet: None, is_pair: title.written().count() > 1 };
            self.form.note(&note, &mut self.errors);
            self.skipped.add(title.line);
        }
        self.body = Some(SheetBody { records: CsvParser::new(opening.separator, opening.next_line), layout, count: 0 });
        self.take_rows(&head[opening.end..]);
    }

    /// Stops the import if the layout has changed so much that the stored options may be wrong.
    fn report_change(&mut self, line: u32) {
        if let Some(change) = self.change.take_if(|change| change.needs_answer) {
            let hint = "map a renamed column with --column, confirm the other stored options with --layout changed, or \
                        read the file without them with --layout new";
            self.errors.line(line, change.what, hint.into());
            self.errors.offer(ImportQuestionAnswer::each("layout", &["changed", "new"]));
        }
    }

    /// Records the header and the first rows for the preview.
    fn show(&mut self, opening: &DetectedHeader, layout: &ColumnLayout, head: &[u8]) {
        let headers = stored::headers(&opening.header);
        let column = |(place, header): (usize, &String)| (header.clone(), layout.field(&self.schema, place));
        self.preview.columns = headers.iter().enumerate().map(column).collect();
        let records = first_records(&head[opening.end..], opening.separator, COLUMN_SURVEY_ROWS);
        (self.preview.rows, self.survey) = (shown(&records), ColumnSurvey::of(headers.len(), &records));
        self.preview.profile.headers = headers;
    }
}

/// What messages and `--ignore-note` call the cell comments, text boxes, page headers and footers of a workbook.
const CELL_COMMENTS_LABEL: &str = "cell comments";

fn sheet_path(workbook: &Path, sheet: &str) -> Arc<Path> {
    PathBuf::from(format!("{} ({})", workbook.display(), begin(sheet))).into()
}

impl SkippedLines {
    fn add(&mut self, line: u32) {
        self.count += 1;
        if self.lines.len() < 5 {
            self.lines.push(line);
        }
    }

    fn note(&self, why: &str) -> Option<String> {
        let lines = self.lines.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let more = self.count - self.lines.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        (self.count > 0).then(|| format!("lines skipped {why}: {lines}{more}"))
    }
}

/// The cells of the first rows, safe to print.
fn shown(records: &[CsvRecord]) -> Vec<Vec<String>> {
    let cells = |record: &CsvRecord| {
        (0..record.len().min(MAX_COLUMNS)).map(|at| excerpt(record.field(at).unwrap_or_default(), 80)).collect()
    };
    records.iter().take(PREVIEW_ROWS).map(cells).collect()
}

/// Words in a header that switch a row on or off.
const ROW_ON_OFF_HEADERS: [&str; 8] =
    ["active", "inactive", "enabled", "disabled", "blocked", "barred", "suspended", "deleted"];

/// Rejects unmapped columns that enable or disable rows. Used by import formats that otherwise ignore unmapped columns.
pub(super) fn reject_switches(layout: &ColumnLayout, errors: &mut FileErrors) {
    for &place in &layout.unmapped {
        let header = &layout.headers[place];
        if words(header).any(|word| ROW_ON_OFF_HEADERS.contains(&&*word)) {
            let what = "the column may mark rows as out of service, but every row would be imported as active";
            let hint = format!("remove such rows, then skip the column with {}", layout.ignore_option(place));
            errors.cell(layout.line, place, header, what.into(), hint);
        }
    }
}

/// Declares the public reader of an import format, which takes bytes and returns a list or errors.
macro_rules! reader {
    ($(#[$meta:meta])* $name:ident of $form:ty => $list:ty) => {
        $(#[$meta])*
        pub struct $name {
            sheet: crate::sheet::SheetReader<$form>,
        }

        impl $name {
            /// Sets how the file is read. Call it before the first [`feed`](Self::feed).
            #[must_use]
            pub fn with(mut self, reading: crate::sheet::ReadOptions) -> Self {
                self.sheet.configure(reading);
                self
            }

            /// Takes the next bytes of the file, in chunks of any size.
            pub fn feed(&mut self, bytes: &[u8]) {
                self.sheet.feed(bytes);
            }

            /// Whether the import has failed, so that the rest of the file need not be fed.
            #[must_use]
            pub const fn has_failed(&self) -> bool {
                self.sheet.has_failed()
            }

            /// Completes the import after the last bytes of the file, and returns its rows.
            ///
            /// # Errors
            /// Returns up to a hundred errors, each with its line.
            pub fn finish(self) -> Result<$list, Vec<schema::Error>> {
                self.finish_with_preview().0
            }

            /// Like [`finish`](Self::finish), but also returns what was seen of the file, even if it has errors.
            pub fn finish_with_preview(self) -> (Result<$list, Vec<schema::Error>>, crate::FilePreview) {
                let (form, preview) = self.sheet.finish();
                (form.map(<$form>::into_list), preview)
            }
        }
    };
}
pub(super) use reader;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cells::RecordCells;
    use crate::columns::FieldSpec;

    struct LimitedFormat(usize);

    impl ImportFormat for LimitedFormat {
        const COLUMNS: &'static [FieldSpec] = &[FieldSpec::needed("a", &[])];
        const MAX_ROWS: usize = 3;

        fn check(&mut self, _layout: &ColumnLayout, _errors: &mut FileErrors) {}

        fn row(&mut self, _cells: &RecordCells<'_>, _errors: &mut FileErrors) {
            self.0 += 1;
        }

        fn rows(&self) -> usize {
            self.0
        }

        fn finish(&mut self, _report: InterpretationReport, _errors: &mut FileErrors) {}
    }

    #[test]
    fn rows_are_limited_by_count() {
        let read = |text: &str| {
            let mut sheet = SheetReader::new(Path::new("s.csv"), LimitedFormat(0));
            sheet.feed(text.as_bytes());
            sheet.finish().0.map(|form| form.0).map_err(|errors| errors[0].to_string())
        };
        assert_eq!(read("a,notes\n1,\n2,\n3,\n"), Ok(3));
        let error = read("a,notes\n1,\n2,\n3,\n4,\n5,\n").expect_err("too long");
        assert_eq!(error, "s.csv:5: the file has more than 3 rows; split it into several files");
    }
}
