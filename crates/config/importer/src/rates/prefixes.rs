//! The prefixes of a row, which may be spread over columns for the country, the area and the whole code.

use super::fields::{AREA_CODE_FIELD, AREA_FIELD, COUNTRY_CODE_FIELD, NPANXX_FIELD, RATE_PREFIX_FIELD};
use super::tech_prefix::without_tech_prefix;
use super::vocabulary::NETWORK_TYPE_WORDS;
use crate::cells::{AlreadyReportedError, RecordCells};
use crate::columns::ColumnLayout;
use crate::file_errors::FileErrors;
use crate::prefix_cell::{CellPrefixes, codes, codes_with};
use crate::preview::ImportQuestionAnswer;
use crate::spelling::words;
use crate::values::CellResult;
use schema::country::{code_of, trunk_prefix_of};
use schema::digits::Prefix;
use schema::import_options::{ImportOptions, PrefixDashMeaning};

/// The format of the prefix column.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum PrefixFormat {
    /// The header does not specify the format.
    #[default]
    Either,
    /// Codes with their country code.
    Whole,
    /// Area codes without the country code.
    Area,
    /// North American NPA-NXX, without the country code 1.
    Exchange,
    /// National prefixes of the country that `--country-prefix` names.
    National,
}

/// Reads the prefix columns.
#[derive(Debug, Default)]
pub(super) struct PrefixReader {
    holds: PrefixFormat,
    /// The country code from the rows above, for sheets that write it once for several rows.
    country: String,
    dash: Option<PrefixDashMeaning>,
    /// The value of `--tech-prefix`.
    tech_prefixes: Option<Vec<String>>,
    /// The destination of all rows of a file without a prefix column.
    given: Option<Prefix>,
    /// Set while all prefixes read so far could be North American NPA-NXX codes without the country code 1.
    nanp: Option<NanpDetector>,
}

/// Detects a US deck written without the country code. One code such as `201200` may be in New Jersey or Egypt, but a
/// whole file of such codes is NPA-NXX.
#[derive(Debug, Default)]
struct NanpDetector {
    rows: usize,
    /// The country of the first code, if read as international.
    country: Option<Prefix>,
    /// Read as international, the prefixes would be in several countries, or in none.
    is_scattered: bool,
    /// The file has a column that is typical of US decks.
    has_us_column: bool,
    /// The line and column at which to report the missing country code, and the suggested fix.
    column: (u32, usize, String),
    hint: String,
    answers: Vec<ImportQuestionAnswer>,
}

impl PrefixReader {
    pub(super) fn of(layout: &ColumnLayout, profile: &ImportOptions) -> Self {
        let Some(place) = layout.place(RATE_PREFIX_FIELD) else {
            return Self { given: profile.prefix, ..Self::default() };
        };
        let header = words(&layout.headers[place]).collect::<String>();
        let has_parts = [COUNTRY_CODE_FIELD, AREA_CODE_FIELD].iter().all(|column| layout.place(*column).is_some());
        let holds = match layout.origin(RATE_PREFIX_FIELD) {
            origin if origin == NPANXX_FIELD || header.starts_with("npa") => PrefixFormat::Exchange,
            _ if profile.country_prefix.is_some() && layout.place(COUNTRY_CODE_FIELD).is_none() => {
                PrefixFormat::National
            }
            AREA_CODE_FIELD => PrefixFormat::Area,
            _ if has_parts || header.starts_with("full") || layout.is_explicit(RATE_PREFIX_FIELD) => {
                PrefixFormat::Whole
            }
            _ => PrefixFormat::Either,
        };
        let is_us = |header: &String| {
            words(header).any(|word| matches!(&*word, "lata" | "ocn" | "state" | "center" | "ratecenter"))
        };
        let nanp = (!matches!(holds, PrefixFormat::Exchange | PrefixFormat::National)
            && !layout.is_explicit(RATE_PREFIX_FIELD)
            && layout.place(COUNTRY_CODE_FIELD).is_none())
        .then(|| {
            let (national, whole) = (layout.map_option(place, "npanxx"), layout.map_option(place, "prefix"));
            NanpDetector {
                has_us_column: layout.headers.iter().any(is_us),
                column: (layout.line, place, layout.headers[place].clone()),
                hint: format!("if they are, use {national}; if they start with their country code, use {whole}"),
                answers: vec![layout.map_answer(place, "npanxx"), layout.map_answer(place, "prefix")],
                ..NanpDetector::default()
            }
        });
        let country = match holds {
            PrefixFormat::Exchange => "1".into(),
            PrefixFormat::National => profile.country_prefix.map(|code| code.to_string()).unwrap_or_default(),
            PrefixFormat::Either | PrefixFormat::Whole | PrefixFormat::Area => String::new(),
        };
        Self { holds, country, dash: profile.dash, tech_prefixes: profile.tech_prefixes.clone(), given: None, nanp }
    }

