//! Examines the router between a site and a node: how long it keeps an idle UDP binding, and whether it rewrites SIP.

use crate::audio::Audio;
use crate::checks::check;
use crate::message::{Message, SipRequestAddressing, random};
use api::TestCheck;
use api::TestVerdict::{Failed, Passed, Unconfirmed};
use bytes::Bytes;
use dtls::binding;
use futures_util::future::try_join_all;
use rsip::Method;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout_at};

/// A binding must outlast the 27 s between a node's keep-alives.
const MIN_NAT_BINDING_SECONDS: u32 = 28;
/// The idle times that are tried. They are just below the usual timeouts.
const NAT_PROBE_IDLE_SECONDS: [u32; 11] = [0, 1, 4, 9, 18, MIN_NAT_BINDING_SECONDS, 58, 88, 118, 178, 298];
/// How often a request is sent, and at what interval, so that loss is not taken for a timeout.
const MAX_NAT_PROBE_TRANSMISSIONS: u32 = 8;
const NAT_PROBE_RETRANSMIT_INTERVAL: Duration = Duration::from_millis(250);

/// Sends `request` from the first socket until the second one receives a datagram that `read` accepts.
async fn exchange<T>(
    [sender, receiver]: [&UdpSocket; 2],
    node: SocketAddr,
    request: &[u8],
    read: impl Fn(&[u8]) -> Option<T>,
) -> io::Result<Option<T>> {
    let mut buffer = vec![0; 4096];
    for _ in 0..MAX_NAT_PROBE_TRANSMISSIONS {
        sender.send_to(request, node).await?;
        let deadline = Instant::now() + NAT_PROBE_RETRANSMIT_INTERVAL;
        while let Ok(length) = timeout_at(deadline, receiver.recv(&mut buffer)).await {
            if let Some(response) = read(&buffer[..length?]) {
                return Ok(Some(response));
            }
        }
    }
    Ok(None)
}

/// Whether the node still reaches a binding that was idle for `seconds` (RFC 5780 §4.6); `None` if that is unknown.
async fn survives(local: IpAddr, node: SocketAddr, seconds: u32) -> io::Result<Option<bool>> {
    let (idle, other) = (UdpSocket::bind((local, 0)).await?, UdpSocket::bind((local, 0)).await?);
    let ask = async |sockets: [&UdpSocket; 2], port: Option<u16>| {
        let id = random();
        exchange(sockets, node, &binding::request(id, port), |response| binding::mapped_address(response, id)).await
    };
    let Some(public) = ask([&idle, &idle], None).await? else { return Ok(None) };
    sleep(Duration::from_secs(seconds.into())).await;
    if ask([&other, &idle], Some(public.port())).await?.is_some() {
        return Ok(Some(true));
    }
    // Silence proves nothing if the node is unreachable, or if the NAT has several public addresses.
    Ok(ask([&other, &other], None).await?.filter(|second| second.ip() == public.ip()).map(|_| false))
}

/// Measures the NAT timeout, up to `longest` seconds. The check's value is the longest idle time that was survived.
pub(crate) async fn timeout(local: IpAddr, node: SocketAddr, longest: u32) -> io::Result<TestCheck> {
    let times: Vec<u32> = NAT_PROBE_IDLE_SECONDS.into_iter().filter(|seconds| *seconds <= longest).collect();
    let results = try_join_all(times.iter().map(|seconds| survives(local, node, *seconds))).await?;
    Ok(judge_timeout(&results))
}

/// `results` are those for the first of [`NAT_PROBE_IDLE_SECONDS`].
fn judge_timeout(results: &[Option<bool>]) -> TestCheck {
    let tried = || NAT_PROBE_IDLE_SECONDS.into_iter().zip(results);
    let Some(kept) = tried().filter(|(_, result)| **result == Some(true)).map(|(seconds, _)| seconds).max() else {
        return check("NAT timeout", Unconfirmed, "no response to STUN on the SIP port");
    };
    let lost = tried().find(|(seconds, result)| *seconds > kept && **result == Some(false));
    let (verdict, advice) = match lost {
        _ if kept >= MIN_NAT_BINDING_SECONDS => (Passed, ""),
        Some((..=MIN_NAT_BINDING_SECONDS, _)) => {
            (Failed, "; incoming calls will fail: raise the router's UDP timeout to 60 s")
        }
        _ => (Unconfirmed, "; run it with --nat-seconds 30 to confirm"),
    };
    let range = lost.map_or_else(|| format!("more than {kept} s"), |(lost, _)| format!("between {kept} and {lost} s"));
    TestCheck { value: Some(kept.into()), ..check("NAT timeout", verdict, range + advice) }
}

/// Sends an INVITE with the site's own address in each usual place, and compares it with what the node has received.
pub(crate) async fn alg(local: IpAddr, node: SocketAddr) -> io::Result<TestCheck> {
    let socket = UdpSocket::bind((local, 0)).await?;
    let (own, target) = (socket.local_addr()?, format!("sip:{}@{node}", sip::alg::ALG_TEST_URI_USER));
    let addressing =
        SipRequestAddressing::new(own, Some(&format!("sip:test@{own}")), &target, &format!("{:x}@{local}", random()));
    let sdp = Audio::new(Duration::ZERO).sdp(SocketAddr::new(local, 16_384), 16_385);
    let request = addressing.request(Method::Invite, Method::Invite, Some(sdp));
    let parse = |bytes: &[u8]| sip::Message::parse(Bytes::copy_from_slice(bytes)).ok();
    let read = |bytes: &[u8]| {
        let response = Message::parse(bytes).filter(|response| response.code() >= Some(200))?;
        Some((response, sip::alg::changed(&parse(&request)?, &parse(bytes)?)))
    };
    let Some((response, changed)) = exchange([&socket, &socket], node, &request, read).await? else {
        return Ok(check("SIP ALG", Unconfirmed, "no response"));
    };
    socket.send_to(&addressing.after(&response).request(Method::Ack, Method::Invite, None), node).await?;
    let (verdict, detail) = match changed.as_deref() {
        Some([]) => (Passed, "the INVITE arrived unchanged".to_owned()),
        Some(parts) => (Failed, format!("a router rewrites {}: switch its SIP ALG off", parts.join(", "))),
        None => (Unconfirmed, "the response has no checksums; a proxy or an older release sent it".to_owned()),
    };
    Ok(check("SIP ALG", verdict, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_passes_only_if_a_binding_outlasted_the_keep_alive_interval() {
        let verdict = |survived: usize, rest: &[Option<bool>]| {
            let check = judge_timeout(&[&vec![Some(true); survived][..], rest].concat());
            (check.verdict, check.value)
        };
        assert_eq!(verdict(6, &[Some(false)]), (Passed, Some(28.0)));
        assert_eq!(verdict(5, &[Some(false); 2]), (Failed, Some(18.0)));
        assert_eq!(verdict(5, &[None, Some(false)]), (Unconfirmed, Some(18.0)));
        assert_eq!(verdict(3, &[]), (Unconfirmed, Some(4.0)));
        assert_eq!(verdict(0, &[Some(false); 7]), (Unconfirmed, None));
    }
}
