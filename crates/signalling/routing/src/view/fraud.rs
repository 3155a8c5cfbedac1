//! Fraud control in routing: the legs that it counts, and the destinations that it blocks.

use super::{CallRatingInputs, View};
use crate::called::{CalledNumber, NumberKind};
use fraud::{BlockingIncidentIndex, Incident, MonitoredLeg};
use schema::Prefix;
use std::sync::Arc;

/// The fewest digits of a number that fraud control sees. Emergency numbers are shorter, even with a country code.
const MIN_FRAUD_CHECKED_DIGITS: usize = 7;

/// The international number in `called`; `None` for short codes, which are never counted or blocked.
fn international(called: &CalledNumber) -> Option<Prefix> {
    let digits = called.number?.digits();
    (called.kind != NumberKind::Short && digits.len() >= MIN_FRAUD_CHECKED_DIGITS).then_some(digits)
}

impl View {
    /// This view with other fraud blocks. They change without a new revision of the tables.
    #[must_use]
    pub fn with_blocks(self, blocks: BlockingIncidentIndex) -> Self {
        Self { blocks: Arc::new(blocks), ..self }
    }

    /// The fraud incidents that block or end calls.
    #[must_use]
    pub fn blocks(&self) -> &BlockingIncidentIndex {
        &self.blocks
    }

    /// The fraud incident of `payer` or its reseller that blocks calls to `called`.
    pub(crate) fn fraud_block(&self, payer: &str, called: &CalledNumber) -> Option<&Incident> {
        let number = international(called)?;
        let incident_of = |account: &str| self.blocks.blocking(self.tables(), account, number);
        incident_of(payer).or_else(|| incident_of(&self.reseller_of(payer)?.name))
    }

    /// The leg as fraud control counts it; `None` for an ordinary one.
    #[must_use]
    pub fn fraud_leg(&self, sale: &CallRatingInputs<'_>) -> Option<MonitoredLeg> {
        let account = self.account(sale.payer).filter(|_| !sale.is_internal())?;
        let (number, deal) = (international(&CalledNumber::parse(sale.called).ok()?)?, self.deal(sale));
        // A carrier that delivers a call to one of our DIDs spends nothing.
        if sale.is_ours && deal.as_ref().is_none_or(|deal| deal.sold.is_none()) {
            return None;
        }
        MonitoredLeg::classify(self.tables(), account, number, deal.as_ref(), sale.at)
    }
}
