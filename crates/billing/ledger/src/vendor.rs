//! Vendor balances: our payments to a carrier, minus what its calls have cost us. A negative balance is what we owe.
//!
//! A vendor balance is an ordinary balance under the name `vendor:ACCOUNT`, which no account can have. It is therefore
//! separate from the same account's balance as a customer, and posting, payments, snapshots and backups need no special
//! case. Nodes of an older release apply the same entries with the same result.

use crate::Ledger;
use crate::call_cost::posted;
use crate::credit::VENDOR_BOOK_PREFIX;
use crate::credit::{AccountBook, Money};
use primitives::clock::Wall;
use rating::LegRating;
use schema::{Account, Name, Tables};

/// The name under which the ledger keeps an account's vendor balance.
#[must_use]
pub fn book_name(account: &str) -> Name {
    [VENDOR_BOOK_PREFIX, account].concat().into()
}

/// The inverse of [`book_name`]; `None` for the name of a customer balance.
#[must_use]
pub fn account_of(book_name: &str) -> Option<&str> {
    book_name.strip_prefix(VENDOR_BOOK_PREFIX)
}

/// What we owe each vendor for a call of this duration, in that vendor's currency. `egress_account` owns the egress
/// trunk. A vendor that both delivered and terminated the call is listed twice.
pub fn costs<'a>(
    tables: &'a Tables,
    deal: &'a LegRating,
    egress_account: &'a Name,
    duration_ms: u64,
    at: Wall,
) -> impl Iterator<Item = (&'a Name, Money)> {
    deal.credits(egress_account).filter_map(move |(vendor, tariff)| {
        let cost = posted(tables, vendor, tariff, duration_ms, at);
        (cost != Money::ZERO).then_some((vendor, cost))
    })
}

impl Ledger {
    /// An account's vendor balance; `None` before its first call or payment.
    #[must_use]
    pub fn vendor_book(&self, account: &str) -> Option<&AccountBook> {
        self.books.book(&book_name(account))
    }

    /// A warning if changing an account to `now` would abandon its vendor balance, or relabel it with another currency.
    #[must_use]
    pub fn vendor_balance_loss(&self, was: &Account, now: Option<&Account>) -> Option<String> {
        let balance =
            self.vendor_book(&was.name).map(AccountBook::balance).filter(|balance| *balance != Money::ZERO)?;
        let (name, balance) = (&was.name, format!("{} {}", crate::shown(balance, Some(was.currency)), was.currency));
        match now.map(|now| now.currency) {
            None => Some(format!("account {name} is deleted with a vendor balance of {balance}")),
            Some(currency) if currency == was.currency => None,
            Some(currency) => {
                Some(format!("account {name}: its vendor balance of {balance} is not converted to {currency}"))
            }
        }
    }

    /// How much more we may spend with a vendor; `None` if it has no `vendor_credit_limit`.
    #[must_use]
    pub fn vendor_credit(&self, account: &Account) -> Option<Money> {
        let limit = Money::of_charge(account.vendor_credit_limit?);
        Some(self.vendor_book(&account.name).map_or(Money::ZERO, AccountBook::balance) + limit)
    }
}
