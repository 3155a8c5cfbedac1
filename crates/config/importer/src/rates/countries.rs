//! Checks that the prefixes of a row are in one country, and in the one that its destination names.

use super::fields::{DESTINATION_NAME_FIELD, RATE_PREFIX_FIELD};
use super::north_america::is_place_under;
use crate::cells::RecordCells;
use crate::file_errors::{FileErrors, begin};
use crate::preview::ImportQuestionAnswer;
use crate::spelling::words;
use rustc_hash::FxHashMap;
use schema::country::code_of;
use schema::import_options::{ImportOptions, PrefixStatus, checksum, quoted};
use schema::{Country, Prefix};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The most rows whose errors are kept until the end of the file. No more are shown at a time.
pub(super) const MAX_HELD_ROWS: usize = 100;

/// The most different names under +1 that one question covers.
const MAX_DOUBTFUL_NAMES: usize = 10_000;

/// The number of those names that the question lists.
const LISTED_DOUBTFUL_NAMES: usize = 5;

/// Ranges under another calling code that carriers list under a country's name.
const COUNTRY_RANGES_UNDER_OTHER_CODES: [(&str, &[&str]); 14] = [
    ("AU", &["672"]),
    ("CY", &["90"]),
    ("FR", &["262", "508", "590", "594", "596"]),
    ("GE", &["7"]),
    ("IE", &["4428"]),
    ("MF", &["1721"]),
    ("NL", &["599"]),
    ("PS", &["972"]),
    ("SH", &["247"]),
    ("SM", &["39"]),
    ("SX", &["599"]),
    ("VA", &["379"]),
    ("XK", &["377", "381", "386"]),
    ("YT", &["269"]),
];

/// Satellite and other global networks, which may be named after any country.
const GLOBAL_NETWORK_CODES: [&str; 5] = ["800", "808", "870", "881", "882"];

/// Words that tell no country from another.
const COUNTRY_NAME_STOP_WORDS: [&str; 14] = [
    "and", "the", "of", "island", "islands", "republic", "saint", "new", "north", "south", "east", "united", "dr",
    "america",
];

static COUNTRY_NAMES: LazyLock<Vec<(Country, Vec<String>)>> =
    LazyLock::new(|| Country::names().map(|(country, name)| (country, name_words(name))).collect());

/// The indices of [`COUNTRY_NAMES`] by first word, because a North American deck has another name in most rows.
static COUNTRY_NAMES_BY_FIRST_WORD: LazyLock<FxHashMap<&str, Vec<usize>>> = LazyLock::new(|| {
    let mut index = FxHashMap::<&str, Vec<usize>>::default();
    for (at, (_, name)) in COUNTRY_NAMES.iter().enumerate() {
        index.entry(&name[0]).or_default().push(at);
    }
    index
});

/// The prefix cell of a row whose error waits for the end of the file.
#[derive(Debug)]
pub(super) struct HeldCell {
    line: u32,
    place: usize,
    header: String,
}

impl HeldCell {
    pub(super) fn of_prefix(cells: &RecordCells<'_>) -> Self {
        Self {
            line: cells.line(),
            place: cells.layout.place(RATE_PREFIX_FIELD).unwrap_or(0),
            header: cells.layout.header(RATE_PREFIX_FIELD).unwrap_or_default().to_owned(),
        }
    }

    pub(super) fn report(&self, what: String, hint: String, errors: &mut FileErrors) {
        errors.cell(self.line, self.place, &self.header, what, hint);
    }
}

/// A row whose prefix may be in the wrong country.
#[derive(Debug)]
struct DoubtfulRow {
    cell: HeldCell,
    code: Prefix,
    what: String,
}

impl DoubtfulRow {
    /// Reports the row. The operator confirms it by giving `subject` the meaning `open`.
    fn report(self, subject: &str, errors: &mut FileErrors) {
        let answer = format!("{subject}=open");
        let hint = format!("correct the row, or confirm it with --remark{}", quoted(&answer));
        self.cell.report(self.what, hint, errors);
        errors.offer([ImportQuestionAnswer::new("remark", answer)]);
    }
}

/// The state of the check. Wrong names are reported at the end of the file, because a tech prefix may explain them all.
#[derive(Debug, Default)]
pub(super) struct PrefixCountryCheck {
    /// The last name and the first digits that agreed, cached because most rows repeat them.
    agreed: (String, Option<Prefix>),
    /// The first doubtful row of each name and calling code.
    misnamed: BTreeMap<String, DoubtfulRow>,
    /// The same under +1, where many towns are named like a country.
    north_american: BTreeMap<String, DoubtfulRow>,
}

impl PrefixCountryCheck {
    /// Checks a row, unless the operator has confirmed it.
    pub(super) fn row(
        &mut self,
        cells: &RecordCells<'_>,
        codes: &[Prefix],
        profile: &ImportOptions,
        errors: &mut FileErrors,
    ) {
        let name = cells.text(DESTINATION_NAME_FIELD);
        let misnamed = self.misnamed(name, codes);
        let is_misnamed = misnamed.is_some();
        let Some((code, what)) = misnamed.or_else(|| scattered(codes)) else { return };
        let subject = format!("{} +{}", begin(name), calling_code(code));
        if profile.exact_remark(&subject) == Some(PrefixStatus::Open) {
            return;
        }
        let row = DoubtfulRow { cell: HeldCell::of_prefix(cells), code, what };
        if !is_misnamed {
            row.report(subject.trim(), errors);
        } else if is_north_american(code) && self.north_american.len() < MAX_DOUBTFUL_NAMES {
            self.north_american.entry(subject).or_insert(row);
        } else if self.misnamed.len() < MAX_HELD_ROWS {
            self.misnamed.entry(subject).or_insert(row);
        }
    }

