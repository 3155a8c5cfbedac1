//! Decisions by the provider's own service: which lookups are asked, what a reply may change, and how it applies.
//!
//! Calls and `tandem route` share this code. A decision only proposes: routing screens and prices its result.

use crate::record::{AcceptedDecision, DecidedHeader};
use lookup::decision::{CallDescription, Decision};
use lookup::{Failure, Request};
use primitives::clock::Wall;
use routing::{CallOrigin, Query, Refusal, View};
use schema::{Destination, E164, Lookup, LookupResult, Name, Number};
use std::sync::Arc;
use trunk::OutgoingCallerIdentity;
use trunk::caller::DisplayNamePolicy;

/// A call before its decision.
#[derive(Clone, Copy)]
pub struct UndecidedCall<'a> {
    /// The tables.
    pub view: &'a View,
    /// The calling trunk or SIP user.
    pub origin: CallOrigin<'a>,
    /// The dialled number.
    pub called: E164,
    /// The caller ID, after the caller ID policy.
    pub identity: &'a OutgoingCallerIdentity,
    /// When the call began.
    pub at: Wall,
}

impl<'a> UndecidedCall<'a> {
    fn dialled_did(&self) -> Option<&'a Arc<Number>> {
        self.view.number_from(self.origin, self.called)
    }

    /// The account of the dialled DID, or else that of the caller.
    fn account(&self) -> Option<&'a Name> {
        match self.dialled_did() {
            Some(did) => self.view.owner_of_did(did),
            None => self.origin.account(),
        }
    }

    /// The lookups that may decide the call, in order. Each is the backup of the one before.
    pub fn list_lookups(self) -> impl Iterator<Item = &'a Arc<Lookup>> {
        let trunk = self.origin.trunk().map(|trunk| &trunk.name);
        self.view.tables().lookups().values().filter(move |row| {
            row.provides(LookupResult::Decision)
                && row.applies_to(self.called, self.dialled_did().is_some(), trunk, self.account())
        })
    }

    /// Builds the request to one of [`Self::list_lookups`]. `call_id` is `None` if the call is only being explained.
    /// `headers` are all those of the caller's INVITE.
    #[must_use]
    pub fn build_request(&self, row: &Arc<Lookup>, call_id: Option<String>, headers: &[(&str, &str)]) -> Request {
        let mut chosen = Vec::new();
        for wanted in &row.headers {
            let lines = headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case(wanted));
            let values: Vec<&str> = lines.map(|(_, value)| *value).collect();
            if !values.is_empty() {
                // RFC 3261 §7.3.1.
                chosen.push((wanted.to_ascii_lowercase(), values.join(", ")));
            }
        }
        let description = CallDescription {
            call_id,
            is_inbound: self.dialled_did().is_some(),
            account: self.account().cloned(),
            trunk: self.origin.trunk().map(|trunk| trunk.name.clone()),
            user: if let CallOrigin::User(user) = self.origin { Some(user.name.clone()) } else { None },
            is_caller_withheld: self.identity.privacy,
            headers: chosen,
        };
        let caller = self.presented_number().parse().ok();
        Request { lookup: row.clone(), called: self.called, caller, description: Some(Box::new(description)) }
    }

    fn presented_number(&self) -> &'a str {
        self.identity.asserted.as_deref().or(self.identity.from.as_deref()).unwrap_or_default()
    }

    /// Checks a reply of `row` that does not reject the call, and leaves out what would change nothing.
    ///
    /// # Errors
    /// Fails if it names a destination or trunk that the lookup may not choose for this call.
    pub fn validate_lookup_decision(&self, row: &Lookup, decision: &Decision) -> Result<AcceptedDecision, Failure> {
        let mut accepted = AcceptedDecision::default();
        let to = decision.to.as_ref().filter(|to| **to != Destination::Number(self.called));
        if let Some(to) = to {
            self.check_destination(to).map_err(Failure::InvalidDecision)?;
            accepted.destinations.push(to.to_string());
        }
        self.validate_and_add_chosen_trunks(row, to, &decision.trunks, &mut accepted)
            .map_err(Failure::InvalidDecision)?;
        // A blocked caller keeps its caller ID, so that routing rejects the call.
        if let Some(caller) = decision.caller
            && !self.is_caller_blocked()
        {
            accepted.caller = caller.to_string();
        }
        for (name, value) in &decision.headers {
            accepted.headers.push(DecidedHeader { name: name.clone(), value: value.clone() });
        }
        Ok(accepted)
    }

    fn check_destination(&self, to: &Destination) -> Result<(), &'static str> {
        if let Destination::Number(number) = to {
            let digits = number.digits().to_string();
            if self.view.may_be_emergency(&digits) || self.view.may_be_emergency(&number.to_string()) {
                return Err("`to` is an emergency number");
            }
            return Ok(());
        }
        if self.dialled_did().is_none() {
            return Err("`to` of an outbound call is not a number");
        }
        // The call would reach another account, or a carrier, without a price.
        if !self.is_own_destination(to) {
            return Err("`to` is not a user, PBX trunk or call flow of the account of the DID");
        }
        Ok(())
    }

    fn is_own_destination(&self, to: &Destination) -> bool {
        let tables = self.view.tables();
        match (tables.owner_of(to), to) {
            (Some(owner), _) => self.account() == Some(owner) && !tables.pays_vendor(to, owner),
            (None, Destination::Announcement(name)) => tables.announcements().contains_key(name),
            (None, _) => false,
        }
    }

    fn validate_and_add_chosen_trunks(
        &self,
        row: &Lookup,
        to: Option<&Destination>,
        trunks: &[String],
        accepted: &mut AcceptedDecision,
    ) -> Result<(), &'static str> {
        if trunks.is_empty() {
            return Ok(());
        }
        if !trunks.iter().all(|trunk| row.routes.iter().any(|allowed| **allowed == **trunk)) {
            return Err("`trunks` names a trunk that is not in the lookup's `routes`");
        }
        match to {
            None if self.dialled_did().is_some() => {
                for trunk in trunks {
                    let destination = Destination::Trunk(trunk.as_str().into());
                    if !self.is_own_destination(&destination) {
                        return Err("`trunks` names a trunk that does not belong to the account of the DID");
                    }
                    accepted.destinations.push(destination.to_string());
                }
            }
            None => accepted.trunks = trunks.to_vec(),
            Some(Destination::Number(number)) if self.view.active_number(*number).is_none() => {
                accepted.trunks = trunks.to_vec();
            }
            Some(_) => return Err("it has `trunks`, but `to` is not an outside number"),
        }
        Ok(())
    }

    fn is_caller_blocked(&self) -> bool {
        let called = self.called.to_string();
        let query = Query {
            origin: self.origin,
            called: &called,
            caller: self.presented_number(),
            at: self.at,
            seed: 0,
            explain: false,
            quality: None,
        };
        matches!(self.view.plan_from(self.identity.caller_id(), &query), Err(Refusal::DeniedCaller { .. }))
    }
}

