//! Detects and removes a tech prefix: the digits before the country code by which a switch selects a product.

use super::countries::{HeldCell, MAX_HELD_ROWS, named_country};
use super::fields::{DESTINATION_NAME_FIELD, RATE_PREFIX_FIELD};
use crate::cells::{AlreadyReportedError, RecordCells};
use crate::file_errors::{FileErrors, begin};
use crate::prefix_cell::{CellPrefixes, abroad, codes};
use crate::preview::ImportQuestionAnswer;
use crate::values::{CellError, CellResult, problem, question};
use schema::country::code_of;
use schema::import_options::{MAX_TECH_PREFIX_SYMBOLS, quoted};
use schema::{Country, Prefix};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most candidates that are counted. A real tech prefix is among the first, because it is in most rows.
const MAX_TECH_PREFIX_CANDIDATES: usize = 10_000;

/// The most tech prefixes that are offered for one file.
const MAX_OFFERED_TECH_PREFIXES: usize = 10;

/// Counts the rows in which the country code follows some other digits.
#[derive(Debug, Default)]
pub(super) struct TechPrefixDetector {
    rows: usize,
    /// The rows whose country is known from their name, or from the digits after a `#`.
    rows_with_country: usize,
    /// The digits with which all rows begin.
    common_start: Option<String>,
    candidates: BTreeMap<String, Candidate>,
    /// The rows that cannot be parsed unless they have a tech prefix.
    unreadable: Vec<(HeldCell, CellError)>,
}

/// The evidence for one tech prefix.
#[derive(Debug)]
struct Candidate {
    rows: usize,
    first_cell: HeldCell,
    first_code: String,
    first_country: Country,
    has_several_countries: bool,
}

impl TechPrefixDetector {
    /// Counts a row. Fails if the row cannot be read with its tech prefix; [`Self::finish`] reports that.
    pub(super) fn row(&mut self, cells: &RecordCells<'_>) -> Result<(), AlreadyReportedError> {
        let text = cells.text(RATE_PREFIX_FIELD);
        let Some(code) = text.split(|sign| !is_dialled(sign)).find(|run| !run.is_empty()) else { return Ok(()) };
        self.rows += 1;
        let common = self.common_start.get_or_insert_with(|| code.to_owned());
        common.truncate(common.bytes().zip(code.bytes()).take_while(|(one, other)| one == other).count());

        let (country, lengths) = if let Some((country, length)) = country_after_hash(code) {
            (country, vec![length])
        } else if let Some(country) = named_country(cells.text(DESTINATION_NAME_FIELD)) {
            (country, possible_lengths(code, country))
        } else {
            return Ok(());
        };
        self.rows_with_country += 1;
        if lengths.is_empty() {
            return Ok(());
        }
        for length in lengths {
            self.count(code, length, country, cells);
        }
        // A tech prefix may begin with 0, or make the code too long for a phone number.
        if code == text
            && let Err(error) = codes(text, "")
        {
            if self.unreadable.len() < MAX_HELD_ROWS {
                self.unreadable.push((HeldCell::of_prefix(cells), error));
            }
            return Err(AlreadyReportedError);
        }
        Ok(())
    }

    fn count(&mut self, code: &str, length: usize, country: Country, cells: &RecordCells<'_>) {
        let tech_prefix = &code[..length];
        if let Some(candidate) = self.candidates.get_mut(tech_prefix) {
            candidate.rows += 1;
            candidate.has_several_countries |= candidate.first_country != country;
        } else if self.candidates.len() < MAX_TECH_PREFIX_CANDIDATES {
            let candidate = Candidate {
                rows: 1,
                first_cell: HeldCell::of_prefix(cells),
                first_code: code.to_owned(),
                first_country: country,
                has_several_countries: false,
            };
            self.candidates.insert(tech_prefix.to_owned(), candidate);
        }
    }

    /// The likely tech prefixes, the most frequent first. A file with several products has one for each.
    fn likely(&self) -> Vec<(&str, &Candidate)> {
        let mut ranked: Vec<_> = self.candidates.iter().collect();
        ranked.sort_by_key(|(digits, candidate)| (Reverse(candidate.rows), digits.len()));
        let mut chosen: Vec<(&str, &Candidate)> = Vec::new();
        for (digits, candidate) in ranked {
            // A country code may occur twice in one row, which then counts for two candidates.
            let overlaps = chosen.iter().any(|(other, _)| digits.starts_with(other) || other.starts_with(digits));
            let is_credible = chosen.is_empty() || candidate.has_several_countries || digits.ends_with('#');
            if is_credible && !overlaps && chosen.len() < MAX_OFFERED_TECH_PREFIXES {
                chosen.push((digits, candidate));
            }
        }
        chosen
    }

