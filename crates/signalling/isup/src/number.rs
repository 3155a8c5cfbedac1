//! The layout that all number parameters share (Q.763 §3.9, §3.10): the nature of address, one byte of indicators,
//! and two digits per byte. `country` is the calling code of the peer's country, such as `44`.

const NATURE_UNKNOWN: u8 = 2;
const NATURE_NATIONAL: u8 = 3;
const NATURE_INTERNATIONAL: u8 = 4;
const ODD_DIGITS_FLAG: u8 = 0x80;

/// The E.164 numbering plan, among the indicators.
pub(crate) const NUMBERING_PLAN_E164: u8 = 0x10;
const PRESENTATION_MASK: u8 = 0x0c;
const PRESENTATION_RESTRICTED: u8 = 0x04;

/// The first byte of a generic number that is an additional calling party number (Q.763 §3.26).
pub(crate) const QUALIFIER_ADDITIONAL_CALLING: u8 = 6;

/// Enough for an international number behind a routing prefix.
const MAX_DIGITS: usize = 32;
const MAX_COUNTRY_CODE_DIGITS: usize = 3;

/// Encodes a number, which is international if it has a `+`. `None` if the text is not a number.
pub(crate) fn encode(text: &str, country: Option<&str>, indicators: u8) -> Option<Vec<u8>> {
    let (nature, digits) = match text.strip_prefix('+') {
        Some(all) => country
            .and_then(|code| all.strip_prefix(code))
            .map_or((NATURE_INTERNATIONAL, all), |it| (NATURE_NATIONAL, it)),
        None => (NATURE_UNKNOWN, text),
    };
    if digits.len() > MAX_DIGITS || !digits.bytes().any(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let signal = |sign: char| match sign {
        '*' => Some(11),
        '#' => Some(12),
        _ => sign.to_digit(15).map(|digit| digit as u8),
    };
    let signals: Vec<u8> = digits.chars().map(signal).collect::<Option<_>>()?;
    let mut out = vec![if signals.len().is_multiple_of(2) { nature } else { nature | ODD_DIGITS_FLAG }, indicators];
    out.extend(signals.chunks(2).map(|pair| pair[0] | pair.get(1).map_or(0, |high| high << 4)));
    Some(out)
}

/// The nature of address, and the digits up to any end-of-pulsing signal. `None` if there are none.
fn decode(value: &[u8]) -> Option<(u8, String)> {
    let [first, _, pairs @ ..] = value else { return None };
    let count = (2 * pairs.len()).saturating_sub(usize::from(first & ODD_DIGITS_FLAG != 0));
    let signals = pairs.iter().flat_map(|pair| [pair & 0x0f, pair >> 4]).take(count);
    let digits: String = signals.map_while(|signal| char::from_digit(signal.into(), 15)).collect();
    (1..=MAX_DIGITS).contains(&digits.len()).then_some((first & !ODD_DIGITS_FLAG, digits))
}

/// The number in E.164 with `+`; `None` if its country is not known.
pub(crate) fn international(value: &[u8], country: Option<&str>) -> Option<String> {
    match decode(value).filter(|(_, digits)| digits.bytes().all(|byte| byte.is_ascii_digit()))? {
        (NATURE_INTERNATIONAL, digits) => Some(format!("+{digits}")),
        (NATURE_NATIONAL, digits) => Some(format!("+{}{digits}", country?)),
        _ => None,
    }
}

/// Whether a parameter already holds the number `text`, so that it can keep its form.
pub(crate) fn agrees(value: &[u8], text: &str, country: Option<&str>) -> bool {
    let Some((nature, digits)) = decode(value) else { return false };
    let text = text.to_ascii_lowercase();
    let Some(all) = text.strip_prefix('+') else { return digits == text };
    let is_country = |code: &str| country.is_none_or(|known| known == code);
    let splits = (1..=MAX_COUNTRY_CODE_DIGITS).filter_map(|length| all.split_at_checked(length));
    let mut nationals = splits.filter(|(code, rest)| is_country(code) && !rest.is_empty()).map(|(_, rest)| rest);
    match nature {
        NATURE_INTERNATIONAL => digits == all,
        NATURE_NATIONAL => nationals.any(|national| digits == national),
        // The other natures may have a dialling or routing prefix.
        _ => nationals.any(|national| digits.ends_with(national)),
    }
}

/// Whether presentation is restricted, by the user or by the network.
pub(crate) fn is_restricted(value: &[u8]) -> bool {
    value.get(1).is_some_and(|indicators| indicators & PRESENTATION_RESTRICTED != 0)
}

/// Restricts presentation.
pub(crate) fn restrict(value: &mut [u8]) {
    if let Some(indicators) = value.get_mut(1).filter(|indicators| **indicators & PRESENTATION_RESTRICTED == 0) {
        *indicators = (*indicators & !PRESENTATION_MASK) | PRESENTATION_RESTRICTED;
    }
}
