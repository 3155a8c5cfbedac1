//! Two parties, the datagrams between them, and a clock that jumps to whatever is next.

use crate::{Endpoint, EndpointOutput, IceCredentials, Identity, KeyExchangeError, SdpParameters, SrtpMasterKeys};
use primitives::clock::Instant;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use stun_types::attribute::{RawAttribute, Username};
use stun_types::message::{BINDING, IntegrityAlgorithm, Message, MessageClass, MessageWriteVec, ShortTermCredentials};
use stun_types::prelude::*;

/// One way.
const ONE_WAY_DELAY: Duration = Duration::from_millis(40);
/// Between two checks of a browser.
const ICE_CHECK_INTERVAL: Duration = Duration::from_millis(2500);

/// A node's and a browser's. They are made once: the library tries all its cryptography first.
pub(super) fn identities() -> (Arc<Identity>, Arc<Identity>) {
    static IDENTITIES: LazyLock<[Arc<Identity>; 2]> = LazyLock::new(|| {
        [(); 2].map(|()| Arc::new(Identity::generate(std::time::Instant::now()).expect("a key and a certificate")))
    });
    (Arc::clone(&IDENTITIES[0]), Arc::clone(&IDENTITIES[1]))
}

pub(super) fn credentials(number: u8) -> IceCredentials {
    IceCredentials::from_random([number; 24])
}

pub(super) struct Party {
    pub(super) at: SocketAddr,
    pub(super) endpoint: Endpoint,
    pub(super) terms: SdpParameters,
    /// The browser's copy of our ICE credentials, and the time of its next check.
    checks: Option<(IceCredentials, Instant)>,
    pub(super) selected: Vec<SocketAddr>,
    pub(super) keys: Vec<SrtpMasterKeys>,
    pub(super) secured: Option<Instant>,
    /// How often it was notified that the peer starts a new handshake.
    pub(super) renewals: usize,
    pub(super) failure: Option<KeyExchangeError>,
}

impl Party {
    fn new(at: &str, endpoint: Endpoint, terms: SdpParameters) -> Self {
        let at = at.parse().expect("an address");
        let (selected, keys) = (Vec::new(), Vec::new());
        Self { at, endpoint, terms, checks: None, selected, keys, secured: None, renewals: 0, failure: None }
    }

    /// Two without ICE, of which the first is `active` or not.
    pub(super) fn pair(network: &Network, active: bool) -> [Self; 2] {
        let (ours, theirs) = identities();
        let places = ["192.0.2.1:1000", "203.0.113.9:9000"];
        let make = |index: usize, own: &Arc<Identity>, other: &Identity, active| {
            let terms = SdpParameters { active, theirs: vec![other.fingerprint().clone()], ice: None };
            let remote = places[1 - index].parse().expect("an address");
            let mut endpoint = Endpoint::new(own, &terms, Some(remote));
            endpoint.expect(network.now);
            Self::new(places[index], endpoint, terms)
        };
        [make(0, &ours, &theirs, active), make(1, &theirs, &ours, !active)]
    }

    /// A port of ours with the first credentials, and a browser that believes in the second.
    pub(super) fn with_browser(network: &Network, ours: &IceCredentials, believed: &IceCredentials) -> (Self, Self) {
        let [mut port, mut browser] = Self::pair(network, false);
        let (node, theirs) = identities();
        port.terms =
            SdpParameters { active: false, theirs: vec![theirs.fingerprint().clone()], ice: Some(ours.clone()) };
        port.endpoint = Endpoint::new(&node, &port.terms, None);
        port.endpoint.expect(network.now);
        // It begins the handshake as soon as a check is answered.
        browser.endpoint = Endpoint::new(&theirs, &browser.terms, Some(port.at));
        browser.checks = Some((believed.clone(), network.now));
        (port, browser)
    }

    /// Another place to check from, and perhaps another password; or no more checks.
    pub(super) fn moves(&mut self, to: &str, believed: Option<IceCredentials>) {
        self.at = to.parse().expect("an address");
        self.checks = believed.map(|believed| (believed, Instant::ORIGIN));
    }

    fn next(&self) -> Option<Instant> {
        let check = self.checks.as_ref().map(|(_, at)| *at);
        [self.endpoint.poll_timeout(), check].into_iter().flatten().min()
    }
}

