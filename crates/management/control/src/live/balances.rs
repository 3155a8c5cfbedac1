//! The Raft leader's account duties: posting opening balances and sending low-balance alerts.

use crate::MetricSample;
use crate::live::Control;
use crate::sample::{MAX_ACCOUNTS_WITH_BALANCE_METRICS, units};
use api::show_time;
use events::Event;
use futures_util::{StreamExt as _, stream};
use ledger::credit::{AccountBook, Calendar, Money};
use ledger::{Change, shown};
use raft_store::Handle;
use schema::{Account, EventType, Name};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The interval for checking whether new accounts need their opening balance posted.
const OPENING_BALANCE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of the low-balance check, which queries all nodes.
const BALANCE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long an account must stay above its threshold to count as recovered, since a just-ended call's cost is briefly
/// counted nowhere.
const BALANCE_RECOVERY_HOLD_TIME: Duration = Duration::from_secs(15);
/// Timeout of a request to `warn_url`.
const BALANCE_ALERT_TIMEOUT: Duration = Duration::from_secs(5);
/// The most such requests at a time. Each occupies a thread.
const MAX_CONCURRENT_BALANCE_ALERTS: usize = 32;
/// The delay before a failed low-balance alert is sent again.
const BALANCE_ALERT_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Posts the opening balances of new accounts while this node leads.
pub(crate) async fn open(tables: &Handle) {
    let mut ticks = tokio::time::interval(OPENING_BALANCE_CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        if is_ours(tables)
            && let Err(error) = tables.open_accounts().await
        {
            tracing::debug!(%error, "ledger: failed to post the opening balances of new accounts; retrying");
        }
    }
}

/// Sends low-balance alerts and fee reminders while this node leads.
pub(crate) async fn warn(tables: &Handle, control: &Control) {
    let mut ticks = tokio::time::interval(BALANCE_CHECK_INTERVAL);
    let mut warnings = BalanceAlertState::default();
    let mut fee_reminders = crate::mail::FeeReminders::default();
    loop {
        ticks.tick().await;
        if is_ours(tables) {
            warnings.send(tables, control).await;
            fee_reminders.send(tables).await;
        } else {
            // Drop this state, which would be stale by the time the node leads again.
            warnings = BalanceAlertState::default();
        }
    }
}

fn is_ours(tables: &Handle) -> bool {
    let leads = tables.leadership().borrow().me;
    leads && tables.keeps_ledger().is_ok()
}

/// An account with a low-balance alert configured or active.
struct BalanceAlertAccount {
    account: Arc<Account>,
    /// The posted balance, less the tax reserve.
    balance: Money,
    /// The fees in the balance that are not yet due, and so do not make it low.
    undue_fees: Money,
    /// The sum of the account's payments.
    paid: Money,
    threshold: Option<Money>,
    /// The balance threshold for which a low-balance alert is active, if any.
    alerted: Option<Money>,
}

/// An account that has fallen below a threshold, or has recovered.
struct BalanceAlert {
    account: Arc<Account>,
    below: Option<Money>,
    /// The unsigned request for `warn_url`, once the event is stored.
    payload: Option<Value>,
    /// The first failure.
    result: Result<(), String>,
}

impl BalanceAlert {
    async fn post(mut self) -> Self {
        if let Some((url, payload)) = self.account.warn_url.as_ref().zip(self.payload.take()) {
            let posted =
                tokio::time::timeout(BALANCE_ALERT_TIMEOUT, events::JsonPostClient::new(url).post(payload.to_string()))
                    .await;
            self.result = self.result.and(posted.unwrap_or_else(|error| Err(error.to_string())));
        }
        self
    }
}

/// The state of low-balance alerts.
#[derive(Default)]
struct BalanceAlertState {
    failed: BTreeMap<Name, Instant>,
    /// The accounts whose `balance.low` event is stored, but whose alert is not yet recorded in the ledger. Each has
    /// the occurrence of its first attempt, so that a retry queues no second mail.
    published: BTreeMap<Name, String>,
    /// Since when each alerted account has been above its threshold.
    risen: BTreeMap<Name, Instant>,
}

