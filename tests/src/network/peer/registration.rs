//! A peer's registration: connecting, registering, keep-alives, and failing over as its [`Recovery`] prescribes.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::thread::{JoinHandle, spawn};
use std::time::{Duration, Instant};

use sip_agent::{Connection, DialogId, Endpoint, Flow};

use super::{DOMAIN, Profile, Recovery, Transport};
use crate::tables::PORT;

/// How long a keep-alive or a REGISTER may stay unanswered.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between keep-alives.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before the next server is tried after a failed attempt.
const FAILOVER_DELAY: Duration = Duration::from_millis(200);

enum Phase {
    Idle,
    /// An attempt is due at this time.
    Waiting(Instant),
    Connecting(JoinHandle<io::Result<Connection>>),
    Registering,
    /// The next keep-alive is due at this time.
    Registered(Instant),
    Probing,
}

pub(super) struct Registration {
    servers: Vec<Ipv4Addr>,
    transport: Transport,
    recovery: Recovery,
    /// An index into `servers`.
    current: usize,
    phase: Phase,
    /// Shared by REGISTER and the keep-alives.
    dialog: DialogId,
    /// The certificate that it trusts over TLS.
    ca: PathBuf,
}

impl Registration {
    pub(super) fn new(endpoint: &mut Endpoint, profile: &Profile, recovery: Recovery, ca: PathBuf) -> Self {
        let dialog = endpoint.open_registration(&profile.name, DOMAIN, &profile.name, Flow::udp(profile.address));
        let (servers, transport) = (profile.servers.clone(), profile.transport);
        Self { servers, transport, recovery, current: 0, phase: Phase::Idle, dialog, ca }
    }

    /// Starts over at the preferred server.
    pub(super) fn restart(&mut self) {
        self.current = 0;
        self.phase = Phase::Waiting(Instant::now());
    }

    pub(super) fn is_registered(&self) -> bool {
        matches!(self.phase, Phase::Registered(_) | Phase::Probing)
    }

    pub(super) fn poll(&mut self, endpoint: &mut Endpoint) {
        let (now, was_registered, dialog) = (Instant::now(), self.is_registered(), &endpoint[self.dialog]);
        let status =
            dialog.final_response().map_or((now >= dialog.sent + RESPONSE_TIMEOUT).then_some(408), |it| it.code);
        let is_closed = endpoint.outbound.is_some_and(|flow| !endpoint.sockets.is_open(flow));
        self.phase = match (std::mem::replace(&mut self.phase, Phase::Idle), status) {
            (Phase::Waiting(due), _) if due <= now => self.connect(endpoint),
            (Phase::Connecting(thread), _) if thread.is_finished() => match thread.join().expect("it does not panic") {
                Ok(connection) => {
                    let flow = endpoint.sockets.add(connection);
                    self.register(endpoint, flow)
                }
                Err(_) => self.fail(endpoint, was_registered),
            },
            (Phase::Registering | Phase::Registered(_) | Phase::Probing, _) if is_closed => {
                self.fail(endpoint, was_registered)
            }
            (Phase::Registering | Phase::Probing, Some(200)) => Phase::Registered(now + KEEP_ALIVE_INTERVAL),
            (Phase::Registering | Phase::Probing, Some(_)) => self.fail(endpoint, was_registered),
            (Phase::Registered(due), _) if due <= now && self.recovery == Recovery::NextServer => {
                endpoint.request(self.dialog, "OPTIONS", "", "");
                Phase::Probing
            }
            (phase, _) => phase,
        };
    }

    fn connect(&self, endpoint: &mut Endpoint) -> Phase {
        if let Some(flow) = endpoint.outbound.take() {
            endpoint.sockets.close(flow);
        }
        let (own, server, ca) = (endpoint.sockets.address().ip(), self.servers[self.current], self.ca.clone());
        Phase::Connecting(match self.transport {
            Transport::Udp => return self.register(endpoint, Flow::udp((server, PORT).into())),
            Transport::Tcp => spawn(move || Connection::tcp(own, (server, PORT).into())),
            Transport::Tls => spawn(move || Connection::tls(own, (server, 5061).into(), &ca)),
            Transport::WebSocket => spawn(move || Connection::websocket(own, (server, 8080).into())),
        })
    }

    fn register(&self, endpoint: &mut Endpoint, flow: Flow) -> Phase {
        endpoint.outbound = Some(flow);
        endpoint[self.dialog].flow = flow;
        endpoint[self.dialog].target = format!("sip:{}", flow.remote.ip());
        endpoint.stop_retransmitting(self.dialog);
        endpoint.request(self.dialog, "REGISTER", "Expires: 3600\r\n", "");
        Phase::Registering
    }

    fn fail(&mut self, endpoint: &mut Endpoint, was_registered: bool) -> Phase {
        endpoint.stop_retransmitting(self.dialog);
        let pause = match self.recovery {
            Recovery::Never if was_registered => return Phase::Idle,
            Recovery::Never => FAILOVER_DELAY,
            Recovery::NextServer => {
                self.current = (self.current + 1) % self.servers.len();
                FAILOVER_DELAY
            }
            Recovery::Retry(pause) => pause,
        };
        Phase::Waiting(Instant::now() + if was_registered { Duration::ZERO } else { pause })
    }
}
