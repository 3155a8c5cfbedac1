//! A file being parsed: its line index and its errors.

use super::suggestions::instead;
use super::syntax_hints::{SyntaxHint, slips};
use crate::column::fields::ErrorReporter;
use crate::error::{Error, SourceLine};
use std::cell::RefCell;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use toml::Spanned;
use toml::de::DeString;

/// The most errors reported per file. A file of the wrong kind has one on every line.
const MAX_ERRORS_PER_FILE: usize = 100;

/// The errors found in a file.
#[derive(Debug, Default)]
pub(super) struct SourceErrors {
    errors: Vec<Error>,
    /// The number of errors omitted.
    more: usize,
}

impl SourceErrors {
    pub(super) const fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// Whether so many errors were found that the rest of the file need not be read.
    pub(super) const fn is_full(&self) -> bool {
        self.errors.len() >= MAX_ERRORS_PER_FILE
    }

    /// Appends errors found later in the file.
    pub(super) fn add(&mut self, Self { errors, more }: Self) {
        errors.into_iter().for_each(|error| self.push(error));
        self.more += more;
    }

    pub(super) fn push(&mut self, error: Error) {
        if self.is_full() { self.more += 1 } else { self.errors.push(error) }
    }

    /// All errors, followed by one that counts those omitted. `left` is the first line that was not read.
    pub(super) fn into_errors(self, file: &Arc<Path>, left: Option<u32>) -> Vec<Error> {
        let Self { mut errors, more } = self;
        let what = match left {
            Some(line) if more > 0 => {
                format!("{more} more errors are above line {line}, and the rest of the file was not read")
            }
            Some(_) => "the rest of the file was not read".to_owned(),
            None => format!("{more} more errors are not shown"),
        };
        let last = errors
            .iter()
            .rev()
            .find_map(|error| if let Error::Written { place, .. } = error { Some(place.line) } else { None });
        if more > 0 || left.is_some() {
            let place = SourceLine { file: Arc::clone(file), line: left.or(last).unwrap_or(1) };
            errors.push(Error::Written { place, what, hint: "fix those first".into() });
        }
        errors
    }
}

/// One file, or a chunk of it.
pub(super) struct SourceFile {
    file: Arc<Path>,
    /// The offset of each line's start.
    lines: Vec<usize>,
    /// The number of lines in the file before this chunk.
    above: u32,
    found: RefCell<SourceErrors>,
    /// The errors about missing keys: each error's index in `found`, the line of the TOML table, and the key.
    missing: RefCell<Vec<(usize, u32, String)>>,
}

impl SourceFile {
    /// Indexes a chunk that starts at line `line` of the file.
    pub(super) fn new(file: &Arc<Path>, text: &str, line: u32) -> Self {
        let begins = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at + 1);
        let lines = std::iter::once(0).chain(begins).collect();
        Self { file: file.clone(), lines, above: line - 1, found: RefCell::default(), missing: RefCell::default() }
    }

    pub(super) fn place(&self, offset: usize) -> SourceLine {
        SourceLine { file: self.file.clone(), line: self.line(offset) }
    }

    pub(super) fn take_missing(&self) -> Vec<(usize, u32, String)> {
        self.missing.take()
    }

    /// Reports the TOML parser's errors.
    pub(super) fn syntax(&self, text: &str, errors: &[toml::de::Error]) {
        slips(text, errors).into_iter().for_each(|SyntaxHint { at, what, hint }| self.report(at..at, what, hint));
    }

    /// Appends this chunk's errors to those of the file.
    pub(super) fn append_to(self, all: &mut SourceErrors) {
        all.add(self.found.into_inner());
    }
}

impl ErrorReporter for SourceFile {
    fn line(&self, offset: usize) -> u32 {
        let line = u32::try_from(self.lines.partition_point(|begin| *begin <= offset)).unwrap_or(u32::MAX);
        line.saturating_add(self.above)
    }

    fn report(&self, span: Range<usize>, what: String, hint: String) {
        self.found.borrow_mut().push(Error::Written { place: self.place(span.start), what, hint });
    }

    fn misses(&self, offset: usize, key: &str) {
        let found = self.found.borrow();
        if !found.is_full() && !key.is_empty() {
            self.missing.borrow_mut().push((found.errors.len(), self.line(offset), key.to_owned()));
        }
    }

    fn unknown(&self, key: &Spanned<DeString<'_>>, owner: &str, known: &[&str]) {
        let name: &str = key.get_ref();
        self.report(key.span(), format!("{owner} has no key `{name}`"), instead(owner, name, known));
    }
}
