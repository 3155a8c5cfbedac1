//! Parses the option `tech_prefix`.

/// The most digits and signs of a tech prefix.
pub const MAX_TECH_PREFIX_SYMBOLS: usize = 16;

/// Parses tech prefixes with commas between them, or `none`. Returns the longest first, so that it is tried first.
pub(super) fn tech_prefixes(value: &str) -> Result<Vec<String>, &'static str> {
    let mut prefixes = Vec::new();
    if value == "none" {
        return Ok(prefixes);
    }
    for prefix in value.split(',').map(str::trim) {
        let is_dialled = prefix.chars().all(|sign| sign.is_ascii_digit() || matches!(sign, '#' | '*'));
        if !is_dialled || !(1..=MAX_TECH_PREFIX_SYMBOLS).contains(&prefix.len()) {
            return Err("write up to 16 digits, `#` or `*`, for example 101#; several with commas; or `none`");
        }
        prefixes.push(prefix.to_owned());
    }
    prefixes.sort_by_key(|prefix| std::cmp::Reverse(prefix.len()));
    Ok(prefixes)
}
