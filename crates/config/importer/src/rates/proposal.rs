//! Proposes the likely meaning of unknown columns and notes, for the operator to accept.
//!
//! A proposal is never applied unasked. Even so, none chooses between amounts, gives them a unit or skips a column of
//! them, because sample rows would look plausible either way.

use super::figures::COMMON_INCREMENT_SECONDS;
use super::remark::known;
use super::review::is_deletion_mark;
use super::vocabulary::{
    BOILERPLATE_WORDS, IDENTIFIER_HEADERS, OLD_PRICE_WORDS, PRICE_HEADERS, PricingAspect, START_DATE_WORDS,
    STRONG_PRICING_WORDS, UNSUPPORTED_UNITS, WordList,
};
use crate::cells::is_nothing;
use crate::currency;
use crate::dates::DateParser;
use crate::money::{PriceCell, is_zero, money};
use crate::phrase::header_words;
use crate::prefix_cell::codes;
use crate::preview::{FilePreview, ImportQuestionAnswer, PreviewQuestion};
use crate::spelling::words;
use crate::survey::ColumnSurvey;
use crate::values::flag;
use crate::values::steps;
use jiff::tz::TimeZone;
use schema::country::code_of;
use schema::error::Error;
use schema::import_options::PrefixStatus;

static PREFIX_HEADERS: WordList = WordList::new("prefi* code* digit* dial* numer* number* pattern e164 destination");
static NON_RATE_HEADERS: WordList = WordList::new("sms mms message month* asr acd tax vat minimum");
static BLOCKED_FLAG_HEADERS: WordList =
    WordList::new("block* restrict* clos* suspend* banned forbidden blacklist* inactive gesperrt");
static ACTION_HEADERS: WordList =
    WordList::new("action* aktion operation op status change* indicator flag mark command");
static ALLOWED_FLAG_HEADERS: WordList = WordList::new("routable allow* available enable* supported aktiv");
static INITIAL_INCREMENT_HEADERS: WordList = WordList::new("min minim* init* first mcd");
static INCREMENT_HEADERS: WordList = WordList::new("inc incr* int next sub* step* round* resolution");
static AMOUNT_HEADERS: WordList =
    WordList::new("fee charge cost price amount surcharge peak offpeak weekend digits length");
/// Headers of what the sender's own switch needs for routing and bookkeeping.
static SENDER_INTERNAL_HEADERS: WordList =
    WordList::new("id priority precedence weight quality reliability strip prepend created updated modified");
/// Words in conditions on the traffic as a whole, which no rate can express.
static TRAFFIC_CONDITION_WORDS: WordList = WordList::new("acd asr aloc penalt* completed incomplete");

/// The E.164 codes of global services and networks, which most A-Z sheets list beside the countries.
const NON_GEOGRAPHIC_CODES: [&str; 9] = ["800", "808", "870", "878", "881", "882", "883", "888", "979"];
/// The field of a column that is not imported, but is checked again in every sheet.
const UNUSED_FIELD_NAME: &str = "unused";

/// What to do with a column.
enum ColumnMeaning {
    Field(&'static str),
    Skip,
}

/// A column of the file.
struct CandidateColumn<'s> {
    /// How options refer to it.
    key: String,
    /// The words of its header; empty if it has none.
    words: Vec<String>,
    field: Option<&'static str>,
    values: Vec<&'s str>,
}

