//! Keeps a callee that has answered the call's previous node after its last checkpoint, instead of calling it again.
//!
//! A CANCEL has no effect on an answered INVITE (RFC 3261 §9.2), and the final response goes to the previous node. So
//! once the CANCEL is confirmed, each early dialog gets an ACK and a re-INVITE, which only an answered one accepts. If
//! the checkpoint has no dialog, the response to the CANCEL supplies its tag.

use crate::context::NodeContextWithTime;
use crate::core::attempt::{CallAttempt, RouteProgress};
use crate::core::caller::{PreTakeoverEarlyDialog, PreTakeoverInvite};
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::core::{CommonState, trunk_rules};
use crate::dialog::abandoned_invite;
use crate::dialog::checked_bye::{end_former_callee, withdraw_bye};
use crate::identity::source::TrunkOrUser;
use crate::setup::fork::{self, AnsweredAttempt};
use crate::setup::offer;
use primitives::clock::Instant;
use routing::Attempt;
use sip::dialog::Dialog;
use sip::{Message, Method, Name, OutgoingMessageSummary, status};
use std::time::Duration;

/// The wait for a response to the CANCEL, and then to the re-INVITE, from a phone that may be unreachable from this
/// node. Each is sent twice within it. Any other callee gets the whole transaction timeout, because its silence does
/// not show that it has not answered.
const CALLEE_ADOPTION_RESPONSE_TIMEOUT: Duration = Duration::from_millis(900);
/// The wait for such a phone after a provisional response.
const CALLEE_ADOPTION_PROGRESS_TIMEOUT: Duration = Duration::from_secs(4);
/// The wait for the response to a CANCEL that may supply a dialog. It is short, because the callee may be down.
const CALLEE_TAG_TIMEOUT: Duration = Duration::from_secs(2);

/// An early dialog that the callee may have answered.
#[derive(Clone, Debug)]
struct AdoptionCandidate {
    dialog: PreTakeoverEarlyDialog,
    /// The client transaction of its re-INVITE, once that is sent.
    client: Option<u32>,
}

/// An attempt that is finding out whether its callee has answered already.
#[derive(Clone, Debug)]
pub(crate) struct TakeoverCalleeAdoption {
    pub(crate) attempt: CallAttempt,
    pub(crate) until: Instant,

    dialogs: Vec<AdoptionCandidate>,
    /// The INVITE without a known dialog, until its CANCEL has a response.
    untagged: Option<PreTakeoverInvite>,
}

/// The result of an event.
pub(crate) enum CalleeAdoptionResult {
    Pending(Box<TakeoverCalleeAdoption>),
    Yes(AnsweredAttempt),
    /// The callee must be called again.
    No(Box<CallAttempt>),
}

impl PreTakeoverEarlyDialog {
    /// Whether `attempt` would call the party of this dialog again.
    fn is_repeated_by(&self, attempt: &Attempt) -> bool {
        // A portability lookup adds parameters to the number.
        let is_same_number = |called: &str| called.split(';').next() == attempt.called.split(';').next();
        self.callee == *TrunkOrUser::from_attempt_target(&attempt.target).name()
            && self.called.as_deref().is_none_or(is_same_number)
    }
}

/// Lets the newly planned `route` of a transfer begin with the callees that the previous node was calling, because one
/// that has answered hears nothing until its turn. Ends the dialogs of those that the route lacks.
pub(crate) fn begin_route_with_former_callees(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    route: &mut RouteProgress,
) {
    let Some(unsettled) = &mut core.takeover.unsettled else { return };
    for dialog in std::mem::take(&mut unsettled.former_callees) {
        match route.attempts.iter().position(|attempt| dialog.is_repeated_by(attempt)) {
            Some(index) => {
                route.move_attempt_to_front(index);
                core.takeover.unsettled.get_or_insert_default().former_callees.push(dialog);
            }
            None => end_former_callee(core, context, dialog.leg),
        }
    }
}

