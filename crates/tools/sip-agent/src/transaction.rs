//! Retransmissions and timeouts (RFC 3261 §17).

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use crate::dialog::DialogId;
use crate::message::Message;
use crate::transport::{Flow, Sockets};

const T1: Duration = Duration::from_millis(500);
const T2: Duration = Duration::from_secs(4);
/// Timers B, F and H.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(32);
/// How long a retransmitted request is recognised. It is longer than timer J because tests pause nodes.
const RETRANSMISSION_WINDOW: Duration = Duration::from_secs(120);

/// What a sent message waits for, with its CSeq number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AwaitedMessage {
    Response(u32),
    Ack(u32),
}

/// What is needed to send a request again with credentials.
#[derive(Default)]
pub(crate) struct AuthRetryContent {
    pub(crate) headers: String,
    pub(crate) body: String,
    pub(crate) authorization: String,
    /// The number of challenges that have been answered.
    pub(crate) challenges: u8,
}

/// A request that waits for its final response, or a final response that waits for its ACK.
pub(crate) struct PendingMessage {
    text: String,
    pub(crate) flow: Flow,
    pub(crate) content: AuthRetryContent,
    /// When to retransmit, and the interval before that.
    retransmit: Option<(Instant, Duration)>,
    deadline: Option<Instant>,
}

impl PendingMessage {
    pub(crate) fn new(text: String, flow: Flow, retransmits: bool, content: AuthRetryContent) -> Self {
        let now = Instant::now();
        Self {
            text,
            flow,
            content,
            retransmit: retransmits.then_some((now + T1, T1)),
            deadline: Some(now + TRANSACTION_TIMEOUT),
        }
    }

    /// After a provisional response, an INVITE waits without limit (RFC 3261 §17.1.1.2).
    pub(crate) fn stop_timers(&mut self) {
        (self.retransmit, self.deadline) = (None, None);
    }
}

#[derive(Default)]
pub(crate) struct Transactions {
    pub(crate) pending: BTreeMap<(DialogId, AwaitedMessage), PendingMessage>,
    /// The last response of each server transaction, if it has one.
    served: BTreeMap<String, Option<String>>,
    /// The keys of `served`, by the arrival of their requests.
    arrivals: VecDeque<(Instant, String)>,
}

impl Transactions {
    /// Starts a server transaction. For a retransmission, it repeats the last response and returns `false`.
    pub(crate) fn accept(&mut self, sockets: &mut Sockets, request: &Message, flow: Flow) -> bool {
        let key = key(request);
        if let Some(response) = self.served.get(&key) {
            response.iter().for_each(|response| sockets.send(flow, response));
            return false;
        }
        self.served.insert(key.clone(), None);
        self.arrivals.push_back((request.arrived, key));
        true
    }

    pub(crate) fn respond(&mut self, sockets: &mut Sockets, request: &Message, flow: Flow, response: &str) {
        sockets.send(flow, response);
        self.served.entry(key(request)).and_modify(|last| *last = Some(response.to_owned()));
    }

    pub(crate) fn stop_retransmitting(&mut self, id: DialogId) {
        for (_, pending) in
            self.pending.range_mut((id, AwaitedMessage::Response(0))..=(id, AwaitedMessage::Ack(u32::MAX)))
        {
            pending.retransmit = None;
        }
    }

    /// Sends the retransmissions that are due, and returns the dialogs in which a transaction has timed out.
    pub(crate) fn run_timers(&mut self, sockets: &mut Sockets, now: Instant) -> Vec<DialogId> {
        while let Some((_, key)) = self.arrivals.pop_front_if(|(arrived, _)| *arrived + RETRANSMISSION_WINDOW <= now) {
            self.served.remove(&key);
        }
        for pending in self.pending.values_mut() {
            if let Some((_, interval)) = pending.retransmit.filter(|(due, _)| *due <= now) {
                let interval = T2.min(interval * 2);
                pending.retransmit = Some((now + interval, interval));
                sockets.send(pending.flow, &pending.text);
            }
        }
        let expired =
            self.pending.extract_if(.., |_, pending| pending.deadline.is_some_and(|deadline| deadline <= now));
        expired.map(|((id, _), _)| id).collect()
    }
}

fn key(request: &Message) -> String {
    format!("{} {} {} {}", request.branch, request.cseq, request.method, request.call_id())
}
