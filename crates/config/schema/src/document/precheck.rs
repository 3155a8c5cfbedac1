//! Validates a large document while it streams in, so that invalid rows are found long before all have arrived.

use super::chunks::{MAX_UNSPLIT_TOML_BYTES, TomlChunk, TomlChunks, TomlSplitError};
use super::shapes::ValidRowShapeCache;
use super::source::SourceErrors;
use super::{Document, ParentRow};
use crate::error::Error;
use std::path::Path;
use std::sync::Arc;

/// How many bytes must arrive between validation passes.
const VALIDATION_STEP_BYTES: usize = 512 << 10;

/// A streaming validator for one file. It keeps no rows.
#[derive(Debug)]
pub struct StreamingValidator {
    file: Arc<Path>,
    /// Text received but not yet validated, because its row may continue. `line` is its first line.
    rest: String,
    line: u32,
    /// The length that `rest` must reach before it is validated again.
    next: usize,
    shapes: ValidRowShapeCache,
    /// The errors so far. `rows` holds the first invalid rows.
    found: SourceErrors,
    rows: Option<(String, u32)>,
}

/// Why a document is rejected before it is fully parsed.
#[derive(Debug)]
pub struct PrecheckError {
    /// What is wrong.
    pub errors: Vec<Error>,
    /// The first invalid rows as a document of their own, because a later release may accept them. `None` if the text
    /// is not a tables file at all.
    pub rows: Option<String>,
    /// The offset to add to a line number in `rows` to get the line number in the original file.
    pub above: u32,
}

impl StreamingValidator {
    /// Creates a validator. `file` is the path shown in error messages.
    #[must_use]
    pub fn of(file: &Path) -> Self {
        let (shapes, found) = (ValidRowShapeCache::default(), SourceErrors::default());
        Self {
            file: file.into(),
            rest: String::new(),
            line: 1,
            next: MAX_UNSPLIT_TOML_BYTES + VALIDATION_STEP_BYTES,
            shapes,
            found,
            rows: None,
        }
    }

    /// Validates a complete file. Small files are left to the parser.
    ///
    /// # Errors
    /// Returns all errors in its rows.
    pub fn whole(file: &Path, text: &str) -> Result<(), PrecheckError> {
        let mut preview = Self::of(file);
        if text.len() > MAX_UNSPLIT_TOML_BYTES {
            preview.pass(text, true)?;
        }
        preview.end()
    }

    /// Feeds the next chunk of text.
    ///
    /// # Errors
    /// Fails if there are so many errors that the rest is not needed, or the text is not a tables document.
    pub fn feed(&mut self, piece: &str) -> Result<(), PrecheckError> {
        self.rest.push_str(piece);
        if self.rest.len() < self.next {
            return Ok(());
        }
        let mut rest = std::mem::take(&mut self.rest);
        let whole_lines = rest.rfind('\n').map_or(0, |end| end + 1);
        let left = self.pass(&rest[..whole_lines], false)?;
        rest.drain(..whole_lines - left);
        // Avoid rescanning an unfinished row too often.
        self.next = rest.len() + left.max(VALIDATION_STEP_BYTES);
        self.rest = rest;
        Ok(())
    }

    /// Validates the remaining text at the end of the file.
    ///
    /// # Errors
    /// Returns all errors in its rows.
    pub fn finish(mut self) -> Result<(), PrecheckError> {
        let rest = std::mem::take(&mut self.rest);
        // A small file is not validated here.
        if self.line > 1 || rest.len() > MAX_UNSPLIT_TOML_BYTES {
            self.pass(&rest, true)?;
        }
        self.end()
    }

    fn end(mut self) -> Result<(), PrecheckError> {
        if self.found.is_empty() { Ok(()) } else { Err(self.wrong(None)) }
    }

    /// Validates all complete rows and returns the number of bytes left. Unless `is_all`, the last row may be
    /// unfinished.
    fn pass(&mut self, mut rest: &str, is_all: bool) -> Result<usize, PrecheckError> {
        while !rest.is_empty() {
            let (known, lines) = self.shapes.known(rest);
            (self.line, rest) = (self.line.saturating_add(lines), &rest[known..]);
            let mut row = TomlChunks::rows(rest, self.line);
            if let Some(Ok(piece)) = row.next() {
                if row.len() == 0 && !is_all {
                    return Ok(rest.len());
                }
                if self.read(Ok(piece)).is_empty() {
                    self.shapes.learn(rest, rest.len() - row.len());
                    rest = self.after(&row);
                    continue;
                }
            }
            // Parse a whole chunk: one error often repeats in other rows, and part of a row may follow the next row.
            let mut some = TomlChunks::from(rest, self.line);
            let Some(piece) = some.next() else { break };
            if piece.is_ok() && some.len() == 0 && !is_all {
                return Ok(rest.len());
            }
            let rows = piece.as_ref().ok().copied();
            let found = self.read(piece);
            if !found.is_empty() && self.found.is_empty() {
                self.rows = rows.map(alone);
            }
            self.found.add(found);
            if rows.is_none() || self.found.is_full() {
                return Err(self.wrong(some.left()));
            }
            rest = self.after(&some);
        }
        Ok(0)
    }

    /// Builds the rejection from the errors found so far. `left` is the first line that was not read.
    fn wrong(&mut self, left: Option<u32>) -> PrecheckError {
        let (rows, above) = self.rows.take().unzip();
        PrecheckError {
            errors: std::mem::take(&mut self.found).into_errors(&self.file, left),
            rows,
            above: above.unwrap_or(0),
        }
    }

