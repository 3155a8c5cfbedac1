//! The checks on every outbound leg (the "outbound gate"). The number is normalised (`trunk::translate`), then
//! screened, authorised and assigned a paying account (`routing`), which yields a read-only [`routing::Attempt`].
//! [`CommonState::reserve_for_attempt`] requests its channels and credit, and only their grant yields the
//! [`GrantedHops`](crate::core::resources::GrantedHops) that an INVITE needs.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::pools;
use crate::effect::{CreditReservations, Effect};
use crate::identity::numbers;
use crate::identity::source::TrunkOrUser;
use crate::records::credit_control;
use routing::view::PoolKind;
use routing::{CallOrigin, CallerId, ExternalCallHints, PlannedAttempts, Query, Refusal};
use schema::country::is_american_alone;
use sip::param::Params;
use sip::uri::unescape;

impl CommonState {
    /// Counts an attempt for fraud control, and requests its trunk's channel and its payers' channels, CPS and credit.
    pub(crate) fn reserve_for_attempt(&mut self, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
        let payer = attempt.forwarding_or_transferring_caller();
        let bill_to = attempt.paying_accounts();
        let plan = &attempt.plan;
        let flags = attempt.flags;
        let attempt = attempt.number;
        if let Some(caller) = payer.or(self.caller.as_deref())
            && !flags.is_emergency
            && let Some(leg) = context.view.fraud_leg(&plan.sale(&caller.source.account_name(), context.now.wall))
        {
            self.effects.push_back(Effect::Watch { attempt, leg: Box::new(leg) });
        }
        // The caller's account got its channel at admission, which an emergency call skips.
        let own = self.caller.as_ref().and_then(|caller| caller.source.to_routing_origin().account());
        let others = bill_to.iter().flat_map(|bill_to| bill_to.requesters()).filter(|account| Some(*account) != own);
        let exempt_payer = if flags.is_emergency || flags.is_callback { own } else { None };
        let payers = others.chain(exempt_payer).cloned().collect();
        let is_free = self.caller.as_ref().is_some_and(|caller| caller.is_emergency_transfer(attempt));
        let wants = if is_free {
            CreditReservations::new()
        } else {
            credit_control::initial_reservations(self, context, payer, plan)
        };
        if let Some(caller) = payer.or(self.caller.as_deref()) {
            let decided = caller.destinations_from_lookup();
            for pool in
                context.view.list_leg_pools(plan, caller.source.to_routing_origin().account(), &caller.called, &decided)
            {
                self.resources.pools.add_pool(attempt, pool);
            }
        }
        if payer.is_none() && (flags.is_emergency || flags.is_callback) {
            self.add_caller_channel_pool(context);
        }
        let seed = self.rng.next_u64();
        self.resources.note_egress_request(attempt, plan.target.clone(), bill_to);
        self.effects.push_back(Effect::AcquireEgress {
            attempt,
            target: plan.target.clone(),
            seed,
            flags,
            payers,
            wants,
        });
    }

    /// Records that the call needs a channel of the SIP user that places it, if that has a cluster-wide limit.
    pub(crate) fn add_caller_channel_pool(&mut self, context: &NodeContextWithTime<'_>) {
        let Some(TrunkOrUser::User(user)) = self.caller.as_ref().map(|caller| &caller.source) else { return };
        if let Some(pool) = context.view.find_pool(PoolKind::Line, &user.name) {
            self.resources.pools.add_pool(pools::CALLER, pool.name.clone());
        }
    }

    /// The numbers of the call's original caller.
    pub(crate) fn caller_id(&self) -> CallerId {
        self.caller.as_ref().map(|caller| caller.identity.caller_id()).unwrap_or_default()
    }
}

/// Routes the call that `caller` dialled.
pub(crate) fn plan_route(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    seed: u64,
) -> Result<PlannedAttempts, Refusal> {
    plan_as(context, caller, seed, ExternalCallHints::default())
}

/// Routes the leg that a transferor requests for the party with this [`ExternalCallHints::waiting_user`].
pub(crate) fn plan_transfer(
    context: &NodeContextWithTime<'_>,
    transferor: &Caller,
    waiting_user: &str,
    seed: u64,
) -> Result<PlannedAttempts, Refusal> {
    plan_as(
        context,
        transferor,
        seed,
        ExternalCallHints { waiting_user: Some(waiting_user), ..ExternalCallHints::default() },
    )
}

/// Routes a text message, which is for the SIP user itself wherever its calls go.
pub(crate) fn plan_text(
    context: &NodeContextWithTime<'_>,
    sender: &Caller,
    seed: u64,
) -> Result<PlannedAttempts, Refusal> {
    plan_as(context, sender, seed, ExternalCallHints { is_direct: true, ..ExternalCallHints::default() })
}

