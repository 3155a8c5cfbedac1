//! Sums an account's calls into the lines of an invoice.

use crate::calls::{Calls, Usage, label};
use crate::invoice::InvoiceUnit;
use crate::period::Period;
use crate::sheet::Line;
use crate::tax::{Class, Split};
use cdr::Cdr;
use ledger::credit::Money;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::Currency;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{AddAssign, Range};

/// The most destinations and rates with a line of their own. The cheaper ones share a line per rate, and beyond as many
/// rates one line.
const MAX_DESTINATIONS: usize = 200;
/// The most destinations and rates that are summed separately, which bounds the memory per account.
const MAX_GROUPS: usize = 5_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Group {
    /// Empty for several destinations.
    label: Box<str>,
    class: Class,
    /// The price per minute in the account's currency; `None` for several.
    rate: Option<Decimal>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    usage: Usage,
    /// The charges that continue a call that is already counted.
    continued: u64,
}

impl AddAssign for Sum {
    fn add_assign(&mut self, more: Self) {
        self.usage += more.usage;
        self.continued += more.continued;
    }
}

/// The calls that an invoice covers, and how it divides them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Scope {
    pub(crate) currency: Currency,
    pub(crate) period: Period,
    pub(crate) span: Range<Wall>,
    pub(crate) split: Split,
}

/// The sums of one account's calls, as far as they have been read.
#[derive(Clone, Debug)]
pub struct CallSums {
    pub(crate) scope: Scope,
    /// The part of the scope's span that has been read.
    pub(crate) read: Range<Wall>,
    groups: BTreeMap<Group, Sum>,
    /// The charges of the calls that each bundle covers.
    pub(crate) bundled: BTreeMap<(String, Class), Money>,
    /// The number of answered outbound calls without a price.
    pub(crate) unpriced: u64,
}

impl CallSums {
    pub(crate) fn new(scope: Scope) -> Self {
        let read = scope.span.start..scope.span.start;
        Self { scope, read, groups: BTreeMap::new(), bundled: BTreeMap::new(), unpriced: 0 }
    }

    pub(crate) fn add(&mut self, calls: &Calls<'_>, row: &Cdr) {
        self.unpriced += u64::from(row.customer() == calls.account && row.is_unpriced());
        for (charge, usage) in calls.charges(row) {
            let class = self.scope.split.class(self.scope.period, row.ended(), &charge);
            let mut group = Group { label: label(&charge).into(), class, rate: Some(calls.rate(row, &charge)) };
            if self.groups.len() >= MAX_GROUPS && !self.groups.contains_key(&group) {
                group = Group { label: Box::default(), class, rate: None };
            }
            *self.groups.entry(group).or_default() +=
                Sum { usage, continued: (charge.is_continued() && !row.is_correction()).into() };
            if let Some(bundle) = charge.bundle() {
                *self.bundled.entry((bundle.to_owned(), class)).or_default() += usage.amount;
            }
        }
    }

    /// Reads the rest of the span.
    pub(crate) fn complete(mut self, calls: &Calls<'_>) -> Result<Self, cdr::Error> {
        let span = self.scope.span.clone();
        for rest in [span.start..self.read.start, self.read.end..span.end].iter().filter(|rest| !rest.is_empty()) {
            calls.scan_answered(rest, |row| {
                self.add(calls, row);
                Ok::<_, cdr::Error>(())
            })?;
        }
        Ok(Self { read: span, ..self })
    }

    pub(crate) fn by_class(&self) -> BTreeMap<Class, Usage> {
        let mut classes = BTreeMap::<Class, Usage>::new();
        for (group, sum) in &self.groups {
            *classes.entry(group.class).or_default() += sum.usage;
        }
        classes
    }

    pub(crate) fn total(&self) -> Usage {
        sum_of(self.groups.values().map(|sum| sum.usage))
    }

    /// A line per destination, rate and class, the dearest first.
    pub(crate) fn lines(&self) -> Vec<Line> {
        let (named, rest) = dearest(self.groups.clone(), |group| Group { label: Box::default(), ..group });
        let (rated, rest) = dearest(rest, |group| Group { rate: None, ..group });
        let line = |(group, sum): (Group, Sum)| {
            let label = if group.label.is_empty() { "Calls to other destinations" } else { &*group.label };
            let usage = Usage { calls: sum.usage.calls - sum.continued, ..sum.usage };
            call_line("calls", label, group.class, usage, group.rate)
        };
        named.into_iter().chain(rated).chain(rest).map(line).collect()
    }
}

/// The dearest groups, and the others after `merge` has made their keys coarser.
fn dearest(groups: BTreeMap<Group, Sum>, merge: fn(Group) -> Group) -> (Vec<(Group, Sum)>, BTreeMap<Group, Sum>) {
    let (mut groups, mut rest) = (Vec::from_iter(groups), BTreeMap::<Group, Sum>::new());
    groups.sort_by_key(|(_, sum)| Reverse(sum.usage.amount));
    for (group, sum) in groups.split_off(groups.len().min(MAX_DESTINATIONS)) {
        *rest.entry(merge(group)).or_default() += sum;
    }
    (groups, rest)
}

pub(crate) fn sum_of(parts: impl Iterator<Item = Usage>) -> Usage {
    let mut sum = Usage::default();
    parts.for_each(|part| sum += part);
    sum
}

pub(crate) fn call_line(kind: &str, label: &str, class: Class, usage: Usage, rate: Option<Decimal>) -> Line {
    let mut line = Line::new(kind, class.describe(label), class, usage.amount);
    (line.text.calls, line.text.billed_seconds) = (Some(usage.calls), Some(usage.seconds));
    if usage.seconds == 0 || rate == Some(Decimal::ZERO) && usage.amount != Money::ZERO {
        line.counting(usage.calls.into(), InvoiceUnit::Call, None)
    } else {
        line.counting(Decimal::from(usage.seconds) / Decimal::from(60), InvoiceUnit::Minute, rate)
    }
}