    /// Whether the prefix column should begin with country codes, and the operator has not said what precedes them.
    pub(super) fn may_have_tech_prefix(&self, layout: &ColumnLayout) -> bool {
        let has_country_codes = match self.holds {
            PrefixFormat::Whole => true,
            PrefixFormat::Either => layout.place(COUNTRY_CODE_FIELD).is_none(),
            PrefixFormat::Area | PrefixFormat::Exchange | PrefixFormat::National => false,
        };
        has_country_codes && self.tech_prefixes.is_none()
    }

    /// Takes the country code for the following rows from a heading such as `France,33,,`.
    pub(super) fn heading(&mut self, cells: &RecordCells<'_>) {
        let text = cells.text(COUNTRY_CODE_FIELD);
        if !text.is_empty()
            && let Ok(found) = codes(text, "")
            && let [country] = found[..]
        {
            self.country = country.to_string();
        }
    }

    /// The country codes of a row. A single one also applies to the rows below.
    fn countries(
        &mut self,
        cells: &RecordCells<'_>,
        errors: &mut FileErrors,
    ) -> Result<CellPrefixes, AlreadyReportedError> {
        if !cells.text(COUNTRY_CODE_FIELD).contains(|sign: char| sign.is_ascii_digit()) {
            return Ok(CellPrefixes::new());
        }
        let found = cells.need(COUNTRY_CODE_FIELD, errors, |text| codes(text, ""))?;
        // With several country codes, the comma makes any appended area code an error.
        self.country = found.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        Ok(found)
    }

    /// The prefixes of a row. `name` is its destination.
    pub(super) fn read(
        &mut self,
        cells: &RecordCells<'_>,
        name: &str,
        errors: &mut FileErrors,
    ) -> Result<CellPrefixes, AlreadyReportedError> {
        if let Some(prefix) = self.given {
            return Ok(CellPrefixes::from_elem(prefix, 1));
        }
        let countries = self.countries(cells, errors)?;
        if cells.text(RATE_PREFIX_FIELD).is_empty() && !countries.is_empty() {
            return Ok(countries);
        }
        let (holds, layout) = (self.holds, cells.layout);
        let before = if holds == PrefixFormat::Whole { "" } else { self.country.as_str() };
        let parse = |text: &str| match holds {
            // No NPA begins with 1, so that is the country code.
            PrefixFormat::Exchange if text.len() < 11 && text.starts_with('1') => {
                codes(&text.replace(['-', ' '], ""), "")
            }
            // `202-555` is an NPA and its NXX, never a range.
            PrefixFormat::Exchange if text.len() < 11 => codes(&text.replace(['-', ' '], ""), before),
            PrefixFormat::National => national(text, before, self.dash),
            PrefixFormat::Exchange | PrefixFormat::Either | PrefixFormat::Whole | PrefixFormat::Area => {
                codes_with(text, before, self.dash)
            }
        };
        let found = cells.need(RATE_PREFIX_FIELD, errors, |text| match self.tech_prefixes.as_deref() {
            None | Some([]) => parse(text),
            Some(tech_prefixes) => without_tech_prefix(text, tech_prefixes, parse),
        })?;
        let begins = |code: &Prefix| countries.iter().any(|country| country.begins(*code));
        if holds == PrefixFormat::Whole && !countries.is_empty() && !found.iter().all(begins) {
            let hint = "correct one of them, or map the column to `area_code` with --column";
            cells.wrong(RATE_PREFIX_FIELD, errors, "the prefix does not start with the country code of its row", hint);
            errors.offer(layout.place(RATE_PREFIX_FIELD).map(|place| layout.map_answer(place, "area_code")));
            return Err(AlreadyReportedError);
        }
        let twice = [before, before].concat();
        if holds == PrefixFormat::Either
            && !twice.is_empty()
            && found.iter().any(|code| code.to_string().starts_with(twice.as_str()))
        {
            let [whole, area] = ["prefix", "area_code"]
                .map(|field| layout.map_option(layout.place(RATE_PREFIX_FIELD).unwrap_or(0), field));
            let hint = format!("if the column includes the country code, use {whole}; if not, use {area}");
            cells.wrong(RATE_PREFIX_FIELD, errors, "the code may already include the country code of its row", &hint);
            errors.offer(
                ["prefix", "area_code"]
                    .map(|field| layout.map_answer(layout.place(RATE_PREFIX_FIELD).unwrap_or(0), field)),
            );
            if codes(cells.text(RATE_PREFIX_FIELD), "").is_ok_and(|whole| whole == countries) {
                errors.propose(0);
            }
            return Err(AlreadyReportedError);
        }
        if self.nanp.as_mut().is_some_and(|nanp| !nanp.add(cells.text(RATE_PREFIX_FIELD), name, &found)) {
            self.nanp = None;
        }
        self.with_area(found, cells, errors)
    }

