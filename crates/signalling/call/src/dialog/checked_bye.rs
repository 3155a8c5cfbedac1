//! A BYE to a party that may already have left the call at another node. The party is asked first, so that it gets no
//! second BYE. The question is an UPDATE (RFC 3311). OPTIONS would not do: many answer it without regard to the dialog.

use crate::context::NodeContextWithTime;
use crate::core::bye::{ByeReason, CheckedBye, CheckedDialog};
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::MediaSide;
use sip::dialog::Dialog;
use sip::{Message, Method, status};
use std::time::Duration;

/// How long a BYE to a callee waits for its response: four transmissions over UDP. A needless BYE is harmless, whereas
/// a missing one lets a carrier go on charging.
const CHECKED_BYE_TIMEOUT: Duration = Duration::from_secs(4);

/// Whether the response to an UPDATE shows that its sender has left the call (RFC 3261 §12.2.2). PJSIP, and so
/// Asterisk, keeps the dialog for 32 s after a BYE, and meanwhile responds with a 500 of its own. Any other 500 may
/// mean an outdated CSeq in a live dialog.
#[must_use]
pub fn shows_ended_dialog(response: &Message) -> bool {
    match response.code() {
        Some(status::CALL_DOES_NOT_EXIST) => true,
        Some(status::SERVER_INTERNAL_ERROR) => response.reason_phrase() == b"Unhandled by dialog usages",
        _ => false,
    }
}

impl CheckedBye {
    fn send_bye(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        match self.dialog {
            CheckedDialog::OfCall { side, why } => core.send_bye(context, side, &why),
            CheckedDialog::FormerCallee(leg) => {
                let credentials = core.credentials_for(&leg);
                let request = (Method::Bye, RequestPurpose::FireAndForget);
                core.send_request_on_detached_leg(context, (MediaSide::B, *leg), request, credentials);
            }
        }
    }
}

/// Ends the leg on `side`. If the takeover's re-INVITE is open, its response tells whether the party has left.
pub(crate) fn end_leg(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide, why: &ByeReason) {
    let is_peer = core.leg(side).is_some_and(|leg| !leg.has_hung_up && !leg.is_internal_media_endpoint())
        && !core.is_linked_to_other_call(side);
    let mut client = None;
    if is_peer {
        let mut open = core.transactions.clients.iter().filter(|client| client.is_pending_reinvite());
        client = open.find(|client| client.purpose == RequestPurpose::AfterTakeover(side)).map(|client| client.id);
    }
    if is_peer && client.is_none() {
        let update = OutgoingDialogRequest::new(context, "UPDATE", RequestPurpose::FireAndForget, b"");
        client = core.send_dialog_request(context, side, update, |_| {});
    }
    match client {
        Some(client) => wait_for_response(core, context, client, CheckedDialog::OfCall { side, why: why.clone() }),
        None => core.send_bye(context, side, why),
    }
}

/// Ends an early dialog that the call's previous node had with a callee, in case the callee has answered that node.
pub(crate) fn end_former_callee(core: &mut CommonState, context: &NodeContextWithTime<'_>, mut leg: Leg) {
    core.takeover.remove_adoptable_dialog(&leg.dialog);
    let credentials = core.credentials_for(&leg);
    if core.takeover.is_given_up {
        let request = (Method::Bye, RequestPurpose::FireAndForget);
        core.send_request_on_detached_leg(context, (MediaSide::B, leg), request, credentials);
        return;
    }
    let request = (Method::Update, RequestPurpose::FireAndForget);
    let client = core.send_request_on_detached_leg(context, (MediaSide::B, leg.clone()), request, credentials);
    // The UPDATE has taken one CSeq number, and takes another if it is challenged.
    leg.dialog.next_seq();
    leg.dialog.next_seq();
    wait_for_response(core, context, client, CheckedDialog::FormerCallee(Box::new(leg)));
}

/// Drops the BYE that [`end_former_callee`] has not sent yet in `dialog`. Returns its leg, which has the current CSeq.
pub(crate) fn withdraw_bye(core: &mut CommonState, dialog: &Dialog) -> Option<Leg> {
    let byes = &mut core.takeover.unsettled.as_mut()?.checked_byes;
    let is_in_dialog = |bye: &mut CheckedBye| match &bye.dialog {
        CheckedDialog::FormerCallee(leg) => {
            leg.dialog.call_id() == dialog.call_id() && leg.dialog.remote_tag() == dialog.remote_tag()
        }
        CheckedDialog::OfCall { .. } => false,
    };
    match byes.extract_if(.., is_in_dialog).last()?.dialog {
        CheckedDialog::FormerCallee(leg) => Some(*leg),
        CheckedDialog::OfCall { .. } => None,
    }
}

fn wait_for_response(core: &mut CommonState, context: &NodeContextWithTime<'_>, client: u32, dialog: CheckedDialog) {
    // A caller charges nothing. A node without a lease may send the BYE only in reaction to the response.
    let is_caller = matches!(dialog, CheckedDialog::OfCall { side: MediaSide::A, .. });
    let awaits_transaction = is_caller || core.takeover.may_be_out_of_sequence;
    let timeout = if awaits_transaction { context.settings.timers.give_up() } else { CHECKED_BYE_TIMEOUT };
    let bye = CheckedBye { dialog, client, until: context.now.mono + timeout };
    core.takeover.unsettled.get_or_insert_default().checked_byes.push(bye);
}

/// Sends or drops the waiting BYEs that `event` decides, and sends those whose wait is over.
pub(crate) fn on_event(core: &mut CommonState, context: &NodeContextWithTime<'_>, event: &StateMachineEvent) {
    let Some(unsettled) = &mut core.takeover.unsettled else { return };
    for bye in std::mem::take(&mut unsettled.checked_byes) {
        let mut code = None;
        let mut has_hung_up = false;
        match (event, &bye.dialog) {
            (StateMachineEvent::Response { about, message }, _) if about.client == bye.client => {
                code = message.code();
                has_hung_up = shows_ended_dialog(message);
            }
            (StateMachineEvent::Lost { about, .. }, _) if about.client == bye.client => {
                code = Some(status::REQUEST_TIMEOUT)
            }
            (StateMachineEvent::Request(request), CheckedDialog::OfCall { side, .. }) => {
                has_hung_up = request.side == *side && request.message.method() == Method::Bye;
            }
            _ => {}
        }
        if has_hung_up {
            continue;
        }
        if code >= Some(status::OK) || context.now.mono >= bye.until || core.takeover.is_given_up {
            bye.send_bye(core, context);
        } else {
            core.takeover.unsettled.get_or_insert_default().checked_byes.push(bye);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_481_and_pjsips_own_500_show_an_ended_dialog() {
        let shows = |status: &str| {
            let headers = "Via: SIP/2.0/UDP a;branch=z9hG4bK1\r\nFrom: <sip:a@a>;tag=1\r\nTo: <sip:b@b>;tag=2\r\n\
                           Call-ID: c\r\nCSeq: 7 UPDATE\r\nContent-Length: 0\r\n\r\n";
            shows_ended_dialog(&Message::parse(format!("SIP/2.0 {status}\r\n{headers}").into()).expect("a response"))
        };
        assert!(shows("481 Call/Transaction Does Not Exist"));
        assert!(shows("500 Unhandled by dialog usages"));
        assert!(!shows("500 Invalid CSeq"));
        assert!(!shows("200 OK"));
    }
}
