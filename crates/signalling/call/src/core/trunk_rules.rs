//! Applies a trunk's [`Rules`] to the INVITE that starts a call and to its responses, and reports what they did to the
//! SIP trace and the CDR.

use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::note::Note;
use crate::record::RecordedHeader;
use bytes::Bytes;
use rules::{Acted, Header, Number, Phase, Rules, Status, Variable, Variables};
use schema::Trunk;
use sip::{Builder, Message, Name};
use std::borrow::Cow;
use std::sync::Arc;
use trunk::{Failure, translate};

/// The most headers that are recorded for the caller, and for each attempt.
const MOST_RECORDED: usize = 8;
/// The length in bytes at which the name and value of a recorded header are cut.
const LONGEST_RECORDED: usize = 256;

/// The rules of one trunk for one leg.
struct LegRules {
    trunk: Arc<Trunk>,
    /// The attempt; 0 for the caller's leg.
    attempt: u32,
}

/// A rewritten message would exceed the limits of a SIP message.
pub(crate) struct TooLarge;

impl LegRules {
    /// `None` if the party has no rules for this direction.
    fn of(trunk: Option<&Arc<Trunk>>, attempt: u32) -> Option<Self> {
        let trunk = trunk.filter(|trunk| rules_of(trunk, attempt).is_some_and(|rules| !rules.is_empty()))?;
        Some(Self { trunk: Arc::clone(trunk), attempt })
    }

    fn of_callee(attempt: &Try) -> Option<Self> {
        Self::of(attempt.plan.target.trunk(), attempt.number.max(1))
    }

    fn of_caller(core: &Core) -> Option<Self> {
        Self::of(core.caller.as_ref()?.source.trunk(), 0)
    }

    fn rules(&self) -> Option<&Rules> {
        rules_of(&self.trunk, self.attempt)
    }

    fn has_header_rules(&self, phase: Phase) -> bool {
        self.rules().is_some_and(|rules| rules.has_header_rules(phase))
    }

    fn note(&self, core: &mut Core, Acted { rule, what }: Acted) {
        core.note(Note::Rule { attempt: self.attempt, trunk: self.trunk.name.clone(), rule, what });
    }

    /// Applies the header rules to a message of `caller`'s call, and returns it if they changed it.
    fn rewrite(&self, core: &mut Core, caller: &Caller, message: &Message) -> Option<Bytes> {
        let phase = if message.is_request() { Phase::Invite } else { Phase::Responses };
        let rules = self.rules().filter(|rules| rules.has_header_rules(phase))?;
        // What the ingress rules write is checked for a withheld number when it is forwarded.
        let is_withheld = self.attempt > 0 && caller.hidden && !self.trunk.is_trusted();
        let (id, invite) = (core.id, core.invite.clone());
        let variables: Variables<'_, '_> = &|variable| match variable {
            Variable::Caller | Variable::Header(_) | Variable::SourceIp if is_withheld => None,
            Variable::Caller => caller.identity.asserted.as_deref().or(caller.identity.from.as_deref()).map(Cow::from),
            Variable::Called => Some(Cow::from(&*caller.called)),
            Variable::Account => Some(caller.source.account().to_string().into()),
            Variable::IngressTrunk => caller.source.trunk().map(|trunk| Cow::from(&*trunk.name)),
            Variable::CallId => Some(id.to_string().into()),
            Variable::SourceIp => Some(caller.flow.remote.ip().to_string().into()),
            Variable::Header(name) => {
                headers_of(invite.as_deref()?).find(|header| header.name.eq_ignore_ascii_case(name)).map(|it| it.value)
            }
        };
        let mut headers: Vec<Header<'_>> = headers_of(message).collect();
        let outcome = rules.apply(phase, &mut headers, variables);
        outcome.recorded.iter().for_each(|header| record(&mut core.recorded, self.attempt, header));
        outcome.acted.into_iter().for_each(|acted| self.note(core, acted));
        outcome.is_changed.then(|| {
            let start = match message.code() {
                Some(code) => Builder::status_as(code, message.reason_phrase()),
                None => Builder::request_as(message.method_text(), message.uri()),
            };
            finish(start, headers, message)
        })
    }

    /// Maps a failure response, if a rule matches it.
    fn map(&self, core: &mut Core, response: &Message) -> Option<(u16, Bytes)> {
        let (new, acted) = self.rules()?.response(Status { code: response.code()?, cause: response.q850() })?;
        self.note(core, acted);
        let reason = new.cause.map(|cause| Header { name: "Reason", value: format!("Q.850;cause={cause}").into() });
        let headers = headers_of(response).filter(|header| header.name != Name::Reason.text()).chain(reason);
        Some((new.code, finish(Builder::status(new.code), headers, response)))
    }
}

fn rules_of(trunk: &Trunk, attempt: u32) -> Option<&Rules> {
    match attempt {
        0 => trunk.ingress.as_ref().map(|ingress| &ingress.rules),
        _ => trunk.egress.as_ref().map(|egress| &egress.rules),
    }
}

/// A message's headers under their full names, except those that [`finish`] writes.
fn headers_of(message: &Message) -> impl Iterator<Item = Header<'_>> {
    let fields = message.fields().iter().filter(|field| !matches!(field.name, Name::ContentType | Name::ContentLength));
    fields.filter_map(|field| {
        let name = match field.name.text() {
            "" => std::str::from_utf8(message.field_name(field)).ok()?,
            known => known,
        };
        Some(Header { name, value: String::from_utf8_lossy(message.field_value(field)) })
    })
}

