//! Phones that register at nodes drawn from a seed, each time from another address: what a node still holds of an
//! earlier one is wrong.

use crate::rng::{Seed, SeededRng};
use crate::wire::SimUdpSocket;
use rand::seq::{IndexedRandom, IteratorRandom};
use sip::digest::Challenge;
use sip::{Message, MessageBuilder, Method, Name};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use switch::transport::net::DatagramSocket;

/// The phones' address.
pub(crate) const PHONES: &str = "127.0.9.30:5060";
/// How many there are.
pub(crate) const PHONE_COUNT: usize = 8;
/// Between two registrations, and between the last ones.
const REGISTER_INTERVAL: Duration = Duration::from_millis(50);
const FINAL_REGISTER_INTERVAL: Duration = Duration::from_millis(4);
/// When a request is sent again, and how often before another node is tried.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
const MAX_TRANSMISSIONS: usize = 6;

/// The phones' instructions, and their results.
#[derive(Default)]
pub(crate) struct Phones {
    pub(crate) register: Cell<bool>,
    /// Each registers once more and then rests; until then they go on and on.
    pub(crate) settle: Cell<bool>,
    /// The last Contact accepted since they were asked to settle.
    pub(crate) registered: RefCell<BTreeMap<String, String>>,
}

/// The rows of the phones.
pub(crate) fn tables() -> String {
    let row =
        |phone| format!("[[user]]\nname = \"{}\"\naccount = \"acme\"\npassword = \"{}\"\n", name(phone), name(phone));
    (0..PHONE_COUNT).map(row).collect()
}

pub(crate) fn name(phone: usize) -> String {
    format!("phone{phone}")
}

/// The host.
pub(crate) async fn live(nodes: Vec<SocketAddr>, seed: Seed, phones: Rc<Phones>) -> turmoil::Result {
    let socket = SimUdpSocket::bind(PHONES.parse()?)?;
    let mut rng = SeededRng::new(seed, 0xb0b);
    let mut turn = 0;
    loop {
        let settles = phones.settle.get();
        tokio::time::sleep(if settles { FINAL_REGISTER_INTERVAL } else { REGISTER_INTERVAL }).await;
        if !phones.register.get() {
            continue;
        }
        let waiting =
            (0..PHONE_COUNT).map(name).filter(|name| !settles || !phones.registered.borrow().contains_key(name));
        let Some(phone) = waiting.choose(rng.now()) else { continue };
        turn += 1;
        let node = *nodes.choose(rng.now()).expect("nodes");
        let contact = format!("sip:{phone}-{turn}@{PHONES}");
        if register(&socket, node, &phone, &contact, turn).await && settles {
            phones.registered.borrow_mut().insert(phone, contact);
        }
    }
}

/// Whether it was taken. All of a phone are one Call-ID with a CSeq that rises, so one that comes late changes nothing.
async fn register(socket: &SimUdpSocket, node: SocketAddr, phone: &str, contact: &str, turn: u32) -> bool {
    let uri = format!("sip:{node}");
    let mut challenge: Option<Challenge> = None;
    for cseq in [2 * turn, 2 * turn + 1] {
        let mut request = MessageBuilder::request(Method::Register, &uri)
            .header(Name::Via, format_args!("SIP/2.0/UDP {PHONES};branch=z9hG4bK-{phone}-{turn}-{cseq};rport"))
            .header(Name::MaxForwards, 70)
            .header(Name::From, format_args!("<sip:{phone}@{}>;tag={phone}-{turn}", node.ip()))
            .header(Name::To, format_args!("<sip:{phone}@{}>", node.ip()))
            .header(Name::CallId, format_args!("register-{phone}"))
            .header(Name::CSeq, format_args!("{cseq} REGISTER"))
            .header(Name::Contact, format_args!("<{contact}>;+sip.instance=\"<{phone}>\";reg-id=1;expires=600"));
        if let Some(challenge) = challenge.as_mut() {
            request.add(challenge.header(), challenge.authorize(phone, phone, "REGISTER", &uri, 7));
        }
        let Some(response) = ask(socket, node, &request.finish(), cseq).await else { return false };
        match response.code() {
            Some(200) => return true,
            Some(401) => challenge = Challenge::choose(&response),
            Some(_) | None => return false,
        }
    }
    false
}

/// Sends until an answer to this very request comes.
async fn ask(socket: &SimUdpSocket, node: SocketAddr, request: &[u8], cseq: u32) -> Option<Message> {
    let sent = Message::parse(request.to_vec().into()).ok()?;
    let mut buffer = [0; 4096];
    for _ in 0..MAX_TRANSMISSIONS {
        // A lost one is sent again.
        let _ = socket.try_send(request, node);
        let until = tokio::time::Instant::now() + RETRANSMIT_INTERVAL;
        loop {
            let readable = std::future::poll_fn(|cx| socket.poll_readable(cx));
            if tokio::time::timeout_at(until, readable).await.is_err() {
                break;
            }
            let Ok((length, _)) = socket.try_receive(&mut buffer) else { continue };
            let Ok(response) = Message::parse(buffer[..length].to_vec().into()) else { continue };
            let ours = response.get(Name::CallId) == sent.get(Name::CallId)
                && response.get(Name::CSeq) == Some(&format!("{cseq} REGISTER"));
            if ours && response.code().is_some_and(|code| code >= 200) {
                return Some(response);
            }
        }
    }
    None
}
