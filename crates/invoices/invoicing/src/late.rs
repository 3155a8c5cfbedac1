//! Finds the calls that were stored after their period was closed.

use crate::call_sums::{CallScope, CallSums, call_line, sum_of};
use crate::calls::Usage;
use crate::draft::DraftLine;
use crate::error::Error;
use crate::history::BilledAmounts;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::tax::TaxClass;
use ledger::credit::{Day, Money};

/// For how many days after its end a closed period is checked for late CDRs. Closing reports later ones as not
/// itemised.
const LATE_CDR_DAYS: i32 = 366;

/// The calls of closed periods that no invoice has.
#[derive(Default)]
pub(crate) struct LateCalls {
    pub(crate) periods: Vec<(Period, Usage)>,
    pub(crate) classes: Vec<(TaxClass, Usage)>,
    pub(crate) lines: Vec<DraftLine>,
}

impl AccountSnapshot<'_> {
    /// The late calls for an invoice that begins on `first`.
    pub(crate) fn late_calls(&self, first: Day) -> Result<LateCalls, Error> {
        let mut late = LateCalls::default();
        for (_, closed) in self.history.invoices().filter(|(_, billed)| billed.period.last.0 + LATE_CDR_DAYS >= first.0)
        {
            let invoiced = self.history.invoices().flat_map(|(_, billed)| &billed.late);
            let invoiced = sum_of(invoiced.filter(|(period, _)| *period == closed.period).map(|(_, usage)| *usage));
            let stored = self.calls().total(&closed.span)?;
            let more = stored - closed.calls - invoiced;
            // CDRs that have expired since are no reason for a refund, but a late row can return a short-call fee.
            if more.calls == 0 || more.amount < Money::ZERO && stored.seconds < closed.calls.seconds + invoiced.seconds
            {
                continue;
            }
            late.periods.push((closed.period, more));
            for (class, usage) in self.classify_late(closed, more)? {
                let label = format!("Calls of {}, recorded late", class.days);
                late.lines.push(call_line("late_calls", &label, class, usage, None));
                late.classes.push((class, usage));
            }
        }
        Ok(late)
    }

    /// Divides late calls by comparing their period's classes with those invoiced. They stay whole if the difference
    /// does not explain them, as after an invoice from before data format 10.
    fn classify_late(&self, closed: &BilledAmounts, more: Usage) -> Result<Vec<(TaxClass, Usage)>, Error> {
        let (period, span, split) = (closed.period, closed.span.clone(), closed.split.clone());
        let scope = CallScope { currency: self.account.currency, period, span, split };
        let mut classes = CallSums::new(scope).complete(&self.calls())?.by_class();
        for (class, invoiced) in self.history.invoices().flat_map(|(_, billed)| &billed.classes) {
            classes.entry(*class).and_modify(|usage| *usage = *usage - *invoiced);
        }
        classes.retain(|_, usage| usage.calls > 0);
        if sum_of(classes.values().copied()) == more {
            return Ok(classes.into_iter().collect());
        }
        Ok(vec![(TaxClass { days: period, supply: closed.split.unknown() }, more)])
    }
}
