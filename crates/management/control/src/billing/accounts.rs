//! Converts the ledger's account data to API types.

use super::credit_forecast::CreditUse;
use api::Problem;
use api::show_time;
use ledger::credit::{Calendar, Day, Money};
use ledger::{Ledger, Payment, shown as amount, vendor};
use primitives::clock::Wall;
use rating::exchange;
use schema::document::nearest;
use schema::tables::IndexTerm;
use schema::{Account, Billing, Currency, FeePeriod, Name, Tables};
use std::collections::BTreeSet;

/// The configured accounts, and removed accounts that still have a balance, whose names `selects` accepts.
pub fn all(tables: &Tables, ledger: &Ledger, now: Wall, selects: impl Fn(&str) -> bool) -> Vec<api::Account> {
    let books = ledger.books();
    let mut all: Vec<api::Account> = tables
        .accounts()
        .values()
        .filter(|account| selects(&account.name))
        .map(|account| standing(account, ledger, now))
        .collect();
    let funded = books.all().filter(|(_, book)| book.balance() != Money::ZERO);
    let names = funded.map(|(name, _)| vendor::account_of(name).unwrap_or(name));
    let removed: BTreeSet<&str> =
        names.filter(|name| selects(name) && tables.accounts().get(*name).is_none()).collect();
    all.extend(removed.into_iter().map(|name| api::Account {
        name: name.to_owned(),
        billing: "removed".to_owned(),
        balance: amount(books.book(name).map_or(Money::ZERO, ledger::credit::AccountBook::balance), None),
        reserved: amount(books.lent(name), None),
        spent_today: amount(Money::ZERO, None),
        vendor: ledger.vendor_book(name).map(|book| api::VendorBalance {
            balance: amount(book.balance(), None),
            cost_today: amount(Money::ZERO, None),
            ..api::VendorBalance::default()
        }),
        ..api::Account::default()
    }));
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// Adds the cost so far of each account's active calls, and returns the nodes that did not report theirs.
///
/// # Errors
/// The control plane fails to query the nodes.
pub async fn add_running_costs(
    plane: &dyn crate::ControlPlane,
    tables: &Tables,
    accounts: &mut [api::Account],
) -> Result<Vec<api::Missing>, Problem> {
    let running = plane.running_costs(accounts.iter().map(|account| account.name.as_str().into()).collect()).await?;
    for account in accounts {
        let currency = tables.accounts().get(account.name.as_str()).map(|row| row.currency);
        let cost = running.costs.get(account.name.as_str()).copied().unwrap_or_default();
        account.running_cost = Some(amount(cost, currency));
    }
    Ok(running.missing)
}

/// An account's balance, limits and forecast.
pub(crate) fn standing(account: &Account, ledger: &Ledger, now: Wall) -> api::Account {
    let (books, currency) = (ledger.books(), Some(account.currency));
    let opening = account.balance.map_or(Money::ZERO, Money::of_charge);
    let balance = books.book(&account.name).map_or(opening, ledger::credit::AccountBook::balance);
    let today = Calendar::of(account.timezone.as_deref()).day(now);
    let spent = books.book(&account.name).map_or(Money::ZERO, |book| book.spent_on(today));
    let written = |limit: Option<_>| limit.map(|limit| amount(Money::of_charge(limit), currency));
    let tax = ledger.tax_reserve(&account.name);
    let undue_fees = books.book(&account.name).map_or(Money::ZERO, ledger::credit::AccountBook::undue_fees);
    let subscription = ledger.subscription(&account.name);
    let fees_per = |every| subscription.map(|fees| fees.total(every, today));
    // An account without a limit never runs out.
    let forecast = books.terms(account).credit.and_then(|credit| {
        let upcoming_fees = ledger.upcoming_fees(&account.name);
        let last_day = upcoming_fees.last().map_or(today, |(day, _)| *day);
        let credit_use = CreditUse {
            left: balance + credit - tax,
            spent_today: spent,
            upcoming_fees: &upcoming_fees,
            later_monthly_fees: subscription.map_or(Money::ZERO, |fees| fees.average_per_month(last_day)),
            timezone: account.timezone.as_deref(),
        };
        credit_use.forecast(now)
    });
    let stopping_fees = forecast.and_then(|forecast| forecast.stopping_fees);
    api::Account {
        name: account.name.to_string(),
        billing: account.billing.as_str().to_owned(),
        suspended: account.suspended,
        diverted: account.divert.is_some(),
        unfunded: is_unfunded(account, ledger),
        currency: Some(account.currency.to_string()),
        balance: amount(balance, currency),
        reserved: amount(books.lent(&account.name), currency),
        tax_reserve: (tax > Money::ZERO).then(|| amount(tax, currency)),
        spent_today: amount(spent, currency),
        running_cost: None,
        lasts_hours: forecast.map(|forecast| forecast.hours),
        stopped_by_fees_on: stopping_fees.map(|(day, _)| day.to_string()),
        stopping_fees: stopping_fees.map(|(_, fees)| amount(fees, currency)),
        undue_fees: (undue_fees > Money::ZERO).then(|| amount(undue_fees, currency)),
        product: account.product.as_ref().map(|product| product.name.to_string()),
        credit_limit: written(account.credit_limit),
        daily_spend_limit: written(account.daily_spend_limit),
        monthly_fees: fees_per(FeePeriod::Month).map(|fees| amount(fees, currency)),
        yearly_fees: fees_per(FeePeriod::Year).filter(|fees| *fees > Money::ZERO).map(|fees| amount(fees, currency)),
        bundle_usage: crate::billing::ledger_entries::bundle_usage(account, ledger, today),
        vendor: vendor_balance(account, ledger, today),
    }
}

fn vendor_balance(account: &Account, ledger: &Ledger, today: Day) -> Option<api::VendorBalance> {
    let (book, credit) = (ledger.vendor_book(&account.name), ledger.vendor_credit(account));
    let shown = |money: Money| amount(money, Some(account.currency));
    (book.is_some() || credit.is_some()).then(|| api::VendorBalance {
        balance: shown(book.map_or(Money::ZERO, ledger::credit::AccountBook::balance)),
        cost_today: shown(book.map_or(Money::ZERO, |book| book.charged_on(today))),
        credit_limit: account.vendor_credit_limit.map(|limit| shown(Money::of_charge(limit))),
        exhausted: credit.is_some_and(|credit| credit <= Money::ZERO),
    })
}

/// The amount that an account may still spend under its credit and daily limits, counting posted charges only. `None`
/// if it has neither limit.
pub(crate) fn left(account: &Account, ledger: &Ledger, now: Wall) -> Option<Money> {
    let (terms, book) = (ledger.terms(account, &account.name), ledger.books().book(&account.name));
    let opening = account.balance.map_or(Money::ZERO, Money::of_charge);
    let today = Calendar::of(account.timezone.as_deref()).day(now);
    let balance = terms.credit.map(|credit| book.map_or(opening, ledger::credit::AccountBook::balance) + credit);
    let of_day = terms.daily.map(|daily| daily - book.map_or(Money::ZERO, |book| book.spent_on(today)));
    balance.into_iter().chain(of_day).min()
}

/// A posted payment, with its amount in the notation of `currency`.
pub fn payment(payment: &Payment, currency: Option<Currency>) -> api::Payment {
    api::Payment {
        account: vendor::account_of(&payment.account).unwrap_or(&payment.account).to_owned(),
        reference: payment.reference.clone(),
        amount: amount(payment.amount, currency),
        at: show_time(Wall(payment.at)),
        author: api::Author::new(&payment.token, &payment.who),
        correction: payment.correction.clone(),
    }
}

/// The error for an unknown account, suggesting a similar name.
pub fn unknown(tables: &Tables, name: &str) -> Problem {
    let known: Vec<&str> = tables.accounts().keys().map(|name| &**name).collect();
    let hint = match nearest(name, &known) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "`tandem accounts` lists them".to_owned(),
    };
    Problem::new(404, format!("there is no account `{name}`")).hint(hint)
}

