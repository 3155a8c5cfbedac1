//! Parses destination prefixes as carriers write them: with punctuation, with an international prefix, or several per
//! cell.

use super::preview::ImportQuestionAnswer;
use super::values::{CellResult, problem, question, whole};
use schema::country::code_of;
use schema::digits::{ParseDigitsError, Prefix};
use schema::import_options::PrefixDashMeaning;
use smallvec::{SmallVec, smallvec};

/// The most prefixes that one cell may expand to.
const MAX_CELL_PREFIXES: u64 = 10_000;

/// The prefixes of a cell, usually one.
pub(super) type CellPrefixes = SmallVec<[Prefix; 1]>;

/// Parses the prefixes in a cell. `country` is prepended to each, because some sheets have it in a separate column.
pub(super) fn codes(text: &str, country: &str) -> CellResult<CellPrefixes> {
    codes_with(text, country, None)
}

/// Like [`codes`], with the meaning that the operator gave to dashes.
pub(super) fn codes_with(text: &str, country: &str, dash: Option<PrefixDashMeaning>) -> CellResult<CellPrefixes> {
    if country.is_empty()
        && !text.starts_with('0')
        && text.bytes().all(|byte| byte.is_ascii_digit())
        && let Ok(prefix) = text.parse()
    {
        return Ok(smallvec![prefix]);
    }
    let text = &*whole(text);
    if is_shortened(text) {
        let hint = "format the column as text and save it again, or import the workbook itself";
        return problem(format!("{text:?} is in scientific notation and has lost digits"), hint);
    }
    if let Some(whole) = grouped(text).filter(|_| country.is_empty()) {
        // Only 1 and 7 are one-digit country codes, so the comma is a spreadsheet's thousands separator.
        if !text.starts_with(['1', '7']) && text.find(',') == Some(1) {
            return Ok(smallvec![code(&whole, "")?]);
        }
        let what = format!("{text:?} can be the prefix {whole}, or {}", text.replace(',', " and "));
        return problem(what, "remove the comma, or put a space after it");
    }
    let (mut codes, mut shared) = (CellPrefixes::new(), None);
    for part in text.split([',', ';', '/', '|', '&', '\n', '\u{2028}']).map(str::trim).filter(|part| !part.is_empty()) {
        let own = country_and_area(part)
            .filter(|_| country.is_empty() && (dash != Some(PrefixDashMeaning::Range) || part.contains(' ')));
        let inherited = match shared.filter(|_| own.is_none() && !part.starts_with(['+', '0'])) {
            // `61 38,39` writes the country code once.
            Some((code, _)) if !part.starts_with(code) => code,
            Some((code, area)) if part.len() <= str::len(area) => {
                return problem(
                    format!("{part} in {text:?} can be {part} or {code}{part}"),
                    "write each prefix in full",
                );
            }
            Some(_) | None => country,
        };
        part_of(part, inherited, dash, &mut codes)?;
        shared = own.or(shared.filter(|_| !part.starts_with(['+', '0'])));
    }
    if codes.is_empty() {
        return problem(
            format!("{text:?} is not a prefix"),
            "write digits that start with a country code, for example 44",
        );
    }
    Ok(codes)
}

/// Splits a prefix such as `61 38` or `+1-809` after its country code.
fn country_and_area(part: &str) -> Option<(&str, &str)> {
    let (code, area) = abroad(part.trim_start_matches('+')).split_once([' ', '\u{a0}', '-'])?;
    code.parse().is_ok_and(|code| code_of(code) == Some(code)).then_some((code, area.trim()))
}

/// Text such as `4,477` without its comma, if that may be a thousands separator.
fn grouped(text: &str) -> Option<String> {
    let mut groups = text.split(',');
    let is_plain = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let first =
        groups.next().filter(|first| (1..=3).contains(&first.len()) && is_plain(first) && !first.starts_with('0'))?;
    let is_grouped = first.len() < text.len() && groups.all(|group| group.len() == 3 && is_plain(group));
    is_grouped.then(|| text.replace(',', ""))
}

/// Whether text is in scientific notation such as `8.82166E+11`, as spreadsheets show long numbers.
pub(super) fn is_shortened(text: &str) -> bool {
    text.split_once(['E', 'e']).is_some_and(|(number, power)| {
        let is_number =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte));
        is_number(number) && is_number(power.trim_start_matches('+'))
    })
}

