//! Applies a trunk's [`Rules`] to the messages of a call, and reports what they did to the SIP trace and the CDR.
//!
//! Rules run at the edge: on a finished message before its transaction begins, and on a received one before the call
//! reads it. Within a call the Call-ID selects them, which also covers forks, abandoned attempts and transferors.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::effect::SIDES;
use crate::identity::source::{TrunkOrUser, trunk_named};
use crate::note::TraceNote;
use crate::record::RecordedHeader;
use crate::rewriting::{MessageBeforeTrunkRules, headers_of, username};
use crate::stored::{CheckpointExtension, RuledLeg};
use bytes::Bytes;
use rules::{AppliedRule, FailureStatus, Header, MessagePhase, MessageScope, NumberField, Rules, Variable};
use schema::Trunk;
use sip::{Flow, Message, MessageBuilder, Name, status};
use std::borrow::Cow;
use std::sync::Arc;
use trunk::{AttemptFailure, translate};

/// The most headers that are recorded for the caller, and for each attempt.
const MAX_CDR_HEADERS: usize = 8;
/// The length in bytes at which the name and value of a recorded header are cut.
const MAX_CDR_HEADER_BYTES: usize = 256;
/// The phases of the rules that outlast call setup.
const POST_SETUP_RULE_PHASES: &[MessagePhase] = &[MessagePhase::Sent, MessagePhase::Received];

/// What a call keeps for its trunks' rules. Most calls have none.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrunkRuleState {
    /// The headers that rules have copied for the CDR.
    recorded: Vec<RecordedHeader>,
    /// The legs that have rules for the whole call.
    legs: Vec<Arc<LegTrunkRules>>,
}

impl TrunkRuleState {
    pub(crate) fn from_stored(
        context: &NodeContextWithTime<'_>,
        stored: &mut CheckpointExtension,
    ) -> Option<Box<Self>> {
        let restored = |leg: RuledLeg| Arc::new(LegTrunkRules { trunk: trunk_named(context.view, &leg.trunk), leg });
        let legs = Vec::from_iter(stored.ruled_legs.drain(..).map(restored));
        let recorded = std::mem::take(&mut stored.recorded);
        (!recorded.is_empty() || !legs.is_empty()).then(|| Box::new(Self { recorded, legs }))
    }

    /// What an ended call still needs, to clear a fork that answers late.
    pub(crate) fn keep_only_leg_rules(self) -> Option<Box<Self>> {
        (!self.legs.is_empty()).then(|| Box::new(Self { recorded: Vec::new(), legs: self.legs }))
    }
}

impl CommonState {
    /// The headers that rules have copied for the CDR.
    pub(crate) fn headers_recorded_for_cdr(&self) -> &[RecordedHeader] {
        self.rules.as_ref().map(|state| &state.recorded[..]).unwrap_or_default()
    }

    /// The stored form of the legs that have rules for the whole call.
    pub(crate) fn stored_leg_rules(&self) -> Vec<RuledLeg> {
        self.leg_rules().iter().map(|rules| rules.leg.clone()).collect()
    }

    fn leg_rules(&self) -> &[Arc<LegTrunkRules>] {
        self.rules.as_ref().map(|state| &state.legs[..]).unwrap_or_default()
    }

    /// The rules for the whole call of the leg that a message belongs to.
    pub(crate) fn rules_for(&self, message: &Message) -> Option<Arc<LegTrunkRules>> {
        self.leg_rules().iter().find(|rules| rules.leg.call_id == message.call_id()).cloned()
    }

    /// Whether a message with this Call-ID may still be sent or received.
    fn uses_call_id(&self, call_id: &str) -> bool {
        let apart =
            self.change.transferor.iter().map(|it| &it.leg).chain(self.change.replacement.iter().map(|it| &it.leg));
        self.leg_pairs.iter().flat_map(|path| &path.legs).chain(apart).any(|leg| leg.dialog.call_id() == call_id)
            || self.setup.invite.as_ref().is_some_and(|invite| invite.call_id() == call_id)
            || self
                .transactions
                .clients
                .iter()
                .filter_map(|client| client.request.as_ref())
                .any(|it| it.call_id() == call_id)
    }