/// An ICE check from a controlling agent that nominates this pair (RFC 8445 §7.2.2, §8.1.1).
pub(super) fn check(credentials: &IceCredentials) -> Vec<u8> {
    let mut check = Message::builder_request(BINDING, MessageWriteVec::new());
    let username = Username::new(&format!("{}:them", credentials.ufrag)).expect("a short name");
    check.add_attribute(&username).expect("room");
    check.add_attribute(&RawAttribute::new(0x0024.into(), &[0, 0, 0, 9])).expect("room");
    check.add_attribute(&RawAttribute::new(0x0025.into(), &[])).expect("room");
    check.add_attribute(&RawAttribute::new(0x802A.into(), &[7; 8])).expect("room");
    let password = ShortTermCredentials::new(credentials.password.clone()).into();
    check.add_message_integrity(&password, IntegrityAlgorithm::Sha1).expect("room");
    check.add_fingerprint().expect("room");
    check.finish()
}

pub(super) struct Network {
    pub(super) now: Instant,
    rng: SmallRng,
    loss: f64,
    /// The filter for datagrams that the network delivers.
    pub(super) passes: fn(&[u8]) -> bool,
    flying: Vec<(Instant, SocketAddr, SocketAddr, Vec<u8>)>,
}

impl Network {
    pub(super) fn new(seed: u64, loss: f64) -> Self {
        let rng = SmallRng::seed_from_u64(seed);
        Self { now: Instant::ORIGIN, rng, loss, passes: |_| true, flying: Vec::new() }
    }

    /// Advances time until the network is idle, an endpoint has failed, or `limit` has passed.
    pub(super) fn run(&mut self, parties: &mut [&mut Party; 2], limit: Duration) {
        let end = self.now + limit;
        loop {
            for party in parties.iter_mut() {
                self.collect(party);
            }
            let next =
                self.flying.iter().map(|(at, ..)| *at).chain(parties.iter().filter_map(|party| party.next())).min();
            let is_over = parties.iter().any(|party| party.failure.is_some());
            let Some(next) = next.filter(|next| *next <= end && !is_over) else { return };
            self.now = next.max(self.now);
            self.deliver(parties);
            for party in parties.iter_mut() {
                self.tick(party);
            }
        }
    }

    fn send(&mut self, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        assert!(bytes.len() <= 1200, "{} bytes would be cut on their way", bytes.len());
        if (self.passes)(&bytes) && !self.rng.random_bool(self.loss) {
            self.flying.push((self.now + ONE_WAY_DELAY, from, to, bytes));
        }
    }

    fn collect(&mut self, party: &mut Party) {
        while let Some(output) = party.endpoint.poll_output() {
            match output {
                EndpointOutput::Send { to, bytes } => self.send(party.at, to, bytes),
                EndpointOutput::Selected(at) => party.selected.push(at),
                EndpointOutput::Keys(keys) => {
                    party.keys.push(keys);
                    party.secured = Some(self.now);
                }
                EndpointOutput::Renews => party.renewals += 1,
                EndpointOutput::Failed(failure) => party.failure = Some(failure),
            }
        }
    }

    fn deliver(&mut self, parties: &mut [&mut Party; 2]) {
        let now = self.now;
        let (arrived, flying): (Vec<_>, _) =
            std::mem::take(&mut self.flying).into_iter().partition(|(at, ..)| *at <= now);
        self.flying = flying;
        for (_, from, to, bytes) in arrived {
            let Some(party) = parties.iter_mut().find(|party| party.at == to) else { continue };
            assert!(crate::takes(&bytes));
            party.endpoint.handle_datagram(now, from, &bytes);
            let is_answer = |message: Message<'_>| message.has_class(MessageClass::Success);
            if party.checks.is_some() && Message::from_bytes(&bytes).is_ok_and(is_answer) {
                party.endpoint.expect_as_browser(now);
            }
        }
    }

    fn tick(&mut self, party: &mut Party) {
        if party.endpoint.poll_timeout().is_some_and(|at| at <= self.now) {
            party.endpoint.handle_timeout(self.now);
        }
        if let Some((believed, at)) = &mut party.checks
            && *at <= self.now
        {
            *at = self.now + ICE_CHECK_INTERVAL;
            let datagram = check(believed);
            self.send(party.at, "192.0.2.1:1000".parse().expect("an address"), datagram);
        }
    }
}
