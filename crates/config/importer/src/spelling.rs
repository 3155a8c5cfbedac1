//! Normalises text, so that headers and notes match however they are written.

/// The words of a text, in lower case and without accents.
pub(super) fn words(text: &str) -> impl Iterator<Item = String> + '_ {
    text.split(|sign: char| !sign.is_alphanumeric()).map(plain).filter(|word| !word.is_empty())
}

/// Only the letters and digits, in lower case and without accents.
pub(super) fn plain(text: &str) -> String {
    let bare = |sign: char| match sign {
        'à'..='å' => 'a',
        'ç' => 'c',
        'è'..='ë' => 'e',
        'ì'..='ï' => 'i',
        'ñ' => 'n',
        'ò'..='ö' => 'o',
        'ù'..='ü' => 'u',
        _ => sign,
    };
    text.chars().filter(|sign| sign.is_alphanumeric()).flat_map(char::to_lowercase).map(bare).collect()
}
