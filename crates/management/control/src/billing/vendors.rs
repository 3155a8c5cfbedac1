//! Takes vendors out of routing while our credit with them is used up. Every node does this from its own replica of the
//! ledger.

use crate::MetricSample;
use crate::sample::{MAX_ACCOUNTS_WITH_BALANCE_METRICS, units};
use ledger::Ledger;
use ledger::credit::Money;
use raft_store::Handle;
use routing::ExhaustedVendors;
use schema::{Name, Tables};
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval of the check, which equals that at which nodes post their CDRs.
const VENDOR_CREDIT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps `exhausted` up to date until the node stops.
pub(crate) async fn watch(tables: &Handle, exhausted: &ExhaustedVendors) {
    let mut ticks = tokio::time::interval(VENDOR_CREDIT_CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let now = without_credit(tables);
        let before = exhausted.replace(now.clone());
        for account in now.difference(&before).map(|name| &**name) {
            tracing::warn!(account, "ledger: the credit with a vendor is used up; routes skip its trunks");
        }
        for account in before.difference(&now).map(|name| &**name) {
            tracing::info!(account, "ledger: a vendor has credit again; routes use its trunks");
        }
    }
}

fn without_credit(tables: &Handle) -> BTreeSet<Name> {
    let view = tables.view();
    // The ledger is locked only for these few accounts, and not during the scan.
    let limited = view.tables().accounts().values().filter(|account| account.vendor_credit_limit.is_some());
    let empty =
        limited.filter(|account| tables.ledger().vendor_credit(account).is_some_and(|left| left <= Money::ZERO));
    empty.map(|account| account.name.clone()).collect()
}

/// The metrics of the accounts that have a vendor balance or a vendor credit limit.
pub(crate) fn samples(tables: &Tables, ledger: &Ledger) -> Vec<MetricSample> {
    let mut samples = Vec::new();
    for account in tables.accounts().values() {
        let labels = [("account", &*account.name)];
        let balance = ledger.vendor_book(&account.name).map(ledger::credit::AccountBook::balance);
        samples.extend(balance.map(|balance| MetricSample::new("tandem_vendor_balance", &labels, units(balance))));
        let left = ledger.vendor_credit(account);
        samples.extend(left.map(|left| MetricSample::new("tandem_vendor_credit_left", &labels, units(left))));
        if samples.len() >= MAX_ACCOUNTS_WITH_BALANCE_METRICS {
            break;
        }
    }
    samples
}