    /// Asks once about the file's tech prefix, and fails if it has one. Otherwise reports the unreadable rows.
    pub(super) fn finish(&mut self, errors: &mut FileErrors) -> Result<(), AlreadyReportedError> {
        let unreadable = std::mem::take(&mut self.unreadable);
        let likely = self.likely();
        let explained: usize = likely.iter().map(|(_, candidate)| candidate.rows).sum();
        if let Some((digits, first)) = likely.first()
            && explained >= 2
        {
            let begins_all = self.common_start.as_ref().is_some_and(|common| common.starts_with(digits));
            // Names that are not in English give no evidence, so they count only if some rows begin differently.
            let compared = if begins_all { self.rows_with_country } else { self.rows };
            if explained * 2 > compared {
                let value = likely.iter().map(|(digits, _)| *digits).collect::<Vec<_>>().join(",");
                let what = format!(
                    "the prefixes seem to begin with the tech prefix {value}: without it, {} is {} in {}",
                    begin(&first.first_code),
                    begin(&first.first_code[digits.len()..]),
                    first.first_country.name()
                );
                let hint =
                    format!("remove it with --tech-prefix{}, or keep it with --tech-prefix none", quoted(&value));
                first.first_cell.report(what, hint, errors);
                errors.offer(ImportQuestionAnswer::each("tech_prefix", &[&value, "none"]));
                errors.propose(0);
                return Err(AlreadyReportedError);
            }
        }
        for (cell, error) in unreadable {
            cell.report(error.what, error.hint, errors);
        }
        Ok(())
    }
}

const fn is_dialled(sign: char) -> bool {
    sign.is_ascii_digit() || matches!(sign, '#' | '*')
}

/// The country of a code such as `101#44`, and the length of its tech prefix.
fn country_after_hash(code: &str) -> Option<(Country, usize)> {
    let (before, after) = code.split_once('#')?;
    // Service codes such as `*21#44` begin with a sign.
    if !before.starts_with(|sign: char| sign.is_ascii_digit()) || before.len() >= MAX_TECH_PREFIX_SYMBOLS {
        return None;
    }
    Some((Country::of(Prefix::leading(after))?, before.len() + 1))
}

/// The lengths of the tech prefixes without which a code would be in `country`. Empty if it is there already.
fn possible_lengths(code: &str, country: Country) -> Vec<usize> {
    let is_in_country = |digits: &str| {
        // No North American area code begins with 0 or 1.
        let is_impossible = digits.starts_with("10") || digits.starts_with("11");
        code_of(Prefix::leading(digits)) == Some(Prefix::leading(country.code())) && !is_impossible
    };
    if is_in_country(abroad(code)) {
        return Vec::new();
    }
    (1..code.len().min(MAX_TECH_PREFIX_SYMBOLS + 1)).filter(|length| is_in_country(&code[*length..])).collect()
}

/// Parses a cell in which each prefix begins with one of `tech_prefixes`.
pub(super) fn without_tech_prefix(
    text: &str,
    tech_prefixes: &[String],
    parse: impl Fn(&str) -> CellResult<CellPrefixes>,
) -> CellResult<CellPrefixes> {
    let parse_one = |code: &str| {
        let Some(rest) = tech_prefixes.iter().find_map(|tech_prefix| code.strip_prefix(tech_prefix.as_str())) else {
            // The answers are the same for every row, so only the first such row is reported.
            return question(
                format!("{:?} does not begin with the tech prefix {}", begin(code), tech_prefixes.join(" or ")),
                "give all tech prefixes of the file, as in --tech-prefix 1,2, or give --tech-prefix none",
                vec![
                    ImportQuestionAnswer::input("tech_prefix", "", "DIGITS"),
                    ImportQuestionAnswer::new("tech_prefix", "none"),
                ],
            );
        };
        match rest.trim_start_matches(['#', '*', ' ']) {
            "" => problem(format!("{code:?} is only a tech prefix"), "add the destination's prefix"),
            rest => parse(rest),
        }
    };
    if text.chars().all(is_dialled) {
        return parse_one(text);
    }
    // A list or a range repeats the tech prefix, so it is expanded first.
    let mut found = CellPrefixes::new();
    for code in parse(text)? {
        found.extend(parse_one(&code.to_string())?);
    }
    Ok(found)
}
