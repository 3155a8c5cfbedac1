//! Handshakes with `openssl s_client` and `s_server`, which print the keys that they have got.

use dtls::{Endpoint, EndpointOutput, Fingerprint, HashAlgorithm, IceCredentials, Identity, SdpParameters, SrtpSuite};
use primitives::clock::Instant;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use stun_types::attribute::Username;
use stun_types::message::{BINDING, IntegrityAlgorithm, Message, MessageWriteVec, ShortTermCredentials};
use stun_types::prelude::*;

/// The keying material that `openssl` should print, and its suite.
const KEY_EXPORT_ARGS: [&str; 6] =
    ["-use_srtp", "SRTP_AES128_CM_SHA1_80", "-keymatexport", "EXTRACTOR-dtls_srtp", "-keymatexportlen", "60"];

/// Certificates as browsers have them, and as many phones do.
const KEY_TYPE_ARGS: [&[&str]; 2] =
    [&["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"], &["-newkey", "rsa:2048"]];

fn openssl(words: &[&str]) -> Vec<u8> {
    let done = Command::new("openssl").args(words).output().expect("openssl starts");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    done.stdout
}

/// `openssl` with a certificate of its own, and the lines that it prints.
struct OpenSsl {
    process: Child,
    lines: mpsc::Receiver<String>,
    fingerprint: Fingerprint,
    _folder: tempfile::TempDir,
}

impl OpenSsl {
    fn start(kind: &[&str], words: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let [certificate, key] =
            ["own.pem", "own.key"].map(|name| folder.path().join(name).to_str().expect("text").to_owned());
        let makes = ["req", "-x509", "-nodes", "-subj", "/CN=phone", "-out", &certificate, "-keyout", &key];
        openssl(&[&makes[..], kind].concat());
        let der = openssl(&["x509", "-in", &certificate, "-outform", "der"]);
        let mut process = Command::new("openssl")
            .args(words)
            .args(["-dtls1_2", "-cert", &certificate, "-key", &key])
            .args(KEY_EXPORT_ARGS)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("openssl starts");
        let printed = BufReader::new(process.stdout.take().expect("a pipe"));
        let (sender, lines) = mpsc::sync_channel(1000);
        std::thread::spawn(move || printed.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { process, lines, fingerprint: Fingerprint::of(HashAlgorithm::Sha256, &der), _folder: folder }
    }

    /// The keys as it exports them: client's, server's, client's salt, server's.
    fn keys(&self) -> Vec<u8> {
        let line = std::iter::from_fn(|| self.lines.recv_timeout(Duration::from_secs(20)).ok())
            .find_map(|line| line.trim().strip_prefix("Keying material: ").map(str::to_owned))
            .expect("openssl prints its keys");
        let byte = |at: usize| u8::from_str_radix(&line[at..at + 2], 16).expect("hexadecimal");
        (0..line.len()).step_by(2).map(byte).collect()
    }
}

impl Drop for OpenSsl {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// An endpoint on a real socket and the real clock, run until it produces the expected output.
struct Port {
    socket: UdpSocket,
    endpoint: Endpoint,
    start: std::time::Instant,
}

impl Port {
    fn open(socket: UdpSocket, active: bool, theirs: &Fingerprint, remote: Option<SocketAddr>) -> Self {
        Self::with(socket, &SdpParameters { active, theirs: vec![theirs.clone()], ice: None }, remote)
    }

    fn with(socket: UdpSocket, terms: &SdpParameters, remote: Option<SocketAddr>) -> Self {
        let start = std::time::Instant::now();
        let identity = Arc::new(Identity::generate(start).expect("an identity"));
        let mut endpoint = Endpoint::new(&identity, terms, remote);
        endpoint.expect(Instant::ORIGIN);
        socket.set_read_timeout(Some(Duration::from_millis(20))).expect("set");
        Self { socket, endpoint, start }
    }

    fn until(&mut self, wanted: fn(&EndpointOutput) -> bool) -> EndpointOutput {
        let mut buffer = [0; 2048];
        loop {
            while let Some(output) = self.endpoint.poll_output() {
                if wanted(&output) {
                    return output;
                }
                let EndpointOutput::Send { to, bytes } = &output else { panic!("{output:?}") };
                // The other side may not listen yet.
                let _ = self.socket.send_to(bytes, to);
            }
            let received = self.socket.recv_from(&mut buffer);
            let micros = u64::try_from(self.start.elapsed().as_micros()).expect("a short test");
            let now = Instant::from_micros(micros);
            if let Ok((length, from)) = received {
                self.endpoint.handle_datagram(now, from, &buffer[..length]);
            }
            if self.endpoint.poll_timeout().is_some_and(|at| at <= now) {
                self.endpoint.handle_timeout(now);
            }
        }
    }

