//! Checks that the prefixes of a row are in one country, and in the one that its destination names.

use super::fields::{DESTINATION_NAME_FIELD, RATE_PREFIX_FIELD};
use crate::cells::RecordCells;
use crate::file_errors::{FileErrors, begin};
use crate::preview::ImportQuestionAnswer;
use crate::spelling::words;
use schema::country::code_of;
use schema::import_options::{ImportOptions, PrefixStatus, quoted};
use schema::{Country, Prefix};
use std::sync::LazyLock;

/// Names that sheets use besides a country's own.
const COUNTRY_ALIASES: [(&str, &str); 7] = [
    ("GB", "uk"),
    ("GB", "great britain"),
    ("US", "usa"),
    ("AE", "uae"),
    ("CI", "ivory coast"),
    ("RU", "russian federation"),
    ("KR", "korea"),
];

/// Ranges under another calling code that carriers list under a country's name.
const COUNTRY_RANGES_UNDER_OTHER_CODES: [(&str, &[&str]); 13] = [
    ("AU", &["672"]),
    ("CY", &["90"]),
    ("FR", &["262", "508", "590", "594", "596"]),
    ("GE", &["7"]),
    ("IE", &["4428"]),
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
const COUNTRY_NAME_STOP_WORDS: [&str; 10] =
    ["and", "the", "of", "island", "islands", "republic", "saint", "new", "north", "south"];

static COUNTRY_NAMES: LazyLock<Vec<(Country, Vec<String>)>> = LazyLock::new(|| {
    let aliases = COUNTRY_ALIASES.iter().filter_map(|(code, name)| Some((code.parse().ok()?, *name)));
    let all = Country::all().map(|country| (country, country.name())).chain(aliases);
    all.map(|(country, name)| (country, words(name).collect())).collect()
});

/// The state of the check.
#[derive(Debug, Default)]
pub(super) struct PrefixCountryCheck {
    /// The last name and the first digits that agreed, cached because most rows repeat them.
    agreed: (String, Option<Prefix>),
}

impl PrefixCountryCheck {
    /// Reports a doubtful row, unless the operator has confirmed it.
    pub(super) fn row(
        &mut self,
        cells: &RecordCells<'_>,
        codes: &[Prefix],
        profile: &ImportOptions,
        errors: &mut FileErrors,
    ) {
        let name = cells.text(DESTINATION_NAME_FIELD);
        let Some((code, what)) = self.misnamed(name, codes).or_else(|| scattered(codes)) else { return };
        let subject = format!("{} +{}", begin(name), calling_code(code));
        if profile.exact_remark(&subject) != Some(PrefixStatus::Open) {
            let answer = format!("{}=open", subject.trim());
            cells.wrong(
                RATE_PREFIX_FIELD,
                errors,
                what,
                &format!("correct the row, or confirm it with --remark{}", quoted(&answer)),
            );
            errors.offer([ImportQuestionAnswer::new("remark", answer)]);
        }
    }

    fn misnamed(&mut self, name: &str, codes: &[Prefix]) -> Option<(Prefix, String)> {
        // North America has states and towns called Georgia, Mexico and Lebanon.
        for code in codes.iter().filter(|code| !name.is_empty() && code.symbols().next() != Some(b'1')) {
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

fn calling_code(prefix: Prefix) -> Prefix {
    code_of(prefix).unwrap_or_else(|| prefix.first(prefix.len().min(3)))
}

fn is_within(prefix: Prefix, ranges: &[&str]) -> bool {
    ranges.iter().any(|range| Prefix::leading(range).begins(prefix))
}

/// The country with which a name begins, if nothing in the name fits the prefix.
fn other_country(name: &str, prefix: Prefix) -> Option<Country> {
    let name: Vec<String> = words(name).collect();
    let (named, _) = COUNTRY_NAMES.iter().filter(|(_, own)| name.starts_with(own)).max_by_key(|(_, own)| own.len())?;
    let of_prefix = COUNTRY_NAMES.iter().filter(|(country, _)| is_within(prefix, &[country.code()]));
    let fits = of_prefix
        .flat_map(|(_, own)| own)
        .any(|word| name.contains(word) && !COUNTRY_NAME_STOP_WORDS.contains(&&**word))
        || is_within(prefix, &GLOBAL_NETWORK_CODES)
        || COUNTRY_RANGES_UNDER_OTHER_CODES
            .iter()
            .any(|(country, ranges)| *country == named.as_str() && is_within(prefix, ranges));
    (!fits).then_some(*named)
}

/// A prefix with another calling code than the first, unless the row lists whole countries.
fn scattered(codes: &[Prefix]) -> Option<(Prefix, String)> {
    let (first, rest) = codes.split_first()?;
    let other = rest.iter().find(|code| calling_code(**code) != calling_code(*first))?;
    let is_whole = |code: &Prefix| code_of(*code) == Some(*code) || is_within(*code, &GLOBAL_NETWORK_CODES);
    let what = format!("{first} and {other} are in different countries, so one may lack its country code");
    (!codes.iter().all(is_whole)).then_some((*other, what))
}
