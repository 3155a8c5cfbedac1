//! Parses prices in common formats: with currency symbols, in cents, and with a decimal comma or point.

use super::currency;
use super::preview::ImportQuestionAnswer;
use super::spelling::words;
use super::values::{CellResult, problem, question};
use rust_decimal::Decimal;
use schema::import_options::DecimalSign;

/// The content of a price cell.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum PriceCell {
    /// An amount, and the unit that is written next to it.
    Amount(Decimal, PriceUnit),
    /// No price: a dash or `N/A`.
    None,
}

/// The unit that a header or a cell gives its amounts.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct PriceUnit {
    /// The prices are in hundredths.
    pub(super) is_cents: bool,
    pub(super) currency: Option<&'static str>,
}

/// Words for a hundredth of the currency.
const CENT_WORDS: [&str; 7] = ["c", "ct", "cts", "cent", "cents", "eurocent", "eurocents"];
const PENCE_WORDS: [&str; 2] = ["p", "pence"];

/// Words that mean "no price".
const NO_PRICE_WORDS: [&str; 8] = ["-", "–", "—", "n/a", "na", "n.a.", "x", "none"];

impl PriceUnit {
    /// Parses a header such as `Rate (¢/min)` or `Price (EUR)`.
    pub(super) fn of_header(text: &str) -> Self {
        let is_pence = words(text).any(|word| PENCE_WORDS.contains(&&*word));
        let is_cents = text.contains('¢') || words(&text.replace("C$", "")).any(|word| CENT_WORDS.contains(&&*word));
        let currency = currency::mentioned(text).first().copied().or(is_pence.then_some("GBP"));
        let currency = currency.or_else(|| words(text).any(|word| word == "kr").then_some("kr"));
        Self { is_cents: is_cents || is_pence, currency }
    }

    /// Adds the unit from the lower-case text before or after an amount. `None` if that text is not a unit.
    fn and(self, text: &str) -> Option<Self> {
        match text.trim_matches(|sign: char| sign.is_whitespace() || "'’".contains(sign)) {
            "" => Some(self),
            text if text == "¢" || CENT_WORDS.contains(&text) => Some(Self { is_cents: true, ..self }),
            text if PENCE_WORDS.contains(&text) => Some(Self { is_cents: true, currency: Some("GBP") }),
            text => {
                // Only next to an amount is a single `R` the rand.
                let named = if text == "r" { "ZAR" } else { currency::named(text)? };
                let is_consistent = self.currency.is_none_or(|before| currency::fits(before, named));
                is_consistent.then_some(Self { currency: Some(named), ..self })
            }
        }
    }
}

/// Splits a lower-case price cell into its amount and its unit.
fn without_unit(text: &str) -> Option<(&str, PriceUnit)> {
    let per_minute =
        ["/min", "/ min", "/minute", "per min", "per minute"].iter().find_map(|unit| text.strip_suffix(unit));
    let text = per_minute.unwrap_or(text);
    let is_figure = |sign: char| sign.is_ascii_digit() || "-–—".contains(sign);
    let (before, rest) = text.split_at(text.find(|sign| is_figure(sign) || ".,".contains(sign))?);
    let figure = rest.trim_end_matches(|sign| !is_figure(sign));
    Some((figure, PriceUnit::default().and(before)?.and(&rest[figure.len()..])?))
}

