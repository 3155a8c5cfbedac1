//! Reviews the text around the rows of a rate sheet: titles, headings, footnotes, other sheets and cell comments.
//!
//! Names and titles are accepted. A number, a pricing term, or any sentence or `label: value` line that is not plain
//! boilerplate stops the import until the operator supplies the matching option or ignores the note.

use super::figures::{TextFigures, is_month};
use super::proposal::{is_skippable, stated_increment};
use super::vocabulary::{
    BOILERPLATE_WORDS, COLOUR_LEGEND_WORDS, LOCAL_CURRENCY_WORDS, PRICE_CHANGE_REMARKS, PricingAspect, SENTENCE_WORDS,
    START_DATE_WORDS,
};
use crate::DateOrder;
use crate::currency;
use crate::file_errors::{FileErrors, excerpt};
use crate::preview::ImportQuestionAnswer;
use crate::sheet::SheetNote;
use crate::spelling::{plain, words};
use primitives::clock::{DAY_MS, Wall};
use schema::error::SourceLine;
use schema::import_options::{ImportOptions, normalized, quoted};

/// The most notes reported at a time. The others appear once these are resolved.
const MAX_REPORTED_SHEET_NOTES: usize = 10;

/// The most notes kept for checking at the end of the file.
const MAX_DEFERRED_SHEET_NOTES: usize = 1_000;

/// A line with more words than this is a sentence.
const MAX_TITLE_WORDS: usize = 8;

/// A note that may affect pricing.
#[derive(Debug)]
pub(super) struct PricingNote {
    pub(super) place: SourceLine,
    text: String,
    /// The command-line option that makes the import ignore this note.
    pub(super) ignore: String,
    /// The same as answers.
    pub(super) answers: Vec<ImportQuestionAnswer>,
    /// The text before the first digit, by which the note can be found in later files.
    label: String,
}

/// The effective dates given by the options and by the rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct EffectiveDates {
    pub(super) now: Wall,
    /// The value of `--from`.
    pub(super) from: Option<Wall>,
    pub(super) are_all_rows_dated: bool,
}

/// The state of the review of a rate sheet's notes: its titles, footnotes and other text outside the rows.
#[derive(Debug, Default)]
pub(super) struct SheetNoteReview {
    reported: usize,
    /// Notes that concern only the effective date, which the rows may also specify. Each has its dates, and whether it
    /// mentions a start.
    dated: Vec<(PricingNote, bool, TextFigures)>,
    /// The first note for each currency that is named.
    pub(super) currencies: Vec<(&'static str, PricingNote)>,
}

impl SheetNoteReview {
    pub(super) fn review(&mut self, note: &SheetNote<'_>, profile: &ImportOptions, errors: &mut FileErrors) {
        if self.reported >= MAX_REPORTED_SHEET_NOTES || profile.ignores(note.text, note.sheet) {
            return;
        }
        let text = without_noise(note.text);
        if is_company(&text) {
            return;
        }
        let words: Vec<String> = words(&text).collect();
        let (figures, currencies) = (TextFigures::of_note(&text, &words), currency::mentioned(&text));
        let has = |word: &str| words.iter().any(|known| known == word);
        let is_answered = |concern: &PricingAspect| match concern {
            PricingAspect::StartDate => true,
            PricingAspect::TimeZone => profile.timezone.is_some(),
            // The word is only the label of a recognised currency.
            PricingAspect::Currency => {
                !currencies.is_empty() && !["cent", "cents", "ct", "pence", "exchange"].into_iter().any(has)
            }
            PricingAspect::Blocking | PricingAspect::Origin | PricingAspect::Increment => false,
            PricingAspect::Price | PricingAspect::EndDate | PricingAspect::Unknown => false,
        };
        let concern = PricingAspect::of(&words)
            .chain(figures.concerns())
            .chain(phrases(&text, &words))
            .find(|one| !is_answered(one));
        let is_explained = !currencies.is_empty() || !figures.dates.is_empty() || START_DATE_WORDS.has_any(&words);
        let is_label = (note.is_pair || text.trim_end_matches(':').contains(':')) && !is_explained;
        let is_unknown = || is_label && !BOILERPLATE_WORDS.has_any(&words) || is_unknown_sentence(&text, &words);
        if let Some(concern) = concern.or_else(|| is_unknown().then_some(PricingAspect::Unknown)) {
            return self.report(&PricingNote::of(note), concern, None, errors);
        }
        for currency in currencies {
            if !self.currencies.iter().any(|(known, _)| *known == currency) {
                self.currencies.push((currency, PricingNote::of(note)));
            }
        }
        let is_immediate = figures.dates.is_empty() && (has("immediately") || has("immediate"));
        let names_start = START_DATE_WORDS.has_any(&words) && !is_immediate || has("from") && !figures.dates.is_empty();
        if names_start || !figures.dates.is_empty() {
            if self.dated.len() == MAX_DEFERRED_SHEET_NOTES {
                return self.report(&PricingNote::of(note), PricingAspect::Unknown, None, errors);
            }
            self.dated.push((PricingNote::of(note), names_start, figures));
        }
    }