/// The effects of a configuration change on ledger balances.
#[derive(Debug, Default, PartialEq)]
pub struct BalanceAdvice {
    /// Removed accounts that still have a balance.
    pub losses: Vec<String>,
    /// Warnings about changes that do not have their apparent effect.
    pub warnings: Vec<String>,
}

impl BalanceAdvice {
    /// Compares the tables before and after a change.
    pub fn on(before: &Tables, after: &Tables, ledger: &Ledger, now: Wall) -> Self {
        let mut advice = Self::default();
        let (mut old, mut new) = (Vec::new(), Vec::new());
        before.accounts().differences(after.accounts(), |name, was, now| {
            old.extend(was.map(|was| (name, was)));
            new.extend(now);
        });
        for (name, was) in old {
            advice.losses.extend(ledger.vendor_balance_loss(was, after.accounts().get(name).map(|row| &**row)));
            if after
                .accounts()
                .get(name)
                .is_some_and(|row| row.vendor_balance.is_some() && row.vendor_balance != was.vendor_balance)
                && ledger.vendor_book(name).is_some_and(ledger::credit::AccountBook::has_opening)
            {
                advice.warnings.push(format!(
                    "account {name}: the opening vendor balance is already posted; use `tandem accounts pay --vendor`"
                ));
            }
            let Some(book) = ledger.books().book(name) else { continue };
            let balance = amount(book.balance(), Some(was.currency));
            match after.accounts().get(name) {
                None if book.balance() != Money::ZERO => advice.losses.push(format!(
                    "account {name} is deleted with a balance of {balance} {}, which stays in the ledger under this name",
                    was.currency
                )),
                Some(row) if row.currency != was.currency && book.balance() != Money::ZERO => {
                    advice.losses.push(format!(
                        "account {name}: its balance of {balance} {} is not converted and becomes {} {}; book the \
                         difference with `tandem accounts pay`",
                        was.currency,
                        amount(book.balance(), Some(row.currency)),
                        row.currency
                    ));
                }
                Some(row) if row.balance != was.balance && book.has_opening() => advice.warnings.push(format!(
                    "account {name}: the opening balance is already posted, so a new one has no effect; the balance is {balance} {}, use `tandem accounts pay` to change it",
                    was.currency
                )),
                Some(_) | None => {}
            }
        }
        advice.warnings.extend(new.iter().filter_map(|account| without_channels(after, account)));
        let mut changed: BTreeSet<&Name> = new.iter().map(|account| &account.name).collect();
        before
            .trunks()
            .differences(after.trunks(), |_, _, now| changed.extend(now.and_then(|trunk| trunk.account.as_ref())));
        for account in changed.into_iter().filter_map(|name| after.accounts().get(name)) {
            advice.warnings.extend(without_exchange_rate(after, account, now));
            advice.warnings.extend(forwards_for_free(after, account));
            advice.warnings.extend(has_unsold_trunk(after, account));
            advice.warnings.extend(fees_exceed_limit(after, account, now));
            if is_unfunded(account, ledger) {
                advice.warnings.push(format!(
                    "account {}: it is prepaid but has no balance, so its credit is unlimited until its first payment; \
                     give it an opening `balance` before its first call. That is posted only once, so if the customer \
                     moves from another switch, wait for the cut-over and import its balance from there. A new \
                     customer starts with 0",
                    account.name
                ));
            }
        }
        advice
    }
}