    /// The keys in the order in which `openssl` exports them.
    fn keys(&mut self, active: bool) -> Vec<u8> {
        let EndpointOutput::Keys(keys) = self.until(|output| matches!(output, EndpointOutput::Keys(_))) else {
            unreachable!()
        };
        assert_eq!(keys.suite, SrtpSuite::AesCm128HmacSha1_80);
        // Our last words may come after the keys.
        while let Some(EndpointOutput::Send { to, bytes }) = self.endpoint.poll_output() {
            self.socket.send_to(&bytes, to).expect("sent");
        }
        let (client, server) = if active { (keys.ours, keys.theirs) } else { (keys.theirs, keys.ours) };
        [&client[..16], &server[..16], &client[16..], &server[16..]].concat()
    }
}

#[test]
fn a_client_gets_the_same_keys_and_its_close_is_received() {
    for kind in KEY_TYPE_ARGS {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let address = socket.local_addr().expect("bound").to_string();
        let mut client = OpenSsl::start(kind, &["s_client", "-connect", &address]);
        let mut port = Port::open(socket, false, &client.fingerprint, None);
        let ours = port.keys(false);
        assert_eq!(ours, client.keys(), "{kind:?}");
        let mut stdin = client.process.stdin.take().expect("a pipe");
        stdin.write_all(b"Q\n").expect("written");
        let closed = port.until(|output| matches!(output, EndpointOutput::Failed(_)));
        assert_eq!(closed, EndpointOutput::Failed(dtls::KeyExchangeError::Closed));
    }
}

#[test]
fn a_client_with_rsa_and_a_fragmented_hello_gets_the_same_keys() {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let (address, protocols) = (socket.local_addr().expect("bound").to_string(), "p".repeat(200));
    let client =
        OpenSsl::start(KEY_TYPE_ARGS[1], &["s_client", "-connect", &address, "-mtu", "300", "-alpn", &protocols]);
    let ours = Port::open(socket, false, &client.fingerprint, None).keys(false);
    assert_eq!(ours, client.keys());
}

#[test]
fn a_server_gets_the_same_keys() {
    for kind in KEY_TYPE_ARGS {
        let free = UdpSocket::bind("127.0.0.1:0").expect("a port").local_addr().expect("bound");
        let server = OpenSsl::start(kind, &["s_server", "-verify", "1", "-accept", &free.to_string()]);
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let mut port = Port::open(socket, true, &server.fingerprint, Some(free));
        let ours = port.keys(true);
        assert_eq!(ours, server.keys(), "{kind:?}");
    }
}

/// A check of ICE, which `openssl` does not make (RFC 8445 §7.2.2).
fn check(credentials: &IceCredentials) -> Vec<u8> {
    let mut check = Message::builder_request(BINDING, MessageWriteVec::new());
    let username = Username::new(&format!("{}:gateway", credentials.ufrag)).expect("a short name");
    check.add_attribute(&username).expect("room");
    let password = ShortTermCredentials::new(credentials.password.clone()).into();
    check.add_message_integrity(&password, IntegrityAlgorithm::Sha1).expect("room");
    check.add_fingerprint().expect("room");
    check.finish()
}

#[test]
fn passive_gateway_found_by_ice_gets_the_same_keys() {
    for kind in KEY_TYPE_ARGS {
        let free = UdpSocket::bind("127.0.0.1:0").expect("a port").local_addr().expect("bound");
        let server = OpenSsl::start(kind, &["s_server", "-verify", "1", "-accept", &free.to_string()]);
        let credentials = IceCredentials::from_random([7; 24]);
        let terms =
            SdpParameters { active: true, theirs: vec![server.fingerprint.clone()], ice: Some(credentials.clone()) };
        let mut port = Port::with(UdpSocket::bind("127.0.0.1:0").expect("a port"), &terms, None);
        assert_eq!(port.endpoint.poll_output(), None, "nobody knows yet where it is");
        port.endpoint.handle_datagram(Instant::ORIGIN, free, &check(&credentials));
        assert!(
            matches!(port.endpoint.poll_output(), Some(EndpointOutput::Send { to, .. }) if to == free),
            "the check is answered"
        );
        let ours = port.keys(true);
        assert_eq!(ours, server.keys(), "{kind:?}");
    }
}
