//! The Raft leader's duty of closing periods: each account's `billing_period`, or else the month if its seller has a
//! `close_day`.
//!
//! It stores nothing: closing twice issues one invoice, so a new leader starts over.

use super::Invoicing;
use super::closing::PeriodClosingMode;
use crate::ControlPlane;
use crate::clock::{ClockPurpose, ClusterClock};
use api::Principal;
use invoicing::Period;
use ledger::credit::{Calendar, Day};
use primitives::clock::Wall;
use raft_store::Handle;
use schema::{Account, BillingPeriod, Name, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The interval at which due accounts are looked for.
const PERIOD_CLOSING_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before an account that failed is tried again.
const PERIOD_CLOSING_RETRY_DELAY: Duration = Duration::from_secs(600);
/// The same after a change of the tables. An attempt may read all CDRs, so not every change can cause one.
const CLOSING_RETRY_DELAY_AFTER_CHANGE: Duration = Duration::from_secs(60);
/// Up to this many accounts are read one by one, which is then cheaper than a pass over all CDRs.
const MAX_ACCOUNTS_READ_INDIVIDUALLY: usize = 10;
/// The requester in the billing records.
const PERIOD_CLOSING_AUTHOR: &str = "scheduler";

/// What this leader has done.
#[derive(Default)]
struct PeriodClosingProgress {
    /// The period that each account was last closed for.
    closed: BTreeMap<String, Period>,
    /// When each account failed, and at which revision.
    failed: BTreeMap<String, (Instant, u64)>,
    /// The last period that was closed with a pass over all CDRs.
    surveyed: Option<Period>,
    /// The last failure, in words.
    last_failure: Option<String>,
}

/// Closes periods while this node leads, until it stops. `finding` gets the reason why one is left open.
pub(crate) async fn run(
    tables: &Handle,
    control: &dyn ControlPlane,
    clock: &ClusterClock,
    finding: &parking_lot::Mutex<Option<api::Finding>>,
) {
    let mut progress = PeriodClosingProgress::default();
    loop {
        let leads = tables.leadership().borrow().me;
        let mut unclosed = 0;
        let now = clock.now(ClockPurpose::Schedules).filter(|_| leads && tables.is_whole());
        if let Some(now) = now {
            let principal = Principal {
                token: PERIOD_CLOSING_AUTHOR.to_owned(),
                role: None,
                scopes: Vec::new(),
                account: None,
                expires: None,
            };
            unclosed = progress.close_due(&Invoicing::new(tables, control, principal), now).await;
        }
        progress.last_failure.take_if(|_| unclosed == 0);
        let fix = "correct it; `tandem invoices close PERIOD --dry-run` checks all accounts";
        *finding.lock() =
            progress.last_failure.as_ref().map(|what| api::Severity::Warning.finding("invoices", what, fix));
        metrics::gauge!("tandem_accounts_unclosed").set(unclosed as f64);
        tokio::time::sleep(PERIOD_CLOSING_CHECK_INTERVAL).await;
    }
}

/// The previous month of each seller whose `close_day` has begun.
fn due_months(tables: &Tables, now: Wall) -> BTreeMap<Name, Period> {
    let due = |seller: &Account| {
        let close_day = seller.invoice.as_ref()?.close_day?;
        Some((seller.name.clone(), due_month(Calendar::of(seller.timezone.as_deref()).day(now), close_day)?))
    };
    tables.accounts().values().filter_map(|account| due(account)).collect()
}

fn due_month(today: Day, close_day: u32) -> Option<Period> {
    let previous = Period::before(BillingPeriod::Monthly, today);
    (today.0.abs_diff(previous.last.0) >= close_day).then_some(previous)
}

/// The latest period of an account that is to be closed. `account` is `None` if it is deleted.
fn due_period(account: Option<&Account>, months: &BTreeMap<Name, Period>, now: Wall) -> Option<Period> {
    if let Some(Account { billing_period: Some(cycle), timezone, .. }) = account {
        return Some(Period::before(*cycle, Calendar::of(timezone.as_deref()).day(now)));
    }
    // An account without a seller takes part too, so that its charges are reported.
    let seller = account.and_then(|it| it.invoice.as_ref()?.seller.as_ref());
    seller.map_or_else(|| months.values().max(), |seller| months.get(seller)).copied()
}

impl PeriodClosingProgress {
    /// Closes the accounts that are ready, and returns how many are due but still open.
    async fn close_due(&mut self, invoicing: &Invoicing, now: Wall) -> usize {
        let view = invoicing.tables.view();
        let months = due_months(view.tables(), now);
        if months.is_empty() && view.tables().accounts().values().all(|it| it.billing_period.is_none()) {
            return 0;
        }
        let due = invoicing.payers().into_iter().filter_map(|name| {
            let account = view.account(&name);
            let period = due_period(account.map(|it| &**it), &months, now);
            let period = period.filter(|period| self.closed.get(&name) != Some(period))?;
            let end = Calendar::of(account.and_then(|it| it.timezone.as_deref())).start(Day(period.last.0 + 1));
            (end <= now).then_some((name, period, end))
        });
        let due: Vec<(String, Period, Wall)> = due.collect();
        let may_issue = !invoicing.tables.ledger().holds_invoices();
        let Some(store) = invoicing.store.clone().filter(|_| !due.is_empty() && may_issue) else { return due.len() };
        let complete_until = supervise::blocking(move || store.complete_until()).await.unwrap_or_default();
        self.failed.retain(|_, (at, revision)| {
            at.elapsed()
                < if *revision == view.revision { PERIOD_CLOSING_RETRY_DELAY } else { CLOSING_RETRY_DELAY_AFTER_CHANGE }
        });
        let mut ready = BTreeMap::<Period, BTreeSet<String>>::new();
        for (name, period, _) in
            due.iter().filter(|(name, _, end)| *end <= complete_until && !self.failed.contains_key(name))
        {
            ready.entry(*period).or_default().insert(name.clone());
        }
        for (period, names) in ready {
            self.close(invoicing, period, names, view.revision).await;
        }
        due.iter().filter(|(name, period, _)| self.closed.get(name) != Some(period)).count()
    }

    async fn close(&mut self, invoicing: &Invoicing, period: Period, names: BTreeSet<String>, revision: u64) {
        let (mut open, mut has_customers) = (BTreeSet::new(), false);
        for name in names {
            let job = |billing: &invoicing::AccountSnapshot<'_>| {
                Ok((
                    billing.history.closed_through(),
                    billing.account.invoice.as_ref().is_some_and(|it| it.seller.is_some()),
                ))
            };
            let (through, has_seller) = invoicing.compute(&name, job).await.unwrap_or_default();
            // This spares a new leader from reading the CDRs of a period that is done.
            if through < Some(period.last) {
                has_customers |= has_seller;
                open.insert(name.clone());
            }
            let has_periods = invoicing.tables.view().account(&name).is_some_and(|it| it.billing_period.is_some());
            self.closed.insert(name.clone(), period);
            if has_periods
                && invoicing.is_vendor(&name)
                && let Err(problem) = invoicing.close_vendor_period(&name, period).await
            {
                self.retry_later(name, period, &problem.error, revision);
            }
        }
        // Only the full pass finds the calls without an account.
        let result = if open.len() > MAX_ACCOUNTS_READ_INDIVIDUALLY || (has_customers && self.surveyed != Some(period))
        {
            self.surveyed = Some(period);
            invoicing.close_many(&open, period, PeriodClosingMode::Unattended).await
        } else {
            invoicing.close_each(&open, period, BTreeMap::new(), PeriodClosingMode::Unattended).await
        };
        for finding in result.uninvoiced.iter().map(|it| &it.message).chain(&result.warnings) {
            tracing::warn!(%period, %finding, "invoices: closing the period found something to check");
        }
        for api::ClosedAccount { account, result, error, .. } in result.accounts {
            let Some(error) = error else {
                tracing::info!(%account, %period, %result, "invoices: closed the period");
                continue;
            };
            self.retry_later(account, period, &error, revision);
        }
    }

    fn retry_later(&mut self, account: String, period: Period, error: &str, revision: u64) {
        tracing::warn!(%account, %period, %error, "invoices: failed to close the period; retrying");
        self.closed.remove(&account);
        self.last_failure = Some(format!("the period {period} of account {account} is not closed: {error}"));
        self.failed.insert(account, (Instant::now(), revision));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_billing_period_ends_at_midnight_in_the_partners_time_zone() {
        for (cycle, zone, now, period) in [
            (BillingPeriod::Weekly, "UTC", "2027-01-03T23:59:59Z", "2026-12-21..2026-12-27"),
            (BillingPeriod::Weekly, "Asia/Tokyo", "2027-01-03T15:00:00Z", "2026-12-28..2027-01-03"),
            (BillingPeriod::TwiceMonthly, "America/New_York", "2027-03-16T03:59:59Z", "2027-02-16..2027-02-28"),
            (BillingPeriod::TwiceMonthly, "America/New_York", "2027-03-16T04:00:00Z", "2027-03-01..2027-03-15"),
            (BillingPeriod::Monthly, "Asia/Tokyo", "2026-12-31T15:00:00Z", "2026-12"),
        ] {
            let row = serde_json::json!({ "name": "a", "currency": "USD", "billing": schema::Billing::Postpaid, "timezone": zone });
            let account = Account { billing_period: Some(cycle), ..serde_json::from_value(row).expect("an account") };
            let now = api::parse_time(now).expect("a time");
            assert_eq!(due_period(Some(&account), &BTreeMap::new(), now), period.parse().ok());
        }
    }

    #[test]
    fn previous_month_is_due_from_the_close_day_to_the_end_of_the_month() {
        let due = |today, close_day| due_month(Day::parse(today).expect("a day"), close_day);
        let december = "2026-12".parse().ok();
        assert_eq!([due("2027-01-01", 1), due("2027-01-03", 3), due("2027-01-31", 3)], [december; 3]);
        assert_eq!([due("2027-01-02", 3), due("2027-02-01", 3)], [None; 2]);
    }
}
