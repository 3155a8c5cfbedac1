//! The status of a row, from its remarks and flags and from a word in place of its price.

use super::layouts::{ColumnRule, KnownLayout};
use super::review::{describes, is_change};
use super::spellings::{CLOSED, DELETED, OPEN, STATUS};
use super::vocabulary::{self, CHANGES, Concern, FILLER};
use crate::cells::{AlreadyReported, Cells, is_nothing, is_struck};
use crate::file_errors::{FileErrors, excerpt};
use crate::money::{Money, money};
use crate::preview::Answer;
use crate::spelling::words;
use crate::values::flag;
use schema::import_options::{EMPTY, Profile, Status, quoted};

/// The most unknown remarks reported per column. The others appear once these are resolved.
const MAX_REPORTED: usize = 10;

/// The columns that give the status of a row.
#[derive(Debug, Default)]
pub(super) struct Remarks {
    columns: Vec<Source>,
}

#[derive(Debug)]
struct Source {
    place: usize,
    holds: Holds,
    /// The values that a known layout allows.
    rule: Option<&'static ColumnRule>,
    /// A cache of the last remark whose meaning did not depend on its row.
    last: Option<(String, Status)>,
    reported: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Holds {
    Remarks,
    /// The column holds remarks, or the difference from the previous price.
    Changes,
    /// The column holds remarks, or the names of a country's states.
    States,
    /// The column holds yes/no flags, with the status for each value.
    Flags(Status, Status),
}

impl Remarks {
    pub(super) fn of(layout: &crate::columns::Layout, known: Option<&'static KnownLayout>) -> Self {
        let remarks = layout.places(STATUS).map(|place| match &*words(&layout.headers[place]).collect::<String>() {
            "change" => (place, Holds::Changes),
            "state" => (place, Holds::States),
            _ => (place, Holds::Remarks),
        });
        let flags = [
            (CLOSED, Status::Closed, Status::Open),
            (DELETED, Status::Deleted, Status::Open),
            (OPEN, Status::Open, Status::Closed),
        ];
        let flags = flags
            .into_iter()
            .flat_map(|(field, yes, no)| layout.places(field).map(move |place| (place, Holds::Flags(yes, no))));
        let source = |(place, holds): (usize, Holds)| {
            let rule = known.filter(|_| holds == Holds::Remarks).and_then(|known| known.rule(&layout.headers[place]));
            Source { place, holds, rule, last: None, reported: Vec::new() }
        };
        Self { columns: remarks.chain(flags).map(source).collect() }
    }

    /// The most restrictive status that any cell of a row gives. `name` is its destination; `is_nanp` is whether it is
    /// in North America; `price` is the cell of its rate.
    pub(super) fn status(
        &mut self,
        cells: &Cells<'_>,
        (name, is_nanp, price): (&str, bool, &str),
        profile: &Profile,
        errors: &mut FileErrors,
    ) -> Result<Status, AlreadyReported> {
        let is_priced = price.contains(|sign: char| sign.is_ascii_digit());
        let of_price = if is_priced { None } else { profile.remark(price).or_else(|| known(price)) };
        let (mut status, mut unknown) = (of_price.unwrap_or(Status::Open), Vec::new());
        for (at, column) in self.columns.iter_mut().enumerate() {
            let text = cells.record.field(column.place).unwrap_or_default();
            match column
                .read(text, profile)
                .or_else(|| column.is_description(text, name, is_nanp).then_some(Status::Open))
            {
                Some(found) => status = status.max(found),
                None => unknown.push(at),
            }
        }
        if status == Status::Open && !is_priced && matches!(money(price, None), Ok(Money::None)) {
            return Ok(Status::Closed);
        }
        // No other remark can make a call to a blocked prefix cost more.
        if status == Status::Closed || unknown.is_empty() {
            return Ok(status);
        }
        unknown.into_iter().for_each(|at| self.columns[at].report(cells, errors));
        Err(AlreadyReported)
    }
}

impl Source {
    fn read(&mut self, text: &str, profile: &Profile) -> Option<Status> {
        if let Some((_, status)) = self.last.as_ref().filter(|(last, _)| last == text) {
            return Some(*status);
        }
        let is_blank = text.is_empty() || is_nothing(text);
        let status = profile.remark(text).or_else(|| match (self.holds, flag(text)) {
            _ if self.rule.is_some() => self.rule?.status(text, self.last.as_ref().map(|(last, _)| &**last)),
            (Holds::Flags(yes, no), Some(is_set)) => Some(if is_set { yes } else { no }),
            // An empty cell in a column that flags open prefixes is ambiguous.
            (Holds::Flags(Status::Open, _), None) if is_blank => None,
            _ if is_blank => Some(Status::Open),
            (Holds::Changes, _) if is_difference(text) => Some(Status::Open),
            _ => known(text),
        })?;
        self.last = Some((text.to_owned(), status));
        Some(status)
    }

