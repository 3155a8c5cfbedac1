//! One phone's subscription to one user: its dialog, and which NOTIFY is due.

use super::activity::BlfState;
use ::call::BlfUserState;
use bytes::Bytes;
use messaging::{MwiSummary, Presence};
use schema::Name as UserName;
use sip::dialog::Dialog;
use sip::dialog_info::{BlfDialogState, DIALOG_INFO_CONTENT_TYPE, dialog_info};
use sip::message::Reject;
use sip::{Flow, Message, Method, Name, status};

/// An event package.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EventPackage {
    /// RFC 4235.
    Dialog,
    /// RFC 3842.
    MessageSummary,
    /// RFC 3856.
    Presence,
}

impl EventPackage {
    /// The value of Allow-Events.
    pub(super) const ALLOW_EVENTS: &str = "dialog, message-summary, presence";

    /// Reads the value of an Event header.
    pub(super) fn from_event_header(event: &str) -> Option<Self> {
        match &*event.split(';').next()?.trim().to_ascii_lowercase() {
            "dialog" => Some(Self::Dialog),
            "message-summary" => Some(Self::MessageSummary),
            "presence" => Some(Self::Presence),
            _ => None,
        }
    }
}

/// What a NOTIFY reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NotifyState {
    Dialog(Option<BlfState>),
    Mailbox(MwiSummary),
    Presence(Presence),
    /// One of the two users was deleted, or has left the account.
    Forbidden,
    /// This node is shutting down.
    Deactivated,
}

/// One subscription.
pub(super) struct Subscription {
    /// The watched user.
    pub(super) user: UserName,
    /// Its URI as the phone sent it.
    pub(super) entity: Box<str>,
    /// The value of the Event header, including the phone's own parameters.
    pub(super) event: Box<str>,
    pub(super) package: EventPackage,
    pub(super) dialog: Dialog,
    /// The flow of the phone's last request, the only way to reach it behind a NAT. It names its node.
    pub(super) flow: Flow,
    /// `None` unless this node sends the NOTIFYs.
    pub(super) notifier: Option<LocalSubscriptionState>,
}

/// The part of a subscription that is not replicated.
#[derive(Default)]
pub(super) struct LocalSubscriptionState {
    /// `None` if a NOTIFY is due even though nothing has changed.
    reported: Option<NotifyState>,
    is_sending: bool,
    /// The phone has sent no SUBSCRIBE since this node took over.
    is_adopted: bool,
    /// The NOTIFYs that have failed since then, or since the last SUBSCRIBE.
    failures: u32,
}

/// A NOTIFY that has its CSeq, but not yet its flow.
pub(super) struct PreparedNotify {
    pub(super) subscriber: UserName,
    pub(super) flow: Flow,
    pub(super) is_adopted: bool,
    pub(super) failures: u32,
    dialog: Dialog,
    entity: Box<str>,
    event: Box<str>,
    state: NotifyState,
    seconds: u64,
}

impl Subscription {
    /// Creates a subscription from an initial SUBSCRIBE; `None` if it has no Contact.
    pub(super) fn new(request: &Message, flow: Flow, tag: &str, user: UserName) -> Option<Self> {
        let mut dialog = Dialog::uas(request, tag)?;
        let event = request.get(Name::Event)?;
        dialog.confirm_as_uas();
        let entity = request.uri().split([';', '?']).next()?.into();
        let package = EventPackage::from_event_header(event)?;
        Some(Self {
            user,
            entity,
            event: event.into(),
            package,
            dialog,
            flow,
            notifier: Some(LocalSubscriptionState::default()),
        })
    }

    /// Whether this SUBSCRIBE without a To tag is the one that created the subscription.
    pub(super) fn is_initial_subscribe(&self, request: &Message) -> bool {
        request.cseq().map(|cseq| cseq.number) == self.dialog.remote_seq()
            && request.call_id() == self.dialog.call_id()
            && request.from_tag().unwrap_or_default() == self.dialog.remote_tag()
    }

    /// Handles an in-dialog SUBSCRIBE, which makes this node the notifier.
    pub(super) fn handle_refresh(&mut self, request: &Message, flow: Flow) -> Result<(), Reject> {
        request.cseq().map_or(Ok(()), |cseq| self.dialog.accept(cseq))?;
        self.dialog.refresh_target(request);
        if self.notifier.is_none() {
            self.dialog.take_over(0);
        }
        let is_sending = self.notifier.as_ref().is_some_and(|notifier| notifier.is_sending);
        self.flow = flow;
        self.notifier = Some(LocalSubscriptionState { is_sending, ..LocalSubscriptionState::default() });
        Ok(())
    }

    /// Makes this node the notifier in place of one that has failed.
    pub(super) fn become_notifier(&mut self) {
        self.dialog.take_over(0);
        self.notifier = Some(LocalSubscriptionState { is_adopted: true, ..LocalSubscriptionState::default() });
    }

