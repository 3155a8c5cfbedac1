//! Makes text safe as a CSV cell: callers choose their numbers, Call-IDs and codec names, and people open CDRs in
//! spreadsheets and terminals (CWE-1236).

use std::borrow::Cow;
use std::fmt::Write as _;

/// Characters that start a formula. Japanese spreadsheets also accept the full-width forms.
const FORMULA_PREFIXES: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Percent-encodes control characters, and any character that would start a formula. E.164 numbers and negative amounts
/// stay as they are, and so does text that this function has returned.
#[must_use]
pub fn csv_cell(text: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b';' || byte == b' ';
    if text.bytes().all(is_plain) && !text.starts_with(['=', '+', '-', '@', ' ', '"']) || is_number(text) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len() + 8);
    let mut is_start = true;
    for sign in text.chars() {
        if sign.is_control() || matches!(sign, '\u{2028}' | '\u{2029}') || is_start && FORMULA_PREFIXES.contains(&sign)
        {
            for byte in sign.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(safe, "%{byte:02X}");
            }
            is_start = false;
        } else {
            safe.push(sign);
            // In much of Europe a spreadsheet splits the line at semicolons, whatever the file uses.
            is_start = sign == ';' || is_start && (sign.is_whitespace() || sign == '"');
        }
    }
    Cow::Owned(safe)
}

/// Whether text is a phone number such as `+442071230000`, possibly with the `#` of a tech prefix or masked as
/// `+44207123xxxx`, or a negative amount such as `-0.015`.
fn is_number(text: &str) -> bool {
    match text.as_bytes() {
        // Without a digit before it, `x` would be a name in a formula.
        [b'+', b'0'..=b'9', .., b'x'] => is_number(text.trim_end_matches('x')),
        [b'+', rest @ ..] => rest.iter().all(|byte| byte.is_ascii_digit() || *byte == b'#'),
        [b'-', rest @ ..] => rest.iter().all(|byte| byte.is_ascii_digit() || *byte == b'.'),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_and_control_characters_are_encoded_once() {
        for (text, expected) in [
            ("=cmd|' /C calc'!A0", "%3Dcmd|' /C calc'!A0"),
            ("+1+cmd|x", "%2B1+cmd|x"),
            ("+xx", "%2Bxx"),
            ("-2*3", "%2D2*3"),
            ("@A1", "%40A1"),
            (" =A1", " %3DA1"),
            ("\t=A1", "%09=A1"),
            ("a;=A1;\"@B1;c=d", "a;%3DA1;\"%40B1;c=d"),
            ("＝A1", "%EF%BC%9DA1"),
            ("1\u{1b}[2J\r\n\0\u{9b}", "1%1B[2J%0D%0A%00%C2%9B"),
        ] {
            assert_eq!(csv_cell(text), expected);
            assert_eq!(csv_cell(expected), expected);
        }
    }

    #[test]
    fn ordinary_values_stay_as_they_are() {
        for text in [
            "",
            "+442071230000",
            "+4420xxxx",
            "+99#4420",
            "*21#",
            "-0.015000",
            "a84b-4c@pbx.example",
            "PCMA/8000",
            "Côte d'Ivoire",
        ] {
            assert_eq!(csv_cell(text), text);
        }
    }
}
