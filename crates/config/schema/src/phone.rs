//! Phone numbers as people write them in files, requests and forms.

use crate::country::{has_usual_length, may_be_block, trunk_prefix_of};
use crate::digits::E164;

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

#[cfg(test)]
mod tests {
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
