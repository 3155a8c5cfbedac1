//! A mock node on loopback for client tests.

use super::Client;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

/// Starts a mock node that responds by request path. Returns a client and a receiver of the requested paths.
pub(crate) fn node(
    answers: &'static [(&'static str, u16, &'static str)],
    requests: usize,
) -> (Client, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let base = format!("http://{}", listener.local_addr().expect("bound"));
    let (to, asked) = sync_channel(requests);
    std::thread::spawn(move || {
        for _ in 0..requests {
            let (mut stream, _) = listener.accept().expect("somebody asks");
            let mut lines = BufReader::new(stream.try_clone().expect("a copy")).lines().map_while(Result::ok);
            let path = lines.next().unwrap_or_default().split(' ').nth(1).unwrap_or_default().to_owned();
            lines.find(String::is_empty);
            let known = answers.iter().find(|(known, ..)| path == *known);
            let (_, status, body) = known.unwrap_or(&("", 404, "{}"));
            let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
            stream.write_all(format!("{head}{body}").as_bytes()).expect("answered");
            to.send(path).expect("there is room");
        }
    });
    (Client::with_timeout(&base, Duration::from_secs(10)), asked)
}
