//! Phone numbers as people write them in files, requests and forms.

use crate::country::{Country, has_usual_length, may_be_block, trunk_prefix_of};
use crate::digits::E164;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Removes the visual separators of a number, and a trunk prefix in brackets as in `+44 (0)20` or `+44 (020)`. A zero
/// that belongs to the number, as in Italy, stays.
#[must_use]
pub fn without_separators(text: &str) -> String {
    let bare = |text: &str| text.replace(|sign: char| sign.is_whitespace() || "-./()'’–".contains(sign), "");
    let Some((before, after)) = text.split_once("(0") else { return bare(text) };
    let (head, rest) = (bare(before), bare(after));
    let code = head.trim_start_matches(['+', '0']);
    let is_trunk_prefix = match trunk_prefix_of(code) {
        "0" => true,
        "" if E164::dialled(&format!("{code}0{rest}")).is_some_and(has_usual_length) => false,
        _ => after.starts_with(')'),
    };
    if is_trunk_prefix { head + &rest } else { bare(text) }
}

/// Reads one international number, such as `+44 (0)20 7946-0103`. `None` also for text that may mean several numbers,
/// such as `+442079460103-9` or `+442079460103/4`.
#[must_use]
pub fn read(text: &str) -> Option<E164> {
    without_separators(text).parse().ok().filter(|number| !text.contains('/') && !may_be_block(text, *number))
}

/// The number that a call to these digits reaches: `+490171…` is `+49171…`.
#[must_use]
pub fn normalised(number: E164) -> E164 {
    without_trunk_prefix(&number.to_string()).and_then(|shorter| shorter.parse().ok()).map_or(number, normalised)
}

/// The trunk prefix of each country code that has one.
static NATIONAL_DIALLING_PREFIXES: LazyLock<BTreeMap<&'static str, &'static str>> = LazyLock::new(|| {
    let letters = ('A'..='Z').flat_map(|first| ('A'..='Z').map(move |second| format!("{first}{second}")));
    let countries = letters.filter_map(|letters| letters.parse::<Country>().ok());
    countries.map(|country| (country.code(), country.trunk_prefix())).filter(|(_, trunk)| !trunk.is_empty()).collect()
});

/// Removes a national dialling prefix that was left in after the country code, like the 0 in `+44 (0)20…`; `None` if
/// there is none. Carriers would connect such a number, but it would match no blocklist entry or rate.
pub(crate) fn without_trunk_prefix(number: &str) -> Option<String> {
    let digits = number.strip_prefix('+').filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    let (&code, &trunk) =
        (1..=3_usize).find_map(|length| NATIONAL_DIALLING_PREFIXES.get_key_value(digits.get(..length)?))?;
    let shorter = ["+", code, digits.strip_prefix(code)?.strip_prefix(trunk)?].concat();
    let fits = |text: &str| text.parse::<E164>().is_ok_and(has_usual_length);
    // Real numbers may begin with the digit of the trunk prefix (+7 812…), and in rare cases with 0, so the length
    // decides.
    let is_prefix =
        if trunk.starts_with('0') { fits(&shorter) || !fits(number) } else { fits(&shorter) && !fits(number) };
    is_prefix.then_some(shorter)
}

/// Every number from `first` to `last`; `None` unless they have the same length, ascend, and are at most `most`.
#[must_use]
pub fn range(first: E164, last: E164, most: u64) -> Option<Vec<E164>> {
    let value = |of: E164| of.digits().to_string().parse::<u64>().ok();
    let (from, to) = (value(first)?, value(last)?);
    let is_valid = first.digits().len() == last.digits().len() && to.checked_sub(from)? < most;
    is_valid.then(|| (from..=to).filter_map(|number| format!("+{number}").parse().ok()).collect())
}

/// Reads numbers and ranges such as `+442079460100..+442079460199`, and returns each number once, in order.
///
/// # Errors
/// Says which entry is invalid, or that there are more than `most` numbers.
pub fn read_list(entries: &[impl AsRef<str>], most: usize) -> Result<Vec<E164>, String> {
    let one = |text: &str| {
        read(text).ok_or_else(|| {
            let forms = "write it as +442079460100, and a range as +442079460100..+442079460199";
            format!("`{}` is not an international number; {forms}", text.trim())
        })
    };
    let mut numbers = std::collections::BTreeSet::new();
    for entry in entries {
        let entry: &str = entry.as_ref();
        let (first, last) = entry.split_once("..").unwrap_or((entry, entry));
        let invalid = || format!("`{entry}` is not a range of up to {most} ascending numbers of the same length");
        numbers.extend(range(one(first)?, one(last)?, most as u64).ok_or_else(invalid)?);
        if numbers.len() > most {
            return Err(format!("there are more than {most} numbers"));
        }
    }
    Ok(numbers.into_iter().collect())
}

/// The entries for [`read_list`], with consecutive numbers as ranges.
#[must_use]
pub fn show_list(numbers: &[E164]) -> Vec<String> {
    let show = |run: &[E164]| if let [first, .., last] = run { format!("{first}..{last}") } else { run[0].to_string() };
    numbers.chunk_by(|one, next| range(*one, *next, 2).is_some()).map(show).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn lists_have_ranges_and_a_limit() {
        let numbers = super::read_list(&["+44 20 7946 0199", "+442079460099 .. +442079460101"], 4).unwrap();
        assert_eq!(super::show_list(&numbers), ["+442079460099..+442079460101", "+442079460199"]);
        for wrong in ["+442079460101..+442079460099", "+442079460100..+442079460104", "+442079460100..9", "020"] {
            assert!(super::read_list(&[wrong], 4).is_err(), "{wrong}");
        }
    }

    #[test]
    fn trunk_prefix_in_brackets_is_dropped_unless_it_belongs_to_the_number() {
        for (text, number) in [
            ("+44 (0)7700 900123", Some("+447700900123")),
            ("+44 (020) 7946-0103", Some("+442079460103")),
            ("+39 (0)6 1234 5678", Some("+390612345678")),
            ("+34 (0)91 123 45 67", Some("+34911234567")),
            ("+1 (202) 555.0143", Some("+12025550143")),
            ("(020) 7946 0103", None),
            ("+442079460103-9", None),
            ("+442079460103/4", None),
        ] {
            assert_eq!(super::read(text).map(|read| read.to_string()).as_deref(), number, "{text}");
        }
    }
}