fn plan_as(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    seed: u64,
    hints: ExternalCallHints<'_>,
) -> Result<PlannedAttempts, Refusal> {
    let shown = caller.identity.asserted.as_deref().or(caller.identity.from.as_deref()).unwrap_or("");
    let query = Query {
        caller: shown,
        ..build_routing_query(context, caller.source.to_routing_origin(), &caller.called, seed)
    };
    let mut route = caller.findings.as_ref().map_or(&[][..], |findings| &findings.route);
    if let Some(decision) = caller.lookup_decision().filter(|decision| !decision.trunks.is_empty()) {
        route = &decision.trunks;
    }
    let destinations = caller.destinations_from_lookup();
    let tested_gateway = context.settings.test_calls.required_gateway(&caller.call_id);
    let is_callback = caller.is_emergency_callback();
    let called_back = is_callback.then(|| caller.called.parse().ok()).flatten();
    let emergency_callers = &called_back
        .map(|did| context.settings.callbacks.find_callers_by_number(context.now.mono, did))
        .unwrap_or_default();
    let hints = ExternalCallHints {
        ported: caller.ported_number(),
        route,
        destinations: &destinations,
        is_callback,
        emergency_callers,
        tested_gateway,
        ..hints
    };
    let plan = |hints| context.view.plan_with(caller.identity.caller_id(), hints, &query);
    match plan(hints) {
        // A routing number without a route is ignored (RFC 4694 §5.1).
        Err(Refusal::NoRoute | Refusal::NoTrunk(_)) if hints.ported.is_some() => {
            plan(ExternalCallHints { ported: None, ..hints })
        }
        planned => planned,
    }
}

/// Whether the portability and trunk group `parameters` of the number that `caller` dialled may be passed on. The
/// carrier routes and bills by them, but the sell price follows the dialled number, so a paying customer is not trusted
/// with them (RFC 4694 §5).
pub(crate) fn passes_parameters(context: &NodeContextWithTime<'_>, caller: &Caller, parameters: &str) -> bool {
    if parameters.is_empty() {
        return true;
    }
    if context.view.sell_deck_of(caller.source.to_routing_origin()).is_some() {
        return false;
    }
    let Some(parameters) = unescape(parameters) else { return false };
    let parameters = Params::new(&parameters);
    let has_portability = parameters.iter().any(|(name, _)| is_portability_parameter(name));
    if has_portability && !trusts_rn(context, &caller.source) {
        return false;
    }
    let rn_context = parameters.get("rn-context").filter(|rn_context| rn_context.starts_with('+'));
    let notation = numbers::notation_of_party(context, &caller.source);
    let is_blocked = |rn: &str| {
        let prefix = if rn.starts_with('+') { "" } else { rn_context.unwrap_or("") };
        let written = [prefix, rn].concat().replace(['-', '.', '(', ')'], "");
        // North American carriers send the LRN as ten digits, whatever their format for other numbers.
        let code = if is_american_alone(&written) { "+1" } else { "" };
        let number = trunk::translate::shown(&written, &notation).unwrap_or_else(|| format!("{code}{written}"));
        context.view.blocks_routing_number(caller.source.to_routing_origin(), &number)
    };
    !parameters.iter().any(|(name, value)| name.eq_ignore_ascii_case("rn") && value.is_some_and(is_blocked))
}

/// Whether the routing numbers in the INVITEs of `source` are used. By default those of a paying customer are not.
pub(crate) fn trusts_rn(context: &NodeContextWithTime<'_>, source: &TrunkOrUser) -> bool {
    let by_default = || context.view.sell_deck_of(source.to_routing_origin()).is_none();
    source.trunk().is_some_and(|trunk| trunk.trust_rn.unwrap_or_else(by_default))
}

/// Whether a parameter of a called number is about its portability.
pub(crate) fn is_portability_parameter(name: &str) -> bool {
    ["npdi", "rn", "rn-context"].iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// A routing query for the normalised number `called`, without a caller ID.
pub(crate) fn build_routing_query<'a>(
    context: &'a NodeContextWithTime<'_>,
    origin: CallOrigin<'a>,
    called: &'a str,
    seed: u64,
) -> Query<'a> {
    Query {
        origin,
        called,
        caller: "",
        at: context.now.wall,
        seed,
        explain: false,
        quality: Some(&*context.settings.quality),
    }
}

/// Normalises the target `number` of a REFER or redirect from `source`; `None` if it cannot be read. It may be written
/// as dialled, with any tech prefix, or as a caller ID that the phone received.
pub(crate) fn normalise_target(
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    number: &str,
) -> Option<String> {
    let notation = numbers::notation_of_party(context, source);
    let shown = || trunk::translate::shown(number, &notation);
    numbers::normalise_called_number(context, source, number).ok().or_else(shown)
}

/// Normalises the target `number` of a REFER or redirect, and returns it with the routes that `sender` would get by
/// dialling it.
pub(crate) fn plan_target(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    sender: &TrunkOrUser,
    number: &str,
) -> Result<(String, PlannedAttempts), Refusal> {
    let called = normalise_target(context, sender, number).ok_or(Refusal::UnknownNumber)?;
    let plan = context
        .view
        .plan_from(core.caller_id(), &build_routing_query(context, sender.to_routing_origin(), &called, 0))?;
    Ok((called, plan))
}

/// Whether a party's calls are charged, restricted or count against a fraud limit. A carrier must not place such calls
/// on the party's behalf, because they would have no CDR.
pub(crate) fn is_metered(context: &NodeContextWithTime<'_>, party: &TrunkOrUser) -> bool {
    if matches!(party.to_routing_origin(), CallOrigin::User(user) if user.is_restricted()) {
        return true;
    }
    context.view.account(&party.account_name()).is_some_and(|account| {
        let has_fraud_limits = account.fraud.as_ref().is_some_and(|fraud| !fraud.limits.is_empty());
        has_fraud_limits || account.is_restricted() || context.view.sell_deck_of(party.to_routing_origin()).is_some()
    })
}