    /// The last negotiated SDP of the party that a message is from or for. A transfer's target has none yet.
    fn last_sdp_of_party(&self, message: &Message) -> Option<Bytes> {
        let paths = self.leg_pairs.iter().take(if self.setup.invite.is_some() { usize::MAX } else { 1 });
        let mut legs = paths.flat_map(|path| path.legs.iter().zip(SIDES));
        let (_, side) = legs.find(|(leg, _)| leg.dialog.call_id() == message.call_id())?;
        self.media.legs[side.index()].remote.clone()
    }
}

/// The rules of one trunk for one leg.
#[derive(Debug)]
pub(crate) struct LegTrunkRules {
    trunk: Arc<Trunk>,
    leg: RuledLeg,
}

/// A rewritten message would exceed the limits of a SIP message.
pub(crate) struct RewriteTooLargeError;

impl LegTrunkRules {
    /// The rules for the leg of `attempt`, or else for the caller's; `None` if there are none for these phases.
    fn for_leg(caller: &Caller, attempt: Option<&CallAttempt>, phases: &[MessagePhase]) -> Option<Self> {
        let (trunk, number, call_id) = match attempt {
            Some(attempt) => (attempt.plan.target.trunk()?, attempt.number.max(1), &*attempt.call_id),
            None => (caller.source.trunk()?, 0, &*caller.call_id),
        };
        rules_of(trunk, number).filter(|rules| rules.has_message_rules(phases))?;
        let payer = attempt.and_then(CallAttempt::paying_accounts).map(|payer| payer.account.to_string());
        let leg = RuledLeg {
            call_id: call_id.into(),
            trunk: trunk.name.to_string(),
            attempt: number,
            is_hidden: caller.requests_privacy,
            caller: caller.identity.asserted.as_deref().or(caller.identity.from.as_deref()).unwrap_or("").into(),
            called: caller.called.to_string(),
            account: caller.source.account_name().to_string(),
            payer: payer.unwrap_or_else(|| caller.source.account_name().to_string()),
            ingress_trunk: caller.source.trunk().map(|trunk| trunk.name.to_string()).unwrap_or_default(),
            source_ip: caller.flow.remote.ip().to_string(),
        };
        Some(Self { trunk: Arc::clone(trunk), leg })
    }

    /// Applies the rules to a message, and returns it if they changed it. `scope` need not repeat what the message
    /// says.
    fn rewrite_message(&self, core: &mut CommonState, message: &Message, scope: MessageScope<'_>) -> Option<Bytes> {
        let Self { trunk, leg } = self;
        let rules = rules_of(trunk, leg.attempt)?;
        if message.code() == Some(status::TRYING) {
            return None;
        }
        // What rules write into a received message is checked for a withheld number only during setup.
        let is_withheld =
            leg.is_hidden && (leg.attempt > 0 && !trunk.is_trusted() || scope.phases == [MessagePhase::Received]);
        let id = core.id;
        let invite = core.setup.invite.clone();
        let header = |name: &str| headers_of(invite.as_deref()?).find(|it| it.name.eq_ignore_ascii_case(name));
        let scope = MessageScope {
            method: message.method().token(),
            is_our_request: message.is_request() == scope.phases.contains(&MessagePhase::Sent),
            is_failure: message.code().is_some_and(|code| code >= 300),
            ..scope
        };
        let original = MessageBeforeTrunkRules::new(message);
        let old = original.to_editable();
        let mut new = old.clone();
        let outcome = rules.apply(&scope, &mut new, &|variable| match variable {
            Variable::Caller | Variable::Header(_) | Variable::HeaderPart(..) | Variable::SourceIp if is_withheld => {
                None
            }
            Variable::Caller => Some(Cow::from(&leg.caller)),
            Variable::Called => Some(Cow::from(&leg.called)),
            Variable::Account => Some(Cow::from(&leg.account)),
            Variable::Payer => Some(Cow::from(&leg.payer)),
            Variable::IngressTrunk => Some(Cow::from(&leg.ingress_trunk)),
            Variable::SourceIp => Some(Cow::from(&leg.source_ip)),
            Variable::CallId => Some(id.to_string().into()),
            Variable::Username => username(trunk).map(Cow::from),
            Variable::Header(name) => Some(header(name)?.value),
            Variable::HeaderPart(name, part) => part.of_header(&header(name)?.value).map(Cow::from),
            Variable::UriPart(part) => part.of_uri(invite.as_ref()?.uri()).map(Cow::from),
            Variable::LocalUser | Variable::RemoteHost => None,
        });
        for header in &outcome.recorded {
            record_header(&mut core.rules.get_or_insert_default().recorded, leg.attempt, header);
        }
        trace_applied_rules(core, trunk, leg.attempt, outcome.acted);
        original.serialise_if_changed(&old, new)
    }
}

