//! `[[account.fee]]` and `[[account.bundle]]`: an account's monthly fees and included minutes.

use super::{Name, words};
use crate::digits::Prefix;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

words! {
    /// What a monthly fee is charged for.
    FeeUnit {
        /// Once for the account.
        Account = "account",
        /// For each of the account's DIDs.
        Number = "number",
        /// For each channel of the account's limit.
        Channel = "channel",
    }
}

/// A set of phone numbers, given by prefixes with exceptions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Coverage {
    /// The prefixes that are included; all numbers if empty.
    pub prefixes: Vec<Prefix>,
    /// The prefixes that are excluded.
    pub except: Vec<Prefix>,
}

impl Coverage {
    /// Whether the number is in the set. The longest matching prefix of either list decides.
    #[must_use]
    pub fn covers(&self, number: Prefix) -> bool {
        let longest = |list: &[Prefix]| list.iter().filter(|prefix| prefix.begins(number)).map(|p| p.len()).max();
        let included = if self.prefixes.is_empty() { Some(0) } else { longest(&self.prefixes) };
        included > longest(&self.except)
    }
}

/// A monthly fee.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fee {
    /// The name in the ledger, unique among the account's fees.
    pub name: Name,
    /// What is counted.
    pub per: FeeUnit,
    /// The price per unit and month, in the account's currency.
    pub amount: Decimal,
    /// The DIDs that count, for a fee per number.
    pub numbers: Coverage,
}

/// Minutes per month to some destinations, which the account is not charged for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bundle {
    /// The name in the ledger, unique among the account's bundles.
    pub name: Name,
    /// The included minutes per calendar month.
    pub minutes: u32,
    /// The called numbers that the bundle covers.
    pub destinations: Coverage,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_prefix_decides_coverage() {
        let list = |texts: &[&str]| -> Vec<Prefix> { texts.iter().map(|text| Prefix::leading(text)).collect() };
        let uk = Coverage { prefixes: list(&["44", "4471"]), except: list(&["447"]) };
        let covered = ["4420", "4479", "44712", "33"].map(|number| uk.covers(Prefix::leading(number)));
        assert_eq!(covered, [true, false, true, false]);
        let others = Coverage { prefixes: Vec::new(), except: list(&["44800"]) };
        assert_eq!(["4420", "448001"].map(|number| others.covers(Prefix::leading(number))), [true, false]);
    }
}
