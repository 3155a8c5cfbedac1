//! Our CDRs as one partner should have them.

use super::MAX_CALL_MS;
use cdr::{Amount, Cdr, Charge, Column, Error, Filter, OutcomeFilter, Store};
use primitives::clock::Wall;
use rating::ChargeRole;
use std::collections::BTreeMap;
use std::ops::Range;

/// The partner whose file is compared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReconciliationPartner {
    /// A customer's account.
    Payer(String),
    /// A vendor's account, with all its trunks.
    Vendor(String),
    /// One trunk of a vendor.
    Carrier(String),
}

/// One of our calls or attempts, with the partner's charge.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OurCall {
    /// The `id` of its first CDR.
    pub id: Box<str>,
    /// When the partner sent or received the INVITE.
    pub started: Wall,
    /// When it began to ring.
    pub ringing: Option<Wall>,
    /// When it was answered.
    pub answered: Option<Wall>,
    /// When it ended.
    pub ended: Wall,
    /// The digits of the calling number on the partner's leg.
    pub caller: Box<str>,
    /// The digits of the called number: on the partner's leg, and in E.164.
    pub numbers: [Box<str>; 2],
    /// The talk time, in milliseconds.
    pub duration_ms: u64,
    /// The duration after rounding to the billing increments.
    pub billed_seconds: u64,
    /// The charge, including the connection fee.
    pub amount: Amount,
    /// The ISO 4217 code; empty if the call has no charge.
    pub currency: Box<str>,
    /// Whether the called number is masked or erased, so that the call cannot be paired.
    pub(crate) is_masked: bool,
    /// Distinguishes the calls of one row, which has one for each of the partner's charges.
    pub(crate) part: usize,
    pub(crate) connect_fee: Amount,
    /// The initial and the next billing increment, in seconds.
    pub(crate) increments: (u64, u64),
}

impl ReconciliationPartner {
    /// Visits the partner's calls that ended in a range. A charge that continues through several rows is one call.
    pub(crate) fn scan(
        &self,
        store: &dyn Store,
        ended: Range<Wall>,
        only_answered: bool,
        mut visit: impl FnMut(OurCall) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let outcome = only_answered.then_some(OutcomeFilter::Answered);
        // A call that ends in the range may have earlier rows, and one that seems to may have later ones.
        let (since, until) =
            (Wall(ended.start.0.saturating_sub(MAX_CALL_MS)), Wall(ended.end.0.saturating_add(MAX_CALL_MS)));
        let all = Filter { since: Some(since), until: Some(until), outcome, ..Filter::default() };
        let filter = match self.clone() {
            Self::Payer(name) => Filter { payer: Some(name), ..all },
            Self::Vendor(name) => Filter { vendor: Some(name), ..all },
            Self::Carrier(name) => Filter { egress_trunk: Some(name), ..all },
        };
        let mut finish = |call: OurCall| if ended.contains(&call.ended) { visit(call) } else { Ok(()) };
        // A correction may end before or after its row, so they are collected first.
        let mut corrections = BTreeMap::<String, Vec<Cdr>>::new();
        cdr::scan(store, Filter { outcome: Some(OutcomeFilter::Answered), ..filter.clone() }, |row| {
            if row.is_correction() {
                corrections.entry(row.get(Column::Corrects).to_owned()).or_default().push(row.clone());
            }
            Ok::<_, Error>(())
        })?;
        corrections.values_mut().for_each(|rows| rows.sort_by_key(|row| row.integer(Column::Attempt)));
        // The calls that may continue, by call ID and by whether the charge is for inbound minutes.
        let mut open = BTreeMap::<(String, bool), Vec<OurCall>>::new();
        cdr::scan(store, filter, |row| {
            if row.is_correction() {
                return Ok(());
            }
            let charges = self.charges(row);
            if charges.is_empty() && self.has_uncharged(row) {
                finish(self.call(row, None))?;
            }
            for (part, charge) in charges.iter().enumerate() {
                let key = (row.get(Column::CallId).to_owned(), charge.role.is_inbound());
                let mut call = OurCall { part, ..self.call(row, Some(charge)) };
                for correction in corrections.get(row.id()).into_iter().flatten() {
                    call = call.continued_by(&self.call(correction, self.charges(correction).get(part)));
                    call.duration_ms = correction.integer(Column::CorrectedDurationMs).unwrap_or(call.duration_ms);
                }
                let mut earlier = open.remove(&key).unwrap_or_default();
                if let Some(at) = call.predecessor(charge, &earlier) {
                    call = earlier.remove(at).continued_by(&call);
                }
                if row.is_final() || charge.role == ChargeRole::Vendor {
                    finish(call)?
                } else {
                    earlier.push(call)
                }
                open.extend((!earlier.is_empty()).then_some((key, earlier)));
            }
            Ok::<_, Error>(())
        })?;
        open.into_values().flatten().try_for_each(finish)
    }

