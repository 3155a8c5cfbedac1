//! Explains TOML syntax errors in the user's terms.
//!
//! The TOML parser names grammar rules, and fails where the file stops making sense, which may be lines after the
//! mistake. So this module inspects the line itself; a few common mistakes cause nearly all errors.

use super::secrets::masked;
use toml::de::Error;

/// The most TOML parser errors examined. A file of the wrong kind has one on every line.
const MAX_PARSER_ERRORS: usize = 100;

/// The most characters quoted from a file.
const MAX_ERROR_EXCERPT_CHARS: usize = 40;

/// Units that users write after durations and sizes.
const UNIT_SUFFIXES: [&str; 12] = ["ms", "s", "sec", "seconds", "m", "min", "h", "d", "days", "kb", "mb", "gb"];

/// The typographic quotes that word processors and web pages substitute for plain ones.
const TYPOGRAPHIC_QUOTES: &str = "“”„‟«»‘’‚‹›″";

/// A syntax error and its suggested fix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyntaxHint {
    /// The byte offset in the text.
    pub at: usize,
    /// What is wrong.
    pub what: String,
    /// How to fix it.
    pub hint: String,
}

/// Diagnoses the TOML parser's errors, at most one per line, because the parser recovers and fails again.
#[must_use]
pub fn slips(text: &str, errors: &[Error]) -> Vec<SyntaxHint> {
    if errors.is_empty() {
        return Vec::new();
    }
    let masked = masked(text);
    let (text, mut found) = (&*masked, Vec::<SyntaxHint>::new());
    for error in errors.iter().take(MAX_PARSER_ERRORS) {
        let slip = slip(text, error);
        let begin = TomlTextLine::around(text, slip.at).begin;
        if found.iter().all(|known| TomlTextLine::around(text, known.at).begin != begin) {
            found.push(slip);
        }
    }
    found
}

/// One line of the text, without its line ending.
#[derive(Clone, Copy)]
struct TomlTextLine<'t> {
    begin: usize,
    text: &'t str,
}

impl<'t> TomlTextLine<'t> {
    fn around(text: &'t str, at: usize) -> Self {
        let begin = text[..at].rfind('\n').map_or(0, |end| end + 1);
        let end = text[begin..].find('\n').map_or(text.len(), |end| begin + end);
        Self { begin, text: &text[begin..end] }
    }

    /// The preceding lines, nearest first.
    fn above(self, text: &'t str) -> impl Iterator<Item = Self> {
        let up = move |line: &Self| line.begin.checked_sub(1).map(|end| TomlTextLine::around(text, end));
        std::iter::successors(up(&self), up)
    }

    /// The line number, counted from 1.
    fn number(self, text: &str) -> usize {
        text[..self.begin].matches('\n').count() + 1
    }

    /// The characters outside quotes and comments, with their offsets.
    fn bare(self) -> impl Iterator<Item = (usize, char)> {
        let (mut quote, mut is_remark) = (None, false);
        self.text.char_indices().filter(move |(_, sign)| {
            is_remark |= quote.is_none() && *sign == '#';
            match (quote, *sign) {
                (None, '"' | '\'') => quote = Some(*sign),
                (Some(open), sign) if open == sign => quote = None,
                (None, _) => return !is_remark,
                (Some(_), _) => {}
            }
            false
        })
    }

    /// Whether the line has an unclosed quote.
    fn has_open_quote(self) -> bool {
        let mut quote = None;
        for sign in self.text.chars() {
            match (quote, sign) {
                (None, '#') => return false,
                (None, '"' | '\'') => quote = Some(sign),
                (Some(open), sign) if open == sign => quote = None,
                (None | Some(_), _) => {}
            }
        }
        quote.is_some()
    }

    /// Key and value of `key = value`.
    fn parts(self) -> Option<(&'t str, &'t str)> {
        let (key, value) = self.text.split_once('=')?;
        Some((key.trim(), value.trim()))
    }

