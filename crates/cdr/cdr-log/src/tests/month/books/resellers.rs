//! The reseller's side of a quarter: it pays for each call of its customer, and only that is our revenue.

use super::{CUSTOMERS, Quarter, RESELLER};
use cdr::{Cdr, Dimension};
use cdr_reports::{Kind, Request, TimeRangeInput};
use primitives::clock::Wall;
use schema::Tables;
use std::collections::BTreeMap;

const RESOLD_CUSTOMER: &str = CUSTOMERS[0].0;

/// The reseller has one charge for each of its customer's, and neither sees the other's.
pub(super) fn check_both_levels_are_charged(tables: &Tables, row: &Cdr) {
    let list_calls = |account: &str| {
        let charges = row.charges().filter(|charge| charge.pays() && charge.account == account);
        let calls = charges.filter(|charge| charge.role.name() != "burst");
        let mut calls: Vec<_> = calls.map(|charge| charge.role.is_inbound()).collect();
        calls.sort_unstable();
        calls
    };
    let expected = if tables.has_resellers() { list_calls(RESOLD_CUSTOMER) } else { Vec::new() };
    assert_eq!(list_calls(RESELLER), expected, "{row:?}");

    if expected == [false] {
        let seen_by_reseller = crate::export::customer_row(RESELLER, row.to_map()).unwrap();
        assert_ne!(seen_by_reseller["direction"], "inbound", "{row:?}");
        assert!(seen_by_reseller.get("customer").is_none_or(|name| name == RESOLD_CUSTOMER), "{row:?}");
    }
    let seen_by_customer = format!("{:?}", crate::export::customer_row(RESOLD_CUSTOMER, row.to_map()));
    assert!(!seen_by_customer.contains(RESELLER) && !seen_by_customer.contains("reseller"), "{seen_by_customer}");
}

impl Quarter {
    /// The revenue of each account in a profit report, and the total cost in each currency.
    fn report_profit(&self, resellers: BTreeMap<String, String>) -> (BTreeMap<String, i64>, BTreeMap<String, i64>) {
        let request = Request {
            kind: Kind::Profit,
            times: TimeRangeInput { since: Some("2026-02".to_owned()), until: Some("2026-08".to_owned()) },
            by: vec![Dimension::Payer],
            timezone: "UTC".to_owned(),
            resellers,
            ..Request::default()
        };
        let mut revenue = BTreeMap::new();
        let mut cost = BTreeMap::new();
        for row in request.run(&self.store, Wall(self.now)).unwrap().rows {
            *revenue.entry(row.key.payer).or_default() += row.figures.sums.revenue.0;
            *cost.entry(row.key.currency).or_default() += row.figures.sums.cost.0;
        }
        (revenue, cost)
    }

    pub(super) fn check_profit_from_reseller(&self) {
        if !self.switch.view.tables().has_resellers() {
            return;
        }
        let (revenue, cost) = self.report_profit([(RESOLD_CUSTOMER.to_owned(), RESELLER.to_owned())].into());
        let (_, cost_of_all_calls) = self.report_profit(BTreeMap::new());
        assert_eq!(revenue.get(RESOLD_CUSTOMER), None);
        assert_eq!(revenue[RESELLER], self.billing(RESELLER).book.charged().0);
        assert_eq!(cost, cost_of_all_calls);
    }
}
