//! Validates port orders against their DIDs and schedules, and that caller IDs are in service.

use super::Validator;
use crate::digits::E164;
use crate::row::{Kind, RowKey};
use crate::rows::{PortDirection, PortOrder};
use rustc_hash::FxHashMap;

impl Validator<'_> {
    pub(super) fn port_orders(&mut self) {
        let (tables, mut ordered) = (self.tables, FxHashMap::default());
        for (at, order) in tables.ports().values().enumerate() {
            let key = RowKey::Port(order.name.clone());
            self.refer(&key, "account", Kind::Account, Some(&order.account));
            if at == PortOrder::MAX_ROWS {
                let what = format!("there are more than {} port orders", PortOrder::MAX_ROWS);
                self.fault(key.clone(), "name", what, "delete completed and cancelled ones");
            }
            for &number in order.numbers.iter().take_while(|_| order.is_open()) {
                if let Some(other) = ordered.insert(number, &order.name) {
                    let what = format!("{number} is in the open port orders {other} and {}", order.name);
                    self.fault(key.clone(), "numbers", what, "remove it from one of them");
                } else if tables.portable(order, number).is_none() {
                    self.not_portable(order, number);
                }
            }
            if let Some(wanted) = order.cut_over()
                && tables
                    .schedules()
                    .get(&wanted.name)
                    .is_none_or(|it| it.at != wanted.at || it.changes != wanted.changes)
            {
                let what =
                    format!("schedule {} is reserved for the cut-over of port order {}", wanted.name, order.name);
                self.fault(key, "status", what, "change the order instead of the schedule");
            }
        }
    }

    fn not_portable(&mut self, order: &PortOrder, number: E164) {
        let state = self.tables.did(number).map_or_else(
            || "not a DID".to_owned(),
            |row| match &row.account {
                Some(account) => format!("{} for account {account}", row.status.in_words()),
                None => format!("{} without an account", row.status.in_words()),
            },
        );
        let hint = match (order.direction, &order.to) {
            (PortDirection::In, None) => "set `to`, or remove the number from the order",
            (PortDirection::In, Some(_)) => "remove the number from the order, or complete or cancel the order",
            (PortDirection::Out, _) => "list only active DIDs of the order's account, or cancel the order",
        };
        let what = format!("order {} cannot port {} {number} if it is {state}", order.name, order.direction);
        self.fault(RowKey::Port(order.name.clone()), "numbers", what, hint);
    }

    pub(super) fn caller_ids(&mut self) {
        let users = self.user_rows().filter_map(|row| Some((row.caller?, "caller", RowKey::User(row.name.clone()))));
        let trunks = self.trunk_rows().filter_map(|row| {
            Some((row.ingress.as_ref()?.default_caller?, "default_caller", RowKey::Trunk(row.name.clone())))
        });
        for (number, field, key) in users.chain(trunks) {
            if let Some(row) = self.tables.did(number).filter(|row| !row.in_service()) {
                let what = format!("caller ID {number} is {}", row.status.in_words());
                self.fault(key, field, what, format!("set `{field}` to a number that is in service"));
            }
        }
    }
}