/// Parses a non-negative price. An ambiguous comma is rejected unless the decimal separator was specified.
pub(super) fn money(text: &str, sign: Option<DecimalSign>) -> CellResult<PriceCell> {
    if let Some(amount) = plain(text).filter(|_| !may_part_thousands(text, sign)) {
        return Ok(PriceCell::Amount(amount, PriceUnit::default()));
    }
    let low = text.to_lowercase();
    let hint = "write digits with one decimal point, for example 0.0100";
    let (rest, unit) = without_unit(low.trim()).unwrap_or((low.trim(), PriceUnit::default()));
    if NO_PRICE_WORDS.contains(&rest) {
        return Ok(PriceCell::None);
    }
    if may_part_thousands(rest, sign) {
        return problem(
            format!("{text:?} is ambiguous: the point may separate thousands"),
            "remove the point, or use a decimal comma",
        );
    }
    let Some(digits) = decimal_point(rest, sign) else {
        return match sign {
            Some(DecimalSign::Comma) => problem(format!("{text:?} is not a price with a decimal comma"), hint),
            Some(DecimalSign::Point) => problem(format!("{text:?} is not a price with a decimal point"), hint),
            None => {
                // Suggest `--decimal` only if it would resolve the ambiguity.
                let can_be_specified = decimal_point(rest, Some(DecimalSign::Point)).is_some();
                let what = format!("{text:?} is ambiguous: the comma may separate thousands");
                let answers = ImportQuestionAnswer::each("decimal", &["comma", "point"]);
                match can_be_specified {
                    true => question(what, "choose with --decimal comma or --decimal point", answers),
                    false => problem(what, hint),
                }
            }
        };
    };
    if digits.starts_with('-') {
        return problem(format!("{text} is negative"), "write zero or more");
    }
    match plain(&digits).or_else(|| Decimal::from_scientific(&digits).ok().filter(|amount| !amount.is_sign_negative()))
    {
        Some(amount) => Ok(PriceCell::Amount(amount, unit)),
        None => problem(format!("{text:?} is not a price"), hint),
    }
}

/// Whether a cell is an amount of zero.
pub(super) fn is_zero(text: &str) -> bool {
    matches!(money(text, None), Ok(PriceCell::Amount(amount, _)) if amount.is_zero())
}

/// Whether a point may be a thousands separator, given that the decimal separator is a comma.
pub(super) fn may_part_thousands(text: &str, sign: Option<DecimalSign>) -> bool {
    sign == Some(DecimalSign::Comma)
        && text.contains('.')
        && !text.contains(',')
        && is_grouped(text, |sign| sign == '.')
}

/// Parses an amount that consists only of digits and at most one decimal point.
fn plain(text: &str) -> Option<Decimal> {
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if is_plain { Decimal::from_str_exact(text).ok() } else { None }
}

/// Normalises text to a decimal point without thousands separators; `None` if it is ambiguous.
fn decimal_point(text: &str, sign: Option<DecimalSign>) -> Option<String> {
    let is_blank = |sign: char| matches!(sign, ' ' | '\u{a0}' | '\u{202f}' | '\'' | '’');
    let text = text.trim_matches(is_blank);
    let (whole, fraction) = text.split_at(text.rfind([',', '.']).unwrap_or(text.len()));
    let is_parted = is_grouped(whole, is_blank) && !fraction.contains(is_blank);
    let text = if is_parted { text.replace(is_blank, "") } else { text.to_owned() };
    let Some((whole, fraction)) = text.rsplit_once(',') else { return Some(text) };
    if let Some(point) = text.rfind('.') {
        // The last separator is the decimal separator.
        let (thousands, decimal) = if point > whole.len() { (',', '.') } else { ('.', ',') };
        let is_certain = is_grouped(&text[..point.max(whole.len())], |sign| sign == thousands);
        return is_certain.then(|| text.replace(thousands, "").replace(decimal, "."));
    }
    let is_decimal = match sign {
        Some(DecimalSign::Comma) => true,
        Some(DecimalSign::Point) => return is_grouped(&text, |sign| sign == ',').then(|| text.replace(',', "")),
        // `1,250` may be either; `0,250` and `1,25` cannot be thousands.
        None => fraction.len() != 3 || whole.trim_start_matches('0').is_empty(),
    };
    (is_decimal && !whole.contains(',')).then(|| [whole, ".", fraction].concat())
}

