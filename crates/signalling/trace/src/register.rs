//! Captures the REGISTER transactions of single users, trunks or addresses on request.
//!
//! Registrations far outnumber calls, so they are not traced all the time. A capture runs while somebody reads it.

use crate::entry::{MessageDirection, MessageEndpoints};
use crate::mask;
use bytes::Bytes;
use parking_lot::Mutex;
use primitives::clock::{Instant, Now};
use sip::peek::UnparsedMessagePeek;
use sip::{Flow, Message, Method};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a capture continues after it was last read.
const REGISTER_CAPTURE_LIFETIME: Duration = Duration::from_secs(300);
/// The most captures per node. Another one replaces the one that was read longest ago.
const MAX_REGISTER_CAPTURES: usize = 16;
/// The most bytes of messages per capture. The oldest are dropped.
const MAX_REGISTER_CAPTURE_BYTES: usize = 128 << 10;

/// Whose transactions are captured.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RegisterFilter {
    /// Those whose To header has one of these user parts.
    Users(Vec<String>),
    /// Those with the peer at this address.
    Peer(IpAddr),
}

/// A REGISTER or a response to one.
#[derive(Clone, Debug)]
pub struct CapturedRegisterMessage {
    /// When it was sent or received, in microseconds since 1970. It is unique within its capture.
    pub unix_us: u64,
    /// The direction.
    pub direction: MessageDirection,
    /// The transport and addresses.
    pub endpoints: MessageEndpoints,
    /// The message, with secrets masked.
    pub bytes: Bytes,
}

struct RegisterCapture {
    filter: RegisterFilter,
    until: Instant,
    messages: VecDeque<CapturedRegisterMessage>,
}

/// A node's captures.
#[derive(Default)]
pub struct RegisterTracer {
    has_captures: AtomicBool,
    captures: Mutex<Vec<RegisterCapture>>,
}

impl RegisterTracer {
    /// Starts or prolongs a capture, and returns its messages so far.
    pub fn read_capture(&self, filter: RegisterFilter, now: Instant) -> Vec<CapturedRegisterMessage> {
        let mut captures = self.captures.lock();
        captures.retain(|capture| capture.until > now);
        let running = captures.iter().position(|capture| capture.filter == filter);
        let messages = running.map(|index| captures.remove(index).messages).unwrap_or_default();
        if captures.len() >= MAX_REGISTER_CAPTURES {
            captures.remove(0);
        }
        let captured = messages.iter().cloned().collect();
        captures.push(RegisterCapture { filter, until: now + REGISTER_CAPTURE_LIFETIME, messages });
        self.has_captures.store(true, Ordering::Relaxed);
        captured
    }

    /// Whether [`Self::record_message`] may keep anything. This is all that a message costs without a capture.
    #[must_use]
    pub fn is_capturing(&self) -> bool {
        self.has_captures.load(Ordering::Relaxed)
    }

    /// Adds any SIP message to the captures that select it.
    pub fn record_message(&self, now: Now, direction: MessageDirection, flow: &Flow, bytes: &[u8]) {
        let method = UnparsedMessagePeek::of(bytes).and_then(|peek| peek.method.or_else(|| peek.cseq_method()));
        if method != Some(Method::Register) {
            return;
        }
        let bytes = Bytes::copy_from_slice(bytes);
        let user = registered_user(&bytes);
        let mut captures = self.captures.lock();
        captures.retain(|capture| capture.until > now.mono);
        self.has_captures.store(!captures.is_empty(), Ordering::Relaxed);
        for capture in captures.iter_mut() {
            let is_selected = match &capture.filter {
                RegisterFilter::Users(users) => user.as_ref().is_some_and(|user| users.contains(user)),
                RegisterFilter::Peer(address) => flow.remote.ip().to_canonical() == *address,
            };
            if is_selected {
                let earliest = capture.messages.back().map_or(0, |previous| previous.unix_us + 1);
                capture.add_message(CapturedRegisterMessage {
                    unix_us: now.wall.0.saturating_mul(1_000).max(earliest),
                    direction,
                    endpoints: MessageEndpoints::of(flow),
                    bytes: mask::masked(&bytes).unwrap_or_else(|| bytes.clone()),
                });
            }
        }
    }
}

impl RegisterCapture {
    fn add_message(&mut self, message: CapturedRegisterMessage) {
        self.messages.push_back(message);
        while self.messages.iter().map(|message| message.bytes.len()).sum::<usize>() > MAX_REGISTER_CAPTURE_BYTES {
            self.messages.pop_front();
        }
    }
}

/// The user part of a message's To header.
fn registered_user(bytes: &Bytes) -> Option<String> {
    let message = Message::parse(bytes.clone()).ok()?;
    let uri = message.to()?.parsed_uri()?;
    Some(uri.user?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;

    fn at(seconds: u64) -> Now {
        Now { mono: Instant::from_micros(seconds * 1_000_000), ..Now::default() }
    }

    fn receive(tracer: &RegisterTracer, now: Now, method: &str, user: &str) {
        let peer = SocketAddr::from(([192, 0, 2, 7], 5060));
        let text = format!(
            "{method} sip:h SIP/2.0\r\nVia: SIP/2.0/UDP h;branch=z9hG4bK1\r\nFrom: <sip:{user}@h>;tag=1\r\n\
             To: <sip:{user}@h>\r\nCall-ID: c\r\nCSeq: 1 {method}\r\nAuthorization: Digest response=\"5ec2e7\"\r\n\r\n"
        );
        tracer.record_message(now, MessageDirection::In, &Flow::new(sip::Transport::Udp, peer, peer), text.as_bytes());
    }

    #[test]
    fn capture_keeps_masked_registers_of_its_subject_while_it_is_read() {
        let tracer = RegisterTracer::default();
        let alice = || RegisterFilter::Users(vec!["alice".to_owned()]);
        let peer = || RegisterFilter::Peer([192, 0, 2, 7].into());
        assert!(!tracer.is_capturing());
        assert!(tracer.read_capture(alice(), at(0).mono).is_empty());
        tracer.read_capture(peer(), at(0).mono);
        for (method, user) in [("REGISTER", "alice"), ("REGISTER", "bob"), ("OPTIONS", "alice")] {
            receive(&tracer, at(1), method, user);
        }
        let [message] = &tracer.read_capture(alice(), at(2).mono)[..] else { panic!("one message") };
        assert!(String::from_utf8_lossy(&message.bytes).contains("response=\"xxxxxx\""));
        assert_eq!(tracer.read_capture(peer(), at(2).mono).len(), 2);
        (0..2_000).for_each(|_| receive(&tracer, at(3), "REGISTER", "alice"));
        assert!(tracer.read_capture(alice(), at(3).mono).len() < 1_000);
        receive(&tracer, at(304), "REGISTER", "alice");
        assert!(!tracer.is_capturing());
    }
}
