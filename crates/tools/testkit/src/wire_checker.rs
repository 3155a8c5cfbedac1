//! Invariants on all messages sent by any node: CSeq numbers increase per dialog, SDP versions increase per session,
//! and each message matches the call's outline of it.

use sip::{Message, Method, Name, OutgoingMessageSummary};
use std::collections::{HashMap, HashSet};

/// Records sent messages and checks the invariants.
#[derive(Clone, Debug, Default)]
pub struct SipInvariantChecker {
    /// The highest request CSeq of each dialog, as its peer sees it.
    numbers: HashMap<String, u32>,
    /// Branches of sent requests, to recognise retransmissions.
    branches: HashSet<String>,
    /// Every SDP version and its body, per session.
    sessions: HashMap<String, Vec<(u64, Vec<u8>)>>,
    /// The violations found.
    pub faults: Vec<String>,
}

impl SipInvariantChecker {
    /// Checks and records a message and its outline.
    pub fn note(&mut self, message: &Message, outline: OutgoingMessageSummary) {
        let has_secret = message.has(Name::Authorization)
            || message.has(Name::ProxyAuthorization)
            || message.sdp().is_some_and(|body| String::from_utf8_lossy(&body).contains("\na=crypto:"));
        let is_so = (outline.method, outline.code) == (message.method(), message.code());
        if !is_so || (has_secret && !outline.has_secret) {
            self.fault(format!("{message:?} of {} is said to be {outline:?}", message.method().token()));
        }
        self.note_number(message);
        self.note_version(message);
    }

    fn note_number(&mut self, message: &Message) {
        let method = message.method();
        if !message.is_request() || matches!(method, Method::Ack | Method::Cancel) {
            return;
        }
        let (Some(cseq), Some(via)) = (message.cseq(), message.top_via()) else { return };
        if !self.branches.insert(format!("{} {}", via.branch(), via.host)) {
            return;
        }
        // An initial INVITE's CSeq applies to all dialogs that it creates.
        let opening = format!("{} {} ", message.call_id(), message.from_tag().unwrap_or(""));
        let key = format!("{opening}{}", message.to_tag().unwrap_or(""));
        let last = self.numbers.get(&key).or_else(|| self.numbers.get(&opening)).copied().unwrap_or(0);
        // A SIP user's phones are called with copies of one INVITE.
        let is_copy = message.to_tag().is_none() && cseq.number == last;
        if cseq.number <= last && !is_copy {
            self.fault(format!("{} has CSeq {} after {last}", method.token(), cseq.number));
        }
        self.numbers.insert(key, cseq.number);
    }

    fn note_version(&mut self, message: &Message) {
        let Some(body) = message.sdp() else { return };
        let text = String::from_utf8_lossy(&body).into_owned();
        let Some(origin) = text.lines().find_map(|line| line.strip_prefix("o=tandem ")) else { return };
        let mut words = origin.split(' ');
        let (Some(id), Some(version)) = (words.next(), words.next().and_then(|version| version.parse().ok())) else {
            return self.fault(format!("o= cannot be read: {origin}"));
        };
        let sent = self.sessions.entry(id.to_owned()).or_default();
        let known = sent.iter().find(|(other, _)| *other == version).map(|(_, other)| other[..] == body[..]);
        let last = sent.iter().map(|(version, _)| *version).max().unwrap_or(0);
        match known {
            Some(true) => {}
            Some(false) => self.fault(format!("session {id} says two things in version {version}")),
            None if version < last => self.fault(format!("session {id} goes back from version {last} to {version}")),
            None => sent.push((version, body.to_vec())),
        }
    }

    fn fault(&mut self, fault: String) {
        self.faults.push(fault);
    }
}