impl BalanceAlertState {
    /// Alerts once per account when it falls below its threshold. If this node fails before the ledger records the
    /// alert, the next leader sends it again.
    async fn send(&mut self, tables: &Handle, control: &Control) {
        let watched = watched(tables);
        if watched.is_empty() {
            return;
        }
        let names: Vec<Name> = watched.iter().map(|one| one.account.name.clone()).collect();
        // Read after the ledger, so that a call ending in between is missed rather than counted twice.
        let unbilled = control.unbilled(&names).await.costs;
        self.failed.retain(|_, at| at.elapsed() < BALANCE_ALERT_RETRY_DELAY);
        let mut due = Vec::new();
        for BalanceAlertAccount { account, balance, undue_fees, paid, threshold, alerted: warning } in watched {
            let left = balance - unbilled.get(&account.name).copied().unwrap_or_default();
            let below = threshold.filter(|threshold| left + undue_fees < *threshold);
            if below.is_none() {
                self.published.remove(&account.name);
            }
            if !self.is_due(&account.name, below, warning, Instant::now()) || self.failed.contains_key(&account.name) {
                continue;
            }
            // Without a payment or a table change, an account cannot fall below its threshold a second time.
            let occurrence = format!("{} {}", paid.0, tables.revision());
            let mut alert = BalanceAlert { account, below, payload: None, result: Ok(()) };
            if let Some(below) = below {
                let data = low(&alert.account, left, below);
                alert.result = self.publish(tables, control, &mut alert, &occurrence, data).await;
            }
            due.push(alert);
        }
        let mut posted = stream::iter(due).map(BalanceAlert::post).buffer_unordered(MAX_CONCURRENT_BALANCE_ALERTS);
        while let Some(alert) = posted.next().await {
            self.record(tables, alert).await;
        }
    }

    /// Records a delivered alert or a recovery in the ledger. Anything else is retried later.
    async fn record(&mut self, tables: &Handle, BalanceAlert { account, below, result, .. }: BalanceAlert) {
        if let Err(error) = result {
            tracing::warn!(account = &*account.name, %error, "ledger: failed to send a low-balance warning; retrying");
        } else if let Err(error) = tables.submit(Change::Warned { account: account.name.clone(), below }).await {
            tracing::debug!(%error, "ledger: failed to record that a low-balance warning was sent; retrying");
        } else {
            self.published.remove(&account.name);
            return;
        }
        // Otherwise every check would repeat the alert.
        self.failed.insert(account.name.clone(), Instant::now());
    }

    /// Publishes `balance.low`, prepares the payload for `warn_url`, and queues the mail.
    async fn publish(
        &mut self,
        tables: &Handle,
        control: &Control,
        BalanceAlert { account, payload, .. }: &mut BalanceAlert,
        occurrence: &str,
        mut data: Value,
    ) -> Result<(), String> {
        let at = show_time(supervise::now().wall);
        if !self.published.contains_key(&account.name) {
            let event = Event::new(EventType::BalanceLow, (&account.name, occurrence), at.clone(), &data);
            let event = event.visible_to(&account.name, &data);
            control
                .events()
                .blocking(move |events| events.publish(&[event]))
                .await
                .map_err(|error| error.to_string())?;
        }
        let occurrence = self.published.entry(account.name.clone()).or_insert_with(|| occurrence.to_owned());
        let amounts = ["balance", "below"].map(|key| data[key].as_str().unwrap_or_default());
        let mailed = crate::mail::warn_of_low_balance(tables, account, occurrence, amounts)
            .await
            .map_err(|error| error.to_string());
        (data["event"], data["at"]) = (json!("balance_below"), json!(at));
        *payload = Some(data);
        mailed
    }