impl TakeoverCalleeAdoption {
    /// Whether the previous node had early dialogs or an INVITE that have not been tried.
    pub(crate) fn has_untried_former_callee(core: &CommonState, attempt: &CallAttempt) -> bool {
        let Some(unsettled) = &core.takeover.unsettled else { return false };
        let callee = attempt.callee();
        unsettled.former_callees.iter().any(|it| it.is_repeated_by(&attempt.plan))
            || unsettled.former_invite.as_ref().is_some_and(|it| it.callee == *callee.name())
    }

    pub(crate) fn begin_adoption(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: CallAttempt,
    ) -> CalleeAdoptionResult {
        let mut dialogs = Vec::new();
        let mut untagged = None;
        if let Some(unsettled) = &mut core.takeover.unsettled {
            let own = unsettled.former_callees.extract_if(.., |it| it.is_repeated_by(&attempt.plan));
            dialogs.extend(own.map(|dialog| AdoptionCandidate { dialog, client: None }));
            untagged = unsettled.former_invite.take_if(|it| it.callee == *attempt.callee().name());
        }
        // The response may have arrived while the attempt waited for its channel.
        untagged.take_if(|invite| !is_cancelling(core, invite.request.call_id()));
        let mut adoption = Box::new(Self { attempt, until: context.now.mono + CALLEE_TAG_TIMEOUT, dialogs, untagged });
        if adoption.untagged.is_none() {
            adoption.restart_wait(context, CALLEE_ADOPTION_RESPONSE_TIMEOUT);
        }
        adoption.advance_adoption(core, context)
    }

    /// The dialogs of which it is not yet known whether they were answered.
    pub(crate) fn undecided_dialogs(&self) -> impl Iterator<Item = &PreTakeoverEarlyDialog> {
        self.dialogs.iter().map(|candidate| &candidate.dialog)
    }

    /// Restarts the wait for the callee, which lasts `for_unreached` if it may be unreachable.
    fn restart_wait(&mut self, context: &NodeContextWithTime<'_>, for_unreached: Duration) {
        let is_reachable = self.dialogs.iter().any(|candidate| candidate.dialog.is_reachable);
        self.until = context.now.mono + if is_reachable { context.settings.timers.give_up() } else { for_unreached };
    }

    pub(crate) fn awaits_event(&self, event: &StateMachineEvent) -> bool {
        let (StateMachineEvent::Response { about, .. } | StateMachineEvent::Lost { about, .. }) = event else {
            return false;
        };
        let is_response_in = |call_id: &str| matches!(event, StateMachineEvent::Response { message, .. } if message.call_id() == call_id);
        let is_awaited = |AdoptionCandidate { dialog, client }: &AdoptionCandidate| match client {
            Some(client) => *client == about.client,
            None => is_response_in(dialog.leg.dialog.call_id()),
        };
        self.dialogs.iter().any(is_awaited) || self.untagged.iter().any(|it| is_response_in(it.request.call_id()))
    }

    /// Handles an awaited event or the timeout.
    pub(crate) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> CalleeAdoptionResult {
        if let StateMachineEvent::Response { message, .. } = &event
            && message.code() >= Some(status::OK)
            && let Some(invite) = self.untagged.take()
            && let Some(mut dialog) = dialog_of_cancel_response(core, context, invite, message)
            && !has_open_bye(core, &dialog.leg.dialog)
        {
            // The callee's repeated 2xx may have come first, when its dialog still looked unwanted.
            if let Some(leg) = withdraw_bye(core, &dialog.leg.dialog) {
                dialog.leg = leg;
            }
            core.takeover.unsettled.get_or_insert_default().adoptable.push(dialog.leg.dialog.clone());
            self.dialogs.push(AdoptionCandidate { dialog, client: None });
        }
        if let StateMachineEvent::Response { about, .. } | StateMachineEvent::Lost { about, .. } = &event
            && let Some(at) = self.dialogs.iter().position(|candidate| candidate.client == Some(about.client))
        {
            self.attempt.client = about.client;
            let message = if let StateMachineEvent::Response { message, .. } = event { Some(message) } else { None };
            match message.as_ref().and_then(|message| message.code()).zip(message) {
                Some((..200, _)) => self.restart_wait(context, CALLEE_ADOPTION_PROGRESS_TIMEOUT),
                Some((..300, message)) => {
                    let dialog = self.dialogs.remove(at).dialog;
                    self.end_remaining_dialogs(core, context);
                    let answer = accept_as_answer(core, context, self.attempt.clone(), dialog, message);
                    return answer
                        .map_or_else(|| CalleeAdoptionResult::No(Box::new(self.attempt)), CalleeAdoptionResult::Yes);
                }
                Some((status::CALL_DOES_NOT_EXIST, _)) => {
                    core.takeover.remove_adoptable_dialog(&self.dialogs.remove(at).dialog.leg.dialog)
                }
                Some(_) | None => end_former_callee(core, context, self.dialogs.remove(at).dialog.leg),
            }
        }
        self.advance_adoption(core, context)
    }

