//! Keeps a callee that has answered the call's previous node after its last checkpoint, instead of calling it again.
//!
//! A CANCEL has no effect on an answered INVITE (RFC 3261 §9.2), and the final response goes to the previous node. So
//! once the CANCEL is confirmed, each early dialog gets an ACK and a re-INVITE, which only an answered one accepts.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::caller::PreTakeoverEarlyDialog;
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::core::{CommonState, trunk_rules};
use crate::dialog::abandoned_invite;
use crate::effect::MediaSide;
use crate::setup::fork::{self, AnsweredAttempt};
use crate::setup::offer;
use primitives::clock::Instant;
use sip::{Message, Method, Name, OutgoingMessageSummary};
use std::time::Duration;

/// The wait for a response to the CANCEL, and then to the re-INVITE. Each is sent twice within it.
const CALLEE_ADOPTION_RESPONSE_TIMEOUT: Duration = Duration::from_millis(900);
/// The wait after a provisional response, while a carrier passes the re-INVITE on.
const CALLEE_ADOPTION_PROGRESS_TIMEOUT: Duration = Duration::from_secs(4);

/// An attempt that is finding out whether its callee has answered already.
#[derive(Clone, Debug)]
pub(crate) struct TakeoverCalleeAdoption {
    pub(crate) attempt: CallAttempt,
    pub(crate) until: Instant,
    /// The dialogs that may be answered, with the transactions of their re-INVITEs.
    dialogs: Vec<(PreTakeoverEarlyDialog, Option<u32>)>,
}

/// The result of an event.
pub(crate) enum CalleeAdoptionResult {
    Pending(Box<TakeoverCalleeAdoption>),
    Yes(AnsweredAttempt),
    /// The callee must be called again.
    No(Box<CallAttempt>),
}

impl TakeoverCalleeAdoption {
    /// Whether the previous node had early dialogs that have not been tried.
    pub(crate) fn is_due(core: &CommonState, attempt: &CallAttempt) -> bool {
        core.caller.iter().flat_map(|caller| &caller.former_dialogs).any(|it| it.callee == *attempt.callee().name())
    }

    pub(crate) fn begin(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        attempt: CallAttempt,
    ) -> CalleeAdoptionResult {
        let mut dialogs = Vec::new();
        if let Some(caller) = &mut core.caller {
            let mut all = std::mem::take(&mut caller.former_dialogs).into_vec();
            dialogs.extend(all.extract_if(.., |it| it.callee == *attempt.callee().name()).map(|it| (it, None)));
            caller.former_dialogs = all.into();
        }
        Box::new(Self { attempt, until: env.now.mono + CALLEE_ADOPTION_RESPONSE_TIMEOUT, dialogs }).advance(core, env)
    }

    pub(crate) fn awaits(&self, event: &StateMachineEvent) -> bool {
        let (StateMachineEvent::Response { about, .. } | StateMachineEvent::Lost { about, .. }) = event else {
            return false;
        };
        let is_cancelled = |it: &PreTakeoverEarlyDialog| matches!(event, StateMachineEvent::Response { message, .. } if message.call_id() == it.leg.dialog.call_id());
        self.dialogs.iter().any(|(dialog, client)| client.map_or_else(|| is_cancelled(dialog), |it| it == about.client))
    }

    /// Handles an awaited event or the timeout.
    pub(crate) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> CalleeAdoptionResult {
        if let StateMachineEvent::Response { about, .. } | StateMachineEvent::Lost { about, .. } = &event
            && let Some(at) = self.dialogs.iter().position(|(_, client)| *client == Some(about.client))
        {
            self.attempt.client = about.client;
            let message = if let StateMachineEvent::Response { message, .. } = event { Some(message) } else { None };
            match message.as_ref().and_then(|message| message.code()).zip(message) {
                Some((..200, _)) => self.until = env.now.mono + CALLEE_ADOPTION_PROGRESS_TIMEOUT,
                Some((..300, message)) => {
                    let (dialog, _) = self.dialogs.remove(at);
                    self.give_up(core, env);
                    let answer = connect(core, env, self.attempt.clone(), dialog, message);
                    return answer
                        .map_or_else(|| CalleeAdoptionResult::No(Box::new(self.attempt)), CalleeAdoptionResult::Yes);
                }
                Some((481, _)) => drop(self.dialogs.remove(at)),
                Some(_) | None => end_early(core, env, self.dialogs.remove(at).0.leg),
            }
        }
        self.advance(core, env)
    }

