//! Collects up to a hundred errors in a file.

use super::preview::{ImportQuestionAnswer, PreviewQuestion};
use schema::error::{Error, SourceLine};
use std::path::Path;
use std::sync::Arc;

/// The most errors reported. A file of the wrong kind has one on every line.
const MAX_FILE_ERRORS: usize = 100;

/// The maximum length of a message that quotes a cell.
const MAX_CELL_ERROR_LEN: usize = 300;

/// The maximum length of any other message, in characters.
const MAX_ERROR_MESSAGE_CHARS: usize = 2_000;

/// The start of a text from a file, safe to print on one line.
pub(super) fn excerpt(text: &str, length: usize) -> String {
    let printable = |sign: char| match sign {
        _ if sign.is_whitespace() => ' ',
        _ if sign.is_control() => char::REPLACEMENT_CHARACTER,
        _ => sign,
    };
    let rest = text.chars().nth(length).map(|_| '…');
    text.chars().take(length).map(printable).chain(rest).collect()
}

/// An [`excerpt`] that is short enough for a list of several.
pub(super) fn begin(text: &str) -> String {
    excerpt(text, 40)
}

/// The errors of one file.
#[derive(Debug)]
pub(super) struct FileErrors {
    file: Arc<Path>,
    errors: Vec<PreviewQuestion>,
    /// Whether the rest of the file cannot be read.
    fatal: bool,
    /// The index of the error that the latest answers belong to.
    offered: Option<usize>,
}

impl FileErrors {
    pub(super) fn of(file: &Path) -> Self {
        Self { file: file.into(), errors: Vec::new(), fatal: false, offered: None }
    }

    /// A line of the file.
    pub(super) fn place(&self, line: u32) -> SourceLine {
        SourceLine { file: self.file.clone(), line }
    }

    /// Attributes the following errors to `file`, which names a sheet of a workbook.
    pub(super) fn stand_in(&mut self, file: Arc<Path>) {
        self.file = file;
    }

    /// Reports an error in one cell. `place` is the field index, counted from 0.
    pub(super) fn cell(&mut self, line: u32, place: usize, header: &str, what: String, hint: String) {
        let column = u32::try_from(place + 1).unwrap_or(u32::MAX);
        let (header, what, hint) =
            (excerpt(header, 64), excerpt(&what, MAX_CELL_ERROR_LEN), excerpt(&hint, MAX_ERROR_MESSAGE_CHARS));
        self.push(Error::Cell { place: self.place(line), column, header, what, hint });
    }

    /// Reports an error in a whole line.
    pub(super) fn line(&mut self, line: u32, what: String, hint: String) {
        self.at(self.place(line), what, hint);
    }

    /// Reports an error in a line of any sheet.
    pub(super) fn at(&mut self, place: SourceLine, what: String, hint: String) {
        self.push(Error::Written {
            place,
            what: excerpt(&what, MAX_ERROR_MESSAGE_CHARS),
            hint: excerpt(&hint, MAX_ERROR_MESSAGE_CHARS),
        });
    }

    /// Reports an error that stops reading.
    pub(super) fn fatal(&mut self, line: u32, what: &str, hint: &str) {
        self.line(line, what.into(), hint.into());
        self.stop();
    }

    /// Marks the file as failed, so that the rest of it is not read.
    pub(super) const fn stop(&mut self) {
        self.fatal = true;
    }

    fn push(&mut self, error: Error) {
        if self.errors.len() < MAX_FILE_ERRORS {
            self.errors.push(PreviewQuestion { error, answers: Vec::new() });
        }
    }

    /// Lists the options that resolve the last error. It is dropped if they also resolve an earlier one.
    pub(super) fn offer(&mut self, answers: impl IntoIterator<Item = ImportQuestionAnswer>) {
        let (answers, is_full) = (Vec::from_iter(answers), self.errors.len() >= MAX_FILE_ERRORS);
        self.offered = None;
        let Some((last, earlier)) = self.errors.split_last_mut().filter(|_| !is_full) else { return };
        let is_same = |question: &PreviewQuestion| {
            question.answers.iter().map(|it| (it.option, &it.value)).eq(answers.iter().map(|it| (it.option, &it.value)))
        };
        if !answers.is_empty() && earlier.iter().any(is_same) {
            self.errors.pop();
        } else {
            last.answers = answers;
            self.offered = Some(earlier.len());
        }
    }

    /// Offers to leave a line out, for its errors from index `first` on that no other option resolves.
    pub(super) fn offer_to_skip(&mut self, first: usize, line: &str) {
        let line = excerpt(line, MAX_CELL_ERROR_LEN);
        // An excerpt may end within a word.
        let line = line.strip_suffix('…').and_then(|cut| cut.rsplit_once(' ')).map_or(&*line, |(whole, _)| whole);
        for (at, question) in self.errors.iter_mut().enumerate().skip(first).filter(|(_, it)| it.answers.is_empty()) {
            question.answers.push(ImportQuestionAnswer::new("skip_line", line));
            if let (0, Error::Cell { hint, .. } | Error::Written { hint, .. }) = (at, &mut question.error) {
                *hint += &format!(", or leave the line out with --skip-line{}", schema::import_options::quoted(line));
            }
        }
    }

    pub(super) const fn count(&self) -> usize {
        self.errors.len()
    }

    /// Proposes one of the answers that were just offered, by its index.
    pub(super) fn propose(&mut self, index: usize) {
        if let Some(answer) = self.offered.and_then(|at| self.errors[at].answers.get_mut(index)) {
            answer.is_proposed = true;
        }
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.fatal || self.errors.len() >= MAX_FILE_ERRORS
    }

    pub(super) fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// All errors. If there were too many, a last one states where reading stopped.
    pub(super) fn into_questions(self) -> Vec<PreviewQuestion> {
        let mut errors = self.errors;
        if errors.len() >= MAX_FILE_ERRORS
            && let Some(Error::Written { place, .. } | Error::Cell { place, .. }) =
                errors.last().map(|last| last.error.clone())
        {
            let what = format!("stopped after {MAX_FILE_ERRORS} errors");
            let error = Error::Written { place, what, hint: "fix these and import again".into() };
            errors.push(PreviewQuestion { error, answers: Vec::new() });
        }
        errors
    }
}
