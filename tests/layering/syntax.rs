//! Rust as far as the rules here need it: words and signs with their lines, without comments, texts and what only tests
//! have.

/// A word, a sign or a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Token<'s> {
    /// As it is written; of a text only the quotation marks, unless more was asked for.
    pub(crate) text: &'s str,
    /// Counted from 1.
    pub(crate) line: usize,
}

impl Token<'_> {
    fn is_text(&self) -> bool {
        self.text.len() > 1 && self.text.ends_with(['"', '#'])
    }
}

/// The code of a file.
pub(crate) fn tokens(source: &str) -> Vec<Token<'_>> {
    let mut tokens = tokens_with_texts(source);
    tokens.iter_mut().filter(|token| token.is_text()).for_each(|token| token.text = "\"\"");
    tokens
}

/// The same, with its texts as they are written.
pub(crate) fn tokens_with_texts(source: &str) -> Vec<Token<'_>> {
    let (mut tokens, mut rest, mut line) = (Vec::new(), source, 1);
    while !rest.is_empty() {
        let (text, after) = rest.split_at(length(rest));
        let is_silent = text.starts_with(char::is_whitespace) || text.starts_with("//") || text.starts_with("/*");
        if !is_silent {
            tokens.push(Token { text, line });
        }
        line += text.matches('\n').count();
        rest = after;
    }
    without_tests(&tokens)
}

pub(crate) fn is_of_word(sign: char) -> bool {
    sign.is_alphanumeric() || sign == '_'
}

/// Bytes of what a text begins with.
fn length(text: &str) -> usize {
    let until = |mark: &str, from: usize| text[from..].find(mark).map_or(text.len(), |at| from + at + mark.len());
    if text.starts_with("//") {
        return text.find('\n').unwrap_or(text.len());
    }
    if text.starts_with("/*") {
        return until("*/", 2);
    }
    if text.starts_with("::") {
        return 2;
    }
    let raw = text.strip_prefix("br").or_else(|| text.strip_prefix('r')).map(|rest| rest.trim_start_matches('#'));
    if let Some(quoted) = raw.filter(|rest| rest.starts_with('"')) {
        let opening = &text[..text.len() - quoted.len()];
        return until(&format!("\"{}", opening.trim_start_matches(['b', 'r'])), opening.len() + 1);
    }
    if let Some(inside) = text.strip_prefix('"') {
        let mut is_escaped = false;
        let ends = |sign: char| {
            let ends = sign == '"' && !is_escaped;
            is_escaped = sign == '\\' && !is_escaped;
            ends
        };
        return inside.find(ends).map_or(text.len(), |at| at + 2);
    }
    if let Some(inside) = text.strip_prefix('\'') {
        let sign = inside.chars().next().map_or(0, char::len_utf8);
        return match inside.strip_prefix('\\') {
            Some(_) => until("'", 3),
            None if inside[sign..].starts_with('\'') => sign + 2,
            // The name of a lifetime follows.
            None => 1,
        };
    }
    let word = text.find(|sign: char| !is_of_word(sign)).unwrap_or(text.len());
    if word > 0 { word } else { text.chars().next().map_or(1, char::len_utf8) }
}

/// Leaves out each item that `#[cfg(test)]` stands before.
fn without_tests<'s>(tokens: &[Token<'s>]) -> Vec<Token<'s>> {
    const CFG_TEST_TOKENS: [&str; 7] = ["#", "[", "cfg", "(", "test", ")", "]"];
    let (mut kept, mut rest) = (Vec::new(), tokens);
    while let Some(token) = rest.first() {
        if rest.iter().map(|token| token.text).take(CFG_TEST_TOKENS.len()).eq(CFG_TEST_TOKENS) {
            rest = &rest[CFG_TEST_TOKENS.len()..];
            rest = &rest[item(rest)..];
        } else {
            kept.push(*token);
            rest = &rest[1..];
        }
    }
    kept
}

/// The number of tokens in the item that starts here.
fn item(tokens: &[Token<'_>]) -> usize {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate() {
        match (token.text, depth) {
            ("{", _) => depth += 1,
            // The end of what it stands in.
            ("}", 0) => return at,
            ("}", 1) | (";", 0) => return at + 1,
            ("}", _) => depth -= 1,
            _ => {}
        }
    }
    tokens.len()
}

#[test]
fn code_is_read_without_comments_texts_and_tests() {
    let source = r##"use a::{b, c as d}; // no::comment
#[cfg(test)]
mod tests;
/* nor
this */ fn f<'a>(x: &'a str) -> char { g("no \" text", r#"no "raw" text"#, '"', '\'', 'x') }
#[cfg(test)]
mod more { fn h() { i() } }
const LAST: u8 = b'\\';
"##;
    let read = tokens(source);
    let text: Vec<&str> = read.iter().map(|token| token.text).collect();
    let expected = "use a :: { b , c as d } ; fn f < ' a > ( x : & ' a str ) - > char { g ( \"\" , \"\" , '\"' , '\\'' , 'x' ) } const LAST : u8 = b '\\\\' ;";
    assert_eq!(text.join(" "), expected);
    assert_eq!((read[11].text, read[11].line), ("fn", 5));
    assert_eq!(read.last().map(|token| token.line), Some(8));
}
