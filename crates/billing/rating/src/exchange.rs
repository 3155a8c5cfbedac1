//! Exchange rate lookup.

use primitives::clock::Wall;
use rust_decimal::{Decimal, RoundingStrategy};
use schema::{Currency, Tables};

/// The decimal places of an exchange rate that is derived as an inverse or a cross rate.
pub const EXCHANGE_RATE_DECIMALS: u32 = 10;

/// The exchange rate from `from` to `to` at a given time. Uses the `[[exchange]]` row, else its inverse, else a cross
/// rate through the alphabetically first common currency. Derived rates are rounded to [`EXCHANGE_RATE_DECIMALS`].
/// Returns `None` if no rate can be derived.
#[must_use]
pub fn rate(tables: &Tables, from: Currency, to: Currency, at: Wall) -> Option<Decimal> {
    if from == to {
        return Some(Decimal::ONE);
    }
    if let Some(written) = tables.exchange(from, to, at) {
        return Some(written);
    }
    let derived = direct(tables, from, to, at).or_else(|| {
        let mut between: Vec<Currency> = tables.exchanged().flat_map(|(from, to)| [from, to]).collect();
        between.sort_unstable();
        between.dedup();
        let by = |third: Currency| direct(tables, from, third, at)?.checked_mul(direct(tables, third, to, at)?);
        between.into_iter().filter(|third| ![from, to].contains(third)).find_map(by)
    });
    derived.map(|rate| rate.round_dp_with_strategy(EXCHANGE_RATE_DECIMALS, RoundingStrategy::MidpointAwayFromZero))
}

/// The exchange rate for this currency pair, if one is configured in either direction.
fn direct(tables: &Tables, from: Currency, to: Currency, at: Wall) -> Option<Decimal> {
    let inverse = || Decimal::ONE.checked_div(tables.exchange(to, from, at)?);
    tables.exchange(from, to, at).or_else(inverse)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{Change, Document};

    fn tables() -> Tables {
        let text = "[[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.9213\"\n\
                    [[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.8\"\nsince = \"2026-02-01T00:00:00Z\"\n\
                    [[exchange]]\nfrom = \"GBP\"\nto = \"EUR\"\nrate = \"1.2\"\n";
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let mut tables = Tables::default();
        tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
        tables
    }

    #[test]
    fn direct_inverse_and_cross_rates_are_found() {
        let tables = tables();
        let pairs: Vec<String> = tables.exchanged().map(|(from, to)| format!("{from}{to}")).collect();
        assert_eq!(pairs, ["GBPEUR", "USDEUR"], "each once, whatever it was worth before");
        let february = Wall(1_769_904_000_000);
        let find = |from: &str, to: &str, at: Wall| {
            let currency = |text: &str| text.parse().expect("a currency");
            rate(&tables, currency(from), currency(to), at).map(|rate| rate.normalize().to_string())
        };
        assert_eq!(find("USD", "EUR", Wall(february.0 - 1)).as_deref(), Some("0.9213"));
        assert_eq!(find("USD", "EUR", february).as_deref(), Some("0.8"), "`since` is the first moment");
        assert_eq!(find("EUR", "USD", february).as_deref(), Some("1.25"));
        assert_eq!(find("EUR", "GBP", february).as_deref(), Some("0.8333333333"));
        assert_eq!(find("USD", "GBP", february).as_deref(), Some("0.6666666667"));
        assert_eq!(find("CHF", "CHF", february).as_deref(), Some("1"));
        assert_eq!(find("CHF", "EUR", february), None);
    }
}
