//! Connects CDR storage to the account ledger, so that call charges are posted.

use crate::calls::Calls;
use crate::cdr::{Booked, Heard, Ledger, Scale};
use crate::credit::settling;
use ::call::record::Row;
use credit::{Calendar, Run};
use ledger::{Booking, Change, RatedCall, vendor};
use model::Name;
use placement::NodeId;
use std::collections::BTreeMap;

impl Ledger for Calls {
    fn run(&self) -> Option<Run> {
        self.effects.credit.run()
    }

    fn is_open(&self) -> bool {
        self.contexts.tables.keeps_ledger().is_ok()
    }

    fn place(&self, outbox: u64) -> Option<u64> {
        self.contexts.tables.ledger().place(outbox)
    }

    fn scale(&self) -> Scale {
        let view = self.contexts.tables.view();
        let mut calendars = BTreeMap::<Name, Calendar>::new();
        Box::new(move |row: &Row, post, usage| {
            let Some(deal) = row.deal.as_deref() else { return };
            let mut day_of = |account: &Name| {
                // An account deleted in the meantime uses UTC.
                let zone = || view.account(account).and_then(|account| account.timezone.as_deref());
                calendars.entry(account.clone()).or_insert_with(|| Calendar::of(zone())).day(row.ended)
            };
            let (tables, duration_ms) = (view.tables(), row.duration_ms);
            for (payer, amount) in ledger::costs(tables, deal, duration_ms, row.started) {
                post(payer.clone(), day_of(payer), amount);
            }
            for (account, amount) in vendor::costs(tables, deal, &row.egress_account, duration_ms, row.started) {
                post(vendor::book_name(account), day_of(account), amount);
            }
            // `called_out` is in the carrier's format, and is all that the rows of an older release have.
            let number = row.extension.destination.and_then(|to| to.number()).map(|number| number.to_string());
            let (destination, started) = (number.as_deref().unwrap_or(&row.called_out), row.started);
            usage.add(tables, RatedCall { deal, destination, started, duration_ms }, day_of);
        })
    }

    fn has_heard_of_heirs<'a>(&'a self, due: &'a [(NodeId, u64)]) -> Heard<'a> {
        Box::pin(settling::is_told(self, due))
    }

    fn book(&self, booking: Booking) -> Booked<'_> {
        Box::pin(async move {
            let change = Change::Book(booking);
            self.contexts.tables.change_ledger(change).await.map_err(|error| error.to_string())
        })
    }
}