    /// Reports dates in the sheet's notes that match neither the rows' effective dates nor `--from`.
    pub(super) fn finish(&mut self, dating: EffectiveDates, errors: &mut FileErrors) {
        let is_past = |date: &[Wall; 2]| date.iter().all(|at| *at <= dating.now);
        // A day's tolerance allows for a time of day and a time zone.
        let is_from =
            |date: &[Wall; 2]| dating.from.is_some_and(|from| date.iter().any(|at| at.0.abs_diff(from.0) < DAY_MS));
        for (doubt, names_start, TextFigures { dates, .. }) in std::mem::take(&mut self.dated) {
            let is_issue_date = !names_start && dates.iter().all(|date| date.as_ref().is_some_and(is_past));
            let is_given = dating.from.is_some() && dates.iter().flatten().all(|date| is_past(date) || is_from(date));
            // Two future dates are a period of validity, or apply to different rows.
            let is_single = dates.iter().flatten().filter(|date| !is_past(date)).count() <= 1;
            if !(is_issue_date || is_given || dating.are_all_rows_dated && is_single) {
                let date = dates.iter().flatten().next_back().filter(|[first, second]| first == second);
                self.report(&doubt, PricingAspect::StartDate, date.map(|[date, _]| *date), errors);
            }
        }
    }

