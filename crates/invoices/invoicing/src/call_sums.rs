//! Sums an account's calls into the lines of an invoice.

use crate::calls::{ChargeReader, Usage, country, label};
use crate::draft::DraftLine;
use crate::invoice::InvoiceUnit;
use crate::period::Period;
use crate::tax::{TaxClass, TaxSplit};
use cdr::Cdr;
use ledger::credit::Money;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::{Country, Currency};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{AddAssign, Range};

/// The most lines for calls, with which an invoice still fits into one Raft entry.
const MAX_CALL_LINES: usize = 5_000;

/// What has a line of its own. Calls get the finest detail that stays within [`MAX_CALL_LINES`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CallLineGranularity {
    Rate,
    Destination,
    Country,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CallGroupKey {
    pub(crate) label: Box<str>,
    class: TaxClass,
    /// The price per minute in the account's currency; `None` for several.
    pub(crate) rate: Option<Decimal>,
    country: Option<Country>,
    is_inbound: bool,
}

impl CallGroupKey {
    fn reduced_to(self, detail: CallLineGranularity) -> Self {
        let label = match (detail, self.country) {
            (CallLineGranularity::Rate, _) => return self,
            (CallLineGranularity::Destination, _) => self.label,
            (CallLineGranularity::Country, _) if self.is_inbound => "Inbound calls".into(),
            (CallLineGranularity::Country, Some(country)) => format!("Calls to {}", country.name()).into(),
            (CallLineGranularity::Country, None) => "Calls to global networks and short codes".into(),
        };
        Self { label, rate: None, ..self }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct CallGroupSum {
    usage: Usage,
    /// The charges that continue a call that is already counted.
    continued: u64,
}

impl AddAssign for CallGroupSum {
    fn add_assign(&mut self, more: Self) {
        self.usage += more.usage;
        self.continued += more.continued;
    }
}

/// The calls that an invoice covers, and how it divides them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CallScope {
    pub(crate) currency: Currency,
    pub(crate) period: Period,
    pub(crate) span: Range<Wall>,
    pub(crate) split: TaxSplit,
}

/// The sums of one account's calls, as far as they have been read.
#[derive(Clone, Debug)]
pub struct CallSums {
    pub(crate) scope: CallScope,
    /// The part of the scope's span that has been read.
    pub(crate) read: Range<Wall>,
    groups: BTreeMap<CallGroupKey, CallGroupSum>,
    detail: CallLineGranularity,
    /// The charges of the calls that each bundle covers.
    pub(crate) bundled: BTreeMap<(String, TaxClass), Money>,
    /// The number of answered outbound calls without a price.
    pub(crate) unpriced: u64,
}

impl CallSums {
    pub(crate) fn new(scope: CallScope) -> Self {
        let read = scope.span.start..scope.span.start;
        Self {
            scope,
            read,
            groups: BTreeMap::new(),
            detail: CallLineGranularity::Rate,
            bundled: BTreeMap::new(),
            unpriced: 0,
        }
    }

    pub(crate) fn add(&mut self, calls: &ChargeReader<'_>, row: &Cdr) {
        self.unpriced += u64::from(calls.lacks_price(row));
        for (charge, usage) in calls.charges(row) {
            let class = self.scope.split.class(self.scope.period, row.ended(), &charge);
            let (label, rate) = (label(&charge).into(), Some(calls.rate(row, &charge)));
            let group =
                CallGroupKey { label, class, rate, country: country(&charge), is_inbound: charge.role.is_inbound() };
            *self.groups.entry(group.reduced_to(self.detail)).or_default() +=
                CallGroupSum { usage, continued: (charge.is_continued() && !row.is_correction()).into() };
            while self.groups.len() > MAX_CALL_LINES && self.detail != CallLineGranularity::Country {
                self.detail = if self.detail == CallLineGranularity::Rate {
                    CallLineGranularity::Destination
                } else {
                    CallLineGranularity::Country
                };
                self.groups = self.merged(|group| group.reduced_to(self.detail));
            }
            if let Some(bundle) = charge.bundle() {
                *self.bundled.entry((bundle.to_owned(), class)).or_default() += usage.amount;
            }
        }
    }

    /// Reads the rest of the span.
    pub(crate) fn complete(mut self, calls: &ChargeReader<'_>) -> Result<Self, cdr::Error> {
        let span = self.scope.span.clone();
        for rest in [span.start..self.read.start, self.read.end..span.end].iter().filter(|rest| !rest.is_empty()) {
            calls.scan_answered(rest, |row| {
                self.add(calls, row);
                Ok::<_, cdr::Error>(())
            })?;
        }
        Ok(Self { read: span, ..self })
    }

    pub(crate) fn by_class(&self) -> BTreeMap<TaxClass, Usage> {
        let mut classes = BTreeMap::<TaxClass, Usage>::new();
        for (group, sum) in &self.groups {
            *classes.entry(group.class).or_default() += sum.usage;
        }
        classes
    }

    pub(crate) fn total(&self) -> Usage {
        sum_of(self.groups.values().map(|sum| sum.usage))
    }

    fn merged(&self, coarser: impl Fn(CallGroupKey) -> CallGroupKey) -> BTreeMap<CallGroupKey, CallGroupSum> {
        let mut merged = BTreeMap::<CallGroupKey, CallGroupSum>::new();
        for (group, sum) in &self.groups {
            *merged.entry(coarser(group.clone())).or_default() += *sum;
        }
        merged
    }

    /// The calls by destination, rate and class, the dearest first.
    pub(crate) fn destinations(&self) -> Vec<(CallGroupKey, Usage)> {
        let groups = self.merged(|group| CallGroupKey { country: None, ..group }).into_iter();
        let mut all = Vec::from_iter(
            groups.map(|(group, sum)| (group, Usage { calls: sum.usage.calls - sum.continued, ..sum.usage })),
        );
        all.sort_by_key(|(_, usage)| Reverse(usage.amount));
        all
    }

    /// A line for each of [`Self::destinations`].
    pub(crate) fn lines(&self) -> Vec<DraftLine> {
        let line =
            |(group, usage): (CallGroupKey, Usage)| call_line("calls", &group.label, group.class, usage, group.rate);
        self.destinations().into_iter().map(line).collect()
    }
}

pub(crate) fn sum_of(parts: impl Iterator<Item = Usage>) -> Usage {
    let mut sum = Usage::default();
    parts.for_each(|part| sum += part);
    sum
}

pub(crate) fn call_line(kind: &str, label: &str, class: TaxClass, usage: Usage, rate: Option<Decimal>) -> DraftLine {
    let mut line = DraftLine::new(kind, class.describe(label), class, usage.amount);
    (line.text.calls, line.text.billed_seconds) = (Some(usage.calls), Some(usage.seconds));
    if usage.seconds == 0 || rate == Some(Decimal::ZERO) && usage.amount != Money::ZERO {
        line.counting(usage.calls.into(), InvoiceUnit::Call, None)
    } else {
        line.counting(Decimal::from(usage.seconds) / Decimal::from(60), InvoiceUnit::Minute, rate)
    }
}