impl CandidateColumn<'_> {
    fn all(&self, holds: impl Fn(&str) -> bool) -> bool {
        !self.values.is_empty() && self.values.iter().all(|text| holds(text))
    }

    fn says(&self, list: &WordList) -> bool {
        list.has_any(&self.words)
    }

    fn concern(&self) -> Option<PricingAspect> {
        PricingAspect::of(&self.words).next()
    }

    /// Whether the column may delete or block a rate, in this sheet or a later one.
    fn may_withdraw(&self) -> bool {
        let is_mark = |text: &&str| {
            let is_letter = text.len() == 1 && text.starts_with(char::is_alphabetic) && flag(text).is_none();
            is_letter || is_deletion_mark(text) || known(text).is_some_and(|status| status != PrefixStatus::Open)
        };
        self.says(&ACTION_HEADERS)
            || self.says(&BLOCKED_FLAG_HEADERS)
            || self.says(&ALLOWED_FLAG_HEADERS)
            || self.concern() == Some(PricingAspect::Blocking)
            || self.values.iter().any(is_mark)
    }

    fn has_prefixes(&self) -> bool {
        let is_assigned = |code: &schema::Prefix| {
            code_of(*code).is_some() || NON_GEOGRAPHIC_CODES.contains(&code.first(3).to_string().as_str())
        };
        let is_international =
            |text: &str| !text.contains('.') && codes(text, "").is_ok_and(|codes| codes.iter().all(is_assigned));
        let may_be_npanxx = |text: &str| {
            matches!(
                text.as_bytes(),
                [b'2'..=b'9', _, _, b'2'..=b'9', _, _] | [b'2'..=b'9', _, _, b'2'..=b'9', _, _, _]
            )
        };
        matches!(self.field, None | Some("destination"))
            && self.all(is_international)
            && !self.all(may_be_npanxx)
            // `60/1` also reads as a list of two country codes.
            && !self.all(is_increment)
            && self.concern().is_none()
            && (self.says(&PREFIX_HEADERS) || !self.has_seconds() && !self.says(&IDENTIFIER_HEADERS))
    }

    fn has_amounts(&self) -> bool {
        let is_amount = |text: &&str| {
            text.contains(['.', ','])
                && matches!(money(text, None), Ok(PriceCell::Amount(amount, _)) if !amount.is_zero())
        };
        self.field.is_none() && self.values.iter().any(is_amount)
    }

    fn has_seconds(&self) -> bool {
        self.all(|text| text.parse().is_ok_and(|seconds| COMMON_INCREMENT_SECONDS.contains(&seconds)))
            && !self.all(is_zero)
    }

    fn has_dates(&self) -> bool {
        self.all(|text| {
            let mut dates = DateParser::default();
            dates.zone = Some(TimeZone::UTC);
            text.parse::<u64>().is_err() && dates.read(0, text).is_ok()
        })
    }

    /// Whether neither the header nor a cell is a figure or a pricing term.
    fn has_names(&self) -> bool {
        let is_name = |text: &str| {
            let words: Vec<String> = words(text).collect();
            let is_term = STRONG_PRICING_WORDS.has_any(&words)
                || words.len() < 3 && (PRICE_HEADERS.has_any(&words) || PricingAspect::of(&words).next().is_some());
            text.starts_with(char::is_alphabetic)
                && (flag(text).is_none() || text == "NO")
                && !is_term
                && known(text).is_none()
        };
        self.field.is_none()
            && self.concern().is_none()
            && self.all(is_name)
            && !self.has_amounts()
            && !self.has_dates()
    }
}

struct CandidateColumns<'s>(Vec<CandidateColumn<'s>>);

/// Marks or adds the likely answer to each question about a missing or unknown column.
pub(super) fn propose(preview: &mut FilePreview, survey: &ColumnSurvey) {
    // Until the layout is settled, it is unknown which stored options apply.
    if preview.questions.iter().flat_map(|question| &question.answers).any(|answer| answer.option == "layout") {
        return;
    }
    let mut table = CandidateColumns::of(&preview.columns, survey);
    for question in &mut preview.questions {
        let Some((place, meaning)) = table.answer(question) else { continue };
        let column = &mut table.0[place];
        let answer = match meaning {
            ColumnMeaning::Field(field) => {
                column.field = Some(field);
                ImportQuestionAnswer::new("column", format!("{}={field}", column.key))
            }
            ColumnMeaning::Skip => ImportQuestionAnswer::new("ignore_column", column.key.clone()),
        };
        match question.answers.iter_mut().find(|known| **known == answer) {
            Some(known) => known.is_proposed = true,
            None => question.answers.insert(0, answer.proposed()),
        }
    }
}