/// Completes a message with these headers and the body of `original`. The builder keeps each value on one line.
fn finish<'m>(mut builder: Builder, headers: impl IntoIterator<Item = Header<'m>>, original: &Message) -> Bytes {
    headers.into_iter().for_each(|header| builder.add_as(header.name, &header.value));
    builder.finish_with(original.get(Name::ContentType).unwrap_or("text/plain"), &original.body())
}

/// Keeps a header for the CDR. A later line replaces an earlier one of the same name.
fn record(recorded: &mut Vec<RecordedHeader>, attempt: u32, header: &Header<'_>) {
    let cut = |text: &str| text[..text.floor_char_boundary(LONGEST_RECORDED)].to_owned();
    let name = cut(header.name).to_ascii_lowercase();
    recorded.retain(|known| known.attempt != attempt || known.name != name);
    if recorded.iter().filter(|known| known.attempt == attempt).count() < MOST_RECORDED {
        recorded.push(RecordedHeader { attempt, name, value: cut(&header.value) });
    }
}

/// Applies the ingress rules to the INVITE of a caller that was just authenticated. From here on the call knows only
/// the result, so the caller ID policy also covers what the rules wrote.
///
/// # Errors
/// Fails if the result is too large. The original INVITE must not be used instead, because it has unwanted headers.
pub(crate) fn received_invite(core: &mut Core, caller: &Caller, invite: &Message) -> Result<Option<Message>, TooLarge> {
    let Some(leg) = LegRules::of(caller.source.trunk(), 0) else { return Ok(None) };
    let Some(bytes) = leg.rewrite(core, caller, invite) else { return Ok(None) };
    Message::parse(bytes).map(|new| Some(new.from_source(caller.flow.remote))).map_err(|_| TooLarge)
}

/// Adds the ingress number rules that acted to the trace. They are applied where the numbers are read.
pub(crate) fn note_received_numbers(core: &mut Core, view: &routing::View, caller: &Caller) {
    let Some(leg) = LegRules::of(caller.source.trunk(), 0) else { return };
    let called = translate::called_by_rule(view, caller.source.origin(), &caller.called_in);
    let shown = leg.rules().and_then(|rules| rules.number(Number::Caller, &caller.caller_in));
    called.into_iter().chain(shown).for_each(|(_, acted)| leg.note(core, acted));
}

/// Applies the egress header rules to an attempt's finished INVITE.
///
/// # Errors
/// Fails the attempt if the INVITE is too large to be checked.
pub(crate) fn sent_invite(core: &mut Core, caller: &Caller, attempt: &mut Try, bytes: Bytes) -> Result<Bytes, Failure> {
    let Some(leg) = LegRules::of_callee(attempt) else { return Ok(bytes) };
    std::mem::take(&mut attempt.renumbered).into_iter().for_each(|acted| leg.note(core, acted));
    if !leg.has_header_rules(Phase::Invite) {
        return Ok(bytes);
    }
    let invite = Message::parse(bytes.clone()).map_err(|_| Failure::Response { code: 513, q850: None })?;
    Ok(leg.rewrite(core, caller, &invite).unwrap_or(bytes))
}

/// A number as an attempt's trunk gets it, with the rule that rewrote it.
pub(crate) fn sent_number<'n>(attempt: &Try, which: Number, number: Cow<'n, str>) -> (Cow<'n, str>, Option<Acted>) {
    match attempt.egress().and_then(|egress| egress.rules.number(which, &number)) {
        Some((new, acted)) => (new.into(), Some(acted)),
        None => (number, None),
    }
}

/// Applies the egress header rules to a response from the callee; `None` if it is unchanged.
pub(crate) fn received_response(core: &mut Core, attempt: &Try, response: &Message) -> Option<Message> {
    let leg = LegRules::of_callee(attempt).filter(|_| response.code() != Some(100))?;
    let caller = core.caller.take()?;
    let bytes = leg.rewrite(core, &caller, response);
    core.caller = Some(caller);
    Message::parse(bytes?).ok()
}

/// Maps the callee's failure response by the egress rules; `None` if no rule matches.
pub(crate) fn received_failure(core: &mut Core, attempt: &Try, response: &Message) -> Option<Message> {
    Message::parse(LegRules::of_callee(attempt)?.map(core, response)?.1).ok()
}

/// Applies the ingress rules to a response of transaction `server`, if that is the caller's INVITE.
pub(crate) fn sent_response(core: &mut Core, server: u32, code: u16, bytes: Bytes) -> (u16, Bytes) {
    let is_setup = code > 100 && core.caller.as_ref().is_some_and(|caller| caller.server == server);
    let leg = if is_setup { LegRules::of_caller(core) } else { None };
    let Some(leg) = leg.filter(|leg| code >= 400 || leg.has_header_rules(Phase::Responses)) else {
        return (code, bytes);
    };
    let parsed = |bytes: &Bytes| Message::parse(bytes.clone()).ok();
    let (code, bytes) = parsed(&bytes).and_then(|response| leg.map(core, &response)).unwrap_or((code, bytes));
    let caller = core.caller.take();
    let rewritten =
        caller.as_deref().zip(parsed(&bytes)).and_then(|(caller, response)| leg.rewrite(core, caller, &response));
    core.caller = caller;
    (code, rewritten.unwrap_or(bytes))
}
