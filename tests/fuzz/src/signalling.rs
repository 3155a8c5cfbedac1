//! SIP framing, SIP messages, SDP and ISUP.

use bytes::Bytes;
use primitives::clock::Wall;
use sip::addr::NameAddr;
use sip::dialog::Dialog;
use sip::digest::{Challenge, Credentials};
use sip::frame::{Frame, Framer};
use sip::peek::{OverloadRejection, UnparsedMessagePeek};
use sip::sdp::{LocalSdpOrigin, MediaSectionHandling, RelayMediaAddress, SdpRewritePlan, SessionDescription, rewrite};
use sip::uri::Uri;
use sip::via::Via;
use sip::{Flow, Message, MessageBuilder, Transport};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 20_000);

/// The same bytes as a stream and as one datagram.
pub fn sip(data: &[u8]) -> bool {
    let messages = frames(data, data.len().max(1));
    assert_eq!(messages, frames(data, 7), "framing depends on how the stream is split");
    messages.iter().for_each(|bytes| _ = message(bytes));
    message(data)
}

fn frames(stream: &[u8], chunk: usize) -> Vec<Bytes> {
    let (mut framer, mut messages) = (Framer::new(), Vec::new());
    for chunk in stream.chunks(chunk) {
        framer.push(chunk);
        loop {
            match framer.next_frame() {
                Ok(Some(Frame::Message(bytes))) => messages.push(bytes),
                Ok(Some(Frame::Ping | Frame::LineEnd)) => {}
                Ok(None) => break,
                Err(_) => return messages,
            }
        }
    }
    messages
}

fn message(data: &[u8]) -> bool {
    if let Some(peek) = UnparsedMessagePeek::of(data).map(UnparsedMessagePeek::whole) {
        let _ = (peek.branch(), peek.sent_by(), peek.from_tag(), peek.to_tag(), peek.replaced_tag(), peek.cseq());
        let rejection = OverloadRejection { tag: "t", retry_after_s: 1, loss_percent: 50, now: Wall(0) };
        let _ = peek.reject(Flow::new(Transport::Udp, ADDRESS, ADDRESS), rejection);
    }
    let Ok(message) = Message::parse(Bytes::copy_from_slice(data)) else { return false };
    let message = message.from_source(ADDRESS);
    let _ = (message.session_expires(), message.min_se(), message.retry_after(), message.q850(), message.accepts_sdp());
    let _ = (Dialog::uas(&message, "t"), Dialog::uac(&message, &message), Challenge::choose(&message));
    for value in message.fields().iter().filter_map(|field| std::str::from_utf8(message.field_value(field)).ok()) {
        let _ = Uri::parse(value).map(|uri| (uri.number(), uri.ip(), uri.transport()));
        let _ = NameAddr::parse(value).map(|address| (address.display_text(), address.parsed_uri()));
        let _ = (Via::parse(value), Credentials::parse(value).map(|credentials| credentials.username()));
    }
    let _ = message.sdp().map(|body| sdp(&body));
    let _ = MessageBuilder::response(&message, 400, None, "t").finish();
    message.check().is_ok()
}

/// An SDP, rewritten for the other leg.
pub fn sdp(data: &[u8]) -> bool {
    let Ok(session) = SessionDescription::parse(data) else { return false };
    let media =
        vec![MediaSectionHandling::Relay(RelayMediaAddress { rtp: ADDRESS, rtcp: None }); session.media_count()];
    let origin = LocalSdpOrigin { id: 1, version: 1, address: ADDRESS.ip() };
    for codecs in [None, Some(&["PCMA".into(), "opus".into()][..])] {
        let plan = SdpRewritePlan { media: &media, codecs, ..SdpRewritePlan::default() };
        if let Ok(Ok(written)) = rewrite(&session, &origin, &plan).map(SessionDescription::from_bytes) {
            assert_eq!(written.media_count(), session.media_count(), "rewriting changed the number of streams");
        }
    }
    true
}

/// An ISUP message, or a multipart body with the boundary `b`. It is read, removed, and adapted for the other leg.
pub fn isup(data: &[u8]) -> bool {
    let kind = if data.starts_with(b"--") { "multipart/mixed;boundary=b" } else { "application/isup" };
    let Ok(carrier) = Message::parse(MessageBuilder::request_as("INVITE", "sip:1@h").finish_with(kind, data)) else {
        return false;
    };
    let with = |message: Option<isup::Message>| {
        let mut body = isup::SplitBody::of(&carrier);
        body.set(message);
        Message::parse(body.finish(&[])).ok()
    };
    assert!(with(None).is_none_or(|stripped| !isup::is_present(&stripped)));
    let Some(Ok(message)) = isup::SplitBody::of(&carrier).decode() else { return false };
    assert!(
        isup::headers(&message, &carrier, Some("44"))
            .iter()
            .all(|(_, value)| value.bytes().all(|byte| byte.is_ascii_graphic()))
    );
    let redirections = [isup::Redirection { number: "+442071230002".into(), cause: 486, is_private: true, counter: 1 }];
    let parties = isup::Parties {
        is_data_call: false,
        called: "+442071230000",
        calling: "+442071230001",
        presented: "+448001234567",
        is_withheld: true,
        redirections: &redirections,
        ..isup::Parties::default()
    };
    let passed = || Some(message.clone());
    let mut adapted = vec![message.clone(), isup::release(passed(), 17)];
    adapted.extend(isup::initial_address(passed(), &parties));
    for has_acm in [false, true] {
        adapted.extend([isup::progress(passed(), 180, true, has_acm), isup::answer(passed(), true, has_acm)]);
    }
    for new in adapted {
        assert_eq!(isup::Message::parse(&new.to_bytes()).as_ref(), Ok(&new));
    }
    let complete = isup::Message::release_complete();
    assert!(with(Some(complete.clone())).is_none_or(|sent| isup::SplitBody::of(&sent).decode() == Some(Ok(complete))));
    true
}