/// The decided destinations, for [`routing::ExternalCallHints::destinations`].
#[must_use]
pub fn parse_destinations(decision: &AcceptedDecision) -> Vec<Destination> {
    decision.destinations.iter().filter_map(|text| text.parse().ok()).collect()
}

/// Replaces the caller ID with the decided one, if any. A withheld one stays withheld.
pub fn present_caller(decision: &AcceptedDecision, identity: &mut OutgoingCallerIdentity) {
    if decision.caller.is_empty() {
        return;
    }
    identity.asserted = Some(decision.caller.clone());
    if !identity.privacy {
        identity.from = Some(decision.caller.clone());
    }
    // The caller's name may contain the number that was replaced.
    if identity.names == DisplayNamePolicy::All {
        identity.names = DisplayNamePolicy::WithoutNumbers;
    }
}

/// What a decision changes, by the keys of the reply, for the CDR: empty, or for example `:to,caller`.
pub(crate) fn list_changes(decision: &Decision, accepted: &AcceptedDecision) -> String {
    let changes = [
        ("to", decision.to.as_ref().is_some_and(|to| accepted.destinations.contains(&to.to_string()))),
        ("caller", !accepted.caller.is_empty()),
        ("trunks", !decision.trunks.is_empty()),
        ("headers", !accepted.headers.is_empty()),
    ];
    let keys: Vec<&str> = changes.into_iter().filter(|(_, is_changed)| *is_changed).map(|(key, _)| key).collect();
    if keys.is_empty() { String::new() } else { format!(":{}", keys.join(",")) }
}

/// Describes a decision for the SIP trace and `tandem route`.
#[must_use]
pub fn describe_decision(decision: &AcceptedDecision) -> String {
    let mut parts = Vec::new();
    if !decision.destinations.is_empty() {
        parts.push(format!("to {}", decision.destinations.join(" ")));
    }
    if !decision.caller.is_empty() {
        parts.push(format!("caller ID {}", decision.caller));
    }
    if !decision.trunks.is_empty() {
        parts.push(format!("trunks {}", decision.trunks.join(" ")));
    }
    for header in &decision.headers {
        let action = if header.value.is_some() { "sets" } else { "removes" };
        parts.push(format!("{action} {}", header.name));
    }
    if parts.is_empty() { "unchanged".to_owned() } else { parts.join(", ") }
}
