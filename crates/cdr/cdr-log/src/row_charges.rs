//! Computes what a CDR row posts to the ledger.

use crate::ChargeFn;
use call_record::CdrRow;
use cdr::{Cdr, Charge, Column};
use ledger::BundleUsage;
use ledger::credit::Calendar;
use ledger::credit::Money;
use ledger::{RatedCall, vendor};
use schema::{Account, Prefix};
use schema::{Name, Tables};
use std::collections::BTreeMap;

/// The calculator of a row's customer charges, vendor costs and bundle usage under these tables.
#[must_use]
pub fn charge_calculator(tables: Tables) -> ChargeFn {
    let mut calendars = BTreeMap::<Name, Calendar>::new();
    Box::new(move |row: &CdrRow, post, usage| {
        let mut day_of = |account: &Name| {
            // An account deleted in the meantime uses UTC.
            let zone = || tables.accounts().get(account).and_then(|account| account.timezone.as_deref());
            calendars.entry(account.clone()).or_insert_with(|| Calendar::of(zone())).day(row.ended)
        };
        if !row.extension.columns.is_empty() {
            let row = Cdr::from_values(&row.extension.columns);
            for charge in row.charges().filter(|charge| !charge.account.is_empty() && charge.amount.0 != 0) {
                let account = Name::from(charge.account.as_str());
                let day = day_of(&account);
                let amount = posted_amount(&tables, &row, &charge);
                post(if charge.pays() { account.clone() } else { vendor::book_name(&account) }, day, amount);
                if let Some((bundle, minutes)) =
                    tables.accounts().get(&account).and_then(|it| bundle_of(it, &row, &charge))
                {
                    usage.add_usage(&BundleUsage {
                        account,
                        bundle,
                        minutes,
                        day,
                        seconds: charge.billed_seconds,
                        amount,
                    });
                }
            }
        }
        let Some(rating) = row.deal.as_deref() else { return };
        let started = row.started;
        let duration_ms = row.duration_ms;
        for (payer, amount) in ledger::costs(&tables, rating, duration_ms, started) {
            post(payer.clone(), day_of(payer), amount);
        }
        for (account, amount) in vendor::costs(&tables, rating, &row.egress_account, duration_ms, started) {
            post(vendor::book_name(account), day_of(account), amount);
        }
        let destination = row.extension.destination.and_then(|destination| destination.number());
        usage.add(&tables, RatedCall { deal: rating, destination, started, duration_ms }, day_of);
    })
}

/// A charge in its account's currency. Releases that wrote no terms converted it by the tables.
#[must_use]
pub fn posted_amount(tables: &Tables, row: &Cdr, charge: &Charge) -> Money {
    let account = if charge.terms.is_none() { tables.accounts().get(charge.account.as_str()) } else { None };
    let rate = account.and_then(|account| {
        rating::exchange::rate(tables, charge.currency.parse().ok()?, account.currency, row.time(Column::Started)?)
    });
    rate.map_or(Money(charge.posted().0.0), |rate| ledger::converted(charge.amount.to_decimal(), rate))
}

/// The name and minutes of the bundle that covers a charge.
#[must_use]
pub fn bundle_of(account: &Account, row: &Cdr, charge: &Charge) -> Option<(Name, u32)> {
    let bundle = if charge.terms.is_some() {
        account.bundles.iter().find(|bundle| Some(&*bundle.name) == charge.bundle())
    } else {
        let number = Prefix::leading(if charge.is_main { row.called_number() } else { &charge.number });
        rating::covering_bundle(&account.bundles, charge.role, number, Prefix::leading(&charge.prefix))
    };
    bundle.map(|bundle| (bundle.name.clone(), bundle.minutes))
}
