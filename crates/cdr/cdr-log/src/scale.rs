//! Computes what a CDR row posts to the ledger.

use crate::Scale;
use call::record::Row;
use ledger::credit::Calendar;
use ledger::{RatedCall, vendor};
use schema::{Name, Tables};
use std::collections::BTreeMap;

/// The calculator of a row's customer charges, vendor costs and bundle usage under these tables.
#[must_use]
pub fn scale(tables: Tables) -> Scale {
    let mut calendars = BTreeMap::<Name, Calendar>::new();
    Box::new(move |row: &Row, post, usage| {
        let Some(deal) = row.deal.as_deref() else { return };
        let mut day_of = |account: &Name| {
            // An account deleted in the meantime uses UTC.
            let zone = || tables.accounts().get(account).and_then(|account| account.timezone.as_deref());
            calendars.entry(account.clone()).or_insert_with(|| Calendar::of(zone())).day(row.ended)
        };
        let (started, duration_ms) = (row.started, row.duration_ms);
        for (payer, amount) in ledger::costs(&tables, deal, duration_ms, started) {
            post(payer.clone(), day_of(payer), amount);
        }
        for (account, amount) in vendor::costs(&tables, deal, &row.egress_account, duration_ms, started) {
            post(vendor::book_name(account), day_of(account), amount);
        }
        let destination = row.extension.destination.and_then(|destination| destination.number());
        usage.add(&tables, RatedCall { deal, destination, started, duration_ms }, day_of);
    })
}
