//! Keeps DIDs and schedules in step with the port orders, within the revision that changes an order.
//!
//! Nothing here fails. A row that is in the way is left alone, and validation reports it.

use crate::digits::E164;
use crate::row::{Row, RowKey};
use crate::rows::{Number, NumberStatus, PortDirection, PortOrder, PortStatus};
use crate::tables::Tables;
use rustc_hash::FxHashSet;
use std::sync::Arc;

impl Tables {
    /// Applies the effects of the orders that differ from `before`. With `all`, unchanged orders also get back their
    /// DIDs and schedules, which a document need not list.
    pub(crate) fn follow_port_orders(&mut self, before: &Self, all: bool) {
        let is_changed = |order: &Arc<PortOrder>, other: &Self| other.ports().get(&order.name) != Some(order);
        for was in before.ports().values().filter(|was| was.is_open()) {
            if is_changed(was, self) {
                self.supersede(was);
            }
        }
        let open = self.ports().values().filter(|order| order.is_open() && (all || is_changed(order, before)));
        let open: Vec<Arc<PortOrder>> = open.cloned().collect();
        for order in &open {
            self.prepare_port(order, before.ports().get(&order.name).map(|was| &**was));
        }
    }

    /// The DID that an open order moves, if it is ready for the cut-over.
    pub(crate) fn portable(&self, order: &PortOrder, number: E164) -> Option<&Arc<Number>> {
        let row = match order.direction {
            PortDirection::In => self.numbers().get(&number).filter(|row| row.status == NumberStatus::PortingIn),
            PortDirection::Out => self.did(number).filter(|row| row.status.is_active()),
        };
        row.filter(|row| row.account.as_ref() == Some(&order.account))
    }

    /// Makes the cut-over of an order that was open, or removes what it no longer needs.
    fn supersede(&mut self, was: &PortOrder) {
        let now = self.ports().get(&was.name).cloned();
        if let Some(old) = was.cut_over()
            && now.as_ref().and_then(|now| now.cut_over()).as_ref() != Some(&old)
        {
            self.delete(&RowKey::Schedule(old.name));
        }
        // The numbers of a split order continue in another one.
        let open = self.ports().values().filter(|order| order.is_open());
        let ordered: FxHashSet<E164> = open.flat_map(|order| order.numbers.iter().copied()).collect();
        let completed = now.filter(|now| now.status == PortStatus::Completed);
        for &number in was.numbers.iter().filter(|number| !ordered.contains(*number)) {
            let Some(row) = self.portable(was, number).cloned() else { continue };
            match (was.direction, completed.as_ref().is_some_and(|now| now.numbers.contains(&number))) {
                (PortDirection::In, true) => {
                    self.put(Row::Number(Number { status: NumberStatus::Active, ..Number::clone(&row) }.into()));
                }
                (PortDirection::In, false) if self.block_around(number).is_some_and(|block| block.in_service()) => {
                    self.put(Row::Number(Number::bare(number, NumberStatus::PortedOut).into()));
                }
                (PortDirection::In, false) => self.delete(&RowKey::Number(number)),
                (PortDirection::Out, true) => {
                    // One number may leave a block that stays.
                    let open_length = row.open_length && row.number == number;
                    self.put(Row::Number(
                        Number { open_length, ..Number::bare(number, NumberStatus::PortedOut) }.into(),
                    ));
                }
                (PortDirection::Out, false) => {}
            }
        }
    }

    /// Adds the schedule and the DIDs of an open order. DIDs that have its former destination get the new one.
    fn prepare_port(&mut self, order: &PortOrder, was: Option<&PortOrder>) {
        if let Some(schedule) = order.cut_over().filter(|new| !self.schedules().contains_key(&new.name)) {
            self.put(Row::Schedule(schedule.into()));
        }
        let Some(to) = &order.to else { return };
        let former = was.and_then(|was| was.to.as_ref()).filter(|former| *former != to);
        for &number in &order.numbers {
            let row = match self.did(number).filter(|row| row.status != NumberStatus::PortedOut) {
                None => {
                    Number { account: Some(order.account.clone()), ..Number::bare(number, NumberStatus::PortingIn) }
                }
                Some(row) if former == Some(&row.to) && self.portable(order, number).is_some() => Number::clone(row),
                Some(_) => continue,
            };
            self.put(Row::Number(Number { to: to.clone(), ..row }.into()));
        }
    }
}