/// Whether a prepaid account has had neither an opening balance nor a payment, so that no balance limits its calls.
fn is_unfunded(account: &Account, ledger: &Ledger) -> bool {
    account.billing == Billing::Prepaid && ledger.books().terms(account).credit.is_none()
}

/// A warning if one of the account's decks is in a currency that cannot be converted to the account's.
fn without_exchange_rate(tables: &Tables, account: &Account, now: Wall) -> Option<String> {
    let mut decks = vec![("sold", account.sell_deck.as_ref()), ("sold", account.inbound_deck.as_ref())];
    for trunk in tables.trunks().find(IndexTerm::Account(&account.name)) {
        decks.push(("sold", trunk.sell_deck()));
        decks.push(("bought", trunk.ingress.as_ref().and_then(|ingress| ingress.buy_deck.as_ref())));
        decks.push(("bought", trunk.egress.as_ref().and_then(|egress| egress.buy_deck.as_ref())));
    }
    decks.into_iter().find_map(|(side, deck)| {
        let (name, from, to) = (&account.name, tables.decks().get(deck?)?.head.currency, account.currency);
        exchange::rate(tables, from, to, now).is_none().then(|| {
            format!(
                "account {name}: its calls are {side} in {from}, but there is no `[[exchange]]` rate to {to}, so \
                 amounts are charged 1:1"
            )
        })
    })
}