/// Parses a prefix, a range of prefixes, or several separated by spaces.
fn part_of(part: &str, country: &str, dash: Option<PrefixDashMeaning>, codes: &mut CellPrefixes) -> CellResult<()> {
    // A range may have spaces around its dash.
    let joined = part.split(['-', '–', '—']).map(str::trim).collect::<Vec<_>>().join("-");
    let part = joined.as_str();
    let runs: SmallVec<[&str; 4]> = part
        .split(|sign: char| sign.is_whitespace() || ".()[]'’`\u{a0}+".contains(sign))
        .filter(|run| !run.is_empty())
        .collect();
    // `44.0`, as some programs write a whole number.
    let runs = match &runs[..] {
        [whole, "0"] if part.ends_with(".0") => &[*whole][..],
        runs => runs,
    };
    // `48 50` is one prefix written with a space; `34605 34615` are two.
    let begin = runs.first().map_or("", |run| run.get(..2).unwrap_or(run));
    if runs.len() > 1 && runs.iter().all(|run| run.len() >= 4 && run.starts_with(begin)) {
        return runs.iter().try_for_each(|run| part_of(run, country, dash, codes));
    }
    let is_one = match runs {
        [] | [_] => true,
        // `371 372` is two country codes, not a country code and an area code.
        [first, second] if first.len() == 3 && second.len() == 3 && second.starts_with(begin) => false,
        [first, _] => country.is_empty() && (first.len() <= 3 || first.starts_with('0')),
        _ => false,
    };
    if !is_one {
        let hint = "separate prefixes with commas, and remove spaces inside them";
        return problem(format!("{part:?} can be one prefix or several"), hint);
    }
    let text = runs.concat();
    match text.split_once('-') {
        None => codes.push(code(&text, country)?),
        Some(_) if dash == Some(PrefixDashMeaning::Join) => codes.push(code(&text.replace('-', ""), country)?),
        Some((first, last)) if dash == Some(PrefixDashMeaning::Range) => {
            // `34615-17` omits the digits that both ends share.
            let last = [first.get(..first.len().saturating_sub(last.len())).unwrap_or_default(), last].concat();
            if first.len() != last.len() || first > last.as_str() {
                return problem(format!("{part:?} is not a range"), "write the prefix without a dash");
            }
            range(code(first, country)?, code(&last, country)?, codes)?;
        }
        // `420-601` may mean country codes 420 to 601, or area 601 of country 420.
        Some((first, last))
            if first.len() == last.len() && first < last && (is_one_country(first, last) || !country.is_empty()) =>
        {
            let (first, last) = (code(first, country)?, code(last, country)?);
            range(first, last, codes)?;
        }
        // A country code and an area code, such as `1-809`.
        Some((first, last))
            if first.len() <= 3 && country.is_empty() && (first.len() != last.len() || first >= last) =>
        {
            codes.push(code(&[first, &last.replace('-', "")].concat(), country)?)
        }
        Some((first, last)) => {
            let long = first.get(..first.len().saturating_sub(last.len())).unwrap_or_default();
            let what = format!("{part:?} can be {first} to {long}{last}, or {first}{last}");
            return question(
                what,
                "choose with --dash range or --dash join",
                ImportQuestionAnswer::each("dash", &["range", "join"]),
            );
        }
    }
    Ok(())
}

/// Whether two long prefixes are in one country, and so can be the ends of a range. `1876-2100` is Jamaica and an
/// exchange, not 225 prefixes.
fn is_one_country(first: &str, last: &str) -> bool {
    let [first, last] = [first, last].map(|code| Prefix::leading(abroad(code)));
    first.len() > 3 && code_of(first).unwrap_or(first.first(3)).begins(last)
}

fn range(first: Prefix, last: Prefix, codes: &mut CellPrefixes) -> CellResult<()> {
    let number = |prefix: Prefix| prefix.to_string().parse::<u64>().unwrap_or(0);
    let (from, to) = (number(first), number(last));
    if codes.len() as u64 + to.saturating_sub(from) >= MAX_CELL_PREFIXES {
        return problem(
            format!("{first} to {last} is more than {MAX_CELL_PREFIXES} prefixes"),
            "use the shorter prefix that they share",
        );
    }
    let width = first.len();
    codes.extend((from..=to).filter_map(|number| format!("{number:0width$}").parse::<Prefix>().ok()));
    Ok(())
}