    /// Whether an account has newly fallen below this threshold, or has definitely recovered.
    fn is_due(&mut self, account: &Name, below: Option<Money>, alerted: Option<Money>, now: Instant) -> bool {
        if below.is_some() || alerted.is_none() {
            self.risen.remove(account);
            return below != alerted;
        }
        now.duration_since(*self.risen.entry(account.clone()).or_insert(now)) >= BALANCE_RECOVERY_HOLD_TIME
    }
}

fn low(account: &Account, balance: Money, below: Money) -> Value {
    let [balance, below] = [balance, below].map(|amount| shown(amount, Some(account.currency)));
    json!({ "account": account.name, "currency": account.currency.to_string(), "balance": balance, "below": below })
}

fn watched(tables: &Handle) -> Vec<BalanceAlertAccount> {
    let (view, ledger) = (tables.view(), tables.ledger());
    let watched = |account: &Arc<Account>| {
        let threshold = account.warn_below.map(Money::of_charge);
        let alerted = ledger.warned(&account.name);
        let book = ledger.books().book(&account.name)?;
        let (balance, paid) = (book.balance() - ledger.tax_reserve(&account.name), book.balance() + book.charged());
        threshold.or(alerted).is_some().then(|| BalanceAlertAccount {
            account: Arc::clone(account),
            balance,
            undue_fees: book.undue_fees(),
            paid,
            threshold,
            alerted,
        })
    };
    view.tables().accounts().values().filter_map(watched).collect()
}

/// Account balance metrics. Only the leader reports them, since all nodes have the same values.
pub(crate) fn samples(tables: &Handle) -> Vec<MetricSample> {
    let leads = tables.leadership().borrow().me;
    if !leads {
        return Vec::new();
    }
    let (view, ledger, now) = (tables.view(), tables.ledger(), supervise::now().wall);
    let books = ledger.books();
    let (held, free): (Vec<_>, Vec<_>) =
        view.tables().accounts().values().partition(|account| !books.terms(account).is_none());
    let sample = |account: &Arc<Account>| {
        let (labels, book) = ([("account", &*account.name)], books.book(&account.name));
        let of = |amount: fn(&AccountBook) -> Money| book.map_or(Money::ZERO, amount);
        let (balance, terms) = (of(AccountBook::balance), ledger.terms(account, &account.name));
        let left =
            terms.credit.map(|credit| MetricSample::new("tandem_account_left", &labels, units(balance + credit)));
        let of_day = terms.daily.map(|daily| {
            let today = Calendar::of(account.timezone.as_deref()).day(now);
            let spent = book.map_or(Money::ZERO, |book| book.spent_on(today));
            MetricSample::new("tandem_account_left_today", &labels, units(daily - spent))
        });
        let known = [
            MetricSample::new("tandem_account_balance", &labels, units(balance)),
            MetricSample::new("tandem_account_charged_total", &labels, units(of(AccountBook::charged))),
        ];
        known.into_iter().chain(left).chain(of_day)
    };
    let of_customers = held.into_iter().chain(free).take(MAX_ACCOUNTS_WITH_BALANCE_METRICS).flat_map(sample);
    of_customers.chain(crate::billing::vendors::samples(view.tables(), &ledger)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_alerted_once_although_recent_calls_are_not_posted() {
        let (mut warnings, name, began) = (BalanceAlertState::default(), Name::from("acme"), Instant::now());
        let five = Some(Money(5));
        let mut is_due =
            |seconds, below, alerted| warnings.is_due(&name, below, alerted, began + Duration::from_secs(seconds));
        assert!(!is_due(0, None, None) && is_due(5, five, None));
        assert!(!is_due(10, None, five), "its calls have ended");
        assert!(!is_due(15, five, five), "they are booked");
        assert!(!is_due(20, None, five) && !is_due(30, None, five) && is_due(35, None, five), "it has been paid");
        assert!(is_due(40, Some(Money(7)), five), "another threshold");
    }
}
