//! Probes the SIP address of a node that is unreachable over the mesh (RFC 3261 §11). A site that has only lost its
//! inter-site links still carries its calls, which must not be taken over.

use crate::transport::net::{DatagramSocket, UdpSocketFactory, readable};
use mesh::SipProbe;
use sip::{MessageBuilder, Method, Name};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;

/// The timeout for the OPTIONS probe of another node's SIP address.
const NODE_SIP_PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The retransmission interval, in case a datagram is lost.
const NODE_PROBE_RETRANSMIT_INTERVAL: Duration = Duration::from_millis(200);

/// Probes another node's SIP address with OPTIONS, over UDP from a dedicated port.
pub(crate) struct NodeSipProbe(pub(crate) Arc<dyn UdpSocketFactory>);

impl SipProbe for NodeSipProbe {
    fn answers<'a>(&'a self, address: &'a str) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>> {
        Box::pin(async move { self.is_running(address).await == Some(true) })
    }
}

impl NodeSipProbe {
    /// Whether a node responds at `address` or its port is closed; `None` if neither is known.
    pub(crate) async fn is_running(&self, address: &str) -> Option<bool> {
        tokio::time::timeout(NODE_SIP_PROBE_TIMEOUT, probe_address(&*self.0, address)).await.ok()?
    }
}

async fn probe_address(net: &dyn UdpSocketFactory, address: &str) -> Option<bool> {
    let to = lookup_host(address).await.ok()?.next()?;
    let socket = net.connect(to).ok()?;
    let request = build_options(to, socket.local().ok()?);
    let mut buffer = [0; 2048];
    let failed = |error: io::Error| (error.kind() == io::ErrorKind::ConnectionRefused).then_some(false);
    loop {
        if let Err(error) = socket.try_send(&request, to) {
            return failed(error);
        }
        match tokio::time::timeout(NODE_PROBE_RETRANSMIT_INTERVAL, receive_datagram(&*socket, &mut buffer)).await {
            Ok(Ok(length)) => return buffer[..length].starts_with(b"SIP/2.0 ").then_some(true),
            Ok(Err(error)) => return failed(error),
            Err(_) => {}
        }
    }
}

async fn receive_datagram(socket: &dyn DatagramSocket, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        readable(socket).await?;
        match socket.try_receive(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            received => return received.map(|(length, _)| length),
        }
    }
}

/// An OPTIONS request from a socket that is used for nothing else.
pub(crate) fn build_options(to: SocketAddr, local: SocketAddr) -> bytes::Bytes {
    // Each probe has its own port, which therefore serves as a unique ID.
    let own = local.port();
    MessageBuilder::request(Method::Options, &format!("sip:{to}"))
        .header(Name::Via, format_args!("SIP/2.0/UDP {local};branch=z9hG4bKprobe{own:x};rport"))
        .header(Name::MaxForwards, 1)
        .header(Name::From, format_args!("<sip:tandem@{local}>;tag=probe{own:x}"))
        .header(Name::To, format_args!("<sip:{to}>"))
        .header(Name::CallId, format_args!("probe-{own:x}@{}", local.ip()))
        .header(Name::CSeq, "1 OPTIONS")
        .finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::OsUdpSocketFactory;
    use tokio::net::UdpSocket;

    #[tokio::test]
    async fn probe_succeeds_only_if_the_address_responds() {
        let probe = NodeSipProbe(Arc::new(OsUdpSocketFactory));
        let there = UdpSocket::bind("127.0.75.1:0").await.expect("free");
        let address = there.local_addr().expect("bound").to_string();
        let answering = supervise::spawn(async move {
            let mut buffer = [0; 2048];
            let (_, from) = there.recv_from(&mut buffer).await.expect("asked");
            there.send_to(b"SIP/2.0 503 Busy\r\n\r\n", from).await.expect("answers");
            there
        });
        assert!(probe.answers(&address).await, "any answer is a sign of life");
        let silent = answering.await.expect("answered");
        assert!(!probe.answers(&address).await, "silence is none");
        drop(silent);
        assert!(!probe.answers(&address).await, "a closed port is none");
    }
}