/// A warning if only the account's trunks have sell decks, so that its DIDs can forward calls without a price.
fn forwards_for_free(tables: &Tables, account: &Account) -> Option<String> {
    let own = IndexTerm::Account(&account.name);
    let is_free = account.sell_deck.is_none()
        && tables.trunks().find(own).any(|trunk| trunk.sell_deck().is_some())
        && tables.numbers().find(own).next().is_some();
    is_free.then(|| {
        format!(
            "account {}: a DID whose `to` is an outside number forwards calls for free, because only the account's \
             trunks have a `sell_deck`; give the account one too",
            account.name
        )
    })
}

/// A warning if an account that pays per line has a trunk, whose calls nothing limits.
fn has_unsold_trunk(tables: &Tables, account: &Account) -> Option<String> {
    if account.channels > 0 || account.fees.iter().all(|fee| fee.per != schema::FeeUnit::Line) {
        return None;
    }
    let trunk = tables.trunks().find(IndexTerm::Account(&account.name)).find(|trunk| trunk.channels == 0)?;
    Some(format!(
        "account {}: it pays per line, but trunk {} is no line, so its calls have no fee and no limit; choose another \
         product, or set `channels`",
        account.name, trunk.name
    ))
}

/// A warning if fees alone use up a postpaid credit limit. The second month's are charged before the first invoice
/// exists.
fn fees_exceed_limit(tables: &Tables, account: &Account, now: Wall) -> Option<String> {
    if account.billing != Billing::Postpaid || account.defers_fees() || account.fees.is_empty() {
        return None;
    }
    let limit = Money::of_charge(account.credit_limit?);
    let fees = ledger::Subscription::of(tables, account).average_per_month(Calendar::of(None).day(now));
    if fees == Money::ZERO || limit > fees + fees {
        return None;
    }
    Some(format!(
        "account {}: its fees of {} {} a month are charged in advance, so they can use up its `credit_limit` before an \
         invoice is due; set `defer_fees`, or allow two months of fees besides its calls",
        account.name,
        amount(fees, Some(account.currency)),
        account.currency
    ))
}

