//! Drives one call until it is offered or rejected. Every channel, port and credit that it asks for is granted.

use super::peer;
use crate::Call;
use crate::context::NodeContext;
use crate::effect::{Effect, RelayPortRequest};
use crate::id::CallId;
use crate::input::{ChannelRefusal, Input};
use crate::inquiry::{ExternalQuery, ExternalQueryReply};
use crate::note::TraceNote;
use crate::record::{CdrOperation, CdrRow};
use primitives::clock::Now;
use routing::plan::essential::EssentialCall;
use routing::{AttemptTarget, CallOrigin, Query, Refusal};
use sip::digest::Challenge;
use sip::{Flow, Message, Method, status};

/// The responses to a caller ID that is not signed as the trunk requires (RFC 8224 §6.2.2).
const STIR_STATUS_CODES: [u16; 4] = [
    status::USE_IDENTITY_HEADER,
    status::BAD_IDENTITY_INFO,
    status::UNSUPPORTED_CREDENTIAL,
    status::INVALID_IDENTITY_HEADER,
];
const PLACEHOLDER_RELAY_PORT: u16 = 20_000;

/// How far a call got.
enum DryRunEnd {
    /// An INVITE was sent to this target.
    Offered(AttemptTarget),
    /// The node itself serves the caller, or waits for something that a dry run lacks.
    Accepted,
    Challenged(Option<Challenge>),
    /// The source was not recognised.
    TurnedAway,
    Rejected {
        code: u16,
        reason: String,
    },
}

/// # Errors
/// Why the call fails.
pub(super) fn place_call(cx: &NodeContext<'_>, now: Now, call: &EssentialCall<'_>) -> Result<(), String> {
    let flow = match peer::find_arrival(cx.view, cx.locals, call.origin) {
        Ok(flow) => flow,
        Err(Some(why)) => return Err(why.to_owned()),
        Err(None) => return Ok(()),
    };
    let mut end = run_invite(cx, now, peer::write_invite(call, &flow, None), flow);
    if let DryRunEnd::Challenged(challenge) = end {
        end = run_invite(cx, now, peer::write_invite(call, &flow, challenge), flow);
    }
    match end {
        DryRunEnd::Offered(target) if !call.attempts.iter().any(|planned| planned.target.name() == target.name()) => {
            Err(format!("the call goes to {} instead", peer::describe_target(&target)))
        }
        DryRunEnd::Offered(_) | DryRunEnd::Accepted => Ok(()),
        // Only the phone knows its address and its SIP domain.
        DryRunEnd::Challenged(_) | DryRunEnd::TurnedAway if matches!(call.origin, CallOrigin::User(_)) => Ok(()),
        DryRunEnd::Challenged(_) | DryRunEnd::TurnedAway => Err("the trunk is not recognised".to_owned()),
        DryRunEnd::Rejected { code, .. } if STIR_STATUS_CODES.contains(&code) || is_caller_refused(call) => Ok(()),
        DryRunEnd::Rejected { code, reason } => Err(format!("{reason} ({code})")),
    }
}

/// Whether the made-up caller ID is the reason for a rejection.
fn is_caller_refused(call: &EssentialCall<'_>) -> bool {
    let EssentialCall { view, at, origin, called, caller, .. } = *call;
    let query = Query { origin, called, caller, at, seed: 0, explain: false, quality: None };
    matches!(view.plan(&query), Err(Refusal::DeniedCaller { .. }))
}

fn run_invite(cx: &NodeContext<'_>, now: Now, invite: Option<Message>, flow: Flow) -> DryRunEnd {
    let Some(message) = invite else { return DryRunEnd::Accepted };
    let mut call = Call::new(CallId { shard: 0, epoch: 0, call: 1 }, 0, now);
    call.handle_input(cx, now, Input::Message { message, flow });
    let mut progress = DryRunProgress::default();
    while let Some(effect) = call.poll_effect() {
        if let Some(input) = progress.execute_effect(cx, effect) {
            call.handle_input(cx, now, input);
        }
        if let Some(end) = progress.end.take() {
            return end;
        }
    }
    progress.into_result()
}

