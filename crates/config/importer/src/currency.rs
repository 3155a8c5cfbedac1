//! Currencies as rate sheets name them: ISO 4217 codes, symbols and names.
//!
//! A symbol that several currencies share (`$`, `¥`, `kr`) is kept as it is and matches each of them.

/// ISO 4217 codes, without those that are also common words or country codes (ALL, CUP, MKD, SOS, TOP).
const CURRENCY_CODES: &str = "\
     AED AFN AMD ANG AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BRL BSD BTN BWP BYN BZD CAD CDF CHF \
     CLP CNY COP CRC CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP GEL GHS GIP GMD GNF GTQ GYD HKD HNL HRK \
     HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR LRD LSL LYD MAD \
     MDL MGA MMK MNT MOP MRU MUR MVR MWK MXN MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK PHP PKR PLN PYG QAR \
     RON RSD RUB RWF SAR SBD SCR SDG SEK SGD SHP SLE SRD SSP STN SYP SZL THB TJS TMT TND TRY TTD TWD TZS UAH UGX \
     USD UYU UZS VES VND VUV WST XAF XCD XDR XOF XPF YER ZAR ZMW ZWG";

/// Currency symbols, in lower case. A symbol that contains another is listed first.
#[rustfmt::skip]
const CURRENCY_SYMBOLS: [(&str, &str); 22] = [
    ("us$", "USD"), ("ca$", "CAD"), ("au$", "AUD"), ("nz$", "NZD"), ("hk$", "HKD"), ("r$", "BRL"), ("c$", "CAD"),
    ("a$", "AUD"), ("s$", "SGD"), ("$", "$"), ("€", "EUR"), ("£", "GBP"), ("¥", "¥"), ("₹", "INR"), ("₽", "RUB"),
    ("₺", "TRY"), ("₩", "KRW"), ("₪", "ILS"), ("₦", "NGN"), ("₱", "PHP"), ("₴", "UAH"), ("฿", "THB"),
];

/// Currency names, and the currency codes that are also written in lower case. A final `s` is ignored.
#[rustfmt::skip]
const CURRENCY_NAMES: [(&str, &str); 22] = [
    ("eur", "EUR"), ("euro", "EUR"), ("eurocent", "EUR"), ("usd", "USD"), ("dollar", "$"), ("dólare", "$"),
    ("dolare", "$"), ("gbp", "GBP"), ("pound", "GBP"), ("sterling", "GBP"), ("chf", "CHF"), ("franken", "CHF"),
    ("cad", "CAD"), ("aud", "AUD"), ("jpy", "JPY"), ("yen", "JPY"), ("inr", "INR"), ("rmb", "CNY"), ("yuan", "CNY"),
    ("zł", "PLN"), ("zloty", "PLN"), ("kč", "CZK"),
];

/// Words that qualify `dollar`, `cent` or `$` with a country.
const DOLLAR_QUALIFIERS: [(&str, &str); 6] = [
    ("us", "USD"),
    ("u s", "USD"),
    ("american", "USD"),
    ("canadian", "CAD"),
    ("australian", "AUD"),
    ("singapore", "SGD"),
];

/// Whether amounts marked as `named` can be in the currency `code`.
pub(super) fn fits(named: &str, code: &str) -> bool {
    match named {
        _ if named == code => true,
        "$" => matches!(code, "USD" | "CAD" | "AUD" | "NZD" | "SGD" | "HKD" | "MXN"),
        "¥" => matches!(code, "JPY" | "CNY"),
        "kr" => matches!(code, "SEK" | "NOK" | "DKK" | "ISK"),
        _ => false,
    }
}

fn code(word: &str) -> Option<&'static str> {
    (word.len() == 3).then(|| CURRENCY_CODES.split(' ').find(|code| *code == word))?
}

/// The currency named by one word of running text. Most codes count only in capitals, because `try` and `pen` are also
/// words.
pub(super) fn of_word(word: &str) -> Option<&'static str> {
    code(word).or_else(|| {
        let low = word.to_lowercase();
        let singular = low.strip_suffix('s').unwrap_or(&low);
        CURRENCY_NAMES.iter().find(|(name, _)| *name == singular).map(|(_, currency)| *currency)
    })
}

/// The currency named by a whole text, such as the unit next to a price.
pub(super) fn named(text: &str) -> Option<&'static str> {
    let low = text.to_lowercase();
    let symbol = CURRENCY_SYMBOLS.iter().find(|(symbol, _)| *symbol == low).map(|(_, currency)| *currency);
    symbol.or((low == "kr").then_some("kr")).or_else(|| of_word(&text.to_uppercase()))
}

/// The currencies in a header or note. A shared symbol is left out if the text also says which currency it means.
pub(super) fn mentioned(text: &str) -> Vec<&'static str> {
    let words = || text.split(|sign: char| !sign.is_alphabetic()).filter(|word| !word.is_empty());
    let mut found: Vec<&'static str> = words().filter_map(of_word).collect();
    let mut low = text.to_lowercase();
    let spaced =
        format!(" {} ", low.replace(['.', '-', '(', ')', '_'], " ").split_whitespace().collect::<Vec<_>>().join(" "));
    for (country, currency) in DOLLAR_QUALIFIERS {
        if ["dollar", "cent", "$", "¢"].iter().any(|unit| spaced.contains(&format!(" {country} {unit}"))) {
            found.push(currency);
        }
    }
    for (symbol, currency) in CURRENCY_SYMBOLS {
        // `Rates$` must not be read as ending in `S$` (Singapore dollar).
        let starts_word =
            |at: usize| !symbol.starts_with(char::is_alphabetic) || !low[..at].ends_with(char::is_alphabetic);
        if low.match_indices(symbol).any(|(at, _)| starts_word(at)) {
            found.push(currency);
            low = low.replace(symbol, " ");
        }
    }
    found.sort_unstable();
    found.dedup();
    found.iter().copied().filter(|vague| !found.iter().any(|other| other != vague && fits(vague, other))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn currencies_are_found_by_code_symbol_and_name() {
        for (text, expected) in [
            ("Rate $ (CAD)", &["CAD"][..]),
            ("All prices in U.S. dollars", &["USD"]),
            ("Preço (R$)", &["BRL"]),
            ("Rates$", &["$"]),
            ("Pris SEK, ca. 0,09 €", &["EUR", "SEK"]),
            ("ALL RATES: please try again", &[]),
        ] {
            assert_eq!(mentioned(text), expected, "{text}");
        }
        assert!(fits("$", "USD") && fits("EUR", "EUR") && !fits("$", "EUR") && !fits("USD", "$"));
    }
}
