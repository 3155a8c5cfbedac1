//! Plans the destinations that a lookup has decided, in place of those of the dialled number.

use super::{DidForwardingContext, Planner};
use crate::plan::{Refusal, gate};
use schema::{E164, Number};
use std::sync::Arc;

impl<'a> Planner<'a> {
    /// Routes an outbound call to another number, which is screened and priced as if the caller had dialled it.
    pub(super) fn dial_decided_number(&mut self, number: E164) -> Result<(), Refusal> {
        self.hints.destinations = &[];
        let text: Arc<str> = schema::phone::normalised(number).to_string().into();
        self.requests[0].number = text.clone();
        self.dial(&text)
    }

    /// Plans the decided destinations in place of those of the dialled DID. A diversion is an intervention for one
    /// account, so it overrules the decision.
    pub(super) fn through_decided_destinations(&mut self, row: &'a Arc<Number>, reached: E164) -> Result<(), Refusal> {
        // They apply once, and not to the DIDs that they lead to.
        let destinations = std::mem::take(&mut self.hints.destinations);
        if gate::diversion(self.view, row).is_some() {
            return self.through_branches(row, reached, None);
        }
        self.follows_decision = true;
        let mut outcome = Err(Refusal::NoRoute);
        for destination in destinations {
            let led = DidForwardingContext { by: Some(row), ..DidForwardingContext::default() };
            let planned = self.lead_to(row, destination, led);
            outcome = outcome.or(planned);
        }
        self.follows_decision = false;
        outcome
    }
}
