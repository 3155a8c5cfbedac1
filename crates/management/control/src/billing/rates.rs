//! Looks up the current rates of a call of which only the parties are known.

use primitives::clock::Wall;
use rating::{ChargeRole, LegRating};
use routing::{BillTo, CallRatingInputs, CallerId, View};

/// The parties of a call. An unknown one is empty.
pub(crate) struct RateLookupParties<'p> {
    pub(crate) payer: &'p str,
    pub(crate) ingress_trunk: &'p str,
    pub(crate) egress_trunk: &'p str,
    /// In E.164.
    pub(crate) called: &'p str,
}

impl RateLookupParties<'_> {
    /// The payer's and the vendor's rates, without those that depend on the caller ID.
    pub(crate) fn deal(&self, view: &View, at: Wall) -> Option<LegRating> {
        let Self { payer, called, .. } = *self;
        let own_trunk = view.trunk(self.ingress_trunk).filter(|trunk| trunk.account.as_deref() == Some(payer));
        let deck = own_trunk.and_then(|trunk| trunk.sell_deck()).cloned();
        let bill_to =
            BillTo { account: payer.into(), number: called.into(), role: ChargeRole::Caller, deck, previous: None };
        let trunk = view.trunk(self.egress_trunk).map(|trunk| &**trunk);
        let taker = trunk.and_then(|trunk| trunk.account.as_deref()).unwrap_or_default();
        let (bill_to, caller) = (Some(&bill_to), CallerId::default());
        view.deal(&CallRatingInputs {
            payer,
            taker,
            trunk,
            called,
            sold_as: called,
            at,
            is_ours: false,
            bill_to,
            caller,
            ported: None,
        })
    }
}
