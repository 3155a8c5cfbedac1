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
pub(crate) fn abandon_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    reason: Option<&str>,
) {
    let Some(entry) = core.transactions.client_by_id(client) else { return };
    entry.purpose = RequestPurpose::Abandoned;
    let attempt = entry.attempt;
    // Release the channel at once if the peer has not responded at all.
    if entry.is_calling() {
        core.resources.release_egress_channel(&mut core.effects, attempt);
    }
    send_cancel(core, context, client, reason);
}

/// Sends the CANCEL for the INVITE of transaction `client`. If no provisional response has arrived yet, stores the
/// request and its `reason` for later instead.
pub(crate) fn send_cancel(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    reason: Option<&str>,
) {
    let id = core.allocate_transaction_number();
    let Some(entry) = core.transactions.client_by_id(client) else { return };
    if entry.cancelling == CancelState::Sent {
        return;
    }
    entry.cancelling = CancelState::Wanted;
    entry.reason = reason.map(Box::from).or_else(|| entry.reason.take());
    let Some(bytes) = entry.build_cancel(context.now.mono) else { return };
    entry.cancelling = CancelState::Sent;
    let to = entry.to;
    let side = entry.side;
    let branch = entry.branch;
    let transports = entry.transports;
    let bytes = trunk_rules::apply_to_sent_request(core, bytes);
    // A CANCEL takes the transport of its INVITE (RFC 3261 §9.1), which a node that has taken over does not know.
    let (bytes, to) = if transports.has_settled_on_tcp() { large_requests::over_tcp(&bytes, to) } else { (bytes, to) };
    let mut cancel = ClientTransaction::new(context, id, Method::Cancel, side, to, bytes.clone());
    cancel.branch = branch;
    core.effects.extend(transports.is_undecided().then(|| large_requests::tcp_copy(cancel.summary, &bytes, to, 0)));
    core.start_client_transaction(cancel, bytes);
}

/// The transaction for a response to the second copy of the large request `client`; `None` to ignore the response. An
/// INVITE that the peer treats separately gets an abandoned transaction, so that it cannot end or double the call.
pub(crate) fn find_transaction_of_duplicate(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    response: &Message,
) -> Option<u32> {
    let code = response.code().filter(|code| *code > 100)?;
    let id = core.allocate_transaction_number();
    let is_known = core.leg_pairs.iter().flat_map(|path| &path.legs).any(|leg| leg.dialog.matches(response));
    let first = core.transactions.client_by_id(client).filter(|first| first.method == Method::Invite)?;
    // A second 2xx is released like that of a fork, with a CDR for the carrier's charge.
    if code < 300 && (is_known || first.summary.is_within || (code >= 200 && first.accepted_to_tag.is_some())) {
        return Some(client);
    }
    let mut second = ClientTransaction::new(context, id, Method::Invite, first.side, first.to, first.sent_request()?);
    second.branch = first.branch;
    second.purpose = RequestPurpose::Abandoned;
    second.summary = first.summary;
    second.transports = first.transports.for_duplicate_transaction();
    second.credentials = first.credentials.clone();
    core.transactions.clients.push(Box::new(second));
    Some(id)
}

pub(crate) fn on_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    about: OutgoingRequestRef,
    message: &Message,
) {
    let code = message.code().unwrap_or(0);
    if code < 200 {
        return send_cancel(core, context, about.client, None);
    }
    core.resources.release_egress_channel(&mut core.effects, about.attempt);
    let abandoned = core.transactions.client_by_id(about.client).and_then(|client| {
        // After a 2xx, another fork may answer too.
        if code < 300 { client.abandoned.clone() } else { client.abandoned.take() }
    });
    if code < 300 {
        end_unwanted_fork(core, context, about.client, message);
        abandoned.iter().for_each(|abandoned| core.record_late_answer(context, abandoned));
    }
}

/// Ends the unwanted dialog that a late 2xx, or a 2xx from a second fork, has created: sends ACK, then BYE. A dialog
/// that a takeover [may keep](crate::setup::adoption) gets only the ACK.
pub(crate) fn end_unwanted_fork(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    message: &Message,
) {
    let Some(entry) = core.transactions.client_by_id(client) else { return };
    let side = entry.side;
    let credentials = entry.credentials.as_ref().and_then(|credentials| credentials.for_next_request());
    let is_sip_i = entry.is_sip_i;
    let Some(mut leg) = core.create_called_leg(context, client, message) else { return };
    ack::acknowledge_on(core, context, client, &leg);
    if core.takeover.is_adoptable_dialog(message) {
        return;
    }
    // The discarded early dialog may have used CSeq numbers for PRACKs.
    leg.dialog.take_over(core.takeover_cseq_gap());
    // A callee repeats its 2xx until the ACK, even after another node's BYE.
    if let Some(recalled) = core.takeover.find_cancelled_invite_of_other_node(client) {
        leg.attempt = recalled.attempt;
        return checked_bye::end_former_callee(core, context, leg);
    }
    let number = core.allocate_transaction_number();
    let bye = leg.dialog.request(
        Method::Bye,
        core.build_via(context, &leg.flow, number),
        None,
        context.settings.max_forwards,
    );
    let bye = trunk_rules::apply_to_sent_request(core, bye.header(Name::Reason, "SIP;cause=487").finish());
    let bye = if is_sip_i { sip_i::set_isup_for_recipient(schema::Isup::Generate, bye) } else { bye };
    let mut teardown = ClientTransaction::new(context, number, Method::Bye, side, leg.flow, bye.clone());
    teardown.credentials = credentials;
    core.start_client_transaction(teardown, bye);
}
