//! The parts of a cell format that change what a value means: currency, unit, percent, leading zeros and strikethrough.
//!
//! Rounding and digit grouping are ignored, so a price keeps all its decimals.

use super::STRIKETHROUGH_MARKER;

/// How a cell is displayed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct CellStyle {
    pub(super) number: NumberFormat,
    pub(super) is_struck: bool,
}

impl CellStyle {
    /// Marks the text of a struck-through cell.
    pub(super) fn mark(&self, text: String) -> String {
        if self.is_struck && !text.is_empty() {
            [STRIKETHROUGH_MARKER, &text, STRIKETHROUGH_MARKER].concat()
        } else {
            text
        }
    }
}

/// What is displayed around a number.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct NumberFormat {
    before: String,
    after: String,
    /// Whole numbers are padded with zeros to this many digits.
    digits: usize,
    is_percent: bool,
    /// A word displayed in place of zero.
    zero: Option<String>,
}

impl NumberFormat {
    /// The format for a built-in format ID, which has no explicit code (ECMA-376 part 1, §18.8.30).
    pub(super) fn builtin(id: u32) -> Self {
        match id {
            5..=8 | 42 | 44 => Self::of_code("$0"),
            9 | 10 => Self::of_code("0%"),
            _ => Self::default(),
        }
    }

    /// Parses an Excel format code (ECMA-376 part 1, §18.8.31), such as `[$€-407] #,##0.0000` or `0.00 "ct"`.
    pub(super) fn of_code(code: &str) -> Self {
        let code = code.replace("General", "#").replace("GENERAL", "#");
        let mut signs = code.chars();
        let (positive, _negative, zero) =
            (FormatSection::read(&mut signs), FormatSection::read(&mut signs), FormatSection::read(&mut signs));
        // Accounting formats show zero as a dash, which still means zero.
        let is_word =
            zero.pattern.is_empty() && zero.before.contains(char::is_alphabetic) && !zero.before.contains('-');
        let is_padded = positive.pattern.bytes().all(|sign| sign == b'0');
        Self {
            before: affix(&positive.before),
            after: affix(&positive.after),
            digits: if is_padded { positive.pattern.len().min(20) } else { 0 },
            is_percent: positive.is_percent,
            zero: is_word.then(|| zero.before.trim().to_owned()),
        }
    }

    /// Infers the format from the text that a spreadsheet displays for a number, such as `0,01 €` or `006`.
    pub(super) fn of_display(text: &str) -> Self {
        let is_digit = |sign: char| sign.is_ascii_digit();
        let (Some(first), Some(last)) = (text.find(is_digit), text.rfind(is_digit)) else {
            let is_word = text.contains(char::is_alphabetic) && !text.contains('-');
            return Self { zero: is_word.then(|| text.to_owned()), ..Self::default() };
        };
        Self {
            before: affix(text[..first].trim_end_matches(['.', ','])),
            after: affix(&text[last + 1..]),
            digits: if text.chars().all(is_digit) { text.len().min(20) } else { 0 },
            is_percent: text.ends_with('%'),
            zero: None,
        }
    }

    /// The format of an amount in the currency with this code.
    pub(super) fn of_currency(code: &str) -> Self {
        Self { after: code.to_owned(), ..Self::default() }
    }

    pub(super) fn show(&self, number: f64) -> String {
        if let Some(word) = self.zero.as_ref().filter(|_| number == 0.0) {
            return word.clone();
        }
        let number = if self.is_percent { number * 100.0 } else { number };
        // Spreadsheets calculate with 15 digits: 0.7999999999999999 is displayed as 0.8.
        let rounded: f64 = format!("{number:.14e}").parse().unwrap_or(number);
        let Self { before, after, digits, .. } = self;
        let digits = if rounded.fract() == 0.0 { *digits } else { 0 };
        let space = if after.starts_with(char::is_alphabetic) { " " } else { "" };
        format!("{before}{rounded:0digits$}{space}{after}")
    }
}

/// A format's literal text, without characters that only affect layout.
fn affix(text: &str) -> String {
    text.trim_matches(|sign: char| sign.is_whitespace() || "()-".contains(sign)).chars().take(40).collect()
}

/// One section of a format code.
#[derive(Default)]
struct FormatSection {
    before: String,
    /// Digit placeholders and separators.
    pattern: String,
    after: String,
    is_percent: bool,
}

impl FormatSection {
    /// Reads up to the next `;`.
    fn read(signs: &mut std::str::Chars<'_>) -> Self {
        let mut section = Self::default();
        while let Some(sign) = signs.next().filter(|sign| *sign != ';') {
            let mut until = |end: char| signs.by_ref().take_while(|sign| *sign != end).collect::<String>();
            let literal = match sign {
                '"' => until('"'),
                // `[$€-407]` is a currency and a locale. Other brackets hold colours and conditions.
                '[' => until(']').strip_prefix('$').and_then(|rest| rest.split('-').next()).unwrap_or_default().into(),
                '\\' => signs.next().map(String::from).unwrap_or_default(),
                // Padding by the width of the next character, or by repeating it.
                '_' | '*' => signs.next().map(|_| String::new()).unwrap_or_default(),
                '0' | '#' | '?' | '@' | '.' | ',' => {
                    section.pattern.push(sign);
                    // Literals between digits only group them.
                    section.after.clear();
                    continue;
                }
                _ => {
                    section.is_percent |= sign == '%';
                    sign.into()
                }
            };
            if section.pattern.is_empty() { &mut section.before } else { &mut section.after }.push_str(&literal);
        }
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_codes_keep_currencies_units_and_leading_zeros() {
        for (code, number, expected) in [
            ("General", 0.799_999_999_999_999_9, "0.8"),
            ("General", 882_166_000_000.0, "882166000000"),
            ("0.00", 0.000_085, "0.000085"),
            ("0.00E+00", 0.5, "0.5"),
            ("#,##0", 4477.0, "4477"),
            ("@", 44.0, "44"),
            ("[$£-809]#,##0.0000", 0.01, "£0.01"),
            ("#,##0.00\\ [$kr-41D];[Red]\\-#,##0.00\\ [$kr-41D]", 0.5, "0.5 kr"),
            ("[$-409]0.000", 0.5, "0.5"),
            ("_(\"$\"* #,##0.00_);_(\"$\"* \\(#,##0.00\\);_(\"$\"* \"-\"??_);_(@_)", 0.0, "$0"),
            ("0.00\" ct\"", 1.5, "1.5 ct"),
            ("0.0%", 0.125, "12.5%"),
            ("000", 6.0, "006"),
            ("\\+0", 44.0, "+44"),
            ("[<=9999999]###\\-####;\\(###\\)\\ ###\\-####", 2_025_550_143.0, "2025550143"),
            ("0.0000;;\"blocked\"", 0.0, "blocked"),
        ] {
            assert_eq!(NumberFormat::of_code(code).show(number), expected, "{code}");
        }
    }

    #[test]
    fn displayed_text_gives_its_unit_but_not_its_rounding() {
        for (shown, number, expected) in [
            ("0,01 €", 0.0123, "0.0123€"),
            ("006", 6.0, "006"),
            ("5%", 0.05, "5%"),
            ("###", 0.5, "0.5"),
            ("1", 0.6, "0.6"),
        ] {
            assert_eq!(NumberFormat::of_display(shown).show(number), expected, "{shown}");
        }
    }
}