    /// How many more lists the line opens than it closes.
    fn opens(self) -> usize {
        self.count('[').saturating_sub(self.count(']'))
    }

    /// How many more lists the line closes than it opens.
    fn closes(self) -> usize {
        self.count(']').saturating_sub(self.count('['))
    }

    fn count(self, wanted: char) -> usize {
        self.bare().filter(|(_, sign)| *sign == wanted).count()
    }
}

fn slip(text: &str, error: &Error) -> SyntaxHint {
    let at = text.floor_char_boundary(error.span().map_or(0, |span| span.start));
    let (line, message) = (TomlTextLine::around(text, at), error.message());
    if let Some((place, sign)) = line.bare().find(|(_, sign)| TYPOGRAPHIC_QUOTES.contains(*sign)) {
        let what = format!("`{sign}` is a typographic quote");
        return SyntaxHint { at: line.begin + place, what, hint: "write plain ones: \"…\"".into() };
    }
    if let Some((place, sign)) = line.bare().find(|(_, sign)| is_unseen(*sign)) {
        let what = format!("the line contains an invisible character (U+{:04X})", u32::from(sign));
        return SyntaxHint { at: line.begin + place, what, hint: "delete it and type a plain space".into() };
    }
    if message.starts_with("duplicate key") {
        return twice(text, line, at);
    }
    if let Some(slip) = open_list(text, line, message) {
        return slip;
    }
    let (what, hint) = within(line, at - line.begin, message);
    SyntaxHint { at, what, hint }
}

/// Whether a character is invisible: a non-breaking or zero-width space, or a byte order mark.
fn is_unseen(sign: char) -> bool {
    let is_blank = sign.is_whitespace() && !matches!(sign, ' ' | '\t' | '\r');
    is_blank || matches!(sign, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}')
}