    /// The errors in a chunk's rows, independent of the preceding text.
    fn read(&self, piece: Result<TomlChunk<'_>, TomlSplitError>) -> SourceErrors {
        let (mut document, mut found) = (Document::default(), SourceErrors::default());
        document.last = (ParentRow::Named("above".into()), ParentRow::Named("above".into()));
        document.read_piece(&self.file, piece, &mut found);
        found
    }

    /// Advances past the consumed text and returns the rest.
    const fn after<'t>(&mut self, taken: &TomlChunks<'t>) -> &'t str {
        self.line = taken.line();
        taken.rest()
    }
}

/// Turns a chunk into a document of its own, and returns it with its line offset. Rates and routes get a placeholder
/// deck or plan.
fn alone(piece: TomlChunk<'_>) -> (String, u32) {
    let (head, lines) = match piece.within {
        Some("deck") => ("[[deck]]\nname = \"above\"\ncurrency = \"EUR\"\n", 3),
        Some(_) => ("[[plan]]\nname = \"above\"\n", 2),
        None => ("", 0),
    };
    ([head, piece.text].concat(), (piece.line - 1).saturating_sub(lines))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many bytes had been fed when the text was rejected, and the errors.
    fn refused(text: &str) -> Option<(usize, Vec<String>)> {
        let (mut preview, mut come) = (StreamingValidator::of(Path::new("t.toml")), 0);
        let wrong = text.as_bytes().chunks(60_000).find_map(|piece| {
            come += piece.len();
            preview.feed(std::str::from_utf8(piece).expect("letters alone")).err()
        });
        wrong.or_else(|| preview.finish().err()).map(|PrecheckError { errors, rows, above }| {
            let messages: Vec<String> = errors.iter().map(ToString::to_string).collect();
            if let Some(rows) = rows {
                let again = Document::parse(&[("t.toml".into(), rows)]).expect_err("they are the wrong ones");
                let (Error::Written { place, what, .. }, Error::Written { place: here, what: same, .. }) =
                    (&errors[0], &again[0])
                else {
                    panic!("{again:?}");
                };
                assert_eq!((place.line, what), (here.line + above, same));
            }
            (come, messages)
        })
    }

    #[test]
    fn a_large_text_is_refused_as_soon_as_a_row_is_wrong() {
        let user = |at: u32| format!("[[user]]\nname = \"u{at}\"\npassword = \"p\"\n");
        let good: String = (0..100_000).map(user).collect();
        assert!(good.len() > 3 << 20 && refused(&good).is_none());
        let bad = good.replace("password", "pasword");
        let (end, messages) = refused(&bad).expect("every row is wrong");
        assert!(end < 2 << 20, "{end}");
        assert!(messages[0].starts_with("t.toml:2: `user`: the row has neither `password`"), "{}", messages[0]);
        assert_eq!(messages.len(), 101);
        let last = messages.last().expect("the last");
        assert!(last.contains("more errors are above line") && last.contains("was not read"), "{last}");
        let one = format!("{good}[[user]]\nname = \"a b\"\npassword = \"p\"\n{}", good.replace("\"u", "\"v"));
        let (_, messages) =
            refused(&format!("{one}[[user]]\nname = \"c d\"\npassword = \"p\"\n")).expect("two rows are wrong");
        assert!(
            messages[0].starts_with("t.toml:300002: ") && messages[1].starts_with("t.toml:600005: "),
            "{messages:?}"
        );
        assert_eq!(messages.len(), 2, "both in one go");
    }

    #[test]
    fn row_with_a_cached_shape_may_have_nested_tables() {
        let screen = |at: u32| format!("[[screen]]\nname = \"s{at}\"\n\n");
        let goes_on = "[[screen.emergency]]\nnumber = \"112\"\ntrunks = [\"t\"]\n\n";
        let text =
            |at: u32| [screen(at), if at.is_multiple_of(3) { goes_on.to_owned() } else { String::new() }].concat();
        assert_eq!(refused(&(100_000..160_000).map(text).collect::<String>()), None);
    }

    #[test]
    fn an_error_in_the_last_row_is_found_and_so_is_one_of_a_rate() {
        let rate = |at: u32| format!("[[deck.rate]]\nprefix = \"{at}\"\nrate = \"0.01\"\n");
        let rates: String = (100_000..160_000).map(rate).collect();
        let text = format!("[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n{rates}");
        assert!(refused(&text).is_none());
        let lines = text.lines().count();
        for (wrong, expected) in [
            (
                "[[deck.rate]]\nprefix = \"1\"\nrate = 0.01",
                format!("t.toml:{}: `rate` of `rate`: 0.01 is a floating", lines + 3),
            ),
            (
                "[[deck.rate]]\nprefix = \"1\"\nrate = \"1",
                format!("t.toml:{}: the quote of \"1 is not closed", lines + 3),
            ),
            ("[[user]]\nname = \"u\"\n", format!("t.toml:{}: `user`: the row has neither", lines + 2)),
        ] {
            let (_, errors) = refused(&format!("{text}{wrong}")).expect("it is wrong");
            assert!(errors[0].starts_with(&expected), "{errors:?}");
        }
    }

    #[test]
    fn non_table_input_is_rejected_at_once_and_a_long_row_is_buffered() {
        let (end, messages) = refused(&"Code,Rate\n".repeat(400_000)).expect("no tables");
        assert!(end < 2 << 20 && messages[0].starts_with("t.toml:1: Code,Rate is neither"), "{messages:?}");
        let address = |at: u32| format!("\"{}\",\n", std::net::Ipv4Addr::from(0x0a00_0000 + at));
        let addresses: String = (0..150_000).map(address).collect();
        let list = format!("[[trunk]]\nname = \"t\"\ningress = {{ from = [\n{addresses}] }}\n");
        assert!(refused(&list).is_none());
    }
}