    /// Appends the area codes of a row, if it has a separate column for them.
    fn with_area(
        &self,
        found: CellPrefixes,
        cells: &RecordCells<'_>,
        errors: &mut FileErrors,
    ) -> Result<CellPrefixes, AlreadyReportedError> {
        let is_code =
            |text: &str| text.contains(|sign: char| sign.is_ascii_digit()) && !text.contains(char::is_alphabetic);
        // Next to a whole code and a country code, the area code only repeats part of it.
        let is_repeated = self.holds == PrefixFormat::Whole
            && (cells.layout.place(COUNTRY_CODE_FIELD).is_some() || !cells.layout.is_explicit(RATE_PREFIX_FIELD));
        let Some(area) =
            [AREA_CODE_FIELD, AREA_FIELD].into_iter().find(|area| !is_repeated && is_code(cells.text(*area)))
        else {
            return Ok(found);
        };
        if let [first] = found[..]
            && (first.len() <= 3
                || self.holds == PrefixFormat::Exchange && first.len() == 4
                || cells.layout.is_explicit(area))
        {
            let first = first.to_string();
            return cells.need(area, errors, |text| codes_with(text, &first, self.dash));
        }
        let place = cells.layout.place(area).unwrap_or(0);
        let (append, ignore) = (cells.layout.map_option(place, "area_code"), cells.layout.ignore_option(place));
        let hint = format!("append it with {append}, or skip it with {ignore}");
        cells.wrong(area, errors, "the area code may follow the prefix of its row or be part of it already", &hint);
        errors.offer([cells.layout.map_answer(place, "area_code"), cells.layout.ignore_answer(place)]);
        Err(AlreadyReportedError)
    }

    /// Reports a file whose codes look like NPA-NXX.
    pub(super) fn finish(&mut self, errors: &mut FileErrors) {
        if let Some(nanp) =
            self.nanp.take().filter(|nanp| nanp.rows >= 3 || nanp.rows > 0 && (nanp.is_scattered || nanp.has_us_column))
        {
            let (line, place, header) = nanp.column;
            let what = "all codes look like North American NPA-NXX without the country code 1";
            errors.cell(line, place, &header, what.into(), nanp.hint);
            errors.offer(nanp.answers);
            if nanp.is_scattered || nanp.has_us_column {
                errors.propose(0);
            }
        }
    }
}

/// Parses national prefixes, with or without their trunk prefix. One that starts with `+` or `00` is international.
fn national(text: &str, country: &str, dash: Option<PrefixDashMeaning>) -> CellResult<CellPrefixes> {
    if text.starts_with('+') || text.starts_with("00") {
        return codes_with(text, "", dash);
    }
    // Any other trunk prefix, such as the 8 of Russia, can also begin an area code.
    let trunk = Some(trunk_prefix_of(country)).filter(|trunk| trunk.starts_with('0')).unwrap_or_default();
    let dialled = [country, trunk].concat();
    let without_trunk = |code: Prefix| {
        code.to_string().strip_prefix(&dialled).map_or(code, |rest| Prefix::leading(&[country, rest].concat()))
    };
    Ok(codes_with(text, country, dash)?.into_iter().map(without_trunk).collect())
}

impl NanpDetector {
    /// Returns whether the file can still be a US deck after this row.
    fn add(&mut self, text: &str, name: &str, codes: &[Prefix]) -> bool {
        // `+`, `00` and `011` announce a country code, and US decks do not price mobile networks separately.
        if text.starts_with(['+', '0']) || words(name).any(|word| NETWORK_TYPE_WORDS.has(&word)) {
            return false;
        }
        for code in codes {
            match code.to_string().as_bytes() {
                // The default rate of such a deck.
                [b'1'] => return true,
                [b'2'..=b'9', b'0'..=b'8', _] if self.has_us_column => {}
                [b'2'..=b'9', b'0'..=b'8', _, b'2'..=b'9', _, _]
                | [b'2'..=b'9', b'0'..=b'8', _, b'2'..=b'9', _, _, _] => {}
                _ => return false,
            }
            let country = code_of(*code).unwrap_or(Prefix::EMPTY);
            self.is_scattered |= country.is_empty() || *self.country.get_or_insert(country) != country;
        }
        self.rows += 1;
        true
    }
}