fn message_scope(phases: &[MessagePhase]) -> MessageScope<'_> {
    MessageScope { phases, ..MessageScope::default() }
}

/// The rules for the leg of an attempt, or for a caller's leg if that is 0; `None` if there are none.
fn rules_of(trunk: &Trunk, attempt: u32) -> Option<&Rules> {
    let rules = if attempt == 0 { &trunk.ingress.as_ref()?.rules } else { &trunk.egress.as_ref()?.rules };
    (!rules.is_empty()).then_some(rules)
}

fn trace_applied_rules(
    core: &mut CommonState,
    trunk: &Trunk,
    attempt: u32,
    acted: impl IntoIterator<Item = AppliedRule>,
) {
    for AppliedRule { rule, what } in acted {
        core.add_trace_note(TraceNote::Rule { attempt, trunk: trunk.name.clone(), rule, what });
    }
}

/// Maps a failure response, if a rule matches it.
fn map_failure_response(
    core: &mut CommonState,
    trunk: &Trunk,
    attempt: u32,
    response: &Message,
) -> Option<(u16, Bytes)> {
    let (new, acted) =
        rules_of(trunk, attempt)?.response(FailureStatus { code: response.code()?, cause: response.q850() })?;
    trace_applied_rules(core, trunk, attempt, [acted]);
    let reason = new.cause.map(|cause| Header { name: "Reason", value: format!("Q.850;cause={cause}").into() });
    let mut builder = MessageBuilder::status(new.code);
    for header in headers_of(response).filter(|header| header.name != Name::Reason.text()).chain(reason) {
        builder.add_as(header.name, &header.value);
    }
    Some((new.code, builder.finish_with(response.get(Name::ContentType).unwrap_or("text/plain"), &response.body())))
}

/// Keeps the rules of a new leg if they apply to the whole call, and drops those of the legs that have ended.
pub(crate) fn begin_leg(core: &mut CommonState, caller: &Caller, attempt: Option<&CallAttempt>) {
    let Some(new) = LegTrunkRules::for_leg(caller, attempt, POST_SETUP_RULE_PHASES) else { return };
    let mut state = core.rules.take().unwrap_or_default();
    state.legs.retain(|known| core.uses_call_id(&known.leg.call_id));
    if state.legs.iter().all(|known| known.leg.call_id != new.leg.call_id) {
        state.legs.push(Arc::new(new));
    }
    core.rules = Some(state);
}

/// Keeps a header for the CDR. A later line replaces an earlier one of the same name.
fn record_header(recorded: &mut Vec<RecordedHeader>, attempt: u32, header: &Header<'_>) {
    let cut = |text: &str| text[..text.floor_char_boundary(MAX_CDR_HEADER_BYTES)].to_owned();
    let name = cut(header.name).to_ascii_lowercase();
    recorded.retain(|known| known.attempt != attempt || known.name != name);
    if recorded.iter().filter(|known| known.attempt == attempt).count() < MAX_CDR_HEADERS {
        recorded.push(RecordedHeader { attempt, name, value: cut(&header.value) });
    }
}