    fn advance_adoption(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> CalleeAdoptionResult {
        if (self.dialogs.is_empty() && self.untagged.is_none()) || context.now.mono >= self.until {
            self.end_remaining_dialogs(core, context);
            return CalleeAdoptionResult::No(Box::new(self.attempt));
        }
        let mut has_sent = false;
        for AdoptionCandidate { dialog, client } in self.dialogs.iter_mut().filter(|it| it.client.is_none()) {
            let PreTakeoverEarlyDialog { leg, invite_seq, .. } = dialog;
            if !is_cancelling(core, leg.dialog.call_id())
                && let Ok(offer) = offer::write_offer(core, context, &mut self.attempt)
            {
                *client = Some(send_ack_and_reinvite(
                    core,
                    context,
                    &self.attempt,
                    (leg, *invite_seq),
                    &offer.unwrap_or_default(),
                ));
                has_sent = true;
            }
        }
        if has_sent {
            self.restart_wait(context, CALLEE_ADOPTION_RESPONSE_TIMEOUT);
        }
        CalleeAdoptionResult::Pending(self)
    }

    /// Ends the dialogs that are left.
    pub(crate) fn end_remaining_dialogs(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        for AdoptionCandidate { dialog, client } in &self.dialogs {
            if let Some(id) = *client {
                // The attempt keeps its channel.
                core.transactions.client_by_id(id).into_iter().for_each(|client| client.attempt = 0);
                abandoned_invite::abandon_invite(core, context, id, None);
            }
            end_former_callee(core, context, dialog.leg.clone());
        }
    }
}

/// The dialog that the callee has if it has answered `invite`. A 200 to the CANCEL has its tag (RFC 3261 §9.2), unless
/// it is from a proxy.
fn dialog_of_cancel_response(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    invite: PreTakeoverInvite,
    response: &Message,
) -> Option<PreTakeoverEarlyDialog> {
    response.to_tag()?;
    let mut leg = Leg::new(Dialog::uac(&invite.request, response)?, invite.flow, false, response, context.locals);
    leg.attempt = invite.attempt;
    leg.dialog.take_over(core.takeover_cseq_gap());
    Some(PreTakeoverEarlyDialog {
        callee: invite.callee,
        called: None,
        leg,
        invite_seq: invite.request.cseq()?.number,
        caller_tag: Some((*core.caller.as_ref()?.tag).into()),
        is_reachable: true,
    })
}

fn is_cancelling(core: &CommonState, call_id: &str) -> bool {
    core.transactions.clients.iter().any(|client| client.method == Method::Cancel && is_outstanding_on(client, call_id))
}

/// Whether a BYE in `dialog` is under way, which a re-INVITE could overtake.
fn has_open_bye(core: &CommonState, dialog: &Dialog) -> bool {
    let byes = core.transactions.clients.iter().filter(|client| client.is_unanswered_bye());
    let mut sent = byes.filter_map(|client| Message::parse(client.sent_request()?).ok());
    sent.any(|bye| bye.call_id() == dialog.call_id() && bye.to_tag() == Some(dialog.remote_tag()))
}

/// Whether `client` is a request with this Call-ID that has no final response yet.
fn is_outstanding_on(client: &ClientTransaction, call_id: &str) -> bool {
    let sent = client.sent_request().and_then(|bytes| Message::parse(bytes).ok());
    client.awaits_final_response() && sent.is_some_and(|it| it.call_id() == call_id)
}

/// Sends the ACK and the re-INVITE, and returns the latter's transaction.
fn send_ack_and_reinvite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    (leg, invite_seq): (&mut Leg, u32),
    offer: &[u8],
) -> u32 {
    let flow = leg.flow;
    let forwards = context.settings.max_forwards;
    let [of_ack, number] = [core.allocate_transaction_number(), core.allocate_transaction_number()];
    let ack = leg.dialog.ack(invite_seq, core.build_via(context, &flow, of_ack), forwards).finish();
    let ack = trunk_rules::apply_to_sent_request(core, ack);
    core.send_message(OutgoingMessageSummary::request(Method::Ack, &ack), ack, flow, 0);
    let contact = core.build_contact(context, &flow, leg.dialog.is_secure(), attempt.plan.target.as_origin().trunk());
    let mut invite =
        leg.dialog.request(Method::Invite, core.build_via(context, &flow, number), Some(&contact), forwards);
    CommonState::add_product_header(context, &mut invite, Name::UserAgent);
    let invite = trunk_rules::apply_to_sent_request(core, invite.finish_with("application/sdp", offer));
    let mut client =
        ClientTransaction::new(context, number, Method::Invite, attempt.new_leg_side(), flow, invite.clone());
    client.purpose = RequestPurpose::Setup;
    client.attempt = attempt.number;
    client.summary = client.summary.within();
    client.credentials = core.credentials_for(leg);
    core.start_client_transaction(client, invite);
    number
}

