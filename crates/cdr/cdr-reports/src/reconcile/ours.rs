//! Our CDRs as one partner should have them.

use cdr::{Amount, Cdr, Charge, Column, Error, Filter, Order, Outcome, Search, Store};
use primitives::clock::Wall;
use std::ops::Range;

/// The rows per search request.
const PAGE: usize = 5_000;

/// The partner whose file is compared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Party {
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
    /// The CDR's `id`.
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
    pub(crate) connect_fee: Amount,
    /// The initial and the next billing increment, in seconds.
    pub(crate) increments: (u64, u64),
}

impl Party {
    /// Visits the partner's calls that ended in a range, oldest first.
    pub(crate) fn scan(
        &self,
        store: &dyn Store,
        ended: Range<Wall>,
        only_answered: bool,
        mut visit: impl FnMut(OurCall) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let outcome = only_answered.then_some(Outcome::Answered);
        let all = Filter { since: Some(ended.start), until: Some(ended.end), outcome, ..Filter::default() };
        let filter = match self.clone() {
            Self::Payer(name) => Filter { payer: Some(name), ..all },
            Self::Vendor(name) => Filter { vendor: Some(name), ..all },
            Self::Carrier(name) => Filter { egress_trunk: Some(name), ..all },
        };
        let mut search = Search { filter, order: Order::Oldest, after: None, limit: PAGE };
        loop {
            let page = store.search(&search)?;
            page.rows.iter().filter_map(|row| self.call(row)).try_for_each(&mut visit)?;
            let Some(next) = page.next else { return Ok(()) };
            search.after = Some(next);
        }
    }

    fn charges(&self, row: &Cdr) -> Vec<Charge> {
        match self {
            Self::Payer(name) => row.charges().filter(|it| it.pays() && it.account == *name).collect(),
            Self::Vendor(name) => row.charges().filter(|it| !it.pays() && it.account == *name).collect(),
            Self::Carrier(_) => row.buy_charge().into_iter().collect(),
        }
    }

    /// A row as the partner sees it; `None` if the partner would have no CDR to bill or to check for it.
    fn call(&self, row: &Cdr) -> Option<OurCall> {
        let (charges, is_payer) = (self.charges(row), matches!(self, Self::Payer(_)));
        // A customer sees only a call's last attempt, and a vendor does not bill the calls that it receives from us as
        // a customer.
        let is_foreign = match self {
            Self::Payer(_) => !row.is_final() || row.get(Column::Direction) == "internal",
            Self::Vendor(_) => matches!(row.get(Column::Direction), "internal" | "inbound"),
            Self::Carrier(_) => false,
        };
        if charges.is_empty() && is_foreign {
            return None;
        }
        let [caller, called, fee, increments] = match is_payer {
            true => [Column::CallerIn, Column::CalledIn, Column::SellConnectFee, Column::SellIncrements],
            false => [Column::CallerOut, Column::CalledOut, Column::BuyConnectFee, Column::BuyIncrements],
        };
        let digits = |column| row.get(column).chars().filter(char::is_ascii_digit).collect::<String>().into();
        let (ringing, answered, ended) = (row.time(Column::Ringing), row.time(Column::Answered), row.ended());
        // After a failover, the customer's call began before this attempt.
        let dialled = ringing.or(answered).zip(row.integer(Column::PddMs)).filter(|_| is_payer);
        let started = dialled.map(|(time, delay)| Wall(time.0.saturating_sub(delay)));
        let duration_ms = row.integer(Column::DurationMs).unwrap_or(0);
        let increments = row.get(increments).split_once('/');
        Some(OurCall {
            id: row.id().into(),
            started: started.or_else(|| row.time(Column::Started)).unwrap_or(ended),
            ringing,
            answered,
            ended,
            caller: digits(caller),
            numbers: [digits(called), digits(Column::CalledE164)],
            duration_ms,
            billed_seconds: charges.first().map_or(duration_ms.div_ceil(1_000), |charge| charge.billed_seconds),
            amount: charges.iter().fold(Amount(0), |sum, charge| sum + charge.amount),
            currency: charges.first().map_or("", |charge| &charge.currency).into(),
            is_masked: row.get(called).ends_with("xxxx") || row.get(called) == "erased",
            connect_fee: row.amount(fee).unwrap_or_default(),
            increments: increments.and_then(|(a, b)| a.parse().ok().zip(b.parse().ok())).unwrap_or((1, 1)),
        })
    }
}

impl OurCall {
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