/// A warning if the account has a fee per channel, but no channel limit to count.
fn without_channels(tables: &Tables, account: &Account) -> Option<String> {
    let mut per_channel = account.fees.iter().filter(|fee| fee.per == schema::FeeUnit::Channel);
    let fee = per_channel.find(|fee| ledger::fee_units(tables, account, fee) == 0)?;
    Some(format!(
        "account {}: the fee `{}` is per channel, but neither the account nor its trunks set `channels`, so nothing is \
         charged",
        account.name, fee.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::credit::BalanceOperation;
    use ledger::{ApplyContext, Change};
    use placement::Cluster;
    use schema::Document;

    fn tables(text: &str) -> Tables {
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let mut tables = Tables::default();
        let put = document.rows().cloned().collect();
        tables.apply(&schema::Change { put, delete: Vec::new() }).expect("it is valid");
        tables
    }

    #[test]
    fn prepaid_account_without_a_balance_gets_a_warning_until_it_is_paid() {
        let (after, mut ledger) =
            (tables("[[account]]\nname = 'a'\ncurrency = 'EUR'\nbilling = 'prepaid'"), Ledger::default());
        let warnings =
            |ledger: &Ledger| BalanceAdvice::on(&Tables::default(), &after, ledger, Wall(0)).warnings.concat();
        assert!(warnings(&ledger).contains("its credit is unlimited"));
        let around = ApplyContext { tables: &after, cluster: &Cluster::default() };
        ledger.apply(
            &Change::Enter(vec![BalanceOperation::Pay { account: "a".into(), amount: Money(1) }]),
            around,
            &[],
        );
        assert_eq!(warnings(&ledger), "");
    }

    #[test]
    fn removing_or_rewriting_a_balance_gets_a_warning() {
        let acme = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"250\"\n";
        let (before, mut ledger) = (tables(acme), Ledger::default());
        let around = ApplyContext { tables: &before, cluster: &Cluster::default() };
        ledger.apply(&Change::Enter(vec![BalanceOperation::Open { account: "acme".into() }]), around, &[]);
        let on = |after: &str| BalanceAdvice::on(&before, &tables(after), &ledger, Wall(0));
        assert_eq!(on(acme), BalanceAdvice::default());
        let gone = on(&acme.replace("acme", "other")).losses;
        assert!(
            gone.len() == 1 && gone[0].contains("account acme is deleted with a balance of 250.00 EUR"),
            "{gone:?}"
        );
        let relabelled = on(&acme.replace("EUR", "NOK")).losses;
        assert!(relabelled.concat().contains("250.00 EUR is not converted and becomes 250.00 NOK"), "{relabelled:?}");
        let refilled = on(&acme.replace("250", "300")).warnings;
        assert!(
            refilled.len() == 1 && refilled[0].contains("has no effect; the balance is 250.00 EUR"),
            "{refilled:?}"
        );
        let deck = "sell_deck = \"d\"\n[[deck]]\nname = \"d\"\ncurrency = \"USD\"\n";
        let foreign = on(&format!("{acme}{deck}")).warnings;
        assert!(
            foreign.len() == 1 && foreign[0].contains("sold in USD, but there is no `[[exchange]]` rate to EUR"),
            "{foreign:?}"
        );
    }

    #[test]
    fn decks_of_trunks_are_checked_for_exchange_rates_and_free_forwarding() {
        let warnings = |ingress: &str| {
            let text = format!(
                "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n[[deck]]\nname = \"d\"\ncurrency = \"USD\"\n\
                 [[trunk]]\nname = \"t\"\naccount = \"a\"\ningress = {{ from = [\"::1\"], {ingress} = \"d\" }}\n\
                 [[number]]\nnumber = \"+4420123456\"\naccount = \"a\"\nto = \"number:+4420123457\"\n"
            );
            BalanceAdvice::on(&Tables::default(), &tables(&text), &Ledger::default(), Wall(0)).warnings
        };
        assert!(matches!(&warnings("buy_deck")[..], [one] if one.contains("bought in USD")));
        let sold = warnings("sell_deck");
        assert!(sold[0].contains("sold in USD") && sold[1].contains("forwards calls for free"), "{sold:?}");
    }

    #[test]
    fn remaining_credit_is_the_minimum_over_all_limits() {
        let left = |keys: &str| {
            let tables = tables(&format!("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n{keys}"));
            let ledger = Ledger::default();
            tables.accounts().get("a").and_then(|account| left(account, &ledger, Wall(0)))
        };
        assert_eq!(left(""), None);
        assert_eq!(left("credit_limit = \"50\"\n"), Some(Money(50_000_000)));
        assert_eq!(left("credit_limit = \"50\"\ndaily_spend_limit = \"20\"\n"), Some(Money(20_000_000)));
        assert_eq!(left("billing = \"prepaid\"\nbalance = \"0\"\n"), Some(Money::ZERO));
    }

    #[test]
    fn credit_limit_below_two_months_of_fees_gets_a_warning() {
        let warnings = |limit: u32| {
            let text = format!(
                "[[account]]\nname = 'a'\ncurrency = 'EUR'\ncredit_limit = '{limit}'\nfee = [{{ name = 'f', amount = '300' }}]"
            );
            BalanceAdvice::on(&Tables::default(), &tables(&text), &Ledger::default(), Wall(0)).warnings.concat()
        };
        assert!(warnings(600).contains("fees of 300.00 EUR a month"), "{}", warnings(600));
        assert_eq!(warnings(601), "");
    }
}