/// Whether separators group the digits in threes, as in `1.234.567`. Such a number never starts with 0.
fn is_grouped(whole: &str, parts: impl Fn(char) -> bool) -> bool {
    let mut groups = whole.split(parts);
    let first = groups.next().unwrap_or_default();
    (1..=3).contains(&first.len()) && !first.starts_with('0') && groups.all(|group| group.len() == 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prices_are_read_as_people_write_them() {
        for (text, amount, currency) in [
            ("0.0315", "0.0315", None),
            ("$0.0315", "0.0315", Some("$")),
            ("USD 0.0480", "0.0480", Some("USD")),
            ("0.0990 USD", "0.0990", Some("USD")),
            ("0,0120 €", "0.0120", Some("EUR")),
            ("0,012", "0.012", None),
            ("1,25", "1.25", None),
            ("1.234,5678", "1234.5678", None),
            ("1,234.56", "1234.56", None),
            ("1 234,56", "1234.56", None),
            ("8.5E-05", "0.000085", None),
            ("0,45 kr/min", "0.45", Some("kr")),
            ("R10.63", "10.63", Some("ZAR")),
            ("$0.02 CAD", "0.02", Some("CAD")),
        ] {
            let expected =
                PriceCell::Amount(amount.parse().expect("a decimal"), PriceUnit { is_cents: false, currency });
            assert!(money(text, None).is_ok_and(|read| read == expected), "{text}");
        }
        let is_none = |text: &str| money(text, None).is_ok_and(|read| read == PriceCell::None);
        assert!(["-", "$ -   ", "N/A", "x"].into_iter().all(is_none));
        for (text, message) in [
            ("1,250", "\"1,250\" is ambiguous: the comma may separate thousands"),
            ("0.01,0.05", "\"0.01,0.05\" is ambiguous: the comma may separate thousands"),
            ("0.05 60", "\"0.05 60\" is not a price"),
            ("-1", "-1 is negative"),
            ("1.2.3", "\"1.2.3\" is not a price"),
            ("#N/A", "\"#N/A\" is not a price"),
            ("5%", "\"5%\" is not a price"),
            ("free", "\"free\" is not a price"),
        ] {
            assert!(money(text, None).is_err_and(|problem| problem.what == message), "{text}");
        }
    }

    #[test]
    fn a_comma_has_the_configured_meaning() {
        let read = |text: &str, sign| match money(text, Some(sign)) {
            Ok(PriceCell::Amount(amount, _)) => amount.to_string(),
            Ok(PriceCell::None) => "none".to_owned(),
            Err(problem) => problem.what,
        };
        for (text, comma, point) in [
            ("1,250", "1.250", "1250"),
            ("0.0100", "0.0100", "0.0100"),
            ("1.234,56", "1234.56", "1234.56"),
            ("1,234,567", "\"1,234,567\" is not a price with a decimal comma", "1234567"),
            ("0,25", "0.25", "\"0,25\" is not a price with a decimal point"),
            ("1.250 €", "\"1.250 €\" is ambiguous: the point may separate thousands", "1.250"),
            ("1.250", "\"1.250\" is ambiguous: the point may separate thousands", "1.250"),
        ] {
            assert_eq!([DecimalSign::Comma, DecimalSign::Point].map(|sign| read(text, sign)), [comma, point], "{text}");
        }
        let hint = |text: &str| money(text, None).err().map(|problem| problem.hint).unwrap_or_default();
        assert!(hint("1,250").contains("--decimal comma") && !hint("0.01,0.05").contains("--decimal"));
    }

    #[test]
    fn a_header_specifies_its_unit() {
        let unit = |text| {
            let unit = PriceUnit::of_header(text);
            (unit.is_cents, unit.currency)
        };
        assert_eq!(unit("Rate (¢/min)"), (true, None));
        assert_eq!(unit("Preis/Min (EUR)"), (false, Some("EUR")));
        assert_eq!(unit("Rate (p)"), (true, Some("GBP")));
        assert_eq!(unit("Rate $ (CAD)"), (false, Some("CAD")));
        assert_eq!(unit("Price $"), (false, Some("$")));
        assert_eq!(unit("Rate per minute"), (false, None));
        assert_eq!(unit("Rate (US cents)"), (true, Some("USD")));
    }
}