/// Applies the ingress rules to the INVITE of a caller that was just authenticated. From here on the call knows only
/// the result, so the caller ID policy also covers what the rules wrote.
///
/// # Errors
/// Fails if the result is too large. The original INVITE must not be used instead, because it has unwanted headers.
pub(crate) fn received_invite(
    core: &mut CommonState,
    caller: &Caller,
    invite: &Message,
) -> Result<Option<Message>, RewriteTooLargeError> {
    let phases = &[MessagePhase::Invite, MessagePhase::Received];
    let Some(leg) = LegTrunkRules::for_leg(caller, None, phases) else { return Ok(None) };
    let scope = MessageScope { keeps_uri: caller.is_emergency, ..message_scope(phases) };
    let Some(bytes) = leg.rewrite_message(core, invite, scope) else { return Ok(None) };
    Message::parse(bytes).map(|new| Some(new.from_source(caller.flow.remote))).map_err(|_| RewriteTooLargeError)
}

/// Begins the leg of a party that joins with Replaces, and returns its INVITE if the rules change it.
pub(crate) fn received_replacement(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    invite: &Message,
    flow: &Flow,
) -> Option<Message> {
    rules_of(source.trunk()?, 0)?;
    begin_leg(core, &Caller::from_invite(context, source.clone(), 0, invite, flow, Arc::default()), None);
    apply_to_received_message(core, invite, flow)
}

/// Adds the ingress number rules that acted to the trace. They are applied where the numbers are read.
pub(crate) fn note_received_numbers(core: &mut CommonState, view: &routing::View, caller: &Caller) {
    let Some((trunk, rules)) = caller.source.trunk().and_then(|it| Some((it, rules_of(it, 0)?))) else { return };
    let called = translate::called_by_rule(view, caller.source.to_routing_origin(), &caller.called_in);
    let shown = rules.number(NumberField::Caller, &caller.caller_in);
    trace_applied_rules(core, trunk, 0, called.into_iter().chain(shown).map(|(_, acted)| acted));
}

/// Applies the egress rules to an attempt's finished INVITE.
///
/// # Errors
/// Fails the attempt if the INVITE is too large to be checked.
pub(crate) fn sent_invite(
    core: &mut CommonState,
    caller: &Caller,
    attempt: &mut CallAttempt,
    bytes: Bytes,
) -> Result<Bytes, AttemptFailure> {
    let Some(trunk) = attempt.plan.target.trunk().filter(|it| rules_of(it, 1).is_some()) else { return Ok(bytes) };
    trace_applied_rules(core, trunk, attempt.number.max(1), std::mem::take(&mut attempt.applied_number_rules));
    begin_leg(core, caller, Some(attempt));
    let phases = &[MessagePhase::Invite, MessagePhase::Sent];
    let Some(leg) = LegTrunkRules::for_leg(caller, Some(attempt), phases) else { return Ok(bytes) };
    let invite = Message::parse(bytes.clone())
        .map_err(|_| AttemptFailure::Response { code: status::MESSAGE_TOO_LARGE, q850: None })?;
    Ok(leg.rewrite_message(core, &invite, message_scope(phases)).unwrap_or(bytes))
}

/// A number as an attempt's trunk gets it, with the rule that rewrote it.
pub(crate) fn sent_number<'n>(
    attempt: &CallAttempt,
    which: NumberField,
    number: Cow<'n, str>,
) -> (Cow<'n, str>, Option<AppliedRule>) {
    match attempt.egress_settings().and_then(|egress| egress.rules.number(which, &number)) {
        Some((new, acted)) => (new.into(), Some(acted)),
        None => (number, None),
    }
}

/// Applies the egress rules to a response to an attempt's INVITE; `None` if it is unchanged.
pub(crate) fn received_response(core: &mut CommonState, attempt: &CallAttempt, response: &Message) -> Option<Message> {
    let phases = &[MessagePhase::Responses, MessagePhase::Received];
    let leg = LegTrunkRules::for_leg(core.caller.as_ref()?, Some(attempt), phases)?;
    Message::parse(leg.rewrite_message(core, response, message_scope(phases))?).ok()
}