/// Diagnoses a duplicate key or header.
fn twice(text: &str, line: TomlTextLine<'_>, at: usize) -> SyntaxHint {
    let describe = |what: String, hint: String| SyntaxHint { at, what, hint };
    let heading = |line: TomlTextLine<'_>| line.text.trim().starts_with('[').then(|| line.text.trim().to_owned());
    let bare = |heading: &str| heading.trim_matches(['[', ']', ' ']).to_owned();
    if let Some(here) = heading(line) {
        let name = bare(&here);
        let first =
            line.above(text).filter_map(|above| Some((above, heading(above)?))).find(|(_, of)| bare(of) == name);
        let place = first.as_ref().map_or_else(String::new, |(line, _)| format!(" of line {}", line.number(text)));
        if super::TOP_LEVEL_TABLE_NAMES.contains(&&*name) {
            let what = format!("`{here}` is in the same row as another `{name}`{place}");
            return describe(what, format!("write `[[{name}]]` above each"));
        }
        return describe(format!("`{here}` appears twice"), format!("put its keys below the first one{place}"));
    }
    let key = line.parts().map_or("a key", |(key, _)| key);
    let same = line.above(text).take_while(|above| heading(*above).is_none());
    let same = same.filter(|above| above.parts().is_some_and(|(other, _)| other == key)).last();
    let place = same.map_or_else(String::new, |line| format!(", first on line {}", line.number(text)));
    describe(format!("`{}` appears twice{place}", shown(key)), "keep one of them".into())
}

/// Diagnoses an unclosed list, which makes the following lines unparsable.
fn open_list(text: &str, line: TomlTextLine<'_>, message: &str) -> Option<SyntaxHint> {
    let list = |line: TomlTextLine<'_>| line.parts().is_some_and(|(_, value)| value.starts_with('['));
    let is_word =
        |key: &str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    let begin = if list(line) && (line.has_open_quote() || message.contains("unclosed array") && line.opens() > 0) {
        line
    } else {
        // A new key or header means that the list above should have ended.
        let is_new = line.text.trim().starts_with('[') || line.parts().is_some_and(|(key, _)| is_word(key));
        let begin = line.above(text).take(MAX_PARSER_ERRORS).find(|above| list(*above))?;
        let between: usize =
            line.above(text).take_while(|above| above.begin > begin.begin).map(TomlTextLine::closes).sum();
        if !is_new || !begin.has_open_quote() && begin.opens() <= between {
            return None;
        }
        begin
    };
    let (key, value) = begin.parts()?;
    let at = begin.begin + (begin.text.len() - begin.text.trim_start().len());
    if begin.has_open_quote() && !value.contains("\"\"\"") {
        let what = format!("a quote is not closed in {}", shown(value));
        return Some(SyntaxHint { at, what, hint: "put the same quote on both sides of each string".into() });
    }
    let what = format!("the list of `{}` is not closed", shown(key));
    Some(SyntaxHint { at, what, hint: "write `]` after its last value".into() })
}

/// The error and suggested fix for a line that cannot be part of a document.
pub(super) fn of_line(text: &str) -> (String, String) {
    let masked = masked(text);
    let written = masked.trim();
    foreign_form(written).unwrap_or_else(|| without_value(written))
}

/// Detects JSON, XML and similar formats.
fn foreign_form(written: &str) -> Option<(String, String)> {
    let what = || format!("{} is not valid TOML", shown(written));
    written.starts_with(['{', '<']).then(|| (what(), "write `[section]`, and below it `key = value`".into()))
}

/// The error and suggested fix for a line on its own. `place` is where the parser failed.
fn within(line: TomlTextLine<'_>, place: usize, message: &str) -> (String, String) {
    let written = line.text.trim();
    if let Some(foreign) = foreign_form(written) {
        return foreign;
    }
    if written.starts_with('[') && !written.contains('=') {
        let name = written.trim_matches(['[', ']', ' ']);
        // `[INFO] started`, as in a log.
        if name.contains(['[', ']']) {
            return without_value(written);
        }
        let brackets = if written.starts_with("[[") { ("[[", "]]") } else { ("[", "]") };
        let hint = format!("write `{}{}{}`", brackets.0, shown(name), brackets.1);
        return (format!("the brackets of `{}` do not match", shown(written)), hint);
    }
    let Some((key, value)) = line.parts() else { return without_value(written) };
    if line.has_open_quote() {
        return (format!("the quote of {} is not closed", shown(value)), "write it on both sides of the text".into());
    }
    if value.starts_with('"') && value.contains('\\') && (message.contains("escape") || message.contains("unicode")) {
        let what = "a backslash within \"…\" starts an escape sequence".to_owned();
        return (what, format!("write single quotes: `{key} = '…'`"));
    }
    let rest = line.text.get(place..).unwrap_or_default().trim();
    if message.contains("missing comma") {
        let doubled = value.contains("\"\"") && !value.contains(", \"\"") && !value.contains("[\"\"]");
        let hint = if doubled { "write one quote on each side of a text" } else { "separate its values with commas" };
        return (format!("the list of `{}` cannot be read", shown(key)), hint.into());
    }
    if message.contains("unexpected key or value") {
        return behind(rest);
    }
    // The parser treats `1 // x` as one unquoted string.
    let is_value = |text: &str| text.parse::<f64>().is_ok() || matches!(text, "true" | "false");
    if let Some((first, rest)) = value.split_once(char::is_whitespace)
        && is_value(first)
        && !rest.trim_start().starts_with('#')
    {
        return behind(rest.trim());
    }
    unquoted(key, value, token(line.text, place))
}

/// Diagnoses trailing text after a value.
fn behind(rest: &str) -> (String, String) {
    let is_remark = ["//", ";", "--", "/*"].iter().any(|sign| rest.starts_with(sign));
    let hint =
        if is_remark { "begin a comment with `#`" } else { "write one value, and the next key on a line of its own" };
    (format!("{} follows the value", shown(rest)), hint.into())
}

fn without_value(written: &str) -> (String, String) {
    if written.starts_with("```") {
        return ("``` is a Markdown code fence".into(), "delete this line".into());
    }
    // `10:00` in a log is not a YAML key.
    let ends = |value: &str| value.is_empty() || value.starts_with(char::is_whitespace);
    match written.split_once(':') {
        Some((key, value)) if !key.contains(char::is_whitespace) && ends(value) => {
            let (key, value) = (shown(key), shown(value.trim()));
            let hint = if value.is_empty() { format!("write `[{key}]`") } else { format!("write `{key} = {value}`") };
            (format!("`{key}:` is YAML syntax"), hint)
        }
        _ => (
            format!("{} is neither `[section]` nor `key = value`", shown(written)),
            "use one of those forms, or begin a comment with `#`".into(),
        ),
    }
}

/// The word around an offset, delimited by whitespace, commas and brackets.
fn token(line: &str, place: usize) -> &str {
    let parts = |sign: char| sign.is_whitespace() || "[]{},=#".contains(sign);
    // A whitespace character may have several bytes.
    let before = line[..place].rsplit(parts).next().unwrap_or_default();
    let rest = &line[place - before.len()..];
    &rest[..rest.find(parts).unwrap_or(rest.len())]
}

/// Diagnoses a value that is not a quoted string, a number or a boolean.
fn unquoted(key: &str, value: &str, word: &str) -> (String, String) {
    let (key, word) = (shown(key), if word.is_empty() { value } else { word });
    if value.is_empty() || value.starts_with('#') {
        return (format!("`{key}` has no value"), format!("write `{key} = …`"));
    }
    let wanted = match word.to_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some("true"),
        "false" | "no" | "off" | "n" => Some("false"),
        _ => None,
    };
    if let Some(wanted) = wanted {
        return (format!("`{}` is not known", shown(word)), format!("write `{wanted}`"));
    }
    if word.len() > 1 && word.starts_with('0') && word.bytes().all(|byte| byte.is_ascii_digit()) {
        let hint = "write numbers without leading zeros or commas, and strings in quotes";
        return (format!("`{}` is not a number", shown(word)), hint.into());
    }
    let within = if value.starts_with('[') { String::new() } else { format!("{key} = ") };
    let unit = word.trim_start_matches(|sign: char| sign.is_ascii_digit());
    if unit.len() < word.len() && UNIT_SUFFIXES.contains(&unit.to_lowercase().as_str()) {
        let number = &word[..word.len() - unit.len()];
        return (
            format!("`{}` has a unit", shown(word)),
            format!("write the number alone, in the unit of the key: `{within}{number}`"),
        );
    }
    (format!("{} has no quotes", shown(word)), format!("write `{within}\"{}\"`", shown(word)))
}

/// The start of the text, truncated and sanitised for display.
pub(super) fn shown(text: &str) -> String {
    let plain = |sign: char| if sign.is_control() { '\u{fffd}' } else { sign };
    let mut begin: String = text.chars().take(MAX_ERROR_EXCERPT_CHARS).map(plain).collect();
    if text.chars().nth(MAX_ERROR_EXCERPT_CHARS).is_some() {
        begin.push('…');
    }
    begin
}

#[cfg(test)]
mod tests {
    use super::*;
    use toml::de::DeTable;

    /// The line, cause and suggested fix of the first syntax error.
    fn message(text: &str) -> String {
        let (_, errors) = DeTable::parse_recoverable(text);
        let slips = slips(text, &errors);
        let slip = slips.first().unwrap_or_else(|| panic!("it is TOML: {text}"));
        format!("{}: {}; {}", TomlTextLine::around(text, slip.at).number(text), slip.what, slip.hint)
    }

    #[test]
    fn common_syntax_errors_get_specific_hints() {
        let expected = [
            ("name = “x”", "1: `“` is a typographic quote; write plain ones: \"…\""),
            (
                "a = 1\nb =\u{a0}2",
                "2: the line contains an invisible character (U+00A0); delete it and type a plain space",
            ),
            ("a = 1\nb = 2\na = 3", "3: `a` appears twice, first on line 1; keep one of them"),
            ("[sip]\na = 1\n[sip]\n", "3: `[sip]` appears twice; put its keys below the first one of line 1"),
            (
                "[[trunk]]\n[trunk]\n",
                "2: `[trunk]` is in the same row as another `trunk` of line 1; write `[[trunk]]` above each",
            ),
            ("a = [\"x\"\nb = 2", "1: the list of `a` is not closed; write `]` after its last value"),
            (
                "a = ['x\"]\nb = 2",
                "1: a quote is not closed in ['x\"]; put the same quote on both sides of each string",
            ),
            ("a = \"x\nb = 2", "1: the quote of \"x is not closed; write it on both sides of the text"),
            ("a = [\"x\" \"y\"]", "1: the list of `a` cannot be read; separate its values with commas"),
            ("a = [\"\"x\"\"]", "1: the list of `a` cannot be read; write one quote on each side of a text"),
            ("[sip\na = 1", "1: the brackets of `[sip` do not match; write `[sip]`"),
            ("[[sip]\na = 1", "1: the brackets of `[[sip]` do not match; write `[[sip]]`"),
            ("{\"a\": 1}", "1: {\"a\": 1} is not valid TOML; write `[section]`, and below it `key = value`"),
            ("```toml\na = 1", "1: ``` is a Markdown code fence; delete this line"),
            (
                "[INFO] started",
                "1: [INFO] started is neither `[section]` nor `key = value`; use one of those forms, or begin a comment with `#`",
            ),
            ("password = \"s3cret", "1: the quote of \"****** is not closed; write it on both sides of the text"),
            ("node:\n", "1: `node:` is YAML syntax; write `[node]`"),
            ("name: \"x\"", "1: `name:` is YAML syntax; write `name = \"x\"`"),
            (
                "name \"x\"",
                "1: name \"x\" is neither `[section]` nor `key = value`; use one of those forms, or begin a comment with `#`",
            ),
            ("a = fra-1", "1: fra-1 has no quotes; write `a = \"fra-1\"`"),
            ("a = [alpha, beta]", "1: alpha has no quotes; write `\"alpha\"`"),
            ("a = 127.0.0.1:5060", "1: 127.0.0.1:5060 has no quotes; write `a = \"127.0.0.1:5060\"`"),
            ("a = True", "1: `True` is not known; write `true`"),
            ("a = no", "1: `no` is not known; write `false`"),
            ("a =", "1: `a` has no value; write `a = …`"),
            ("a = 1 // x", "1: // x follows the value; begin a comment with `#`"),
            (
                "a = \"C:\\Users\\x\"",
                "1: a backslash within \"…\" starts an escape sequence; write single quotes: `a = '…'`",
            ),
        ];
        let messages = expected.map(|(text, _)| (text, message(text)));
        assert_eq!(messages.each_ref().map(|(text, message)| (*text, &**message)), expected);
        assert!(message("a = 060").starts_with("1: `060` is not a number; "));
        assert!(message("a = 60s").starts_with("1: `60s` has a unit; write the number alone"));
        assert!(message("a = [\"b\u{a0}c\\q\"]").starts_with("1: "), "a wide blank before the slip");
    }

    #[test]
    fn non_toml_file_gets_between_one_and_a_hundred_hints() {
        let log = "2026-01-01 INFO \u{1b}[32mstarted\u{1b}[0m é\n".repeat(500);
        let (_, errors) = DeTable::parse_recoverable(&log);
        let slips = slips(&log, &errors);
        assert!((1..=MAX_PARSER_ERRORS).contains(&slips.len()));
        assert!(slips.iter().all(|slip| !slip.what.contains('\u{1b}') && slip.what.len() < 200));
    }
}