struct DialledTarget {
    target: AttemptTarget,
    /// Whether the node has a listener for it.
    is_reachable: bool,
}

/// What a call has done so far.
#[derive(Default)]
struct DryRunProgress {
    /// The target of the latest attempt.
    target: Option<DialledTarget>,
    is_turned_away: bool,
    /// The final response to the caller.
    rejection: Option<u16>,
    last_row: Option<CdrRow>,
    end: Option<DryRunEnd>,
}

impl DryRunProgress {
    #[allow(
        clippy::wildcard_enum_match_arm,
        reason = "no other effect has a reply that a call waits for before its INVITE"
    )]
    fn execute_effect(&mut self, cx: &NodeContext<'_>, effect: Effect) -> Option<Input> {
        match effect {
            Effect::AcquireIngress { .. } => return Some(Input::Admitted(Ok(()))),
            Effect::AcquireEgress { attempt, target, .. } => {
                let hops = peer::find_hops(cx.locals, &target);
                let is_reachable = hops.iter().any(|hop| peer::has_listener(cx.locals, target.trunk(), hop));
                self.target = Some(DialledTarget { target, is_reachable });
                let result = if hops.is_empty() { Err(ChannelRefusal::Unresolvable) } else { Ok(hops) };
                return Some(Input::EgressAcquired { attempt, result });
            }
            Effect::Anchor { ports } => {
                let allocate = |port: RelayPortRequest| peer::placeholder_address(port.peer, PLACEHOLDER_RELAY_PORT);
                return Some(Input::Anchored(Some(ports.into_iter().map(|stream| stream.map(allocate)).collect())));
            }
            Effect::FreeMedia => return Some(Input::MediaFreed(Box::default())),
            Effect::CheckDelivery(_) => return Some(Input::DeliveryChecked(None)),
            Effect::Inquire { id, inquiry } if matches!(*inquiry, ExternalQuery::Lookup(_)) => {
                let reply = ExternalQueryReply::Lookup(lookup::Outcome::Answered(lookup::Answer::no_data()));
                return Some(Input::Replied { id, reply: Box::new(reply) });
            }
            Effect::Send { bytes, outline: summary, .. } if summary.method == Method::Invite => match summary.code {
                None => {
                    self.end = Some(
                        self.target.take().map_or(DryRunEnd::Accepted, |dialled| DryRunEnd::Offered(dialled.target)),
                    )
                }
                Some(status::UNAUTHORIZED) => {
                    let challenge = Message::parse(bytes).ok().and_then(|response| Challenge::choose(&response));
                    self.end = Some(DryRunEnd::Challenged(challenge));
                }
                Some(code @ 300..) => self.rejection = Some(code),
                Some(_) => {}
            },
            Effect::Note(TraceNote::TurnedAway { .. }) => self.is_turned_away = true,
            Effect::Record(CdrOperation::Close(row)) => self.last_row = Some(CdrRow::clone(&row)),
            _ => {}
        }
        None
    }

    fn into_result(self) -> DryRunEnd {
        if self.is_turned_away {
            return DryRunEnd::TurnedAway;
        }
        let Some(code) = self.rejection else { return DryRunEnd::Accepted };
        let reason = self.last_row.as_ref().map_or_else(|| sip::status::reason(code), |row| &row.reason);
        let reason = match &self.target {
            Some(DialledTarget { target, is_reachable: false }) => {
                format!("{}: {}", peer::describe_target(target), peer::NO_LISTENER_REASON)
            }
            Some(DialledTarget { target, is_reachable: true }) => {
                format!("{}: {reason}", peer::describe_target(target))
            }
            None => reason.to_owned(),
        };
        DryRunEnd::Rejected { code, reason }
    }
}
