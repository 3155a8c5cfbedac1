//! The names by which operators and rate sheets refer to countries.

use super::Country;

/// Common English names besides a country's own.
const COUNTRY_ALIASES: [(&str, &str); 27] = [
    ("AE", "UAE"),
    ("AG", "Antigua"),
    ("BA", "Bosnia"),
    ("CD", "Democratic Republic of the Congo"),
    ("CD", "DR Congo"),
    ("CI", "Ivory Coast"),
    ("CV", "Cabo Verde"),
    ("CZ", "Czechia"),
    ("GB", "Great Britain"),
    ("GB", "UK"),
    ("KN", "Saint Kitts"),
    ("KR", "Korea"),
    ("MK", "Macedonia"),
    ("MM", "Burma"),
    ("MO", "Macau"),
    ("RU", "Russian Federation"),
    ("SX", "Sint Maarten"),
    ("SZ", "Swaziland"),
    ("TC", "Turks and Caicos"),
    ("TL", "East Timor"),
    ("TR", "Türkiye"),
    ("TT", "Trinidad"),
    ("US", "United States of America"),
    ("US", "US"),
    ("US", "USA"),
    ("VC", "Saint Vincent"),
    ("VN", "Viet Nam"),
];

impl Country {
    /// Every country with its English name, and again with each of its other common names.
    pub fn names() -> impl Iterator<Item = (Self, &'static str)> {
        let aliases = COUNTRY_ALIASES.iter().filter_map(|(letters, name)| Some((letters.parse().ok()?, *name)));
        Self::all().map(|country| (country, country.name())).chain(aliases)
    }

    /// The country with this English name or two-letter code, regardless of case, accents and punctuation.
    #[must_use]
    pub fn named(text: &str) -> Option<Self> {
        let wanted = comparable(text);
        match Self::names().find(|(_, name)| comparable(name) == wanted) {
            Some((country, _)) => Some(country),
            None => text.trim().to_uppercase().parse().ok(),
        }
    }
}

/// A name without the parts that people write in different ways.
fn comparable(name: &str) -> String {
    let without_accent = |letter: char| match letter {
        'à'..='å' => 'a',
        'ç' => 'c',
        'è'..='ë' => 'e',
        'ì'..='ï' => 'i',
        'ò'..='ö' => 'o',
        'ù'..='ü' => 'u',
        _ => letter,
    };
    let mut letters = String::new();
    for word in name.to_lowercase().split(|sign: char| !sign.is_alphanumeric()) {
        match word {
            "and" | "the" => {}
            "st" => letters.push_str("saint"),
            _ => letters.extend(word.chars().map(without_accent)),
        }
    }
    letters
}
