//! The cost of a call in the currency of each paying account.

use crate::credit::Money;
use primitives::clock::Wall;
use rating::{Deal, Tariff, exchange};
use rust_decimal::Decimal;
use schema::{Currency, Name, Tables};

/// Converts an amount at the exchange rate in effect at `at`; `None` if there is no rate.
#[must_use]
pub fn worth(tables: &Tables, amount: Decimal, from: Currency, to: Currency, at: Wall) -> Option<Money> {
    exchange::rate(tables, from, to, at)?.checked_mul(amount).map(Money::of_charge)
}

/// An amount as it is posted at an exchange rate.
#[must_use]
pub fn converted(amount: Decimal, exchange_rate: Decimal) -> Money {
    Money::of_charge(amount.saturating_mul(exchange_rate))
}

/// What a tariff posts to an account for a call of this duration that started at `at`.
pub(crate) fn posted(tables: &Tables, account: &str, tariff: &Tariff, duration_ms: u64, at: Wall) -> Money {
    converted(tariff.charge(duration_ms).amount, tariff.exchange_rate(tables, account, at))
}

/// What a call of this duration costs each paying account, in that account's currency. Accounts for which it is free
/// are left out. An account that was deleted meanwhile is still charged.
pub fn costs<'a>(
    tables: &'a Tables,
    deal: &'a Deal,
    duration_ms: u64,
    at: Wall,
) -> impl Iterator<Item = (&'a Name, Money)> {
    deal.payers().filter_map(move |payer| {
        let cost = |tariff: &Tariff| posted(tables, payer, tariff, duration_ms, at);
        let total: Money = deal.tariffs_of(payer).map(cost).sum();
        (total != Money::ZERO).then_some((payer, total))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{Change, Document};

    #[test]
    fn another_currency_counts_by_its_rate() {
        let text = "[[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.9213\"\n";
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let mut tables = Tables::default();
        tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
        let [usd, eur, gbp] = ["USD", "EUR", "GBP"].map(|text| text.parse::<Currency>().expect("a currency"));
        let tenth: Decimal = "0.100000".parse().expect("a decimal");
        assert_eq!(worth(&tables, tenth, usd, eur, Wall(0)), Some(Money(92_130)));
        assert_eq!(worth(&tables, tenth, eur, eur, Wall(0)), Some(Money(100_000)));
        assert_eq!(worth(&tables, tenth, gbp, eur, Wall(0)), None);
    }
}
