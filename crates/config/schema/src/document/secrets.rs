//! Masks secrets in an unparsable file, because errors quote the source and end up in terminals and logs.

use std::borrow::Cow;

/// Substrings of key names that hold secrets, including misspellings.
const SECRET_KEY_PATTERNS: [&str; 7] = ["token", "pass", "pasw", "pwd", "secret", "ha1", "voicemail_pin"];

/// Replaces each byte of a secret with an asterisk. Quotes, brackets, whitespace and all offsets are preserved.
pub(super) fn masked(text: &str) -> Cow<'_, str> {
    let has = |word: &str| text.as_bytes().windows(word.len()).any(|part| part.eq_ignore_ascii_case(word.as_bytes()));
    if !SECRET_KEY_PATTERNS.iter().any(|word| has(word)) {
        return Cow::Borrowed(text);
    }
    let (mut out, mut depth) = (String::with_capacity(text.len()), 0_usize);
    for line in text.split_inclusive('\n') {
        // A header ends any unclosed list above it.
        let goes_on = depth > 0 && !line.starts_with('[');
        let begin = if goes_on { Some(0) } else { value_of_secret(line) };
        let Some(begin) = begin else {
            out.push_str(line);
            depth = 0;
            continue;
        };
        let (key, value) = line.split_at(begin);
        out.push_str(key);
        for sign in value.chars() {
            match sign {
                '[' | '{' => depth += 1,
                ']' | '}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            let is_shown = sign.is_alphanumeric() || sign.is_ascii_punctuation() && !"\"'[]{},=:#\\".contains(sign);
            if is_shown { out.extend(std::iter::repeat_n('*', sign.len_utf8())) } else { out.push(sign) }
        }
    }
    Cow::Owned(out)
}

/// The offset in a line of the text after a secret's key.
fn value_of_secret(line: &str) -> Option<usize> {
    let is_of_word = |sign: char| sign.is_alphanumeric() || matches!(sign, '_' | '-');
    let mut at = 0;
    while let Some(begin) = line[at..].find(is_of_word).map(|begin| at + begin) {
        let end = line[begin..].find(|sign| !is_of_word(sign)).map_or(line.len(), |end| begin + end);
        let rest = line[end..].trim_start_matches(['"', '\'', ' ', '\t']);
        let is_key = rest.starts_with(['=', ':']) || line[..begin].trim().is_empty();
        let word = line[begin..end].to_lowercase();
        if is_key && SECRET_KEY_PATTERNS.iter().any(|secret| word.contains(secret)) {
            return Some(end);
        }
        at = end;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked_wherever_they_stand() {
        for (text, expected) in [
            ("password = \"s3c ret!\nname = \"a\"\n", "password = \"*** ****\nname = \"a\"\n"),
            ("tokens = [{ token = \"ab-c, scopes = 1", "tokens = [{ ***** = \"****, ****** = *"),
            ("tokens = [\n  \"abc,\n]\nname = 1", "tokens = [\n  \"***,\n]\nname = 1"),
            ("{\"Token\": \"abc\"}", "{\"Token\": \"***\"}"),
            ("media = \"bypass\" x", "media = \"bypass\" x"),
            ("Passwort é€", "Passwort **€"),
        ] {
            assert_eq!(masked(text), expected);
        }
    }
}