/// Maps the callee's failure response by the egress rules; `None` if no rule matches.
pub(crate) fn received_failure(core: &mut CommonState, attempt: &CallAttempt, response: &Message) -> Option<Message> {
    Message::parse(map_failure_response(core, attempt.plan.target.trunk()?, attempt.number.max(1), response)?.1).ok()
}

/// Applies the rules to a response of transaction `server`.
pub(crate) fn sent_response(core: &mut CommonState, server: u32, code: u16, bytes: Bytes) -> (u16, Bytes) {
    let Some(caller) = core.caller.as_deref().filter(|caller| caller.server == server) else {
        return (code, apply_to_sent_dialog_message(core, &bytes, server).unwrap_or(bytes));
    };
    let Some(trunk) = caller.source.trunk().filter(|trunk| code > 100 && rules_of(trunk, 0).is_some()).cloned() else {
        return (code, bytes);
    };
    let phases = &[MessagePhase::Responses, MessagePhase::Sent];
    let leg = LegTrunkRules::for_leg(caller, None, phases);
    let parsed = |bytes: &Bytes| Message::parse(bytes.clone()).ok();
    let failure = if code >= 400 { parsed(&bytes) } else { None };
    let (code, bytes) =
        failure.and_then(|response| map_failure_response(core, &trunk, 0, &response)).unwrap_or((code, bytes));
    let rewritten = leg.and_then(|leg| {
        let response = parsed(&bytes)?;
        let offer = core.setup.invite.as_ref().and_then(|invite| invite.sdp());
        let negotiated = core.last_sdp_of_party(&response).or(offer).unwrap_or_default();
        leg.rewrite_message(core, &response, MessageScope { negotiated: &negotiated, ..message_scope(phases) })
    });
    (code, rewritten.unwrap_or(bytes))
}

/// Applies the rules to a request of ours other than an attempt's INVITE.
pub(crate) fn apply_to_sent_request(core: &mut CommonState, bytes: Bytes) -> Bytes {
    apply_to_sent_dialog_message(core, &bytes, 0).unwrap_or(bytes)
}

/// Applies the rules to a response of transaction `server`, or to a request if that is 0. `None` if the message is to
/// be sent as it is, which includes one that would exceed the limits: the dialog must go on.
fn apply_to_sent_dialog_message(core: &mut CommonState, bytes: &Bytes, server: u32) -> Option<Bytes> {
    core.leg_rules().first()?;
    let message = Message::parse(bytes.clone()).ok()?;
    let leg = core.rules_for(&message)?;
    let request = core.transactions.server_by_id(server).and_then(|server| server.request.as_deref());
    // After a takeover, the transaction of a repeated 2xx holds that response in place of its request.
    let is_repeated = request.is_some_and(|request| !request.is_request());
    let offer = if is_repeated { None } else { request.and_then(Message::sdp) };
    let negotiated = offer.or_else(|| core.last_sdp_of_party(&message)).unwrap_or_default();
    let scope = MessageScope { is_repeated, negotiated: &negotiated, ..message_scope(&[MessagePhase::Sent]) };
    leg.rewrite_message(core, &message, scope).filter(|new| Message::parse(new.clone()).is_ok())
}

/// Applies the rules to a message that is not part of call setup; `None` if it is unchanged.
pub(crate) fn apply_to_received_message(core: &mut CommonState, message: &Message, flow: &Flow) -> Option<Message> {
    let leg = core.rules_for(message)?;
    let negotiated = core.last_sdp_of_party(message).unwrap_or_default();
    let bytes = leg.rewrite_message(
        core,
        message,
        MessageScope { negotiated: &negotiated, ..message_scope(&[MessagePhase::Received]) },
    )?;
    Some(Message::parse(bytes).ok()?.from_source(flow.remote))
}
