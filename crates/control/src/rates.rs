//! Looks up the current rates of a call of which only the parties are known.

use cdr::{Cdr, Column, Error, Rejected, Sink};
use clock::Wall;
use rating::{Deal, Role, Tariff};
use records::csv_cell;
use routing::{BillTo, CallerId, Sale, View};

/// The parties of a call. An unknown one is empty.
pub(crate) struct Parties<'p> {
    pub(crate) payer: &'p str,
    pub(crate) ingress_trunk: &'p str,
    pub(crate) egress_trunk: &'p str,
    /// In E.164.
    pub(crate) called: &'p str,
}

impl Parties<'_> {
    /// The payer's and the vendor's rates, without those that depend on the caller ID.
    pub(crate) fn deal(&self, view: &View, at: Wall) -> Option<Deal> {
        let Self { payer, called, .. } = *self;
        let own_trunk = view.trunk(self.ingress_trunk).filter(|trunk| trunk.account.as_deref() == Some(payer));
        let deck = own_trunk.and_then(|trunk| trunk.sell_deck()).cloned();
        let bill_to = BillTo { account: payer.into(), number: called.into(), role: Role::Caller, deck, previous: None };
        let trunk = view.trunk(self.egress_trunk).map(|trunk| &**trunk);
        let taker = trunk.and_then(|trunk| trunk.account.as_deref()).unwrap_or_default();
        let (bill_to, caller) = (Some(&bill_to), CallerId::default());
        view.deal(&Sale { payer, taker, trunk, called, sold_as: called, at, is_ours: false, bill_to, caller })
    }
}

/// A sink that adds destination names to unanswered attempts. Those are not rated, so their CDRs have none, and every
/// destination would seem to answer all its calls.
pub(crate) struct NamingDestinations<S> {
    pub(crate) tables: tables::Handle,
    pub(crate) sink: S,
}

impl<S: Sink> Sink for NamingDestinations<S> {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<Rejected>, Error> {
        let view = self.tables.view();
        let rows: Vec<Cdr> = rows.iter().map(|row| named(&view, row).unwrap_or_else(|| row.clone())).collect();
        drop(view);
        self.sink.write(&rows)
    }
}

fn named(view: &View, row: &Cdr) -> Option<Cdr> {
    if row.is_answered() || !row.get(Column::Destination).is_empty() {
        return None;
    }
    let [ingress_trunk, egress_trunk] = [Column::IngressTrunk, Column::EgressTrunk].map(|column| row.get(column));
    let called = Some(row.called_number()).filter(|number| number.starts_with('+'))?;
    let deal = Parties { payer: row.customer(), ingress_trunk, egress_trunk, called }.deal(view, row.ended())?;
    let name = |tariff: Option<Tariff>| csv_cell(tariff.map_or("", |tariff| tariff.destination.as_str()));
    let (sold, bought) = (name(deal.sold), name(deal.bought));
    let either = if sold.is_empty() { &bought } else { &sold };
    Some(row.with(&[
        (Column::Destination, either),
        (Column::SellDestination, &sold),
        (Column::BuyDestination, &bought),
    ]))
}
