//! A scripted WebSocket service for streams. It keeps every message that it receives, and sends what the test says.

use serde_json::Value;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio_tungstenite::tungstenite::handshake::server::{Request, Response};
use tokio_tungstenite::tungstenite::http::HeaderMap;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::{Error, Message, WebSocket, accept_hdr};

use crate::Lab;
use crate::process::wait_until;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The service. Its thread ends when it is dropped.
pub struct VoiceService {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    is_down: bool,
    is_hung: bool,
    connections: Vec<(Option<WebSocket<TcpStream>>, Transcript)>,
}

/// What has arrived on one connection.
#[derive(Clone, Default)]
pub struct Transcript {
    /// The headers of the handshake request.
    pub headers: HeaderMap,
    /// The JSON messages, with their times of arrival.
    pub messages: Vec<(Instant, Value)>,
    /// The status in the node's Close frame.
    pub closed_with: Option<u16>,
}

impl Transcript {
    /// The bodies of the messages of one event, such as `mark`.
    pub fn bodies<'t>(&'t self, event: &'t str) -> impl Iterator<Item = &'t Value> {
        let messages = self.messages.iter().map(|(_, message)| message);
        messages.filter(move |message| message["event"] == event).map(move |message| &message[event])
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl VoiceService {
    /// Listens on a host of the lab.
    pub fn bind(lab: &Lab, host: u8) -> Self {
        let listener = TcpListener::bind((lab.host(host), 0)).expect("a free port");
        listener.set_nonblocking(true).expect("a socket");
        let service = Self { address: listener.local_addr().expect("bound"), state: Arc::default() };
        let state = Arc::downgrade(&service.state);
        std::thread::spawn(move || {
            while let Some(state) = state.upgrade() {
                lock(&state).poll(&listener);
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        service
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("ws://{}/calls", self.address)
    }

    /// Drops all connections without a Close frame and refuses new ones, or accepts them again.
    pub fn set_down(&self, is_down: bool) {
        let mut state = lock(&self.state);
        state.is_down = is_down;
        state.connections.iter_mut().filter(|_| is_down).for_each(|(socket, _)| *socket = None);
    }

    /// Stops reading, and so answers no ping. New connections are still accepted.
    pub fn hang(&self) {
        lock(&self.state).is_hung = true;
    }

    /// Waits until the connection with this index exists and satisfies `is_right`.
    #[track_caller]
    pub fn wait(&self, index: usize, what: &str, is_right: impl Fn(&Transcript) -> bool) -> Transcript {
        wait_until(what, WAIT_TIMEOUT, || lock(&self.state).connections.get(index).is_some_and(|(_, it)| is_right(it)));
        lock(&self.state).connections[index].1.clone()
    }

    /// Sends a text message on the latest connection.
    pub fn send(&self, text: &impl ToString) {
        self.write(text.to_string().into());
    }

    /// Starts the closing handshake of the latest connection.
    pub fn close(&self, status: u16) {
        self.write(Message::Close(Some(CloseFrame { code: status.into(), reason: "".into() })));
    }

    fn write(&self, message: Message) {
        let mut state = lock(&self.state);
        let socket = state.connections.last_mut().and_then(|(socket, _)| socket.as_mut()).expect("an open connection");
        socket.get_ref().set_nonblocking(false).expect("a socket");
        socket.send(message).expect("sent");
        socket.get_ref().set_nonblocking(true).expect("a socket");
    }
}

impl State {
    #[allow(clippy::result_large_err, reason = "the library's own type")]
    fn poll(&mut self, listener: &TcpListener) {
        if let Some((tcp, _)) = listener.accept().ok().filter(|_| !self.is_down) {
            let mut transcript = Transcript::default();
            tcp.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
            let note = |request: &Request, response: Response| {
                transcript.headers = request.headers().clone();
                Ok(response)
            };
            let accepted = accept_hdr(tcp, note).ok();
            if let Some(socket) = accepted {
                socket.get_ref().set_nonblocking(true).expect("a socket");
                self.connections.push((Some(socket), transcript));
            }
        }
        for (socket, transcript) in self.connections.iter_mut().filter(|_| !self.is_hung) {
            while let Some(result) = socket.as_mut().map(WebSocket::read) {
                match result {
                    Ok(Message::Text(text)) => {
                        transcript.messages.push((Instant::now(), serde_json::from_str(&text).expect("JSON")));
                    }
                    Ok(Message::Close(frame)) => transcript.closed_with = frame.map(|frame| frame.code.into()),
                    Ok(_) => {}
                    Err(Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(_) => *socket = None,
                }
            }
        }
    }
}
