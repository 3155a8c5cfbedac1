//! ICE lite (RFC 8445 §2.5): answers a peer's connectivity checks and learns its address from them.

use crate::IceCredentials;
use primitives::clock::Instant;
use std::net::SocketAddr;
use std::time::Duration;
use stun_types::attribute::{
    AttributeType, ErrorCode, Fingerprint, MessageIntegrity, MessageIntegritySha256, Username, XorMappedAddress,
};
use stun_types::message::{
    BINDING, IntegrityAlgorithm, Message, MessageClass, MessageIntegrityCredentials, MessageWriteVec,
    ShortTermCredentials,
};
use stun_types::prelude::*;

/// `PRIORITY`, `USE-CANDIDATE` and `ICE-CONTROLLED` (RFC 8445 §16.1).
const PRIORITY: AttributeType = AttributeType::new(0x0024);
const USE_CANDIDATE: AttributeType = AttributeType::new(0x0025);
const ICE_CONTROLLED: AttributeType = AttributeType::new(0x8029);
/// The comprehension-required attributes that we accept in a check (RFC 8489 §14).
const KNOWN_STUN_ATTRIBUTES: [AttributeType; 6] =
    [Username::TYPE, MessageIntegrity::TYPE, MessageIntegritySha256::TYPE, PRIORITY, USE_CANDIDATE, Fingerprint::TYPE];

/// The most addresses kept per peer. The oldest is evicted.
const MAX_ICE_ADDRESSES_PER_PEER: usize = 16;
/// A peer that sends no ICE check, keepalive or media for this long is gone. Browsers check every 2 to 5 s (RFC 7675
/// §5.1); other agents only send media, or a Binding Indication every 15 s (RFC 8445 §11).
const ICE_PEER_SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// One set of ICE credentials, prepared for verifying checks.
struct IceCheckVerifier {
    ufrag: String,
    password: MessageIntegrityCredentials,
}

impl IceCheckVerifier {
    fn new(credentials: &IceCredentials) -> Self {
        let password = ShortTermCredentials::new(credentials.password.clone()).into();
        Self { ufrag: credentials.ufrag.clone(), password }
    }
}

pub(crate) struct IceAgent {
    verifier: IceCheckVerifier,
    /// The credentials before an ICE restart. Valid until the peer nominates an address with the new ones (RFC 8445
    /// §9).
    former: Option<IceCheckVerifier>,
    /// The source addresses of authenticated checks, most recent last.
    heard: Vec<SocketAddr>,
    selected: Option<SocketAddr>,
    /// When the peer last sent an ICE check or keepalive.
    last_heard: Option<Instant>,
    was_refused: bool,
}

impl IceAgent {
    pub(crate) fn new(credentials: &IceCredentials) -> Self {
        Self {
            verifier: IceCheckVerifier::new(credentials),
            former: None,
            heard: Vec::new(),
            selected: None,
            last_heard: None,
            was_refused: false,
        }
    }

    /// Switches to new credentials. The address is kept until the peer nominates another.
    pub(crate) fn restart(&mut self, credentials: &IceCredentials) {
        self.former = Some(std::mem::replace(&mut self.verifier, IceCheckVerifier::new(credentials)));
    }

    /// The address to send to: the nominated one, or else the source of the last check.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.selected.or(self.heard.last().copied())
    }

    /// Whether an authenticated check has come from this address.
    pub(crate) fn knows(&self, address: SocketAddr) -> bool {
        self.heard.contains(&address)
    }

    /// Whether ICE checks have failed authentication and none has passed yet.
    pub(crate) fn was_only_refused(&self) -> bool {
        self.was_refused && self.heard.is_empty()
    }

    /// When the party counts as gone if it stays silent; at the earliest [`ICE_PEER_SILENCE_TIMEOUT`] after `since`.
    pub(crate) fn expires(&self, since: Instant) -> Instant {
        self.last_heard.map_or(since, |last| last.max(since)) + ICE_PEER_SILENCE_TIMEOUT
    }

    /// Handles a STUN datagram. Returns our response, and the peer's address if it has just nominated a new one.
    pub(crate) fn handle(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
    ) -> Option<(Vec<u8>, Option<SocketAddr>)> {
        let check = Message::from_bytes(datagram).ok()?;
        // An indication carries no credentials, so it counts only on the pair in use.
        if check.has_class(MessageClass::Indication) && check.has_method(BINDING) && self.address() == Some(from) {
            self.last_heard = Some(now);
        }
        if !check.has_class(MessageClass::Request) || !check.has_method(BINDING) {
            return None;
        }
        let Some((verifier, algorithm)) = self.open(&check) else {
            self.was_refused = true;
            return refusal(&check, 401).map(|answer| (answer.finish(), None));
        };
        let (is_new, password) = (verifier.ufrag == self.verifier.ufrag, verifier.password.clone());
        let unknown = Message::check_attribute_types(&check, &KNOWN_STUN_ATTRIBUTES, &[], MessageWriteVec::new());
        // A lite agent cannot be controlling, so a controlled peer must switch roles (RFC 8445 §7.3.1.1).
        let refusal = unknown.or_else(|| check.has_attribute(ICE_CONTROLLED).then(|| refusal(&check, 487)).flatten());
        if let Some(answer) = refusal {
            return Some((sealed(answer, &password, algorithm)?, None));
        }
        let mut answer = Message::builder_success(&check, MessageWriteVec::new());
        answer.add_attribute(&XorMappedAddress::new(from, check.transaction_id())).ok()?;
        let answer = sealed(answer, &password, algorithm)?;

        self.last_heard = Some(now);
        self.remember(from);
        let chosen = check.has_attribute(USE_CANDIDATE) && self.selected != Some(from);
        if check.has_attribute(USE_CANDIDATE) {
            self.selected = Some(from);
            self.former = self.former.take().filter(|_| !is_new);
        }
        Some((answer, chosen.then_some(from)))
    }

    /// The credentials that authenticate a check. Its user name is our ufrag, a colon and the peer's (RFC 8445 §7.2.2).
    fn open(&self, check: &Message<'_>) -> Option<(&IceCheckVerifier, IntegrityAlgorithm)> {
        let username = check.attribute::<Username>().ok()?;
        let (ours, _) = username.username().split_once(':')?;
        let verifier = std::iter::once(&self.verifier).chain(&self.former).find(|verifier| verifier.ufrag == ours)?;
        Some((verifier, check.validate_integrity(&verifier.password).ok()?))
    }

    fn remember(&mut self, from: SocketAddr) {
        self.heard.retain(|known| *known != from);
        if self.heard.len() == MAX_ICE_ADDRESSES_PER_PEER {
            self.heard.remove(0);
        }
        self.heard.push(from);
    }
}

fn refusal(check: &Message<'_>, code: u16) -> Option<MessageWriteVec> {
    let mut answer = Message::builder_error(check, MessageWriteVec::new());
    answer.add_attribute(&ErrorCode::new(code, ErrorCode::default_reason_for_code(code)).ok()?).ok()?;
    Some(answer)
}

fn sealed(
    mut answer: MessageWriteVec,
    password: &MessageIntegrityCredentials,
    algorithm: IntegrityAlgorithm,
) -> Option<Vec<u8>> {
    answer.add_message_integrity(password, algorithm).ok()?;
    answer.add_fingerprint().ok()?;
    Some(answer.finish())
}
