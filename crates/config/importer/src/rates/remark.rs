//! The status of a row, from its remarks and flags and from a word in place of its price.

use super::fields::{PREFIX_CLOSED_FIELD, PREFIX_DELETED_FIELD, PREFIX_OPEN_FIELD, RATE_STATUS_FIELD};
use super::layouts::{ColumnValueRule, KnownLayout};
use super::review::{describes, is_change};
use super::vocabulary::{self, PRICE_CHANGE_REMARKS, PricingAspect, REMARK_FILLER_WORDS};
use crate::cells::{AlreadyReportedError, RecordCells, is_nothing, is_struck};
use crate::file_errors::{FileErrors, excerpt};
use crate::money::{PriceCell, money};
use crate::preview::ImportQuestionAnswer;
use crate::spelling::words;
use crate::values::flag;
use schema::import_options::{EMPTY_CELL_MARKER, ImportOptions, PrefixStatus, quoted};

/// The most unknown remarks reported per column. The others appear once these are resolved.
const MAX_REPORTED_UNKNOWN_REMARKS: usize = 10;

/// The columns that give the status of a row.
#[derive(Debug, Default)]
pub(super) struct StatusColumns {
    columns: Vec<StatusColumn>,
}

#[derive(Debug)]
struct StatusColumn {
    place: usize,
    holds: StatusColumnKind,
    /// The values that a known layout allows.
    rule: Option<&'static ColumnValueRule>,
    /// A cache of the last remark whose meaning did not depend on its row.
    last: Option<(String, PrefixStatus)>,
    reported: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StatusColumnKind {
    Remarks,
    /// The column holds remarks, or the difference from the previous price.
    Changes,
    /// The column holds remarks, or the names of a country's states.
    States,
    /// The column holds yes/no flags, with the status for each value.
    Flags(PrefixStatus, PrefixStatus),
}

impl StatusColumns {
    pub(super) fn of(layout: &crate::columns::ColumnLayout, known: Option<&'static KnownLayout>) -> Self {
        let remarks =
            layout.places(RATE_STATUS_FIELD).map(|place| match &*words(&layout.headers[place]).collect::<String>() {
                "change" => (place, StatusColumnKind::Changes),
                "state" => (place, StatusColumnKind::States),
                _ => (place, StatusColumnKind::Remarks),
            });
        let flags = [
            (PREFIX_CLOSED_FIELD, PrefixStatus::Closed, PrefixStatus::Open),
            (PREFIX_DELETED_FIELD, PrefixStatus::Deleted, PrefixStatus::Open),
            (PREFIX_OPEN_FIELD, PrefixStatus::Open, PrefixStatus::Closed),
        ];
        let flags = flags.into_iter().flat_map(|(field, yes, no)| {
            layout.places(field).map(move |place| (place, StatusColumnKind::Flags(yes, no)))
        });
        let source = |(place, holds): (usize, StatusColumnKind)| {
            let rule = known
                .filter(|_| holds == StatusColumnKind::Remarks)
                .and_then(|known| known.rule(&layout.headers[place]));
            StatusColumn { place, holds, rule, last: None, reported: Vec::new() }
        };
        Self { columns: remarks.chain(flags).map(source).collect() }
    }

    /// The most restrictive status that any cell of a row gives. `name` is its destination; `is_nanp` is whether it is
    /// in North America; `price` is the cell of its rate.
    pub(super) fn status(
        &mut self,
        cells: &RecordCells<'_>,
        (name, is_nanp, price): (&str, bool, &str),
        profile: &ImportOptions,
        errors: &mut FileErrors,
    ) -> Result<PrefixStatus, AlreadyReportedError> {
        let is_priced = price.contains(|sign: char| sign.is_ascii_digit());
        let of_price = if is_priced { None } else { profile.remark(price).or_else(|| known(price)) };
        let (mut status, mut unknown) = (of_price.unwrap_or(PrefixStatus::Open), Vec::new());
        for (at, column) in self.columns.iter_mut().enumerate() {
            let text = cells.record.field(column.place).unwrap_or_default();
            match column
                .read(text, profile)
                .or_else(|| column.is_description(text, name, is_nanp).then_some(PrefixStatus::Open))
            {
                Some(found) => status = status.max(found),
                None => unknown.push(at),
            }
        }
        if status == PrefixStatus::Open && !is_priced && matches!(money(price, None), Ok(PriceCell::None)) {
            return Ok(PrefixStatus::Closed);
        }
        // No other remark can make a call to a blocked prefix cost more.
        if status == PrefixStatus::Closed || unknown.is_empty() {
            return Ok(status);
        }
        unknown.into_iter().for_each(|at| self.columns[at].report(cells, errors));
        Err(AlreadyReportedError)
    }
}

impl StatusColumn {
    fn read(&mut self, text: &str, profile: &ImportOptions) -> Option<PrefixStatus> {
        if let Some((_, status)) = self.last.as_ref().filter(|(last, _)| last == text) {
            return Some(*status);
        }
        let is_blank = text.is_empty() || is_nothing(text);
        let status = profile.remark(text).or_else(|| match (self.holds, flag(text)) {
            _ if self.rule.is_some() => self.rule?.status(text, self.last.as_ref().map(|(last, _)| &**last)),
            (StatusColumnKind::Flags(yes, no), Some(is_set)) => Some(if is_set { yes } else { no }),
            // An empty cell in a column that flags open prefixes is ambiguous.
            (StatusColumnKind::Flags(PrefixStatus::Open, _), None) if is_blank => None,
            _ if is_blank => Some(PrefixStatus::Open),
            (StatusColumnKind::Changes, _) if is_difference(text) => Some(PrefixStatus::Open),
            _ => known(text),
        })?;
        self.last = Some((text.to_owned(), status));
        Some(status)
    }

