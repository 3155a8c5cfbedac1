//! `[[port]]`: orders that move numbers from or to another carrier.

use super::number::{DESTINATION_SYNTAX, Destination};
use super::schedule::{RowAction, Schedule, ScheduledChange};
use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, PHONE_NUMBER_SYNTAX, TEXT_SYNTAX, TIMESTAMP_SYNTAX, keyword, name_of};
use crate::column::table::{table, tables};
use crate::digits::E164;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

words! {
    /// Which way the numbers of a port order move.
    PortDirection {
        /// From another carrier to us.
        In = "in",
        /// From us to another carrier.
        Out = "out",
    }
}

words! {
    /// The progress of a port order.
    PortStatus {
        /// The carriers have not agreed on a time.
        Requested = "requested",
        /// The cut-over is scheduled.
        Confirmed = "confirmed",
        /// The losing carrier has refused. The order can be corrected and requested again.
        Rejected = "rejected",
        /// The numbers have moved.
        Completed = "completed",
        /// The numbers stay where they were.
        Cancelled = "cancelled",
    }
}

table! {
    /// An order that [ports numbers](../routing/number-stock.md#port-orders) from or to another carrier. There can be
    /// up to 10,000.
    #[section(heading = "`[[port]]`", since = 19)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct PortOrder {
        /// Unique name of this order.
        name: Name = NAME_SYNTAX.required(),
        /// Whether the numbers arrive or leave.
        direction: PortDirection = keyword().required(),
        /// The customer, who can read the order.
        account: Name = name_of("account").required(),
        /// 1 to 1,000 numbers.
        numbers: Vec<E164> = PHONE_NUMBER_SYNTAX.set().required().at_most(PortOrder::MAX_NUMBERS, "use several orders"),
        /// The destination of the DIDs that a port-in creates.
        to: Option<Destination> = DESTINATION_SYNTAX.optional(),
        /// The losing or gaining carrier.
        other_carrier: Option<Name> = TEXT_SYNTAX.optional(),
        /// `confirmed` schedules the cut-over, and `completed` makes it now.
        status: PortStatus = keyword().or(PortStatus::Requested).always_exported(),
        /// The time that the customer has asked for.
        requested_at: Option<Wall> = TIMESTAMP_SYNTAX.optional(),
        /// The agreed time of the cut-over (firm order commitment). Required while `confirmed`.
        confirmed_at: Option<Wall> = TIMESTAMP_SYNTAX.optional(),
        /// Why the order was rejected or cancelled. Required while `rejected`.
        reason: Option<Name> = TEXT_SYNTAX.optional(),
        /// Your own or the carrier's reference. The API can filter by it.
        external_id: Option<Name> = TEXT_SYNTAX.optional().provider_only(),
        /// The changes that restore the numbers if a completed port-out is
        /// [reopened](../routing/number-stock.md#reopen-a-port). Tandem maintains it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        saved_settings: Vec<ScheduledChange> = tables("changes").unset("none").since(26).provider_only(),
    }
}

impl PortOrder {
    /// The most orders in the tables.
    pub const MAX_ROWS: usize = 10_000;
    /// The most numbers in one order.
    pub const MAX_NUMBERS: usize = 1000;
    /// The keys that are copied to the new order when one is split.
    pub const KEYS_COPIED_ON_SPLIT: [&'static str; 5] = ["direction", "account", "to", "other_carrier", "requested_at"];

    /// Whether the numbers may still move.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        !matches!(self.status, PortStatus::Completed | PortStatus::Cancelled)
    }

    /// The name of the schedule that makes the cut-over.
    #[must_use]
    pub fn schedule_name(&self) -> Name {
        format!("port-{}", self.name).into()
    }

    /// The schedule that completes the order, if it is confirmed.
    pub(crate) fn cut_over(&self) -> Option<Schedule> {
        let at = self.confirmed_at.filter(|_| self.status == PortStatus::Confirmed)?;
        let (key, row) = (Some(self.name.clone()), Some(r#"{"status":"completed"}"#.into()));
        let change = ScheduledChange { action: RowAction::Patch, table: "ports".into(), parent: None, key, row };
        Some(Schedule { name: self.schedule_name(), at, changes: vec![change], confirm: true, error: None })
    }
}

fn check(row: &PortOrder, fields: &FieldReader<'_, '_>) {
    if fields.is_empty_list("numbers") {
        fields.wrong("numbers", "the order has no numbers", "list at least one");
    }
    if !crate::keyword::is_name(&row.schedule_name()) {
        fields.wrong("name", "the name is too long", "use at most 59 characters");
    }
    if row.direction == PortDirection::Out && row.to.is_some() {
        fields.wrong("to", "a port-out cannot have `to`", "remove it");
    }
    for (key, status) in [("confirmed_at", PortStatus::Confirmed), ("reason", PortStatus::Rejected)] {
        if row.status == status && !fields.has(key) {
            fields.wrong(key, &format!("a {status} order needs `{key}`"), "add it");
        }
    }
}
