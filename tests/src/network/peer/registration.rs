//! A peer's registration: connecting, registering, keep-alives, and failing over as its [`Recovery`] prescribes.

use std::net::Ipv4Addr;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::dialogs::UserAgent;
use super::sockets::{Connection, Flow};
use super::{Profile, Recovery, Transport};
use crate::tables::PORT;

/// The pause between keep-alives.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The pause before the next server is tried after a failed attempt.
const NEXT_SERVER: Duration = Duration::from_millis(200);

enum Phase {
    Idle,
    /// An attempt is due at this time.
    Waiting(Instant),
    Connecting(JoinHandle<anyhow::Result<Connection>>),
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
}

impl Registration {
    pub(super) fn new(profile: &Profile, recovery: Recovery) -> Self {
        let (servers, transport) = (profile.servers.clone(), profile.transport);
        Self { servers, transport, recovery, current: 0, phase: Phase::Idle }
    }

    /// Starts over at the preferred server.
    pub(super) fn restart(&mut self) {
        self.current = 0;
        self.phase = Phase::Waiting(Instant::now());
    }

    pub(super) fn is_registered(&self) -> bool {
        matches!(self.phase, Phase::Registered(_) | Phase::Probing)
    }

    pub(super) fn poll(&mut self, agent: &mut UserAgent) {
        let (now, server, was_registered) = (Instant::now(), self.servers[self.current], self.is_registered());
        let is_closed = agent.outbound.is_some_and(|flow| !agent.sockets.is_open(flow));
        self.phase = match (std::mem::replace(&mut self.phase, Phase::Idle), agent.registrar_status.take()) {
            (Phase::Waiting(due), _) if due <= now => {
                if let Some(flow) = agent.outbound.take() {
                    agent.sockets.close(flow);
                }
                if self.transport == Transport::Udp {
                    register(agent, Flow::Udp((server, PORT).into()), server)
                } else {
                    Phase::Connecting(agent.sockets.connect(server))
                }
            }
            (Phase::Connecting(thread), _) if thread.is_finished() => match thread.join().expect("it does not panic") {
                Ok(connection) => {
                    let flow = agent.sockets.add(connection);
                    register(agent, flow, server)
                }
                Err(_) => self.fail(was_registered),
            },
            (Phase::Registering | Phase::Registered(_) | Phase::Probing, _) if is_closed => self.fail(was_registered),
            (Phase::Registering | Phase::Probing, Some(200)) => Phase::Registered(now + KEEP_ALIVE),
            (Phase::Registering | Phase::Probing, Some(_)) => self.fail(was_registered),
            (Phase::Registered(due), _) if due <= now && self.recovery == Recovery::NextServer => {
                agent.ask_registrar("OPTIONS", server);
                Phase::Probing
            }
            (phase, _) => phase,
        };
    }

    fn fail(&mut self, was_registered: bool) -> Phase {
        let pause = match self.recovery {
            Recovery::Never if was_registered => return Phase::Idle,
            Recovery::Never => NEXT_SERVER,
            Recovery::NextServer => {
                self.current = (self.current + 1) % self.servers.len();
                NEXT_SERVER
            }
            Recovery::Retry(pause) => pause,
        };
        Phase::Waiting(Instant::now() + if was_registered { Duration::ZERO } else { pause })
    }
}

fn register(agent: &mut UserAgent, flow: Flow, server: Ipv4Addr) -> Phase {
    agent.outbound = Some(flow);
    agent.ask_registrar("REGISTER", server);
    Phase::Registering
}