impl<'s> CandidateColumns<'s> {
    fn of(columns: &[(String, Option<&'static str>)], survey: &'s ColumnSurvey) -> Self {
        let candidate = |(place, (header, field)): (usize, &(String, Option<&'static str>))| {
            let number = (place + 1).to_string();
            let is_unique = columns.iter().filter(|(other, _)| other.eq_ignore_ascii_case(header)).count() == 1;
            CandidateColumn {
                words: if *header == number { Vec::new() } else { header_words(header) },
                key: if is_unique && header.len() <= 64 { header.clone() } else { number },
                field: *field,
                values: survey.values(place).iter().map(String::as_str).filter(|text| !is_nothing(text)).collect(),
            }
        };
        Self(columns.iter().enumerate().map(candidate).collect())
    }

    fn has(&self, field: &str) -> bool {
        self.0.iter().any(|column| column.field == Some(field))
    }

    fn places(&self, holds: impl Fn(&CandidateColumn<'s>) -> bool) -> Vec<usize> {
        (0..self.0.len()).filter(|place| holds(&self.0[*place])).collect()
    }

    fn only(&self, holds: impl Fn(&CandidateColumn<'s>) -> bool) -> Option<usize> {
        if let [place] = self.places(holds)[..] { Some(place) } else { None }
    }

    fn answer(&self, question: &PreviewQuestion) -> Option<(usize, ColumnMeaning)> {
        if !question.answers.iter().any(|answer| answer.option == "column") {
            return None;
        }
        if let Error::Cell { column, .. } = question.error {
            let place = column as usize - 1;
            // A question with a choice of columns to skip is asked before the rows have been read.
            let skips = question.answers.iter().filter(|answer| answer.option == "ignore_column").count();
            self.0.get(place).filter(|column| column.field.is_none() && skips == 1)?;
            return Some((place, self.meaning(place)?));
        }
        if !self.has("prefix") {
            let named = || self.only(|column| column.has_prefixes() && column.says(&PREFIX_HEADERS));
            return Some((self.only(CandidateColumn::has_prefixes).or_else(named)?, ColumnMeaning::Field("prefix")));
        }
        let place =
            self.only(|column| column.has_amounts() && !column.says(&OLD_PRICE_WORDS)).filter(|_| !self.has("rate"))?;
        let column = &self.0[place];
        let is_plain = column.concern().is_none() || column.words == ["charge"];
        (is_plain && !column.says(&NON_RATE_HEADERS) && !column.says(&UNSUPPORTED_UNITS))
            .then_some((place, ColumnMeaning::Field("rate")))
    }

    /// The meaning of a column besides the prefix and the rate.
    fn meaning(&self, place: usize) -> Option<ColumnMeaning> {
        let column = &self.0[place];
        if column.has_amounts() {
            return None;
        }
        if column.says(&SENDER_INTERNAL_HEADERS)
            && !column.says(&AMOUNT_HEADERS)
            && column.concern().is_none()
            && !column.may_withdraw()
        {
            return Some(ColumnMeaning::Skip);
        }
        let is_flag = column.words.len() == 1 && column.all(|text| flag(text).is_some());
        let field = if is_flag && column.says(&BLOCKED_FLAG_HEADERS) {
            "closed"
        } else if is_flag && column.says(&ALLOWED_FLAG_HEADERS) {
            "open"
        } else if column.values.iter().all(|text| is_zero(text) || flag(text) == Some(false)) {
            UNUSED_FIELD_NAME
        } else if column.all(is_increment) && !self.has("initial") {
            "increment"
        } else if column.has_seconds() && !column.says(&AMOUNT_HEADERS) {
            self.increment(place)?
        } else if column.has_dates() {
            self.date(place)?
        } else {
            self.text(place)?
        };
        if matches!(field, UNUSED_FIELD_NAME | "destination") && column.may_withdraw() {
            // As a status, each unknown value is asked about.
            return Some(ColumnMeaning::Field("status"));
        }
        (matches!(field, UNUSED_FIELD_NAME | "status") || !self.has(field)).then_some(ColumnMeaning::Field(field))
    }

    /// The field of a column of text. Of several columns of names, the most detailed one is the destination.
    fn text(&self, place: usize) -> Option<&'static str> {
        let column = &self.0[place];
        if column.all(|text| currency::named(text).is_some()) {
            return Some("currency");
        }
        if column.concern().is_none() && column.all(|text| known(text).is_some()) {
            return Some("status");
        }
        let length = |place: &usize| self.0[*place].values.iter().map(|text| text.len()).sum::<usize>();
        let is_longest = self.places(CandidateColumn::has_names).into_iter().max_by_key(length) == Some(place);
        column.has_names().then_some(if is_longest && !self.has("destination") {
            "destination"
        } else {
            UNUSED_FIELD_NAME
        })
    }

    /// The increment in a column of seconds.
    fn increment(&self, place: usize) -> Option<&'static str> {
        let column = &self.0[place];
        let longest = |place: usize| self.0[place].values.iter().filter_map(|text| text.parse::<u32>().ok()).max();
        let is_initial = match self.places(|other| other.words.is_empty() && other.has_seconds())[..] {
            _ if column.says(&INITIAL_INCREMENT_HEADERS) || column.words == ["duration"] && self.has("increment") => {
                true
            }
            _ if column.says(&INCREMENT_HEADERS) => false,
            [only] if only == place => false,
            [first, next] if column.words.is_empty() && next == first + 1 && longest(first) >= longest(next) => {
                place == first
            }
            _ => return None,
        };
        match (is_initial, self.has("initial")) {
            (true, _) => Some("initial"),
            (false, true) => Some("next"),
            (false, false) => Some("increment"),
        }
    }

    fn date(&self, place: usize) -> Option<&'static str> {
        let column = &self.0[place];
        if column.concern() == Some(PricingAspect::EndDate) {
            return Some("to");
        }
        let is_bare = column.words.iter().all(|word| word == "date") && self.only(CandidateColumn::has_dates).is_some();
        (is_bare || column.says(&START_DATE_WORDS)).then_some("from")
    }
}

fn is_increment(text: &str) -> bool {
    text.contains(['/', '+'])
        && steps(text).is_ok_and(|(initial, next)| {
            COMMON_INCREMENT_SECONDS.contains(&initial) && COMMON_INCREMENT_SECONDS.contains(&next)
        })
}

/// The increment in a note that states nothing else, such as `Billing is 30/6`.
pub(super) fn stated_increment(note: &str) -> Option<&str> {
    let increment = note.split([' ', ':', '.']).find(|token| is_increment(token))?;
    let is_plain = |word: String| {
        BOILERPLATE_WORDS.has(&word)
            || matches!(&*word, "calls" | "billed")
            || PricingAspect::of(&[word]).next() == Some(PricingAspect::Increment)
    };
    words(&note.replacen(increment, "", 1)).all(is_plain).then_some(increment)
}

/// Whether a note seems not to change what the rows mean.
pub(super) fn is_skippable(note: &str, concern: PricingAspect) -> bool {
    let words: Vec<String> = words(note).collect();
    let is_aside = !PRICE_HEADERS.has_any(&words) && !note.contains(|sign: char| sign.is_ascii_digit());
    concern == PricingAspect::Unknown && is_aside
        || matches!(concern, PricingAspect::Price | PricingAspect::Increment) && TRAFFIC_CONDITION_WORDS.has_any(&words)
}
