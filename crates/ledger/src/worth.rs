//! The cost of a call in its account's currency.

use clock::Wall;
use credit::Money;
use model::{Currency, Tables};
use rating::{Deal, exchange};
use rust_decimal::Decimal;

/// Converts an amount at the exchange rate in effect at `at`; `None` if there is no rate.
#[must_use]
pub fn worth(tables: &Tables, amount: Decimal, from: Currency, to: Currency, at: Wall) -> Option<Money> {
    exchange::rate(tables, from, to, at)?.checked_mul(amount).map(Money::of_charge)
}

/// Like [`worth`], but converts 1:1 without a rate, so that such calls are not free.
fn counted(tables: &Tables, amount: Decimal, from: Currency, to: Currency, at: Wall) -> Money {
    worth(tables, amount, from, to, at).unwrap_or_else(|| Money::of_charge(amount))
}

/// The cost of a call of this duration in the paying account's currency; `None` if it is free. An account that was
/// deleted meanwhile is still charged.
#[must_use]
pub fn cost(tables: &Tables, deal: &Deal, duration_ms: u64, at: Wall) -> Option<Money> {
    let sold = deal.sold.as_ref()?;
    let amount = sold.charge(duration_ms).amount;
    let worth = match tables.accounts().get(&deal.payer) {
        Some(account) => counted(tables, amount, sold.currency, account.currency, at),
        None => Money::of_charge(amount),
    };
    (!amount.is_zero()).then_some(worth)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Change, Document};

    #[test]
    fn another_currency_counts_by_its_rate_and_one_without_a_rate_as_it_is() {
        let text = "[[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.9213\"\n";
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let mut tables = Tables::default();
        tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
        let [usd, eur, gbp] = ["USD", "EUR", "GBP"].map(|text| text.parse::<Currency>().expect("a currency"));
        let tenth: Decimal = "0.100000".parse().expect("a decimal");
        assert_eq!(worth(&tables, tenth, usd, eur, Wall(0)), Some(Money(92_130)));
        assert_eq!(worth(&tables, tenth, eur, eur, Wall(0)), Some(Money(100_000)));
        assert_eq!(worth(&tables, tenth, gbp, eur, Wall(0)), None);
        assert_eq!(counted(&tables, tenth, gbp, eur, Wall(0)), Money(100_000));
    }
}
