//! One phone's BLF subscription to one user: its dialog and its NOTIFYs.

use ::call::Engaged;
use ::call::Locals;
use bytes::Bytes;
use parking_lot::Mutex;
use primitives::clock::Instant;
use sip::dialog::Dialog;
use sip::dialog_info::{DIALOG_INFO, Progress, dialog_info};
use sip::header::expires_seconds;
use sip::message::Reject;
use sip::{Flow, Message, Method, Name, Transport};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The maximum expiry granted to a subscription, in seconds. A phone whose node has died resubscribes within this time.
const LONGEST: u32 = 300;

/// What subscribers learn of a SIP user that is in a call. With several calls, the greatest value takes precedence.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize)]
pub(super) struct BlfState {
    pub(super) engaged: Engaged,
    /// The Call-ID and our tag of the ringing INVITE, separated by a space. The postcard encoding has no room for them.
    #[serde(skip)]
    pub(super) pickup: Option<String>,
}

/// One BLF subscription.
pub(super) struct Subscription {
    subscriber: Arc<str>,
    line: Arc<str>,
    tag: Box<str>,
    /// The CSeq of the initial SUBSCRIBE.
    first: u32,
    /// The watched user's URI as the phone sent it.
    entity: Box<str>,
    /// The value of the Event header, including the phone's own parameters.
    event: Box<str>,
    state: Mutex<State>,
    /// The phone has sent a SUBSCRIBE, so a NOTIFY is due even if nothing changed.
    owed: AtomicBool,
    woken: Notify,
}

struct State {
    dialog: Dialog,
    /// The flow of the phone's last request, the only way to reach it behind a NAT.
    flow: Flow,
    until: Instant,
    version: u32,
}

/// The state of a subscription, as sent in the Subscription-State header of a NOTIFY (RFC 6665 §4.1.3).
#[derive(Clone, Copy)]
pub(super) enum Standing {
    /// The subscription is active for this many seconds unless refreshed.
    Active(u64),
    /// The subscription has expired.
    Timeout,
    /// This node is shutting down; the phone should resubscribe immediately.
    Deactivated,
}

/// The expiry time granted to a SUBSCRIBE.
fn until(request: &Message, now: Instant) -> Instant {
    let asked = request.get(Name::Expires).map_or(LONGEST, expires_seconds);
    now + Duration::from_secs(asked.min(LONGEST).into())
}

/// Rounds up to whole seconds.
pub(super) fn seconds(left: Duration) -> u64 {
    left.as_secs() + u64::from(left.subsec_nanos() > 0)
}

impl Subscription {
    /// Creates a subscription from an initial SUBSCRIBE; `None` if it has no Contact.
    pub(super) fn new(
        request: &Message,
        flow: Flow,
        tag: &str,
        (subscriber, line): (Arc<str>, Arc<str>),
        now: Instant,
    ) -> Option<Self> {
        let mut dialog = Dialog::uas(request, tag)?;
        dialog.confirm_as_uas();
        Some(Self {
            subscriber,
            line,
            tag: tag.into(),
            first: request.cseq()?.number,
            entity: request.uri().split([';', '?']).next().unwrap_or_default().into(),
            event: request.get(Name::Event).unwrap_or_default().into(),
            state: Mutex::new(State { dialog, flow, until: until(request, now), version: 0 }),
            owed: AtomicBool::new(true),
            woken: Notify::new(),
        })
    }

    /// Handles an in-dialog SUBSCRIBE.
    pub(super) fn refresh(&self, request: &Message, flow: Flow, now: Instant) -> Result<(), Reject> {
        let mut state = self.state.lock();
        if let Some(cseq) = request.cseq() {
            state.dialog.accept(cseq)?;
        }
        state.dialog.refresh_target(request);
        (state.flow, state.until) = (flow, until(request, now));
        Ok(())
    }

