//! A call that the API places. Its caller is a local party with the identity of a SIP user or trunk. It has an INVITE,
//! so that it is admitted, routed, charged and taken over like that party's own call, but no transaction to respond in.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::effect::{CheckpointKind, Effect};
use crate::identity::asserted::escape_user_part;
use crate::identity::source::TrunkOrUser;
use crate::input::{ANNOUNCEMENT_PSEUDO_FLOW, ANNOUNCEMENT_URI_HOST};
use crate::media::local_sdp;
use crate::note::{IdentificationMethod, TraceNote};
use crate::state::{ClearingState, State, arriving};
use crate::steps::action;
use proto::PlaceCallRequest;
use sip::via::MAGIC_COOKIE;
use sip::{Message, MessageBuilder, Method, Name};
use std::sync::Arc;

/// Begins the call.
pub(crate) fn place_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: PlaceCallRequest,
) -> State {
    let source = TrunkOrUser::from_stored_name(context.view, &request.source, request.is_user);
    let invite = build_invite(core, context, &source, &request);
    let actions = core.actions.get_or_insert_default();
    let are_queued = request.actions.into_iter().all(|action| actions.add_action(action));
    if !are_queued {
        return ClearingState::without_response_or_cdr(core, context);
    }
    let Some(invite) = invite else { return ClearingState::without_response_or_cdr(core, context) };
    core.add_trace_note(TraceNote::Recognised { from: source.to_trace_party(), by: IdentificationMethod::Api });
    // No caller would retransmit its request to another node.
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    arriving::begin_call(core, context, source, 0, &Arc::new(invite), &ANNOUNCEMENT_PSEUDO_FLOW)
}

/// The INVITE that `source` would have sent.
fn build_invite(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    source: &TrunkOrUser,
    request: &PlaceCallRequest,
) -> Option<Message> {
    let caller = match source {
        _ if !request.caller.is_empty() => request.caller.clone(),
        TrunkOrUser::User(user) => user.login().to_owned(),
        TrunkOrUser::Trunk(trunk) => {
            trunk.ingress.as_ref()?.default_caller.map_or_else(|| "anonymous".to_owned(), |number| number.to_string())
        }
    };
    let [from, to] = [&*caller, action::dialled_target(&request.called)?]
        .map(|it| format!("sip:{}@{ANNOUNCEMENT_URI_HOST}", escape_user_part(it)));
    let invite = MessageBuilder::request(Method::Invite, &to)
        .header(Name::Via, format_args!("SIP/2.0/UDP {ANNOUNCEMENT_URI_HOST};branch={MAGIC_COOKIE}{}", core.id))
        .header(Name::MaxForwards, context.settings.max_forwards)
        .header(Name::From, format_args!("<{from}>;tag=local"))
        .header(Name::To, format_args!("<{to}>"))
        .header(Name::CallId, format_args!("api-{}", core.id))
        .header(Name::CSeq, "1 INVITE")
        .header(Name::Contact, format_args!("<{from}>"));
    Message::parse(invite.finish_with("application/sdp", &local_sdp::build_offer())).ok()
}