    fn advance(mut self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> CalleeAdoptionResult {
        if self.dialogs.is_empty() || env.now.mono >= self.until {
            self.give_up(core, env);
            return CalleeAdoptionResult::No(Box::new(self.attempt));
        }
        for (PreTakeoverEarlyDialog { leg, invite_seq, .. }, client) in
            self.dialogs.iter_mut().filter(|it| it.1.is_none())
        {
            let is_cancelling = |it: &ClientTransaction| it.method == Method::Cancel && is_outstanding_on(it, leg);
            if !core.tx.clients.iter().any(|it| is_cancelling(it))
                && let Ok(offer) = offer::write(core, env, &mut self.attempt)
            {
                *client = Some(reinvite(core, env, &self.attempt, (leg, *invite_seq), &offer.unwrap_or_default()));
                self.until = env.now.mono + CALLEE_ADOPTION_RESPONSE_TIMEOUT;
            }
        }
        CalleeAdoptionResult::Pending(self)
    }

    /// Ends the dialogs that are left.
    pub(crate) fn give_up(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>) {
        for (dialog, client) in &self.dialogs {
            if let Some(id) = *client {
                // The attempt keeps its channel.
                core.tx.client(id).into_iter().for_each(|client| client.attempt = 0);
                abandoned_invite::give_up(core, env, id, None);
            }
            end_early(core, env, dialog.leg.clone());
        }
    }
}

/// Whether `client` is a request with the Call-ID of `leg` that has no final response yet.
fn is_outstanding_on(client: &ClientTransaction, leg: &Leg) -> bool {
    let sent = client.sent().and_then(|bytes| Message::parse(bytes).ok());
    client.is_needed() && sent.is_some_and(|it| it.call_id() == leg.dialog.call_id())
}

/// Sends the ACK and the re-INVITE, and returns the latter's transaction.
fn reinvite(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    (leg, invite_seq): (&mut Leg, u32),
    offer: &[u8],
) -> u32 {
    let (flow, forwards, [of_ack, number]) = (leg.flow, env.settings.max_forwards, [core.number(), core.number()]);
    let ack = leg.dialog.ack(invite_seq, core.via(env, &flow, of_ack), forwards).finish();
    let ack = trunk_rules::sent(core, ack);
    core.send(OutgoingMessageSummary::request(Method::Ack, &ack), ack, flow, 0);
    let contact = core.contact_as(env, &flow, leg.dialog.is_secure(), attempt.plan.target.as_origin().trunk());
    let mut invite = leg.dialog.request(Method::Invite, core.via(env, &flow, number), Some(&contact), forwards);
    CommonState::sign(env, &mut invite, Name::UserAgent);
    let invite = trunk_rules::sent(core, invite.finish_with("application/sdp", offer));
    let mut client = ClientTransaction::new(env, number, Method::Invite, MediaSide::B, flow, invite.clone());
    (client.purpose, client.attempt, client.outline) = (RequestPurpose::Setup, attempt.number, client.outline.within());
    client.credentials = core.credentials_for(leg);
    core.begin(client, invite);
    number
}

/// Makes the 2xx to the re-INVITE the attempt's answer.
fn connect(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mut attempt: CallAttempt,
    former: PreTakeoverEarlyDialog,
    message: Box<Message>,
) -> Option<AnsweredAttempt> {
    let PreTakeoverEarlyDialog { mut leg, caller_tag, .. } = former;
    // The previous node's INVITE has led to this dialog. If it stayed abandoned, the next takeover would cancel it
    // again, and a retransmission of its 2xx would be released with a BYE.
    core.tx
        .clients
        .retain(|it| it.purpose != RequestPurpose::Abandoned || it.outline.is_within || !is_outstanding_on(it, &leg));
    (attempt.call_id, attempt.tag) = (leg.dialog.call_id().into(), leg.dialog.local_tag().into());
    let caller = core.caller.as_mut()?;
    // After early media, the caller ignores the SDP of a 2xx in that dialog. So its ACK must not count as a move.
    core.takeover.has_same_address |= *std::mem::replace(&mut caller.tag, (*caller_tag).into()) != *caller_tag;
    // Unlike the first 2xx, that of a re-INVITE leaves the route set as it is (RFC 3261 §12.2.1.2).
    leg.dialog.confirm_as_uas();
    fork::add_path(core, env, &attempt, leg)?;
    core.count_attempt(&mut attempt);
    let path = fork::confirm(core, env, &attempt, &message)?;
    Some(AnsweredAttempt { attempt: Box::new(attempt), path, sdp: message.sdp(), message: Some(message) })
}

/// Sends BYE in an early dialog in addition to the CANCEL, in case the callee has answered.
pub(crate) fn end_early(core: &mut CommonState, env: &NodeContextWithTime<'_>, leg: Leg) {
    let credentials = core.credentials_for(&leg);
    core.request_detached(env, (MediaSide::B, leg), (Method::Bye, RequestPurpose::FireAndForget), credentials);
}

/// Ends the early dialogs that no attempt has taken up, once the call is answered or has failed.
pub(crate) fn end_remaining(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    for dialog in core.caller.as_mut().map(|caller| std::mem::take(&mut caller.former_dialogs)).unwrap_or_default() {
        end_early(core, env, dialog.leg);
    }
}
