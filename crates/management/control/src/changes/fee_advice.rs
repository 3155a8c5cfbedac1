//! What a change of the tables does to fees: the totals per product, and the accounts that it leaves without credit.

use ledger::credit::{AccountBook, Calendar, Day, Money};
use ledger::{Ledger, Subscription, shown};
use schema::{Account, Document, FeePeriod, Name, Row, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most accounts that one warning names.
const MAX_NAMED_ACCOUNTS: usize = 10;

/// An account whose fees change.
struct AccountFeeChange {
    account: Arc<Account>,
    /// Whether the change concerns an existing account's product or its terms, and not only the number of units.
    is_of_product: bool,
    old: Subscription,
    new: Subscription,
    today: Day,
    /// What is charged at once for the rest of the paid periods. A refund is negative.
    charged_now: Money,
    /// Whether that takes the account's last credit.
    stops_calls: bool,
}

/// The effect of a change on fees.
pub(super) struct FeeChanges {
    accounts: Vec<AccountFeeChange>,
    /// For each product and changed fee, the accounts that have their own fee of that name.
    overrides: BTreeMap<(Name, Name), Vec<Name>>,
}

impl FeeChanges {
    /// `rows` are added or changed ones, which may be units of a fee.
    pub(super) fn between(before: &Tables, after: &Tables, rows: &Document, ledger: &Ledger) -> Self {
        let mut names: BTreeSet<&Name> = rows.rows().filter_map(Row::account).collect();
        before.accounts().differences(after.accounts(), |name, _, _| _ = names.insert(name));
        let resellers: Vec<&Name> =
            names.iter().filter_map(|name| after.parent_of(name).or_else(|| before.parent_of(name))).collect();
        names.extend(resellers);
        let (now, mut days) = (api::now(), BTreeMap::new());
        let mut accounts = Vec::new();
        for account in names.into_iter().filter_map(|name| after.accounts().get(name)) {
            let was = before.accounts().get(&account.name);
            let old = was.map(|was| Subscription::of(before, was)).unwrap_or_default();
            let new = Subscription::of(after, account);
            if old.lines == new.lines {
                continue;
            }
            let zone = account.timezone.as_deref();
            let today = *days.entry(zone).or_insert_with(|| Calendar::of(zone).day(now));
            let charged_now = ledger.cost_of_change(&account.name, &new, today);
            accounts.push(AccountFeeChange {
                account: Arc::clone(account),
                is_of_product: was
                    .is_some_and(|was| was != account && (was.product.is_some() || account.product.is_some())),
                old,
                new,
                today,
                charged_now,
                stops_calls: takes_last_credit(ledger, account, charged_now),
            });
        }
        Self { accounts, overrides: find_overrides(before, after) }
    }

    pub(super) fn describe_for_provider(&self) -> Vec<String> {
        let mut by_product = BTreeMap::<_, Vec<&AccountFeeChange>>::new();
        for change in self.accounts.iter().filter(|change| change.is_of_product) {
            let product = change.account.product.as_ref().map(|product| &product.name);
            by_product.entry((product, change.account.currency.to_string())).or_default().push(change);
        }
        let mut lines = Vec::new();
        for ((product, _), changes) in by_product {
            let subject = match (&changes[..], product) {
                ([only], _) => format!("account {}", only.account.name),
                (_, Some(product)) => format!("{} accounts with product {product}", changes.len()),
                (_, None) => format!("{} accounts without a product", changes.len()),
            };
            lines.extend(describe_totals(&changes).into_iter().map(|what| format!("{subject}: {what}")));
        }
        for ((product, fee), accounts) in &self.overrides {
            let accounts = name_some(accounts.iter());
            lines.push(format!(
                "product {product}: the fee `{fee}` does not change for {accounts}, where it is overridden"
            ));
        }
        let stopped = self.accounts.iter().filter(|change| change.stops_calls).map(|change| &change.account.name);
        if stopped.clone().next().is_some() {
            lines.push(format!(
                "the fees that are charged at once leave no credit for the calls of {}; ask for a payment, or raise \
                 `credit_limit`",
                name_some(stopped)
            ));
        }
        lines
    }

    pub(super) fn describe_for_customer(&self, account: &str) -> Vec<String> {
        let Some(change) = self.accounts.iter().find(|change| *change.account.name == *account) else {
            return Vec::new();
        };
        let mut lines = describe_totals(&[change]);
        if change.stops_calls {
            lines.push("that leaves no credit for your calls until you make a payment".to_owned());
        }
        lines
    }
}

fn takes_last_credit(ledger: &Ledger, account: &Account, fees: Money) -> bool {
    if fees <= Money::ZERO || account.defers_fees() {
        return false;
    }
    let opening = account.balance.map_or(Money::ZERO, Money::of_charge);
    let balance = ledger.books().book(&account.name).map_or(opening, AccountBook::balance);
    ledger.books().terms(account).credit.is_some_and(|credit| balance + credit <= fees)
}

/// The accounts that a change of their product's fees passes by.
fn find_overrides(before: &Tables, after: &Tables) -> BTreeMap<(Name, Name), Vec<Name>> {
    let mut changed_fees = Vec::new();
    for (name, now) in after.products() {
        if let Some(was) = before.products().get(name) {
            changed_fees.extend(now.fees.iter().filter(|fee| !was.fees.contains(fee)).map(|fee| (name, &fee.name)));
        }
    }
    let mut overrides = BTreeMap::<_, Vec<Name>>::new();
    for (product, fee) in changed_fees {
        let path = format!("fee.{fee}");
        for account in after.accounts().values() {
            if account.product.as_ref().is_some_and(|own| own.name == *product && own.has_override(&path)) {
                overrides.entry((product.clone(), fee.clone())).or_default().push(account.name.clone());
            }
        }
    }
    overrides
}

/// The sums over some accounts in one currency: for today, and for each later day on which the effect changes.
fn describe_totals(changes: &[&AccountFeeChange]) -> Vec<String> {
    let Some(first) = changes.first() else { return Vec::new() };
    let currency = first.account.currency;
    let amount = |money: Money| shown(money, Some(currency));
    let fee_lines = changes.iter().flat_map(|change| change.old.lines.iter().chain(&change.new.lines));
    let price_days = fee_lines.flat_map(|line| &line.price_changes).map(|(day, _)| *day);
    let days: BTreeSet<Day> = price_days.filter(|day| *day > first.today).chain([first.today]).collect();

    let mut lines = Vec::new();
    for (every, adjective) in [(FeePeriod::Month, "monthly"), (FeePeriod::Year, "yearly")] {
        let mut reported_difference = Money::ZERO;
        for &day in &days {
            let old: Money = changes.iter().map(|change| change.old.total(every, day)).sum();
            let new: Money = changes.iter().map(|change| change.new.total(every, day)).sum();
            if new - old == reported_difference {
                continue;
            }
            reported_difference = new - old;
            let when = match every {
                _ if day == first.today => "today".to_owned(),
                FeePeriod::Month => format!("on {day}"),
                FeePeriod::Year => format!("at the renewals from {day}"),
            };
            lines.push(format!("{adjective} fees change from {} to {} {currency} {when}", amount(old), amount(new)));
        }
    }
    let charged_now: Money = changes.iter().map(|change| change.charged_now).sum();
    if charged_now != Money::ZERO {
        let verb = if charged_now > Money::ZERO { "charged" } else { "refunded" };
        let rounded = charged_now.to_decimal().abs().round_dp(ledger::places(currency));
        lines.push(format!("{} {currency} are {verb} now, pro rata", amount(Money::of_charge(rounded))));
    }
    lines
}

/// `account a`, or `accounts a, b and 3 more`.
fn name_some<'n>(mut names: impl Iterator<Item = &'n Name>) -> String {
    let named: Vec<&str> = names.by_ref().take(MAX_NAMED_ACCOUNTS).map(|name| &**name).collect();
    match (&named[..], names.count()) {
        ([only], _) => format!("account {only}"),
        (_, 0) => format!("accounts {}", named.join(", ")),
        (_, more) => format!("accounts {} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::ApplyScope;

    fn tables(price: &str) -> Tables {
        let text = format!(
            "[[product]]\nname = 'trunk'\nchannels = 10\nbilling = 'prepaid'\n\
             fee = [{{ name = 'channels', per = 'channel', {price} }}]\n\
             [[account]]\nname = 'a'\ncurrency = 'EUR'\nproduct = 'trunk'\nbalance = '9000'\n\
             [[account]]\nname = 'b'\ncurrency = 'EUR'\nproduct = 'trunk'\nchannels = 20\nbalance = '1'\n\
             [[account]]\nname = 'c'\ncurrency = 'EUR'\nproduct = 'trunk'\nfee = [{{ name = 'channels', amount = '9' }}]\n"
        );
        let document = Document::parse(&[("tables.toml".into(), text)]).expect("it reads");
        Tables::default().with_document(&document, ApplyScope::Declare).expect("valid").0
    }

    #[test]
    fn dated_price_change_shows_its_totals_and_exceptions() {
        let before = tables("amount = '15'");
        let after = tables("amount = '15', price_changes = [{ from = '2099-03-01', amount = '16' }]");
        let (mut ledger, cluster) = (Ledger::default(), placement::Cluster::default());
        let paid = ledger.renewals(&ledger::Subscriptions::of(&before, 1), api::now()).collect();
        ledger.apply(&ledger::Change::Renew(paid), ledger::ApplyContext { tables: &before, cluster: &cluster }, &[]);
        assert_eq!(
            FeeChanges::between(&before, &after, &Document::default(), &ledger).describe_for_provider(),
            [
                "2 accounts with product trunk: monthly fees change from 450.00 to 480.00 EUR on 2099-03-01",
                "product trunk: the fee `channels` does not change for account c, where it is overridden",
            ]
        );
    }

    #[test]
    fn fees_that_take_the_last_credit_are_named() {
        let (before, after) = (tables("amount = '0'"), tables("amount = '15'"));
        let changes = FeeChanges::between(&before, &after, &Document::default(), &Ledger::default());
        let warnings = changes.describe_for_provider().join("\n");
        assert!(warnings.contains("leave no credit for the calls of account b;"), "{warnings}");
        let own = changes.describe_for_customer("b");
        assert_eq!(own[0], "monthly fees change from 0.00 to 300.00 EUR today");
        assert!(own[1].contains("charged now") && own[2].contains("no credit"), "{own:?}");
    }
}
