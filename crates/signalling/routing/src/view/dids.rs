//! Which DID a call reaches, by the DID's status.

use super::View;
use crate::plan::{CallOrigin, Refusal};
use schema::{E164, Number, NumberStatus, Trunk};
use std::sync::Arc;

impl View {
    fn did(&self, number: E164) -> Option<&Arc<Number>> {
        if self.has_did_blocks { self.tables.did(number) } else { self.tables.numbers().get(&number) }
    }

    /// The DID or DID block for this number, if it is in service.
    #[must_use]
    pub fn number(&self, number: E164) -> Option<&Arc<Number>> {
        self.did(number).filter(|row| row.in_service())
    }

    /// The DID that a customer's or forwarded call to this number reaches.
    #[must_use]
    pub fn active_number(&self, number: E164) -> Option<&Arc<Number>> {
        self.did(number).filter(|row| row.status.is_active())
    }

    /// The DID that `origin` reaches by dialling this number.
    #[must_use]
    pub fn number_from(&self, origin: CallOrigin<'_>, number: E164) -> Option<&Arc<Number>> {
        self.reach(origin.trunk(), number).ok().flatten()
    }

    /// The account that pays when a DID forwards a call: its own, or else that of its destination.
    #[must_use]
    pub fn owner_of_did<'v>(&'v self, did: &'v Number) -> Option<&'v schema::Name> {
        did.account.as_ref().or_else(|| self.tables().owner_of(&did.to))
    }

    /// The DID for a call that was dialled on `trunk`; `None` if a plan routes the call.
    ///
    /// Networks switch a ported number at different times. A carrier that delivers it early has switched, while our
    /// customers must still reach the phones at the losing carrier.
    pub(crate) fn reach(&self, trunk: Option<&Trunk>, number: E164) -> Result<Option<&Arc<Number>>, Refusal> {
        let Some(row) = self.did(number) else { return Ok(None) };
        match row.status {
            NumberStatus::Active => Ok(Some(row)),
            NumberStatus::PortingIn => Ok(trunk.is_some_and(is_carrier).then_some(row)),
            NumberStatus::PortedOut => Ok(None),
            // A carrier would send the call straight back.
            NumberStatus::Free | NumberStatus::Reserved | NumberStatus::Quarantined => Err(Refusal::UnknownNumber),
        }
    }
}

/// Whether a trunk has no account, can call only our DIDs, or is paid by us.
fn is_carrier(trunk: &Trunk) -> bool {
    trunk.account.is_none()
        || trunk.ingress.as_ref().is_none_or(|ingress| ingress.plan.is_none() || ingress.buy_deck.is_some())
        || trunk.egress.as_ref().is_some_and(|egress| egress.buy_deck.is_some())
}