    fn charges(&self, row: &Cdr) -> Vec<Charge> {
        match self {
            // A burst charge is not a call of its own, which the other side's CDRs could list.
            Self::Payer(name) => {
                row.charges().filter(|it| it.pays() && it.role != ChargeRole::Burst && it.account == *name).collect()
            }
            Self::Vendor(name) => row.charges().filter(|it| !it.pays() && it.account == *name).collect(),
            Self::Carrier(_) => row.buy_charge().into_iter().collect(),
        }
    }

    /// Whether the partner has a CDR for a row without a charge. A customer sees only a call's last attempt, and a
    /// vendor does not bill the calls that it receives from us as a customer.
    fn has_uncharged(&self, row: &Cdr) -> bool {
        match self {
            Self::Payer(_) => row.is_final() && row.get(Column::Direction) != "internal",
            Self::Vendor(_) => !matches!(row.get(Column::Direction), "internal" | "inbound"),
            Self::Carrier(_) => true,
        }
    }

    /// One charge of a row, or a row without any, as the partner sees it.
    fn call(&self, row: &Cdr, charge: Option<&Charge>) -> OurCall {
        let is_ingress = charge.map_or(matches!(self, Self::Payer(_)), |charge| charge.role != ChargeRole::Vendor);
        let [caller, called] =
            if is_ingress { [Column::CallerIn, Column::CalledIn] } else { [Column::CallerOut, Column::CalledOut] };
        let numbers = match charge.filter(|charge| !charge.is_main) {
            Some(other) => [other.number.as_str(); 2],
            None => [row.get(called), row.get(Column::CalledE164)],
        };
        let digits = |number: &str| -> Box<str> { number.chars().filter(char::is_ascii_digit).collect() };
        let (ringing, answered, ended) = (row.time(Column::Ringing), row.time(Column::Answered), row.ended());
        // After a failover, the customer's call began before this attempt.
        let dialled = ringing.or(answered).zip(row.integer(Column::PddMs)).filter(|_| is_ingress);
        let started = dialled.map(|(time, delay)| Wall(time.0.saturating_sub(delay)));
        let duration_ms = row.integer(Column::DurationMs).unwrap_or(0);
        let (initial, next) = charge.and_then(|charge| charge.increments).unwrap_or((1, 1));
        OurCall {
            id: row.id().into(),
            part: 0,
            started: started.or_else(|| row.time(Column::Started)).unwrap_or(ended),
            ringing,
            answered,
            ended,
            caller: digits(row.get(caller)),
            numbers: numbers.map(digits),
            duration_ms,
            billed_seconds: charge.map_or(duration_ms.div_ceil(1_000), |charge| charge.billed_seconds),
            amount: charge.map_or(Amount(0), |charge| charge.amount),
            currency: charge.map_or("", |charge| &charge.currency).into(),
            is_masked: numbers[0].ends_with("xxxx") || numbers[0] == "erased",
            connect_fee: charge.map_or(Amount(0), |charge| Amount::of(charge.connect_fee)),
            increments: (initial.into(), next.into()),
        }
    }
}

impl OurCall {
    /// Which of the `earlier` parts of the same call this one continues. Without terms, the number has to decide.
    fn predecessor(&self, charge: &Charge, earlier: &[Self]) -> Option<usize> {
        let has_number =
            |it: &Self| it.numbers.iter().any(|number| !number.is_empty() && self.numbers.contains(number));
        let Some(terms) = &charge.terms else {
            return earlier.iter().position(|it| it.id != self.id && has_number(it));
        };
        let earlier_ms = u64::from(terms.earlier_ms?);
        let others = earlier.iter().enumerate().filter(|(_, it)| it.id != self.id);
        others.min_by_key(|(_, it)| (it.duration_ms.abs_diff(earlier_ms), !has_number(it))).map(|(at, _)| at)
    }

    fn continued_by(self, rest: &Self) -> Self {
        Self {
            ended: rest.ended,
            duration_ms: self.duration_ms + rest.duration_ms,
            billed_seconds: self.billed_seconds + rest.billed_seconds,
            amount: self.amount + rest.amount,
            ..self
        }
    }

    /// The earliest and the latest time that the partner's file may give for this call. What a file calls the start may
    /// be the INVITE or the answer.
    pub(crate) fn span(&self, has_end_times: bool) -> (Wall, Wall) {
        if has_end_times { (self.ended, self.ended) } else { (self.started, self.answered.unwrap_or(self.ended)) }
    }

    /// The charge at our rate for this many billed seconds.
    pub(crate) fn price_of_billed(&self, seconds: u64) -> Amount {
        let usage = i128::from((self.amount - self.connect_fee).0) * i128::from(seconds);
        let usage = usage.checked_div(self.billed_seconds.into()).and_then(|amount| i64::try_from(amount).ok());
        usage.map_or(self.amount, |usage| self.connect_fee + Amount(usage))
    }

    /// The charge at our rate and increments for a call of this duration.
    pub(crate) fn price_of(&self, duration_ms: u64) -> Amount {
        self.price_of_billed(billed(duration_ms, self.increments))
    }
}

/// A duration rounded up to billing increments, in seconds.
pub(crate) fn billed(duration_ms: u64, (initial, next): (u64, u64)) -> u64 {
    initial + duration_ms.div_ceil(1_000).saturating_sub(initial).next_multiple_of(next.max(1))
}