    /// Reports the wrong names: those under +1 in one question, and the others one by one.
    pub(super) fn finish(&mut self, profile: &ImportOptions, errors: &mut FileErrors) {
        let mut rows = Vec::from_iter(std::mem::take(&mut self.misnamed));
        let mut north_american = Vec::from_iter(std::mem::take(&mut self.north_american));
        if north_american.len() > 1 {
            report_together(north_american, profile, errors);
        } else {
            rows.append(&mut north_american);
        }
        rows.sort_by_key(|(_, row)| row.cell.line);
        for (subject, row) in rows {
            row.report(&subject, errors);
        }
    }

    fn misnamed(&mut self, name: &str, codes: &[Prefix]) -> Option<(Prefix, String)> {
        if name.is_empty() {
            return None;
        }
        for code in codes {
            let start = Some(code.first(code.len().min(4)));
            if self.agreed.1 == start && self.agreed.0 == name {
                continue;
            }
            if let Some(named) = other_country(name, *code) {
                let place = Country::of(*code).map_or("no country", Country::name);
                return Some((
                    *code,
                    format!("{code} is in {place}, but the destination is in {} (+{})", named.name(), named.code()),
                ));
            }
            self.agreed = (name.to_owned(), start);
        }
        None
    }
}

/// Asks one question about several names under +1. Its answer covers exactly these, so a new name is asked about.
fn report_together(mut rows: Vec<(String, DoubtfulRow)>, profile: &ImportOptions, errors: &mut FileErrors) {
    let subjects: Vec<&str> = rows.iter().map(|(subject, _)| subject.as_str()).collect();
    let subject = format!("places under +1 ({})", checksum(&subjects.join(";")));
    if profile.exact_remark(&subject) == Some(PrefixStatus::Open) {
        return;
    }
    rows.sort_by_key(|(_, row)| row.cell.line);
    let describe = |(subject, row): &(String, DoubtfulRow)| {
        format!("{} ({}, line {})", subject.trim_end_matches(" +1"), row.code, row.cell.line)
    };
    let mut listed: Vec<String> = rows.iter().take(LISTED_DOUBTFUL_NAMES).map(describe).collect();
    if rows.len() > LISTED_DOUBTFUL_NAMES {
        listed.push("…".to_owned());
    }
    let what = format!("{} destinations under +1 are named after another country: {}", rows.len(), listed.join(", "));
    let answer = format!("{subject}=open");
    let hint = format!(
        "correct their prefixes, or confirm that all are places in North America with --remark{}",
        quoted(&answer)
    );
    errors.line(rows[0].1.cell.line, what, hint);
    errors.offer([ImportQuestionAnswer::new("remark", answer)]);
}

fn is_north_american(prefix: Prefix) -> bool {
    prefix.symbols().next() == Some(b'1')
}

/// The words of a name, so that `St. Kitts & Nevis` equals `Saint Kitts and Nevis`.
fn name_words(name: &str) -> Vec<String> {
    let spelt_out = |word: String| if word == "st" { "saint".to_owned() } else { word };
    words(name).filter(|word| word != "and").map(spelt_out).collect()
}

/// The country with which a destination's name begins.
pub(super) fn named_country(name: &str) -> Option<Country> {
    let name = name_words(name);
    let similar = COUNTRY_NAMES_BY_FIRST_WORD.get(name.first()?.as_str())?.iter().map(|at| &COUNTRY_NAMES[*at]);
    let (country, _) = similar.filter(|(_, own)| name.starts_with(own)).max_by_key(|(_, own)| own.len())?;
    Some(*country)
}

fn calling_code(prefix: Prefix) -> Prefix {
    code_of(prefix).unwrap_or_else(|| prefix.first(prefix.len().min(3)))
}

fn is_within(prefix: Prefix, ranges: &[&str]) -> bool {
    ranges.iter().any(|range| Prefix::leading(range).begins(prefix))
}

/// The country with which a name begins, if nothing in the name fits the prefix.
fn other_country(name: &str, prefix: Prefix) -> Option<Country> {
    let named = named_country(name)?;
    if is_north_american(prefix) && is_place_under(prefix, name, named) {
        return None;
    }
    let name = name_words(name);
    // Under +1 the area code decides the country.
    let owner = Country::of(prefix);
    let of_prefix = COUNTRY_NAMES.iter().filter(|(country, _)| {
        if is_north_american(prefix) { owner == Some(*country) } else { is_within(prefix, &[country.code()]) }
    });
    let fits = of_prefix
        .flat_map(|(_, own)| own)
        .any(|word| name.contains(word) && !COUNTRY_NAME_STOP_WORDS.contains(&&**word))
        || is_within(prefix, &GLOBAL_NETWORK_CODES)
        || COUNTRY_RANGES_UNDER_OTHER_CODES
            .iter()
            .any(|(country, ranges)| *country == named.as_str() && is_within(prefix, ranges));
    (!fits).then_some(named)
}

/// A prefix with another calling code than the first, unless the row lists whole countries.
fn scattered(codes: &[Prefix]) -> Option<(Prefix, String)> {
    let (first, rest) = codes.split_first()?;
    let other = rest.iter().find(|code| calling_code(**code) != calling_code(*first))?;
    let is_whole = |code: &Prefix| code_of(*code) == Some(*code) || is_within(*code, &GLOBAL_NETWORK_CODES);
    let what = format!("{first} and {other} are in different countries, so one may lack its country code");
    (!codes.iter().all(is_whole)).then_some((*other, what))
}