    fn report(&mut self, doubt: &PricingNote, concern: PricingAspect, date: Option<Wall>, errors: &mut FileErrors) {
        self.reported += 1;
        if self.reported > MAX_REPORTED_SHEET_NOTES {
            return;
        }
        let ignore = &doubt.ignore;
        let label = Some(&*doubt.label).filter(|label| label.len() > 2 && concern == PricingAspect::StartDate);
        let mut answers = Vec::from_iter(label.map(|label| ImportQuestionAnswer::new("from_note", label)));
        if concern == PricingAspect::StartDate {
            answers.extend(date.map(|date| ImportQuestionAnswer::new("from", schema::time::show_short(date))));
            if let Some(first) = answers.first_mut() {
                first.is_proposed = date.is_some() && START_DATE_WORDS.has_any(&words(&doubt.text).collect::<Vec<_>>());
            }
            answers.push(ImportQuestionAnswer::input("from", "", "DATE"));
        }
        if concern == PricingAspect::TimeZone {
            answers.push(ImportQuestionAnswer::input("timezone", "", "ZONE"));
        }
        let increment = stated_increment(&doubt.text).filter(|_| concern == PricingAspect::Increment);
        answers.extend(increment.map(|both| ImportQuestionAnswer::new("increment", both).proposed()));
        if concern == PricingAspect::Increment {
            answers.push(ImportQuestionAnswer::input("increment", "", "INITIAL/NEXT"));
            answers.push(ImportQuestionAnswer::input("prefix_increment", "", "PREFIX=INITIAL/NEXT"));
        }
        let hint = match concern {
            PricingAspect::StartDate => {
                let date = date.map_or_else(|| "DATE".to_owned(), schema::time::show_short);
                let label = label.map(|label| format!(", read it from such a note with --from-note{}", quoted(label)));
                let label = label.unwrap_or_default();
                format!("give the effective date with --from {date}{label}, or skip the note with {ignore}")
            }
            PricingAspect::TimeZone => {
                format!("give the time zone with --timezone ZONE, or skip the note with {ignore}")
            }
            PricingAspect::Increment => {
                format!(
                    "correct the rows that have an increment, give that of others with --increment or --prefix-increment, then skip the note with {ignore}"
                )
            }
            PricingAspect::Blocking
            | PricingAspect::Origin
            | PricingAspect::Currency
            | PricingAspect::Price
            | PricingAspect::EndDate
            | PricingAspect::Unknown => {
                format!("make sure that the rows reflect it, then skip the note with {ignore}")
            }
        };
        errors.at(doubt.place.clone(), format!("the note {:?} may affect {}", doubt.text, concern.subject()), hint);
        let skip = answers.len();
        errors.offer(answers.into_iter().chain(doubt.answers.iter().cloned()));
        if increment.is_some() || is_skippable(&doubt.text, concern) {
            errors.propose(skip);
        }
    }
}

impl PricingNote {
    fn of(note: &SheetNote<'_>) -> Self {
        let start: String = note.text.chars().take_while(|sign| !sign.is_control()).take(40).collect();
        let mut ignore = format!("--ignore-note{}", quoted(&start));
        let mut answers = vec![ImportQuestionAnswer::new("ignore_note", start.clone())];
        if let Some(sheet) = note.sheet.filter(|sheet| *sheet != note.text) {
            ignore += &format!(" (or all of them with --ignore-note{})", quoted(sheet));
            answers.push(ImportQuestionAnswer::new("ignore_note", sheet));
        }
        let is_label = |token: &&str| !token.contains(|sign: char| sign.is_ascii_digit()) && !is_month(&plain(token));
        let label = start.split_whitespace().take_while(is_label).collect::<Vec<_>>().join(" ");
        let label = label.trim_end_matches([':', ',']).to_owned();
        Self { place: note.place.clone(), text: excerpt(note.text, 160), ignore, answers, label }
    }
}

/// Reads the effective date from the note that `--from-note` names; `None` for other notes.
pub(super) fn effective_date(note: &SheetNote<'_>, profile: &ImportOptions, errors: &mut FileErrors) -> Option<Wall> {
    let text = normalized(note.text);
    let (_, rest) = text.split_once(profile.from_note.as_deref()?)?;
    let dates = TextFigures::of_note(rest, &words(rest).collect::<Vec<_>>()).dates;
    let is_time = |token: &str| {
        let is_set = |digits: &str| digits.bytes().any(|byte| matches!(byte, b'1'..=b'9'));
        let token = token.rsplit_once('t').map_or(token, |(_, time)| time);
        token.starts_with(|sign: char| sign.is_ascii_digit()) && token.contains(':') && is_set(token)
    };
    // `TextFigures` reads a bare month or year as its first day.
    let has_day = rest.split(|sign: char| !sign.is_ascii_digit()).any(|run| matches!(run.len(), 1 | 2 | 8));
    let is_plain = has_day && !rest.split(' ').any(is_time);
    let (hint, answers) = match (&dates[..], profile.dates) {
        ([], _) => return None,
        ([Some([first, second])], order) if is_plain && (first == second || order.is_some()) => {
            return profile.start_of(if order == Some(DateOrder::MonthFirst) { *second } else { *first });
        }
        ([Some(_)], _) if is_plain => (
            "choose with --dates day-first or --dates month-first",
            ImportQuestionAnswer::each("dates", &["day-first", "month-first"]),
        ),
        _ => ("give it with --from DATE", vec![ImportQuestionAnswer::input("from", "", "DATE")]),
    };
    let what = format!("the note {:?} does not name one unambiguous day", excerpt(note.text, 160));
    errors.at(note.place.clone(), what, hint.into());
    errors.offer(answers);
    None
}

/// Removes mail and web addresses and page and version numbers from a note, because they resemble pricing terms and
/// amounts. Also joins `as of` into one word.
fn without_noise(text: &str) -> String {
    let (mut kept, mut before) = (Vec::new(), String::new());
    for token in text.split_whitespace() {
        let word = plain(token);
        let is_address =
            token.contains("://") || token.starts_with("www.") || token.contains('@') && !token.contains(',');
        let is_counter =
            ["page", "version", "rev", "seite"].contains(&&*before) && !token.contains(char::is_alphabetic);
        let is_version = word.strip_prefix('v').is_some_and(|rest| rest.parse::<u32>().is_ok());
        if before == "as" && word == "of" {
            kept.push("asof");
        } else if !is_address && !is_counter && !is_version {
            kept.push(token);
        }
        before = word;
    }
    kept.join(" ")
}

/// Whether a line is only the name of a company, which may contain terms of the trade: `Global Connect Ltd`.
fn is_company(text: &str) -> bool {
    let tokens: Vec<&str> = text.split(' ').collect();
    let is_name = |token: &&str| {
        token.starts_with(char::is_uppercase) && !token.contains([':', ',']) && currency::of_word(token).is_none()
    };
    let is_legal_form =
        |last: &&str| ["ltd", "limited", "inc", "llc", "plc", "gmbh", "ag", "sa", "bv", "ab"].contains(&&*plain(last));
    tokens.len() <= 4 && tokens.iter().all(is_name) && tokens.last().is_some_and(is_legal_form)
}

/// Detects pricing terms that consist of neighbouring words: `per call`, `x 100`, `5 EUR`, `GMT+1`.
fn phrases(text: &str, words: &[String]) -> Option<PricingAspect> {
    let is_number = |word: &str| word.len() < 4 && word.parse::<u32>().is_ok();
    let is_price = |pair: &[String]| {
        let is_other_unit = ["per", "pro", "par", "por"].contains(&&*pair[0]) && !pair[1].starts_with("min");
        let is_factor = pair[0] == "x" && is_number(&pair[1]);
        is_other_unit || is_factor || is_number(&pair[0]) && pair[0].len() == 1 && currency::of_word(&pair[1]).is_some()
    };
    let has_symbol =
        text.as_bytes().windows(2).any(|pair| pair[0] == b'$' && pair[1].is_ascii_digit()) || text.contains('¢');
    // A note may give the country code that the rows omit.
    if matches!(words, [country, code, number] if country == "country" && code == "code" && is_number(number)) {
        return Some(PricingAspect::Unknown);
    }
    if words.windows(2).any(|pair| pair[0] == "in" && LOCAL_CURRENCY_WORDS.has(&pair[1]))
        && currency::mentioned(text).is_empty()
    {
        return Some(PricingAspect::Currency);
    }
    if has_symbol || is_legend(text) || words.windows(2).any(is_price) {
        return Some(PricingAspect::Price);
    }
    if words.len() == 2 && words[1] == "60" {
        return Some(PricingAspect::Increment);
    }
    let compact = text.replace(' ', "");
    let has_offset = ["GMT+", "GMT-", "UTC+", "UTC-"].iter().any(|zone| {
        compact
            .split_once(zone)
            .is_some_and(|(_, offset)| offset.trim_start_matches('0').starts_with(|sign: char| sign.is_ascii_digit()))
    });
    (has_offset || text.split(|sign: char| !sign.is_alphabetic()).any(|word| word == "EST"))
        .then_some(PricingAspect::TimeZone)
}

/// Whether a line explains a colour or a mark, which the rows do not show: `Red: premium`, `Piros = tiltott`. A mark
/// for a changed price needs no attention.
fn is_legend(text: &str) -> bool {
    let text = text.trim_matches(['=', ' ']);
    let Some((mark, meaning)) = text.split_once('=').or_else(|| text.split_once(':')) else { return false };
    let [mark, meaning] = [mark, meaning].map(|part| words(part).collect::<Vec<_>>());
    let is_known_label = BOILERPLATE_WORDS.has_any(&mark) || PricingAspect::of(&mark).next().is_some();
    let is_harmless = meaning.is_empty() || PRICE_CHANGE_REMARKS.has_any(&meaning);
    (COLOUR_LEGEND_WORDS.has_any(&mark) || text.contains('=') && !is_known_label) && !is_harmless
}

/// Whether a line is a sentence that has other words than boilerplate, dates, currencies and proper names.
fn is_unknown_sentence(text: &str, words: &[String]) -> bool {
    let is_figure = |word: &str| word.starts_with(|sign: char| sign.is_ascii_digit());
    let count = words.iter().filter(|word| !is_figure(word)).count();
    // `No. 118` is not a negation.
    let is_marker = |(at, word): (usize, &String)| {
        SENTENCE_WORDS.has(word) && !(word == "no" && words.get(at + 1).is_some_and(|next| is_figure(next)))
    };
    let tokens = || text.split(|sign: char| !sign.is_alphanumeric()).filter(|token| !token.is_empty());
    let lower = tokens().filter(|token| token.starts_with(char::is_lowercase)).count();
    let is_foreign = text.chars().filter(|sign| sign.is_alphabetic() && *sign > '\u{24f}').count() > 20;
    let is_sentence = count > MAX_TITLE_WORDS
        || is_foreign
        || words.iter().enumerate().any(is_marker)
        // `Prices in thousandths`, `Ghana on hold`.
        || words.iter().skip(1).any(|word| matches!(&**word, "in" | "i" | "en" | "on"))
        || lower >= 2 && text.ends_with(['.', '!']);
    let is_known = |(at, token): (usize, &str)| {
        let word = plain(token);
        let is_name =
            at > 0 && lower > 0 && token.starts_with(char::is_uppercase) && token.contains(char::is_lowercase);
        is_name || is_figure(&word) || BOILERPLATE_WORDS.has(&word) || is_month(&word) || currency::of_word(token).is_some()
            // Any remaining pricing term is already covered by an option.
            || PricingAspect::of(std::slice::from_ref(&word)).next().is_some()
    };
    is_sentence && !tokens().enumerate().all(is_known)
}
