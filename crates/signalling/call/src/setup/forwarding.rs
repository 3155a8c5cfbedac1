//! Writes who has forwarded a call into its outgoing INVITE, as Diversion (RFC 5806) or History-Info (RFC 7044).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::{CallAttempt, diversion_reason};
use crate::core::caller::Caller;
use crate::identity::asserted::{escape_user_part, user_phone_parameter};
use crate::message::topology_hiding::TopologyHiding;
use schema::ForwardingHeader;
use sip::history::{self, Diversion};
use sip::{MessageBuilder, Name};
use trunk::translate;

/// Writes the DIDs of ours that forwarded the call, at our `host`. For a trunk with `forwarding_headers`, the
/// forwardings in the caller's INVITE are part of the list; for any other callee they pass with the other headers.
pub(super) fn write_forwarding_headers(
    builder: &mut MessageBuilder,
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    host: &str,
) {
    let own = own_diversions(core, context, caller, attempt, host);
    let Some(trunk) = attempt.plan.target.trunk().filter(|trunk| !trunk.forwarding_headers.is_empty()) else {
        return own.iter().for_each(|it| builder.add_pieces(Name::Diversion, &[&it.address, ";reason=", &it.reason]));
    };
    let reads = |header: ForwardingHeader| trunk.forwarding_headers.contains(&header);
    let mut all = Vec::<Diversion>::new();
    if let Some(invite) = core.setup.invite.as_deref() {
        let hiding = TopologyHiding::for_initial_invite(context, caller, invite, host, &attempt.callee());
        all.extend(history::diversions(invite).into_iter().filter_map(|it| hiding.visible_diversion(it)));
        if all.is_empty() && own.is_empty() && reads(ForwardingHeader::HistoryInfo) {
            // It may record something else, such as the service number that was dialled (RFC 8119).
            hiding.copy_history(builder, invite);
        }
    }
    all.extend(own.into_iter().rev());
    if reads(ForwardingHeader::Diversion) {
        all.iter().rev().for_each(|it| builder.add(Name::Diversion, it.value()));
    }
    if reads(ForwardingHeader::HistoryInfo) && !all.is_empty() {
        // A service URN cannot carry a cause.
        let called = Some(&*attempt.called_out).filter(|called| !called.starts_with("urn:"));
        let target = format_address(called.unwrap_or(&attempt.plan.called), host);
        builder.add(Name::HistoryInfo, history::history_info(&all, &target).join(", "));
    }
}

/// The forwardings by our own DIDs, most recent first.
fn own_diversions(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    attempt: &CallAttempt,
    host: &str,
) -> Vec<Diversion> {
    // The tables do not show the cause of the latest fallback if several causes lead to one destination.
    let mut missed = core.setup.route.as_ref().and_then(|route| route.missed);
    let mut own = Vec::new();
    for forwarder in context.view.forwarders(&caller.called, &caller.destinations_from_lookup(), &attempt.plan) {
        let reason = match missed.take_if(|_| forwarder.on_failure).or(forwarder.missed) {
            Some(missed) => diversion_reason(missed),
            None if forwarder.on_failure => "no-answer",
            None => "unconditional",
        };
        let number = forwarder.number.to_string();
        let notation = context.view.notation(attempt.plan.target.as_origin());
        own.push(Diversion::new(format_address(&translate::caller(&number, &notation), host), reason));
    }
    own
}

fn format_address(number: &str, host: &str) -> String {
    ["<sip:", &*escape_user_part(number), "@", host, user_phone_parameter(number), ">"].concat()
}