/// Parses one prefix. Only an international prefix may precede its digits.
fn code(text: &str, country: &str) -> CellResult<Prefix> {
    // A trailing wildcard is redundant, because a prefix matches all longer numbers.
    let text = match text.trim_end_matches(['*', '#']) {
        "" => text,
        digits if digits.bytes().all(|byte| byte.is_ascii_digit()) => digits,
        _ => text,
    };
    // No North American area code starts with 1, so the country code is already present.
    let country = if country == "1" && text.starts_with('1') { "" } else { country };
    let text = if country.is_empty() { abroad(text) } else { text };
    // An empty prefix would set the rate for every number.
    if country.is_empty() && text.is_empty() {
        return problem("the prefix has no digits", "write digits that start with a country code, for example 44");
    }
    if country.is_empty() && text.starts_with('0') {
        let what = format!("{text:?} starts with 0, so it has no country code");
        return problem(what, "add the country code, or put it in a `country_code` column");
    }
    [country, text].concat().parse().or_else(|error: ParseDigitsError| {
        problem(
            format!("{text:?} is not a prefix: {error}"),
            "write digits that start with a country code, for example 44",
        )
    })
}

/// Strips the international prefix: 00 in most countries, 011 in North America, 010 in Japan, 0011 in Australia.
pub(super) fn abroad(text: &str) -> &str {
    // Try 0011 first: no North American number has another 1 after its country code.
    ["0011", "00", "011", "010"]
        .iter()
        .find_map(|way| text.strip_prefix(way))
        .filter(|rest| !rest.is_empty())
        .unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, country: &str) -> String {
        codes(text, country).map_or_else(
            |problem| problem.what,
            |codes| codes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        )
    }

    #[test]
    fn prefixes_are_parsed_in_every_notation() {
        for (text, expected) in [
            ("44", "44"),
            ("+44", "44"),
            ("0044 20", "4420"),
            ("'447", "447"),
            ("(48)", "48"),
            ("48\u{a0}50", "4850"),
            ("44.0", "44"),
            ("4,477", "4477"),
            ("44, 207", "44 207"),
            ("4.4E+01", "44"),
            ("01133", "33"),
            ("01082", "82"),
            ("447#", "447"),
            ("44*", "44"),
            ("*21", "*21"),
            ("1-809, 1-829", "1809 1829"),
            ("34605, 34615-34617", "34605 34615 34616 34617"),
            ("49152 / 49162", "49152 49162"),
            ("34622;34633\u{2028}34644", "34622 34633 34644"),
            ("34605 34615", "34605 34615"),
            ("34605 - 34607", "34605 34606 34607"),
        ] {
            assert_eq!(read(text, ""), expected, "{text}");
        }
        assert_eq!(read("06", "39"), "3906");
        assert_eq!(read("1242", "1"), "1242");
        assert_eq!(read("320, 328-329", "39"), "39320 39328 39329");
    }

    #[test]
    fn damaged_or_ambiguous_prefixes_are_rejected() {
        for (text, expected) in [
            ("8.82166E+11", "\"8.82166E+11\" is in scientific notation and has lost digits"),
            ("44,207", "\"44,207\" can be the prefix 44207, or 44 and 207"),
            ("0151", "\"0151\" starts with 0, so it has no country code"),
            ("34615-17", "\"34615-17\" can be 34615 to 34617, or 3461517"),
            ("1868-2900", "\"1868-2900\" can be 1868 to 2900, or 18682900"),
            ("1000000-1900000", "1000000 to 1900000 is more than 10000 prefixes"),
            ("4x", "\"4x\" is not a prefix: it contains `x`, which is not a digit"),
            (" ;", "\" ;\" is not a prefix"),
            ("-", "the prefix has no digits"),
            ("1 809 829", "\"1 809 829\" can be one prefix or several"),
            ("1246 1345", "\"1246 1345\" can be one prefix or several"),
            ("420-601", "\"420-601\" can be 420 to 601, or 420601"),
        ] {
            assert_eq!(read(text, ""), expected, "{text}");
        }
    }
}
