//! Keeps this node's [tax reserves](ledger::Ledger::tax_reserve) up to date.

use super::Invoicing;
use crate::ControlPlane;
use api::Principal;
use ledger::BillingRecordCounter;
use ledger::credit::{Calendar, Day, Money};
use primitives::clock::Wall;
use raft_store::Handle;
use schema::{Account, Name, Tables};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The delay between noticing a change and reading its entries, which are stored after the ledger in memory has
/// changed. It also limits the rounds of a busy ledger.
const TAX_RESERVE_DEBOUNCE_DELAY: Duration = Duration::from_millis(500);
/// The delay after a round in which an account failed.
const TAX_RESERVE_RETRY_DELAY: Duration = Duration::from_secs(2);

/// An account whose tax is reserved.
struct TaxReserveAccount {
    /// The rows of the customer and its seller.
    rows: [Arc<Account>; 2],
    calendar: Calendar,
    computed_from: Option<TaxReserveInputs>,
}

/// What a reserve depends on besides the tables.
#[derive(Clone, Copy, PartialEq, Eq)]
struct TaxReserveInputs {
    funding: Money,
    records: u64,
    today: Day,
}

/// Computes the reserves again when the ledger or the tables change, until the node stops.
pub(crate) async fn run(tables: &Handle, control: &dyn ControlPlane) {
    let (mut changes, mut customers, mut revision) = (tables.books_watch(), BTreeMap::new(), None);
    loop {
        changes.mark_unchanged();
        let view = tables.view();
        if revision.replace(view.revision) != Some(view.revision) {
            let mut former = std::mem::take(&mut customers);
            customers = customers_of(view.tables(), &mut former);
            former.keys().for_each(|name| tables.set_tax_reserve(name, None));
        }
        drop(view);
        let due = outdated(tables, &mut customers, control.time());
        tokio::time::sleep(TAX_RESERVE_DEBOUNCE_DELAY).await;
        let principal =
            Principal { token: String::new(), role: None, scopes: Vec::new(), account: None, expires: None };
        let (invoicing, mut has_failed) = (Invoicing::new(tables, control, principal), false);
        // Without a CDR store there are no invoices, and so no tax.
        for (name, customer, inputs) in if invoicing.store.is_some() { due } else { Vec::new() } {
            match invoicing.compute(name, move |billing| billing.tax_reserve(inputs.funding)).await {
                Ok(reserve) => {
                    tables.set_tax_reserve(name, reserve);
                    customer.computed_from = Some(inputs);
                }
                Err(problem) => {
                    tracing::debug!(account = &**name, error = %problem.error, "ledger: failed to compute a tax reserve; retrying");
                    has_failed = true;
                }
            }
        }
        if has_failed {
            tokio::time::sleep(TAX_RESERVE_RETRY_DELAY).await;
        } else if changes.changed().await.is_err() {
            return;
        }
    }
}

/// The accounts whose tax is reserved. Those that were `known` are moved out of it.
fn customers_of(tables: &Tables, known: &mut BTreeMap<Name, TaxReserveAccount>) -> BTreeMap<Name, TaxReserveAccount> {
    let customer = |account: &Arc<Account>| {
        let rows = [account, tables.accounts().get(invoicing::reserving_seller(account)?)?].map(Arc::clone);
        let computed_from = known.remove(&account.name).filter(|it| it.rows == rows).and_then(|it| it.computed_from);
        let calendar = Calendar::of(account.timezone.as_deref());
        Some((account.name.clone(), TaxReserveAccount { rows, calendar, computed_from }))
    };
    tables.accounts().values().filter_map(customer).collect()
}

fn outdated<'a>(
    tables: &Handle,
    customers: &'a mut BTreeMap<Name, TaxReserveAccount>,
    now: Wall,
) -> Vec<(&'a Name, &'a mut TaxReserveAccount, TaxReserveInputs)> {
    let mut due = Vec::new();
    for (name, customer) in customers {
        let ledger = tables.ledger();
        let records = ledger.count(&BillingRecordCounter::Account(name.clone()));
        let inputs = TaxReserveInputs { funding: ledger.funding(name), records, today: customer.calendar.day(now) };
        if customer.computed_from != Some(inputs) {
            due.push((name, customer, inputs));
        }
    }
    due
}
