//! The vendors' side of a quarter: closed periods, re-rating and netting agree with the CDRs and the ledger.

use super::{DAY, MONTHS, Quarter, money};
use invoicing::{Period, RerateOptions};
use ledger::Change;
use ledger::credit::{BalanceOperation, Calendar};
use schema::BillingPeriod;

/// Each vendor's book and its opening balance. The second is also a customer.
const VENDORS: [(&str, &str); 2] = [("vendor:telco", "-35.60"), ("vendor:bolt", "0")];

impl Quarter {
    pub(super) fn open_books(&self) {
        let node = &self.switch.sites[0].node;
        let entries =
            node.books.lock().unopened(&node.tables).map(|account| BalanceOperation::Open { account }).collect();
        node.apply(&Change::Enter(entries));
    }

    pub(super) fn close_vendors(&mut self, cycle: BillingPeriod) {
        for (book, _) in VENDORS {
            let change = self.billing(book).close_vendor_period(self.last_period(book, cycle), "").unwrap();
            change.into_iter().for_each(|change| self.issue(change));
        }
    }

    /// What the CDRs that ended in a period owe a vendor.
    fn owed(&self, book: &str, period: Period) -> i64 {
        let account = self.billing(book).account;
        let mut calendar = Calendar::of(account.timezone.as_deref());
        let mut sum = 0;
        let add = |row: &cdr::Cdr| {
            if (period.first..=period.last).contains(&calendar.day(row.ended())) {
                sum += row
                    .charges()
                    .filter(|it| !it.pays() && *it.account == *account.name)
                    .map(|it| it.posted().0.0)
                    .sum::<i64>();
            }
            Ok::<_, cdr::Error>(())
        };
        cdr::scan(&self.store, cdr::Filter::default(), add).unwrap();
        sum
    }

    /// Re-rates a vendor's calls by their own decks, and then twice by another. Returns their new cost.
    fn rerate_vendor(&mut self, book: &str, period: Period) -> i64 {
        let mut options = RerateOptions { period, deck: None, reason: "Backdated".into(), token: String::new() };
        let (same, change) = self.billing(book).rerate(&options).unwrap();
        assert_eq!((same.changed, same.unrated, money(&same.charged), change), (0, 0, self.owed(book, period), None));
        options.deck = Some("dollars".into());
        let (other, change) = self.billing(book).rerate(&options).unwrap();
        change.into_iter().for_each(|change| self.issue(change));
        assert_eq!(self.billing(book).rerate(&options).unwrap().1, None);
        let statement = self.billing(book).vendor_statement(period, Some("1000")).unwrap();
        assert_eq!(money(&statement.difference.unwrap()), money("1000") - money(&other.rerated));
        money(&other.rerated)
    }

    /// Returns the features that it has come across.
    pub(super) fn check_vendors(&mut self, cycle: BillingPeriod) -> Vec<&'static str> {
        let mut seen = Vec::new();
        let all = format!("{}..{}", MONTHS[0].0, MONTHS[3].0).parse().unwrap();
        let netting = self.billing("vendor:bolt").netting(all, self.billing("bolt").statement(all).unwrap()).unwrap();
        let [receivable, payable] = ["bolt", "vendor:bolt"].map(|book| -self.billing(book).book.balance().0);
        assert_eq!(
            [&netting.sales, &netting.purchases, &netting.closing].map(|it| money(it)),
            [receivable, -self.owed("vendor:bolt", all), receivable - payable]
        );
        assert_eq!(money(&netting.offset), receivable.min(payable).max(0) / 10_000 * 10_000);
        seen.extend((money(&netting.offset) > 0).then_some("offset"));

        let costs = VENDORS.map(|(book, _)| self.rerate_vendor(book, all));
        assert_ne!(costs[1], payable, "the other deck has other rates");
        self.now += 32 * DAY;
        self.close_vendors(cycle);
        for ((book, opening), cost) in VENDORS.into_iter().zip(costs) {
            let billing = self.billing(book);
            let mut balance = money(opening);
            let mut next_day = None;
            for (period, closed) in billing.history.vendor_periods() {
                assert_eq!(
                    (money(&closed.balance.opening_balance), period.first.0),
                    (balance, next_day.unwrap_or(period.first.0))
                );
                assert_eq!(Period::of(cycle, period.last).last, period.last);
                balance += money(&closed.balance.adjustments)
                    - closed.destinations.iter().map(|it| money(&it.amount)).sum::<i64>();
                assert_eq!(money(&closed.balance.closing_balance), balance, "{closed:?}");
                next_day = Some(period.last.0 + 1);
                seen.extend((money(&closed.late) != 0).then_some("late_cost"));
            }
            assert_eq!([balance, billing.book.balance().0], [money(opening) - cost; 2]);
        }
        seen
    }
}