    fn is_description(&self, text: &str, name: &str, is_nanp: bool) -> bool {
        let is_abbreviation = (2..=3).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_uppercase());
        let is_state = || {
            let is_name = is_nanp && text.len() > 3 && !text.contains(|sign: char| sign.is_ascii_digit());
            (is_abbreviation || is_name) && PricingAspect::of(&words(text).collect::<Vec<_>>()).next().is_none()
        };
        match self.holds {
            _ if self.rule.is_some() => false,
            StatusColumnKind::Flags(..) => false,
            StatusColumnKind::States => is_state() || describes(text, name),
            StatusColumnKind::Remarks | StatusColumnKind::Changes => describes(text, name),
        }
    }

    fn report(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        let (layout, text) = (cells.layout, cells.record.field(self.place).unwrap_or_default());
        if self.reported.len() >= MAX_REPORTED_UNKNOWN_REMARKS || self.reported.iter().any(|known| known == text) {
            return;
        }
        self.reported.push(text.to_owned());
        let (shown, ignore) = (excerpt(text, 120), layout.ignore_option(self.place));
        if let Some(rule) = self.rule {
            let what = format!("{shown:?} cannot be imported: {}", rule.otherwise);
            let hint = format!("correct the file, or accept the difference with {ignore}");
            errors.cell(cells.line(), self.place, &layout.headers[self.place], what, hint);
            return errors.offer([layout.ignore_answer(self.place)]);
        }
        let (what, hint) = if text.is_empty() {
            (
                "the flag is empty".to_owned(),
                format!(
                    "give its meaning with --remark \"{EMPTY_CELL_MARKER}=open\" or \"{EMPTY_CELL_MARKER}=closed\""
                ),
            )
        } else {
            let option = quoted(&format!("{shown}=MEANING"));
            let hint = format!(
                "give its meaning with --remark{option} (open, closed or deleted), or skip the column with {ignore}"
            );
            (format!("the remark {shown:?} is not understood"), hint)
        };
        errors.cell(cells.line(), self.place, &layout.headers[self.place], what, hint);
        let remark = if text.is_empty() { EMPTY_CELL_MARKER } else { text };
        let meanings =
            ["open", "closed", "deleted"].map(|word| ImportQuestionAnswer::new("remark", format!("{remark}={word}")));
        errors.offer(meanings.into_iter().chain([layout.ignore_answer(self.place)]));
    }
}

/// Whether text is a price difference, such as `-0.0020` or `+5 %`.
fn is_difference(text: &str) -> bool {
    let number = text.trim_matches(|sign: char| "+-−%$€£() ".contains(sign));
    !number.is_empty() && number.replacen(',', ".", 1).parse::<f64>().is_ok()
}

/// The meaning of a remark, if every word of it is understood.
pub(super) fn known(text: &str) -> Option<PrefixStatus> {
    if is_struck(text) {
        return None;
    }
    let mut words: Vec<String> = words(text).collect();
    if words.is_empty() {
        return text.chars().all(|sign| "=+↑↓▲▼".contains(sign)).then_some(PrefixStatus::Open);
    }
    if is_change(&words) {
        return Some(PrefixStatus::Open);
    }
    if words.len() > 3 && words[words.len() - 3..] == ["until", "further", "notice"] {
        words.truncate(words.len() - 3);
    }
    let meaning = |word: &String| match () {
        () if vocabulary::CLOSED_REMARKS.has(word) => Some(PrefixStatus::Closed),
        () if vocabulary::DELETED_REMARKS.has(word) => Some(PrefixStatus::Deleted),
        () => {
            (vocabulary::NON_BLOCKING_REMARKS.has(word) || PRICE_CHANGE_REMARKS.has(word)).then_some(PrefixStatus::Open)
        }
    };
    let meanings: Vec<PrefixStatus> =
        words.iter().filter(|word| !REMARK_FILLER_WORDS.has(word)).map(meaning).collect::<Option<_>>()?;
    let gravest = meanings.iter().copied().max()?;
    // `Block removed` and `new block` contradict themselves or mean something else.
    meanings.iter().all(|meaning| *meaning == gravest).then_some(gravest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remark_counts_only_if_every_word_is_understood() {
        for (text, expected) in [
            ("new price", Some(PrefixStatus::Open)),
            ("No Change", Some(PrefixStatus::Open)),
            ("Active", Some(PrefixStatus::Open)),
            ("Code closed", Some(PrefixStatus::Closed)),
            ("BLOCKED until further notice", Some(PrefixStatus::Closed)),
            ("Delete", Some(PrefixStatus::Deleted)),
            ("Destination removed", Some(PrefixStatus::Deleted)),
            ("Block removed", None),
            ("Setup fee removed", None),
            ("no longer blocked", None),
            ("not active", None),
            ("deleted 01/02/2027", None),
            ("D", None),
            ("*", None),
        ] {
            assert_eq!(known(text), expected, "{text}");
        }
    }
}
