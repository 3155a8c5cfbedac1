//! Changes of the session that an agent makes by itself. It sends each as soon as its own dialog allows, repeats it
//! after 491, and gives it up after any other failure, as Asterisk does.

use super::{Agent, ClientTransactionMachine};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::{Message, Method};
use std::collections::VecDeque;
use std::time::Duration;

/// The waits after a 491 of the party that chose the Call-ID, and of the other one (RFC 3261 §14.1).
const CALLER_BACK_OFF: Duration = Duration::from_millis(2_500);
const CALLEE_BACK_OFF: Duration = Duration::from_secs(1);

/// How far an agent's media port moves.
const PORT_STEP: u16 = 100;

/// What a request changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionChange {
    /// Nothing: the last SDP is repeated.
    Refresh,
    /// The media port. The agent uses the new one whatever the response.
    Address,
    /// The direction, as an SDP attribute.
    Direction(&'static str),
    /// The payload types of this offer. The agent still accepts its others.
    Formats(&'static str),
    /// The request has no SDP.
    WithoutOffer,
}

/// A request that an agent wants to send.
#[derive(Clone, Copy, Debug)]
pub struct PlannedOffer {
    /// INVITE or UPDATE.
    pub method: Method,
    /// What it changes.
    pub change: SessionChange,
}

/// An agent's planned offers, and the one that awaits its response.
#[derive(Default)]
pub(super) struct OfferQueue {
    planned: VecDeque<(Instant, PlannedOffer)>,
    sent: Option<SentOffer>,
    /// The remote tag of the early dialog in which the first offer was answered reliably.
    pub(super) early_session: Option<String>,
}

struct SentOffer {
    offer: PlannedOffer,
    branch: String,
    /// The agent's SDP before the offer.
    former_sdp: Option<Bytes>,
    /// An offer of the switch has arrived meanwhile.
    was_crossed: bool,
}

impl Agent {
    /// Sends `offer` at `at`, or as soon as possible afterwards. Offers leave in the order in which they were planned.
    pub fn plan_offer(&mut self, at: Instant, offer: PlannedOffer) {
        self.offers.planned.push_back((at, offer));
    }

    /// Whether a planned offer is unsent or has no final response.
    #[must_use]
    pub fn has_unfinished_offer(&self) -> bool {
        self.offers.sent.is_some() || !self.offers.planned.is_empty()
    }

    /// When the next planned offer is due; `None` while the dialog does not allow it.
    pub(super) fn next_offer_time(&self) -> Option<Instant> {
        let (at, offer) = self.offers.planned.front()?;
        self.dialog_for(offer).map(|_| *at)
    }

    /// The index of the dialog in which `offer` may be sent now (RFC 3261 §14.1, RFC 3311 §5.1).
    fn dialog_for(&self, offer: &PlannedOffer) -> Option<usize> {
        if self.seen.ended || self.offers.sent.is_some() || self.has_open_offer() {
            return None;
        }
        if self.is_talking() {
            return self.answers.iter().all(|answer| answer.is_over()).then_some(0);
        }
        if offer.method != Method::Update {
            return None;
        }
        let tag = self.offers.early_session.as_deref()?;
        self.dialogs.iter().position(|dialog| dialog.remote_tag() == tag)
    }

    /// Whether a re-INVITE of the agent, or its UPDATE with an offer, has no final response.
    fn has_open_offer(&self) -> bool {
        self.clients.iter().any(|client| {
            let is_offer = match &client.machine {
                ClientTransactionMachine::Invite(_) => client.request.to_tag().is_some(),
                ClientTransactionMachine::Other(_) => client.method == Method::Update && client.request.has_sdp(),
            };
            is_offer && client.is_open
        })
    }

    /// Whether a request of the switch crosses an offer of the agent, and so gets 491.
    pub(super) fn detect_glare(&mut self, request: &Message) -> bool {
        let is_offer = request.method() == Method::Invite || (request.method() == Method::Update && request.has_sdp());
        let is_glare = self.script.detects_glare && is_offer && request.to_tag().is_some() && self.has_open_offer();
        if is_glare && let Some(sent) = &mut self.offers.sent {
            sent.was_crossed = true;
        }
        is_glare
    }

    /// Plans the script's offer for the moment in which the call is established.
    pub(super) fn plan_first_offer(&mut self, now: Now) {
        if let Some(offer) = self.script.first_offer.take() {
            self.offers.planned.push_front((now.mono, offer));
        }
    }

    pub(super) fn send_due_offer(&mut self, now: Now) {
        let Some(&(at, offer)) = self.offers.planned.front() else { return };
        let Some(dialog) = self.dialog_for(&offer) else { return };
        if at > now.mono {
            return;
        }
        self.offers.planned.pop_front();
        let former_sdp = self.sent_sdp.clone();
        let body = match offer.change {
            SessionChange::Refresh => former_sdp.clone().unwrap_or_default(),
            SessionChange::Address => self.move_media(PORT_STEP),
            SessionChange::Direction(direction) => self.describe(direction),
            SessionChange::Formats(formats) => {
                let all_formats = std::mem::replace(&mut self.script.formats, formats);
                let body = self.describe(self.direction.attribute());
                self.script.formats = all_formats;
                body
            }
            SessionChange::WithoutOffer => Bytes::new(),
        };
        self.request_in(now, dialog, offer.method.token(), "application/sdp", &body, |_| {});
        let branch = self.clients.last().map(|client| client.branch.clone()).unwrap_or_default();
        self.offers.sent = Some(SentOffer { offer, branch, former_sdp, was_crossed: false });
    }

    /// Handles the final response to the request with this `branch`, if that is a planned offer.
    pub(super) fn conclude_offer(&mut self, now: Now, branch: &str, code: u16) {
        let Some(sent) = self.offers.sent.take_if(|sent| sent.branch == branch) else { return };
        if code >= 300 && sent.offer.change != SessionChange::Address {
            self.sent_sdp = sent.former_sdp;
        }
        if code == 491 {
            let back_off = if self.seen.invite.is_some() { CALLEE_BACK_OFF } else { CALLER_BACK_OFF };
            self.offers.planned.push_front((now.mono + back_off, sent.offer));
        }
        if code >= 300 && !(code == 491 && sent.was_crossed) {
            self.seen.failed_offers.push(code);
        }
    }

    /// The agent's last SDP with a media port that is higher by `step`.
    pub(super) fn move_media(&mut self, step: u16) -> Bytes {
        let last = self.sent_sdp.clone().unwrap_or_default();
        let last = String::from_utf8_lossy(&last);
        let audio = last.split_once("m=audio ").and_then(|(_, audio)| audio.split_once(' '));
        let after_port = audio.map_or("", |(_, after_port)| after_port);
        self.script.port += step;
        self.session(&format!("m=audio {} {after_port}", self.script.port))
    }
}
