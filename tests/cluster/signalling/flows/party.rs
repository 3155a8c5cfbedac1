//! A user agent behind a NAT with address-dependent filtering (RFC 4787 §5): it takes datagrams only from hosts that it
//! has sent to, and no connections.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

pub(super) use sip_agent::Transport as Via;
use sip_agent::{Connection, DialogId, Endpoint, Flow, Message, Script, UserAgent};
use tests::agent::{silent_sdp, udp};

const WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// Accepts every call over UDP or TCP, until it is dropped.
pub(super) struct Party {
    user: String,
    via: Via,
    agent: UserAgent<Phone>,
}

#[derive(Default)]
struct Phone {
    /// Method, Call-ID and CSeq number of each request that has arrived.
    requests: BTreeSet<(String, String, u32)>,
    registration: Option<DialogId>,
    rings: bool,
    ringing: Option<DialogId>,
}

impl Party {
    /// With a private address in its Contact.
    pub(super) fn behind_nat(host: IpAddr, user: &str, via: Via) -> Self {
        Self::with_contact(host, user, via, ([192, 168, 7, 20], 5060).into())
    }

    pub(super) fn with_contact(host: IpAddr, user: &str, via: Via, contact: SocketAddr) -> Self {
        let mut endpoint = Endpoint::bind((host, 0).into(), user).expect("a free port");
        endpoint.advertised = Some(contact);
        endpoint.sockets.filter_by_address();
        Self { user: user.to_owned(), via, agent: UserAgent::start(endpoint, Phone::default()) }
    }

    /// How many different requests of a method have arrived.
    pub(super) fn count(&self, method: &str) -> usize {
        self.agent.with(|_, phone| phone.requests.iter().filter(|(seen, ..)| seen == method).count())
    }

    /// Opens a new connection to a node, if it speaks TCP.
    pub(super) fn connect(&self, node: &str) -> Flow {
        if self.via == Via::Udp {
            return udp(node);
        }
        self.agent.with(|endpoint, _| {
            let connection = Connection::tcp(endpoint.sockets.address().ip(), node.parse().expect("an address"));
            let flow = endpoint.sockets.add(connection.expect("the node listens"));
            if let Some(previous) = endpoint.outbound.replace(flow).filter(|previous| *previous != flow) {
                endpoint.sockets.close(previous);
            }
            flow
        })
    }

    /// Registers its line, whose password is `NAME-secret`.
    #[track_caller]
    pub(super) fn register(&self, node: &str) {
        let (flow, password) = (self.connect(node), format!("{}-secret", self.user));
        let id = self.agent.with(|endpoint, phone| {
            let open = || endpoint.open_registration(&self.user, "tandem.test", &password, flow);
            let id = *phone.registration.get_or_insert_with(open);
            endpoint[id].target = format!("sip:{node}");
            endpoint.request_on(flow, id, "REGISTER", "", "");
            id
        });
        assert_eq!(self.agent.final_response(id, WAIT_TIMEOUT).and_then(|response| response.code), Some(200));
    }

    /// Places a call without credentials.
    pub(super) fn call(&self, node: &str, number: &str) -> DialogId {
        let flow = self.connect(node);
        self.agent.with(|endpoint, _| endpoint.call(&self.user, number, flow, &silent_sdp(endpoint)))
    }

    /// Places a call, and acknowledges its answer.
    #[track_caller]
    pub(super) fn dial(&self, node: &str, number: &str) {
        let id = self.call(node, number);
        assert_eq!(self.agent.final_response(id, WAIT_TIMEOUT).and_then(|response| response.code), Some(200));
    }

    /// The next call rings until [`Self::answer`].
    pub(super) fn let_ring(&self) {
        self.agent.with(|_, phone| phone.rings = true);
    }

    pub(super) fn answer(&self) {
        self.agent.with(|endpoint, phone| {
            endpoint.respond(phone.ringing.take().expect("it rings"), 200, &silent_sdp(endpoint))
        });
    }
}

impl Script for Phone {
    const TICK_INTERVAL: Duration = Duration::from_millis(5);

    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, request: &Message) {
        if request.method == "UPDATE" {
            endpoint.respond(id, 200, "");
        } else if std::mem::take(&mut self.rings) {
            self.ringing = Some(id);
            endpoint.respond(id, 180, "");
        } else {
            endpoint.respond(id, 200, &silent_sdp(endpoint));
        }
    }

    fn on_message(&mut self, _: &mut Endpoint, _: Option<DialogId>, message: &Message) {
        if message.code.is_none() {
            self.requests.insert((message.method.clone(), message.header("Call-ID").to_owned(), message.cseq));
        }
    }
}
