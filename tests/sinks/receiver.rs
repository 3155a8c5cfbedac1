//! An endpoint for the HTTP sink that verifies each signature, as a customer's would.

use crate::servers::{SERVER_HOST, config};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cdr::{Cdr, Column};
use cdr_sinks::{SinkConfig, SinkType};
use ring::hmac;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use tests::Lab;

const KEY: &[u8] = b"the key of the test receiver";
/// The endpoint refuses a batch that has a row with this codec.
pub(crate) const REFUSED_CODEC: &str = "refused";

#[derive(Default)]
struct State {
    rows: Vec<Cdr>,
    is_down: bool,
    is_discarding: bool,
}

pub(crate) struct Receiver {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(serde::Deserialize)]
struct Batch {
    cdrs: Vec<BTreeMap<String, String>>,
}

impl Receiver {
    pub(crate) fn start(lab: &Lab) -> Self {
        let listener = TcpListener::bind((lab.host(SERVER_HOST), 0)).expect("a port");
        let receiver = Self { address: listener.local_addr().expect("bound"), state: Arc::default() };
        let state = Arc::clone(&receiver.state);
        // A node may be killed in the middle of a request.
        std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve(&stream, &state))));
        receiver
    }

    pub(crate) fn config(&self) -> SinkConfig {
        let secret = Some(format!("whsec_{}", BASE64_STANDARD.encode(KEY)));
        SinkConfig { secret, ..config(SinkType::Http, format!("http://{}/cdrs", self.address)) }
    }

    pub(crate) fn set_down(&self, is_down: bool) {
        self.state.lock().expect("not poisoned").is_down = is_down;
    }

    /// Accepts batches without parsing them from now on, so that a measurement is that of the sender.
    pub(crate) fn discard(&self) {
        self.state.lock().expect("not poisoned").is_discarding = true;
    }

    /// All accepted rows, in order.
    pub(crate) fn rows(&self) -> Vec<Cdr> {
        self.state.lock().expect("not poisoned").rows.clone()
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> anyhow::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let headers: BTreeMap<String, String> = lines
        .filter_map(|line| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned())))
        .collect();
    let header = |name: &str| headers.get(name).map_or("", String::as_str);
    let mut body = String::new();
    reader.take(header("content-length").parse()?).read_to_string(&mut body)?;
    let mut state = state.lock().expect("not poisoned");
    let status = if state.is_down {
        503
    } else if state.is_discarding {
        200
    } else {
        let rows: Vec<Cdr> = serde_json::from_str::<Batch>(&body)?.cdrs.iter().map(Cdr::from_map).collect();
        let signed = format!("{}.{}.{body}", header("webhook-id"), header("webhook-timestamp"));
        let signature = BASE64_STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, KEY), signed.as_bytes()));
        if header("webhook-signature") != format!("v1,{signature}") {
            401
        } else if rows.iter().any(|row| row.get(Column::Codec) == REFUSED_CODEC) {
            422
        } else {
            state.rows.extend(rows);
            200
        }
    };
    Ok(write!(stream, "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")?)
}
