//! Abandoned INVITEs: sends CANCEL once it is allowed, and ACK and BYE if a 2xx arrives anyway (RFC 3261 §9.1,
//! §13.2.2.4).

use crate::context::NodeContextWithTime;
use crate::core::event::OutgoingRequestRef;
use crate::core::large_requests;
use crate::core::sip_i;
use crate::core::transactions::{CancelState, ClientTransaction, RequestPurpose};
use crate::core::{CommonState, trunk_rules};
use crate::dialog::{ack, checked_bye};
use sip::{Message, Method, Name};

/// Abandons an INVITE. Sends CANCEL now, or once a provisional response allows it.
pub(crate) fn give_up(core: &mut CommonState, env: &NodeContextWithTime<'_>, client: u32, reason: Option<&str>) {
    let Some(entry) = core.tx.client(client) else { return };
    entry.purpose = RequestPurpose::Abandoned;
    let attempt = entry.attempt;
    // Release the channel at once if the peer has not responded at all.
    if entry.is_calling() {
        core.resources.release_egress(&mut core.out, attempt);
    }
    send_cancel(core, env, client, reason);
}

/// Sends the CANCEL for the INVITE of transaction `client`. If no provisional response has arrived yet, stores the
/// request and its `reason` for later instead.
pub(crate) fn send_cancel(core: &mut CommonState, env: &NodeContextWithTime<'_>, client: u32, reason: Option<&str>) {
    let id = core.number();
    let Some(entry) = core.tx.client(client) else { return };
    if entry.cancelling == CancelState::Sent {
        return;
    }
    entry.cancelling = CancelState::Wanted;
    entry.reason = reason.map(Box::from).or_else(|| entry.reason.take());
    let Some(bytes) = entry.cancel(env.now.mono) else { return };
    entry.cancelling = CancelState::Sent;
    let (to, side, branch, transports) = (entry.to, entry.side, entry.branch, entry.transports);
    let bytes = trunk_rules::sent(core, bytes);
    // A CANCEL takes the transport of its INVITE (RFC 3261 §9.1), which a node that has taken over does not know.
    let (bytes, to) = if transports.is_tcp() { large_requests::over_tcp(&bytes, to) } else { (bytes, to) };
    let mut cancel = ClientTransaction::new(env, id, Method::Cancel, side, to, bytes.clone());
    cancel.branch = branch;
    core.out.extend(transports.is_undecided().then(|| large_requests::tcp_copy(cancel.outline, &bytes, to, 0)));
    core.begin(cancel, bytes);
}

/// The transaction for a response to the second copy of the large request `client`; `None` to ignore the response. An
/// INVITE that the peer treats separately gets an abandoned transaction, so that it cannot end or double the call.
pub(crate) fn of_duplicate(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    client: u32,
    response: &Message,
) -> Option<u32> {
    let (code, id) = (response.code().filter(|code| *code > 100)?, core.number());
    let is_known = core.paths.iter().flat_map(|path| &path.legs).any(|leg| leg.dialog.matches(response));
    let first = core.tx.client(client).filter(|first| first.method == Method::Invite)?;
    // A second 2xx is released like that of a fork, with a CDR for the carrier's charge.
    if code < 300 && (is_known || first.outline.is_within || (code >= 200 && first.won.is_some())) {
        return Some(client);
    }
    let mut second = ClientTransaction::new(env, id, Method::Invite, first.side, first.to, first.sent()?);
    (second.branch, second.purpose, second.outline) = (first.branch, RequestPurpose::Abandoned, first.outline);
    (second.transports, second.credentials) = (first.transports.of_duplicate(), first.credentials.clone());
    core.tx.clients.push(Box::new(second));
    Some(id)
}

pub(crate) fn on_response(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    about: OutgoingRequestRef,
    message: &Message,
) {
    let code = message.code().unwrap_or(0);
    if code < 200 {
        return send_cancel(core, env, about.client, None);
    }
    core.resources.release_egress(&mut core.out, about.attempt);
    let abandoned = core.tx.client(about.client).and_then(|client| {
        // After a 2xx, another fork may answer too.
        if code < 300 { client.abandoned.clone() } else { client.abandoned.take() }
    });
    if code < 300 {
        end_fork(core, env, about.client, message);
        abandoned.iter().for_each(|abandoned| core.record_late_answer(env, abandoned));
    }
}

/// Ends the unwanted dialog that a late 2xx, or a 2xx from a second fork, has created: sends ACK, then BYE. A dialog
/// that a takeover [may keep](crate::setup::adoption) gets only the ACK.
pub(crate) fn end_fork(core: &mut CommonState, env: &NodeContextWithTime<'_>, client: u32, message: &Message) {
    let Some(entry) = core.tx.client(client) else { return };
    let (side, credentials) = (entry.side, entry.credentials.as_ref().and_then(|credentials| credentials.renewed()));
    let is_sip_i = entry.is_sip_i;
    let Some(mut leg) = core.called_leg(env, client, message) else { return };
    ack::acknowledge_on(core, env, client, &leg);
    if core.takeover.is_adoptable(message) {
        return;
    }
    // The discarded early dialog may have used CSeq numbers for PRACKs.
    leg.dialog.take_over(core.spare());
    // A callee repeats its 2xx until the ACK, even after another node's BYE.
    if let Some(recalled) = core.takeover.find_recalled(client) {
        leg.attempt = recalled.attempt;
        return checked_bye::end_former_callee(core, env, leg);
    }
    let number = core.number();
    let bye = leg.dialog.request(Method::Bye, core.via(env, &leg.flow, number), None, env.settings.max_forwards);
    let bye = trunk_rules::sent(core, bye.header(Name::Reason, "SIP;cause=487").finish());
    let bye = if is_sip_i { sip_i::request_for(schema::Isup::Generate, bye) } else { bye };
    let mut teardown = ClientTransaction::new(env, number, Method::Bye, side, leg.flow, bye.clone());
    teardown.credentials = credentials;
    core.begin(teardown, bye);
}
