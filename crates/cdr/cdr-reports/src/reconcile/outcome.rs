//! The result of a reconciliation. Their total minus our total always equals the dispute plus the rounding.

use crate::reconcile::cause::DiscrepancyCause;
use crate::reconcile::our_calls::OurCall;
use cdr::{Amount, Error};
use importer::{PartnerCall, PartnerCallList};
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::ops::Range;

/// The most differences that are listed. The subtotals count all.
pub const MAX_LISTED_DISCREPANCIES: usize = 100_000;

/// How a call differs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DiscrepancyKind {
    /// Only the partner has the call as answered in the period.
    OnlyTheirs,
    /// Only we have the call.
    OnlyOurs,
    /// The durations differ.
    Duration,
    /// The durations agree, but the amounts differ.
    Price,
}

impl DiscrepancyKind {
    /// The name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::OnlyTheirs => "only_theirs",
            Self::OnlyOurs => "only_ours",
            Self::Duration => "duration",
            Self::Price => "price",
        }
    }
}

/// One call on which the two sides disagree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CallDiscrepancy {
    /// How it differs.
    pub finding: DiscrepancyKind,
    /// The likely cause, if one is known.
    pub cause: Option<DiscrepancyCause>,
    /// The partner's CDR.
    pub theirs: Option<PartnerCall>,
    /// Our CDR.
    pub ours: Option<OurCall>,
    /// Their amount minus ours.
    pub amount: Amount,
}

/// A number of calls and the sum of their amounts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Subtotal {
    /// The number of calls.
    pub calls: u64,
    /// The sum.
    pub amount: Amount,
}

impl Subtotal {
    fn add(&mut self, amount: Amount) {
        self.calls += 1;
        self.amount += amount;
    }
}

/// The comparison of a partner's file with our CDRs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconciliation {
    /// The time that the comparison covers.
    pub period: Range<Wall>,
    /// How far the file's times are ahead of ours, in milliseconds. They were corrected by this.
    pub offset_ms: i64,
    /// The currency of all amounts, if any side names one.
    pub currency: Option<String>,
    /// The partner's calls. If the file has no amounts, those of paired calls are estimated at our rates.
    pub theirs: Subtotal,
    /// Our answered calls.
    pub ours: Subtotal,
    /// The calls that agree, and the sum of their rounding differences.
    pub matched: Subtotal,
    /// The calls that differ, with their amounts minus ours.
    pub subtotals: BTreeMap<(DiscrepancyKind, Option<DiscrepancyCause>), Subtotal>,
    /// The first [`MAX_LISTED_DISCREPANCIES`] differences: those in the file in its order, then the calls that it
    /// lacks.
    pub differences: Vec<CallDiscrepancy>,
}

impl Reconciliation {
    pub(crate) fn new(list: &PartnerCallList, period: Range<Wall>, offset_ms: i64) -> Self {
        Self {
            period,
            offset_ms,
            currency: list.currency.clone(),
            theirs: Subtotal::default(),
            ours: Subtotal::default(),
            matched: Subtotal::default(),
            subtotals: BTreeMap::new(),
            differences: Vec::new(),
        }
    }

    /// The net amount in dispute: positive if the partner's amounts are higher.
    #[must_use]
    pub fn disputed(&self) -> Amount {
        self.subtotals.values().fold(Amount(0), |sum, subtotal| sum + subtotal.amount)
    }

    /// Adds a call that only the partner counts. `our` is our CDR of it that does not count.
    pub(crate) fn add_theirs(&mut self, their: &PartnerCall, our: Option<&OurCall>, cause: Option<DiscrepancyCause>) {
        let amount = their.amount.map(Amount).or(our.map(|our| our.amount)).unwrap_or_default();
        self.theirs.add(amount);
        let (theirs, ours) = (Some(their.clone()), our.cloned());
        self.add(CallDiscrepancy { finding: DiscrepancyKind::OnlyTheirs, cause, theirs, ours, amount });
    }

    pub(crate) fn add_ours(&mut self, our: OurCall, cause: Option<DiscrepancyCause>) -> Result<(), Error> {
        self.count_ours(&our)?;
        let amount = Amount(0) - our.amount;
        self.add(CallDiscrepancy { finding: DiscrepancyKind::OnlyOurs, cause, theirs: None, ours: Some(our), amount });
        Ok(())
    }

    /// Adds a call that both sides count, with the partner's amount and how the two differ.
    pub(crate) fn add_pair(
        &mut self,
        their: &PartnerCall,
        our: &OurCall,
        their_amount: Amount,
        verdict: Option<(DiscrepancyKind, Option<DiscrepancyCause>)>,
    ) -> Result<(), Error> {
        self.count_ours(our)?;
        self.theirs.add(their_amount);
        let amount = their_amount - our.amount;
        match verdict {
            None => self.matched.add(amount),
            Some((finding, cause)) => {
                self.add(CallDiscrepancy {
                    finding,
                    cause,
                    theirs: Some(their.clone()),
                    ours: Some(our.clone()),
                    amount,
                });
            }
        }
        Ok(())
    }

    fn count_ours(&mut self, our: &OurCall) -> Result<(), Error> {
        if !our.currency.is_empty() {
            let currency = self.currency.get_or_insert_with(|| our.currency.to_string());
            if **currency != *our.currency {
                let OurCall { id, currency: ours, .. } = our;
                return Err(Error::Invalid(format!(
                    "our CDR {id} is in {ours}, but the file or our other CDRs are in {currency}; compare one currency \
                     at a time"
                )));
            }
        }
        self.ours.add(our.amount);
        Ok(())
    }

    fn add(&mut self, difference: CallDiscrepancy) {
        self.subtotals.entry((difference.finding, difference.cause)).or_default().add(difference.amount);
        if self.differences.len() < MAX_LISTED_DISCREPANCIES {
            self.differences.push(difference);
        }
    }
}
