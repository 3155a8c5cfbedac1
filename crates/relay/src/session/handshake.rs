//! A side that gets its keys by a handshake, is found by ICE, or both: its machine, and what comes of it.

use super::Own;
use super::guard::Guard;
use super::learn::Learn;
use crate::{Protection, Remote, Update};
use clock::Instant;
use dtls::{Endpoint, Failure, Output};
use srtp::Keys;
use std::net::{IpAddr, SocketAddr};

/// The machine of a side, if it has one.
#[derive(Default)]
pub(super) struct Handshake {
    endpoint: Option<Box<Endpoint>>,
    /// What is to be told; in a box, for most sessions have none.
    outcome: Option<Box<Outcome>>,
}

/// What a handshake has come to.
pub(super) enum Outcome {
    /// Keys, for what is sent to the side and for what comes from it.
    Secured([Keys; 2]),
    /// The party wants others than those of another node.
    Renews,
    Failed(Failure),
}

impl Handshake {
    /// Takes what was agreed. Before the call is answered many browsers pass over what they are told, so nobody is late yet.
    pub(super) fn update(&mut self, now: Instant, own: &Own, update: &Update) {
        let (Some(terms), Some(identity)) = (&update.handshake, &own.identity) else {
            self.endpoint = None;
            return;
        };
        let remote = if let Remote::At(address) = update.remote { Some(address) } else { None };
        if let Some(endpoint) = &mut self.endpoint {
            if endpoint.is_foreign() && update.protection == Protection::Awaited {
                endpoint.renew(now, terms, remote);
            } else {
                endpoint.update(now, terms, remote);
            }
            return;
        }
        let mut endpoint = match update.protection {
            Protection::Keys { .. } => Endpoint::resumed(now, identity, terms, remote),
            Protection::Clear | Protection::Passed | Protection::Awaited => Endpoint::new(identity, terms, remote),
        };
        if own.is_answered {
            endpoint.expect(now);
        }
        self.endpoint = Some(Box::new(endpoint));
    }

    /// The host that the party has named is found.
    pub(super) fn find(&mut self, now: Instant, remote: SocketAddr) {
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.find(now, remote);
        }
    }

    /// The party has our description by now.
    pub(super) fn expect(&mut self, now: Instant) {
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.expect(now);
        }
    }

    pub(super) const fn is_some(&self) -> bool {
        self.endpoint.is_some()
    }

    /// Takes a datagram that is not media (RFC 7983), where the party's SIP comes from `host`; whether it was one.
    pub(super) fn handle_datagram(
        &mut self,
        now: Instant,
        host: Option<IpAddr>,
        source: SocketAddr,
        datagram: &[u8],
    ) -> bool {
        let Some(endpoint) = self.endpoint.as_mut().filter(|_| dtls::takes(datagram)) else { return false };
        endpoint.locate(host);
        endpoint.handle_datagram(now, source, datagram);
        true
    }

    /// `last_media` is when RTP or RTCP last came from the party.
    pub(super) fn handle_timeout(&mut self, now: Instant, last_media: Option<Instant>) {
        if let Some(endpoint) = &mut self.endpoint
            && endpoint.poll_timeout().is_some_and(|at| at <= now)
        {
            endpoint.note_media(last_media);
            endpoint.handle_timeout(now);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.endpoint.as_ref()?.poll_timeout()
    }

    /// Puts into use what has come of it; answers the next datagram to send, until there is none.
    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        own: &Own,
        guard: &mut Guard,
        place: &mut Learn,
    ) -> Option<(SocketAddr, Vec<u8>)> {
        while let Some(output) = self.endpoint.as_mut()?.poll_output() {
            match output {
                Output::Send { to, bytes } => return Some((to, bytes)),
                Output::Selected(address) => place.choose(Some(address)),
                Output::Keys(found) => {
                    let Some([ours, theirs]) = srtp_keys(&found) else { continue };
                    self.outcome = Some(Box::new(Outcome::Secured([ours.clone(), theirs.clone()])));
                    guard.set(now, own.wall(now), Protection::Keys { ours, theirs }, None);
                }
                Output::Renews => self.outcome = Some(Box::new(Outcome::Renews)),
                Output::Failed(failure) => self.outcome = Some(Box::new(Outcome::Failed(failure))),
            }
        }
        None
    }

    pub(super) fn take_outcome(&mut self) -> Option<Outcome> {
        self.outcome.take().map(|outcome| *outcome)
    }
}

/// What a handshake exports has the lengths of its suite.
pub(super) fn srtp_keys(found: &dtls::Keys) -> Option<[Keys; 2]> {
    let suite = found.suite.name().parse().ok()?;
    Some([Keys::from_bytes(suite, &found.ours).ok()?, Keys::from_bytes(suite, &found.theirs).ok()?])
}