/// Makes the 2xx to the re-INVITE the attempt's answer.
fn accept_as_answer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mut attempt: CallAttempt,
    former: PreTakeoverEarlyDialog,
    message: Box<Message>,
) -> Option<AnsweredAttempt> {
    let PreTakeoverEarlyDialog { mut leg, caller_tag, .. } = former;
    // The previous node's INVITE has led to this dialog. If it stayed abandoned, the next takeover would cancel it
    // again, and a retransmission of its 2xx would be released with a BYE.
    core.transactions.clients.retain(|it| {
        it.purpose != RequestPurpose::Abandoned || it.summary.is_within || !is_outstanding_on(it, leg.dialog.call_id())
    });
    // If its SDP turns out to be unusable, the dialog gets a BYE like any other.
    core.takeover.remove_adoptable_dialog(&leg.dialog);
    // The attempt's channel identifies the party from now on.
    leg.joined_party = None;
    attempt.call_id = leg.dialog.call_id().into();
    attempt.tag = leg.dialog.local_tag().into();
    if let Some(caller_tag) = caller_tag {
        let caller = core.caller.as_mut()?;
        // After early media, the caller ignores the SDP of a 2xx in that dialog. So its ACK must not count as a move.
        core.takeover.has_same_address |= *caller.tag != *caller_tag;
        caller.tag = (*caller_tag).into();
    }
    // Unlike the first 2xx, that of a re-INVITE leaves the route set as it is (RFC 3261 §12.2.1.2).
    leg.dialog.confirm_as_uas();
    fork::add_path(core, context, &attempt, leg)?;
    core.count_attempt(&mut attempt);
    let path = fork::confirm_dialog(core, context, &attempt, &message)?;
    Some(AnsweredAttempt { attempt: Box::new(attempt), path, sdp: message.sdp(), message: Some(message) })
}

/// Ends the early dialogs that no attempt has taken up, once the dialling or the call has ended.
pub(crate) fn end_remaining(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let Some(unsettled) = &mut core.takeover.unsettled else { return };
    for dialog in std::mem::take(&mut unsettled.former_callees) {
        end_former_callee(core, context, dialog.leg);
    }
}