    /// Whether to send a NOTIFY now. Only one is sent at a time, so that they arrive in order.
    pub(super) fn is_notify_due(&self, state: &NotifyState, has_expired: bool) -> bool {
        self.notifier.as_ref().is_some_and(|it| !it.is_sending && (has_expired || it.reported.as_ref() != Some(state)))
    }

    /// Begins a NOTIFY. With 0 `seconds` left, it is the last.
    pub(super) fn begin_notify(
        &mut self,
        subscriber: UserName,
        state: NotifyState,
        seconds: u64,
    ) -> Option<PreparedNotify> {
        let LocalSubscriptionState { is_adopted, failures, .. } = self.notifier.take()?;
        let notifier = LocalSubscriptionState { reported: Some(state.clone()), is_sending: true, is_adopted, failures };
        self.notifier = (seconds > 0).then_some(notifier);
        let dialog = self.dialog.clone();
        let entity = self.entity.clone();
        let event = self.event.clone();
        self.dialog.next_seq();
        Some(PreparedNotify {
            subscriber,
            flow: self.flow,
            is_adopted,
            failures,
            dialog,
            entity,
            event,
            state,
            seconds,
        })
    }

    /// Handles the final status of a NOTIFY, or its timeout. Returns whether that ends the subscription (RFC 6665
    /// §4.2.2).
    pub(super) fn handle_notify_result(&mut self, code: Option<u16>) -> bool {
        let Some(notifier) = &mut self.notifier else { return false };
        notifier.is_sending = false;
        match code {
            Some(200..300) => return false,
            // Another node has used higher CSeq numbers during a partition.
            Some(status::SERVER_INTERNAL_ERROR) if notifier.is_adopted || notifier.failures == 0 => {
                self.dialog.take_over(0)
            }
            // The phone has yet to register elsewhere, or has just subscribed over a new flow.
            None if notifier.is_adopted || notifier.reported.is_none() => {}
            Some(_) | None => return self.notifier.take().is_some(),
        }
        notifier.reported = None;
        notifier.failures += 1;
        false
    }
}

impl PreparedNotify {
    /// The phone's Contact.
    pub(super) fn target_uri(&self) -> &str {
        self.dialog.remote_target()
    }

    /// Writes the request. `host` is our address on `flow`.
    pub(super) fn write_request(mut self, flow: &Flow, host: &str, branch: &str) -> Bytes {
        // Like the CSeq, the version of a document keeps rising across takeovers.
        let version = self.dialog.local_seq();
        let via = format!("SIP/2.0/{} {host};branch={branch};rport", flow.transport.via_token());
        let request = self.dialog.request(Method::Notify, via, Some(&build_contact(flow, host)), 70);
        let standing = match (&self.state, self.seconds) {
            (NotifyState::Forbidden, _) => "terminated;reason=noresource".to_owned(),
            (NotifyState::Deactivated, _) => "terminated;reason=deactivated".to_owned(),
            (_, 0) => "terminated;reason=timeout".to_owned(),
            (_, seconds) => format!("active;expires={seconds}"),
        };
        let request = request.header(Name::Event, &self.event).header(Name::SubscriptionState, standing);
        let (content_type, body) = match &self.state {
            NotifyState::Dialog(state) => {
                (DIALOG_INFO_CONTENT_TYPE, write_dialog_info(&self.entity, version, state.as_ref(), host))
            }
            NotifyState::Mailbox(summary) => (MwiSummary::CONTENT_TYPE, summary.to_string()),
            NotifyState::Presence(presence) => (Presence::CONTENT_TYPE, presence.document(&self.entity)),
            NotifyState::Forbidden | NotifyState::Deactivated => return request.finish(),
        };
        request.finish_with(content_type, body.as_bytes())
    }
}

fn write_dialog_info(entity: &str, version: u32, state: Option<&BlfState>, host: &str) -> String {
    let progress = match state.map(|state| state.engaged) {
        None => BlfDialogState::Terminated,
        Some(BlfUserState::Calls) => BlfDialogState::Proceeding,
        Some(BlfUserState::Rings) => BlfDialogState::Early,
        Some(BlfUserState::Talks) => BlfDialogState::Confirmed,
    };
    let body = dialog_info(entity, version, progress);
    let Some((call_id, tag)) = state.and_then(|state| state.pickup.as_ref()?.split_once(' ')) else { return body };
    // Our tag is in both attributes, so that Replaces reaches the call whichever a phone takes as its to-tag.
    let named = format!("<dialog id=\"1\" call-id=\"{call_id}\" local-tag=\"{tag}\" remote-tag=\"{tag}\"");
    let target = format!("</state><remote><target uri=\"sip:pickup@{host}\"/></remote>");
    body.replacen("<dialog id=\"1\"", &named, 1).replacen("</state>", &target, 1)
}

/// Our Contact, which directs refreshes to this node.
pub(super) fn build_contact(flow: &Flow, host: &str) -> String {
    match flow.transport.is_reliable() {
        true => format!("<sip:lamp@{host};transport={}>", flow.transport.param()),
        false => format!("<sip:lamp@{host}>"),
    }
}
