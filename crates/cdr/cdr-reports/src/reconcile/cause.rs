//! Decides whether two CDRs of one call agree, and finds the likely cause if they do not.

use crate::reconcile::our_calls::{OurCall, billed};
use cdr::Amount;
use importer::{PartnerCall, PartnerCallList};
use rating::Tariff;

/// The billing increments in common use, as initial and next seconds.
const COMMON_BILLING_INCREMENTS: [(u64, u64); 13] = [
    (1, 1),
    (6, 6),
    (10, 10),
    (12, 6),
    (15, 15),
    (18, 6),
    (30, 1),
    (30, 6),
    (30, 30),
    (60, 1),
    (60, 6),
    (60, 30),
    (60, 60),
];
/// How far two switches' durations of one call may differ, in milliseconds.
const DURATION_TOLERANCE_MS: u64 = 1_000;

/// The likely cause of a difference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DiscrepancyCause {
    /// The partner uses other billing increments.
    Increments,
    /// The partner counts the time before the answer.
    RingingBilled,
    /// The partner uses another rate.
    Rate,
    /// Only we charge the connection fee.
    ConnectFee,
    /// The partner rounds each amount up or down.
    Rounding,
    /// The file has the call more than once.
    Duplicate,
    /// We have the attempt, but it was not answered.
    NotAnswered,
    /// The call crosses or lies beyond an edge of the period.
    PeriodEdge,
    /// The called number in our CDR is masked or erased.
    Masked,
}

impl DiscrepancyCause {
    /// The name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Increments => "increments",
            Self::RingingBilled => "ringing_billed",
            Self::Rate => "rate",
            Self::ConnectFee => "connect_fee",
            Self::Rounding => "rounding",
            Self::Duplicate => "duplicate",
            Self::NotAnswered => "not_answered",
            Self::PeriodEdge => "period_edge",
            Self::Masked => "masked",
        }
    }
}

/// How exactly a file states durations and amounts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartnerFilePrecision {
    /// The rounding error of a duration in minutes, in milliseconds.
    duration_ms: u64,
    /// The value of an amount's last decimal place, in millionths.
    amount: u64,
    /// For each of [`COMMON_BILLING_INCREMENTS`], whether most durations in the file are rounded to it.
    is_usual: [bool; COMMON_BILLING_INCREMENTS.len()],
}

impl PartnerFilePrecision {
    pub(crate) fn of(list: &PartnerCallList) -> Self {
        // Whole minutes are billed minutes, and so exact.
        let duration_ms = if list.minute_decimals == 0 { 0 } else { 30_000 / 10_u64.pow(list.minute_decimals.min(5)) };
        let is_usual = COMMON_BILLING_INCREMENTS.map(|increments| {
            let is_rounded = |ms: u64| billed(ms.saturating_sub(duration_ms), increments) * 1_000 <= ms + duration_ms;
            list.calls.iter().filter(|call| is_rounded(call.duration_ms)).count() * 10 >= list.calls.len() * 9
        });
        Self { duration_ms, amount: last_place(list.amount_decimals), is_usual }
    }

    fn is_about(self, their: &PartnerCall, duration_ms: u64) -> bool {
        their.duration_ms.abs_diff(duration_ms) <= DURATION_TOLERANCE_MS + self.duration_ms
    }

    fn is_billed(self, their: &PartnerCall, seconds: u64) -> bool {
        their.duration_ms.abs_diff(seconds.saturating_mul(1_000)) <= self.duration_ms
    }

    /// Whether the partner's duration is our actual or our billed one.
    pub(crate) fn durations_agree(self, their: &PartnerCall, our: &OurCall) -> bool {
        self.is_about(their, our.duration_ms) || self.is_billed(their, our.billed_seconds)
    }

    pub(crate) fn duration_cause(self, their: &PartnerCall, our: &OurCall) -> Option<DiscrepancyCause> {
        let explains = |increments| self.is_billed(their, billed(our.duration_ms, increments));
        let from_setup = [our.ringing, Some(our.started)].into_iter().flatten();
        let has_ringing = from_setup
            .map(|from| our.ended.0.saturating_sub(from.0))
            .any(|ms| self.is_about(their, ms) || self.is_billed(their, billed(ms, our.increments)));
        // The ringing can end on an increment by chance, so the rest of the file decides between the two.
        if COMMON_BILLING_INCREMENTS
            .into_iter()
            .zip(self.is_usual)
            .any(|(it, is_usual)| explains(it) && (is_usual || !has_ringing))
        {
            return Some(DiscrepancyCause::Increments);
        }
        has_ringing.then_some(DiscrepancyCause::RingingBilled)
    }

    /// Why the amounts differ for the same duration; `None` if theirs is ours rounded to the file's decimal places.
    pub(crate) fn price_cause(self, their: Amount, our: &OurCall) -> Option<DiscrepancyCause> {
        let with_increments = |increments| our.price_of_billed(billed(our.duration_ms, increments));
        amount_cause((their, self.amount), [our.amount, our.amount - our.connect_fee], with_increments)
    }
}

/// The value of the last of so many decimal places, in millionths.
fn last_place(decimals: u32) -> u64 {
    10_u64.pow(6 - decimals.clamp(2, 6))
}

/// Why an amount with `decimals` places is not the `price` of a call by `tariff`; `None` if it is that price, rounded.
pub fn tariff_cause(
    (their, decimals): (Amount, u32),
    tariff: Tariff,
    price: impl Fn(Tariff) -> Amount,
) -> Option<DiscrepancyCause> {
    let seconds = |step: u64| u32::try_from(step).unwrap_or(1);
    let with_increments = |(initial, next)| price(Tariff { initial: seconds(initial), next: seconds(next), ..tariff });
    let without_fee = Tariff { connect_fee: 0.into(), ..tariff };
    amount_cause((their, last_place(decimals)), [price(tariff), price(without_fee)], with_increments)
}

fn amount_cause(
    (their, last_place): (Amount, u64),
    [our, without_fee]: [Amount; 2],
    with_increments: impl Fn((u64, u64)) -> Amount,
) -> Option<DiscrepancyCause> {
    let is = |amount: Amount| their.0.abs_diff(amount.0) <= last_place.div_ceil(2);
    if is(our) {
        None
    } else if their.0.abs_diff(our.0) < last_place {
        Some(DiscrepancyCause::Rounding)
    } else if is(without_fee) {
        Some(DiscrepancyCause::ConnectFee)
    } else if COMMON_BILLING_INCREMENTS.into_iter().map(with_increments).any(is) {
        Some(DiscrepancyCause::Increments)
    } else {
        Some(DiscrepancyCause::Rate)
    }
}
