//! Simulated media ports, channels, credit and registrations.

use super::Node;
use call::effect::{AttemptFlags, CreditReservation, RelayPortRequest, RelayPortRequests};
use call::input::{ChannelRefusal, NextHop};
use call::{Call, Input};
use ledger::bundle_book::{BundleBookName, units};
use ledger::credit::Money;
use routing::AttemptTarget;
use sip::{Flow, Transport};
use smallvec::SmallVec;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

impl Node {
    /// Allocates relay ports, unless the test's conditions refuse or withhold them.
    pub(super) fn serve_anchor(&mut self, ports: &RelayPortRequests) -> Option<Input> {
        if self.policy.no_ports || (self.policy.one_stream && ports.len() > 1) {
            return Some(Input::Anchored(None));
        }
        self.books.anchored += i64::from(ports.iter().flatten().all(|port| port.held.is_none()));
        let addresses = self.anchor(ports);
        if self.policy.withheld_ports.as_ref().is_some_and(Vec::is_empty) {
            self.policy.withheld_ports = Some(addresses.to_vec());
            return None;
        }
        Some(Input::Anchored(Some(addresses)))
    }

    /// Allocates media ports, keeping those that the call holds and can still use.
    pub(super) fn anchor(&self, wanted: &RelayPortRequests) -> SmallVec<[[SocketAddr; 2]; 1]> {
        let port = |stream: usize, side: usize, port: RelayPortRequest| {
            let is_v6 = self.policy.has_v6 && port.peer.is_ipv6();
            let ip = if is_v6 { Ipv6Addr::LOCALHOST.into() } else { self.address.ip() };
            let new = SocketAddr::new(ip, u16::try_from(20_000 + 4 * stream + 2 * side).unwrap_or(0));
            port.held.filter(|held| held.is_ipv6() == is_v6).unwrap_or(new)
        };
        let sides = |(stream, [a, b]): (usize, &[RelayPortRequest; 2])| [port(stream, 0, *a), port(stream, 1, *b)];
        wanted.iter().enumerate().map(sides).collect()
    }

    pub(super) fn reserve_for_attempt(&mut self, wants: &[CreditReservation]) -> bool {
        let legs = 1 + self.calls.iter().flat_map(Call::chargeable_abandoned_attempts).map(|_| 1).sum::<i64>();
        let granted: Option<Vec<_>> = wants.iter().map(|wants| self.least_granted(wants, legs)).collect();
        granted.map(|granted| self.attempt_reservations = granted).is_some()
    }

    fn least_granted(&self, wants: &CreditReservation, legs: i64) -> Option<(Arc<str>, Money)> {
        if self.credit(wants).is_none_or(|credit| wants.amount.least.0 * legs <= credit.0) {
            return Some((wants.account.clone(), wants.amount.least));
        }
        self.least_granted(wants.fallback.as_ref()?, legs)
    }

    fn credit(&self, wants: &CreditReservation) -> Option<Money> {
        if wants.amount.limits == ledger::credit::LimitScope::Daily {
            return self.policy.daily_credit;
        }
        if BundleBookName::named(&wants.account).is_some() {
            return Some(units(self.policy.bundle_seconds));
        }
        self.policy.credit.filter(|_| self.policy.credit_account.is_none_or(|account| *account == *wants.account))
    }

    pub(super) fn reserve(&mut self, attempt: u32, wants: CreditReservation) -> Option<Input> {
        if self.policy.is_ledger_slow {
            return None;
        }
        let total = self.credit(&wants).map_or(wants.amount.most, |credit| wants.amount.most.min(credit));
        self.reserved.push(total);
        Some(Input::Reserved { attempt, total, account: wants.account })
    }

    fn registered(&self) -> Result<SmallVec<[NextHop; 1]>, ChannelRefusal> {
        let preferences = self.policy.preferences.iter().copied().chain(std::iter::repeat(1000));
        let transport = self.policy.over.unwrap_or(Transport::Udp);
        let connection = u64::from(transport.is_reliable());
        let push = |remote| if self.policy.app == Some(remote) { ";pn-provider=apns;pn-prid=token" } else { "" };
        let hop = |(remote, q): (&SocketAddr, u16)| NextHop {
            gateway: None,
            host: remote.to_string().into(),
            uri: Some(format!("sip:line@{remote};ob{}", push(*remote)).into()),
            route: None,
            transport,
            remote: *remote,
            flow: Some(Flow { edge: self.policy.edge, connection, ..Flow::new(transport, self.address, *remote) }),
            q,
        };
        let hops: SmallVec<[NextHop; 1]> = self.policy.contacts.iter().zip(preferences).map(hop).collect();
        if hops.is_empty() { Err(ChannelRefusal::NotRegistered) } else { Ok(hops) }
    }

    pub(super) fn acquire_accounts(&self, payers: &[Arc<str>], flags: AttemptFlags) -> Result<(), ChannelRefusal> {
        let mut full = self.policy.full.iter().copied().filter_map(routing::view::pool_of);
        let is_full = full.any(|full| payers.iter().any(|payer| **payer == *full));
        if is_full && !flags.is_emergency && !flags.is_callback { Err(ChannelRefusal::AccountLimit) } else { Ok(()) }
    }

    pub(super) fn acquire_egress(
        &self,
        target: &AttemptTarget,
        flags: AttemptFlags,
    ) -> Result<SmallVec<[NextHop; 1]>, ChannelRefusal> {
        let trunk = match target {
            AttemptTarget::Trunk(trunk) if trunk.is_local_party() => return Ok([NextHop::to_announcement()].into()),
            AttemptTarget::Trunk(trunk) => trunk,
            AttemptTarget::User(user)
                if let Some(at) = self.policy.users.iter().position(|name| **name == *user.name) =>
            {
                return Ok(self.registered()?.into_iter().skip(at).take(1).collect());
            }
            AttemptTarget::Registered(_) | AttemptTarget::User(_) => return self.registered(),
        };
        if flags.has_others && self.policy.down.iter().any(|name| **name == *trunk.name) {
            return Err(ChannelRefusal::Down);
        }
        if !flags.is_emergency && !flags.is_callback && self.policy.full.iter().any(|name| **name == *trunk.name) {
            return Err(ChannelRefusal::Channels);
        }
        let gateways = trunk.egress.as_ref().map_or(&[][..], |egress| &egress.gateways);
        let hops: SmallVec<[NextHop; 1]> = gateways
            .iter()
            .filter_map(|gateway| {
                Some(NextHop {
                    gateway: Some(gateway.address.clone()),
                    host: Arc::clone(&gateway.address),
                    uri: None,
                    route: None,
                    transport: match gateway.transport {
                        schema::Transport::Tcp if self.policy.uses_gateway_transports => Transport::Tcp,
                        schema::Transport::Tls if self.policy.uses_gateway_transports => Transport::Tls,
                        schema::Transport::Udp | schema::Transport::Tcp | schema::Transport::Tls => Transport::Udp,
                    },
                    remote: gateway.address.parse().ok()?,
                    flow: None,
                    q: 0,
                })
            })
            .collect();
        if hops.is_empty() { Err(ChannelRefusal::Unresolvable) } else { Ok(hops) }
    }
}
