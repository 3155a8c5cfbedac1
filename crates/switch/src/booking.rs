//! Connects CDR storage to the account ledger, so that call charges are posted.

use crate::calls::Calls;
use crate::cdr::{Booked, Heard, Ledger, Scale};
use crate::credit::settling;
use ::call::record::Row;
use clock::Wall;
use credit::{Calendar, Money, Run};
use ledger::{Booking, Change};
use model::Name;
use placement::NodeId;
use rating::Deal;
use routing::View;
use std::collections::BTreeMap;

/// Calls [`ledger::cost`] with a view's tables.
pub(crate) fn cost(view: &View, deal: &Deal, duration_ms: u64, at: Wall) -> Option<Money> {
    ledger::cost(view.tables(), deal, duration_ms, at)
}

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
        Box::new(move |row: &Row| {
            let deal = row.deal.as_deref()?;
            let amount = cost(&view, deal, row.duration_ms, row.started)?;
            let payer = &deal.payer;
            if !calendars.contains_key(payer) {
                // An account deleted in the meantime uses UTC.
                let zone = view.account(payer).and_then(|account| account.timezone.as_deref());
                calendars.insert(payer.clone(), Calendar::of(zone));
            }
            let day = calendars.get_mut(payer)?.day(row.ended);
            Some((payer.clone(), day, amount))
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