    fn is_description(&self, text: &str, name: &str, is_nanp: bool) -> bool {
        let is_abbreviation = (2..=3).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_uppercase());
        let is_state = || {
            let is_name = is_nanp && text.len() > 3 && !text.contains(|sign: char| sign.is_ascii_digit());
            (is_abbreviation || is_name) && Concern::of(&words(text).collect::<Vec<_>>()).next().is_none()
        };
        match self.holds {
            _ if self.rule.is_some() => false,
            Holds::Flags(..) => false,
            Holds::States => is_state() || describes(text, name),
            Holds::Remarks | Holds::Changes => describes(text, name),
        }
    }

    fn report(&mut self, cells: &Cells<'_>, errors: &mut FileErrors) {
        let (layout, text) = (cells.layout, cells.record.field(self.place).unwrap_or_default());
        if self.reported.len() >= MAX_REPORTED || self.reported.iter().any(|known| known == text) {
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
                format!("give its meaning with --remark \"{EMPTY}=open\" or \"{EMPTY}=closed\""),
            )
        } else {
            let option = quoted(&format!("{shown}=MEANING"));
            let hint = format!(
                "give its meaning with --remark{option} (open, closed or deleted), or skip the column with {ignore}"
            );
            (format!("the remark {shown:?} is not understood"), hint)
        };
        errors.cell(cells.line(), self.place, &layout.headers[self.place], what, hint);
        let remark = if text.is_empty() { EMPTY } else { text };
        let meanings = ["open", "closed", "deleted"].map(|word| Answer::new("remark", format!("{remark}={word}")));
        errors.offer(meanings.into_iter().chain([layout.ignore_answer(self.place)]));
    }
}

/// Whether text is a price difference, such as `-0.0020` or `+5 %`.
fn is_difference(text: &str) -> bool {
    let number = text.trim_matches(|sign: char| "+-−%$€£() ".contains(sign));
    !number.is_empty() && number.replacen(',', ".", 1).parse::<f64>().is_ok()
}

/// The meaning of a remark, if every word of it is understood.
pub(super) fn known(text: &str) -> Option<Status> {
    if is_struck(text) {
        return None;
    }
    let mut words: Vec<String> = words(text).collect();
    if words.is_empty() {
        return text.chars().all(|sign| "=+↑↓▲▼".contains(sign)).then_some(Status::Open);
    }
    if is_change(&words) {
        return Some(Status::Open);
    }
    if words.len() > 3 && words[words.len() - 3..] == ["until", "further", "notice"] {
        words.truncate(words.len() - 3);
    }
    let meaning = |word: &String| match () {
        () if vocabulary::CLOSED.has(word) => Some(Status::Closed),
        () if vocabulary::DELETED.has(word) => Some(Status::Deleted),
        () => (vocabulary::OPEN.has(word) || CHANGES.has(word)).then_some(Status::Open),
    };
    let meanings: Vec<Status> = words.iter().filter(|word| !FILLER.has(word)).map(meaning).collect::<Option<_>>()?;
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
            ("new price", Some(Status::Open)),
            ("No Change", Some(Status::Open)),
            ("Active", Some(Status::Open)),
            ("Code closed", Some(Status::Closed)),
            ("BLOCKED until further notice", Some(Status::Closed)),
            ("Delete", Some(Status::Deleted)),
            ("Destination removed", Some(Status::Deleted)),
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