    /// Whether this SUBSCRIBE without a To tag is the one that created the subscription.
    pub(super) fn is_begun_by(&self, request: &Message) -> bool {
        let state = self.state.lock();
        request.cseq().is_some_and(|cseq| cseq.number == self.first)
            && request.call_id() == state.dialog.call_id()
            && request.from_tag().unwrap_or_default() == state.dialog.remote_tag()
    }

    /// The name of the SIP user that subscribed.
    pub(super) fn subscriber(&self) -> &str {
        &self.subscriber
    }

    /// The name of the SIP user whose call state is watched.
    pub(super) fn line(&self) -> &str {
        &self.line
    }

    /// Our tag in the subscription's dialog.
    pub(super) fn tag(&self) -> &str {
        &self.tag
    }

    /// The time until the subscription expires.
    pub(super) fn left(&self, now: Instant) -> Duration {
        self.state.lock().until.since(now)
    }

    /// Marks a NOTIFY as due even if nothing has changed, and wakes the task that sends it.
    pub(super) fn owe(&self) {
        self.owed.store(true, Ordering::Release);
        self.woken.notify_one();
    }

    /// Returns whether a NOTIFY has been requested, and clears the request.
    pub(super) fn is_owed(&self) -> bool {
        self.owed.swap(false, Ordering::AcqRel)
    }

    /// Waits until a NOTIFY may have been requested.
    pub(super) async fn woken(&self) {
        self.woken.notified().await;
    }

    /// Our Contact, which directs refreshes to this node.
    pub(super) fn contact(&self, locals: &Locals) -> String {
        contact(locals, &self.state.lock().flow)
    }

    /// Builds the next NOTIFY and returns it with its flow.
    pub(super) fn notify(
        &self,
        locals: &Locals,
        branch: &str,
        engaged: Option<&BlfState>,
        standing: Standing,
    ) -> (Bytes, Flow) {
        let mut state = self.state.lock();
        let flow = state.flow;
        let progress = match engaged.map(|state| state.engaged) {
            None => Progress::Terminated,
            Some(Engaged::Calls) => Progress::Proceeding,
            Some(Engaged::Rings) => Progress::Early,
            Some(Engaged::Talks) => Progress::Confirmed,
        };
        let mut body = dialog_info(&self.entity, state.version, progress);
        if let Some((call_id, tag)) = engaged.and_then(|state| state.pickup.as_ref()?.split_once(' ')) {
            // Our tag is in both attributes, so that Replaces reaches the call whichever a phone takes as its to-tag.
            let named = format!("<dialog id=\"1\" call-id=\"{call_id}\" local-tag=\"{tag}\" remote-tag=\"{tag}\"");
            let target = format!("</state><remote><target uri=\"sip:pickup@{}\"/></remote>", locals.advertised(&flow));
            body = body.replacen("<dialog id=\"1\"", &named, 1).replacen("</state>", &target, 1);
        }
        state.version += 1;
        let via = format!("SIP/2.0/{} {};branch={branch};rport", flow.transport.via_token(), locals.advertised(&flow));
        let mut request = state.dialog.request(Method::Notify, via, Some(&contact(locals, &flow)), 70);
        drop(state);
        request.add(Name::Event, &self.event);
        match standing {
            Standing::Active(seconds) => request.add(Name::SubscriptionState, format_args!("active;expires={seconds}")),
            Standing::Timeout => request.add(Name::SubscriptionState, "terminated;reason=timeout"),
            Standing::Deactivated => request.add(Name::SubscriptionState, "terminated;reason=deactivated"),
        }
        (request.finish_with(DIALOG_INFO, body.as_bytes()), flow)
    }
}

fn contact(locals: &Locals, flow: &Flow) -> String {
    let transport = match flow.transport {
        Transport::Udp => String::new(),
        Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => {
            format!(";transport={}", flow.transport.param())
        }
    };
    format!("<sip:lamp@{}{transport}>", locals.advertised(flow))
}
