//! A webhook receiver and a stream reader, as a provider would write them.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use serde_json::Value;
use tests::Lab;

pub(super) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// The receiver's host number.
const RECEIVER_HOST: u8 = 61;

/// A request's headers and body.
pub(super) type Request = (BTreeMap<String, String>, String);

/// An HTTP server that keeps the requests it accepts.
#[derive(Clone)]
pub(crate) struct Receiver {
    url: String,
    pub(crate) refuses: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<Request>>>,
}

impl Receiver {
    pub(crate) fn start(lab: &Lab) -> Self {
        let listener = TcpListener::bind((lab.host(RECEIVER_HOST), 0)).expect("the lab's addresses are free");
        let url = format!("http://{}/events", listener.local_addr().expect("bound"));
        let receiver = Self { url, refuses: Arc::default(), accepted: Arc::default() };
        let shared = receiver.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let shared = shared.clone();
                std::thread::spawn(move || shared.serve(&stream));
            }
        });
        receiver
    }

    fn serve(&self, mut stream: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        loop {
            let head = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let header = |line: String| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.into()));
            let headers: BTreeMap<String, String> = head.filter_map(header).collect();
            let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
            reader.read_exact(&mut body).ok()?;
            let status = if self.refuses.load(Ordering::Relaxed) { 503 } else { 200 };
            if status == 200 {
                self.accepted.lock().expect("not poisoned").push((headers, String::from_utf8(body).ok()?));
            }
            stream.write_all(format!("HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n").as_bytes()).ok()?;
        }
    }

    /// The table row that subscribes it.
    pub(crate) fn row(&self) -> String {
        format!("[[webhook]]\nname = \"portal\"\nurl = \"{}\"\nsecret = \"{SECRET}\"\n", self.url)
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.accepted.lock().expect("not poisoned").clone()
    }

    pub(crate) fn events(&self) -> Vec<Value> {
        self.requests().iter().map(|(_, body)| serde_json::from_str(body).expect("JSON")).collect()
    }
}

/// One connection to `/api/v1/events`, read in the background.
pub(crate) struct Stream {
    /// The last `id:` and all events.
    read: Arc<Mutex<(String, Vec<Value>)>>,
    reader: JoinHandle<()>,
}

impl Stream {
    /// # Errors
    /// The status and body of a refusal.
    pub(crate) fn open(node: &str, query: &str, headers: &[(&str, &str)]) -> Result<Self, (u16, String)> {
        let config = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build();
        let request = ureq::Agent::from(config).get(format!("{node}/api/v1/events{query}"));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let mut response = request.call().expect("a response");
        if response.status() != 200 {
            return Err((response.status().as_u16(), response.body_mut().read_to_string().expect("text")));
        }
        let read = Arc::new(Mutex::new((String::new(), Vec::new())));
        let shared = Arc::clone(&read);
        let reader = std::thread::spawn(move || {
            let (mut id, mut data) = (String::new(), None);
            for line in BufReader::new(response.into_body().into_reader()).lines().map_while(Result::ok) {
                match line.split_once(": ") {
                    Some(("id", value)) => value.clone_into(&mut id),
                    Some(("data", value)) => data = serde_json::from_str::<Value>(value).ok(),
                    None if line.is_empty() => {
                        let mut read = shared.lock().expect("not poisoned");
                        read.0.clone_from(&id);
                        read.1.extend(data.take());
                    }
                    Some(_) | None => {}
                }
            }
        });
        Ok(Self { read, reader })
    }

    pub(crate) fn last_id(&self) -> String {
        self.read.lock().expect("not poisoned").0.clone()
    }

    pub(crate) fn events(&self) -> Vec<Value> {
        self.read.lock().expect("not poisoned").1.clone()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.reader.is_finished()
    }
}
