//! Which messages are accepted.

use super::Message;

const INVITE: &str = "INVITE sip:+4420@192.0.2.1:5060;user=phone SIP/2.0\r\n\
    Via: SIP/2.0/UDP 192.0.2.2:5060;rport;branch=z9hG4bK1.a\r\nFrom: <sip:a@example.com>;tag=1.x\r\n\
    To: <sip:b@example.com>\r\nCall-ID: c\r\nCSeq: 7 INVITE\r\nContact: <sip:a@192.0.2.2:5060>\r\n\
    Content-Length: 3\r\n\r\nv=0";

#[test]
fn valid_syntax_that_rsip_lacks_is_accepted() {
    for (from, to) in [
        ("INVITE", "PING"),
        ("192.0.2.1", "[2001:db8::1]"),
        ("192.0.2.2", "[2001:db8::2]"),
        ("+4420@192.0.2.1:5060;user=phone", "host"),
        ("+4420", "first.last"),
        ("+4420", "+4420;npdi;rn=+4430"),
        ("user=phone", "transport=ws;gr=urn:uuid:1"),
        ("sip:+4420@192.0.2.1:5060;user=phone", "urn:service:sos.fire"),
        ("sip:b@example.com", "tel:+4420;phone-context=example.com"),
        (";rport", ";rport=7;received=2001:db8::1;oc-algo=\"loss,rate\""),
        ("bK1.a", "bK1.a, SIP/2.0/WSS b.invalid;branch=y"),
        ("From: ", r#"f: "A \"<:x>\", B" "#),
        ("5060>", "5060?Replaces=1>;+sip.src;+sip.instance=\"<urn:uuid:1>\";expires=60, <sips:a,b@c>"),
    ] {
        let message = Message::parse(INVITE.replace(from, to).as_bytes()).unwrap();
        assert_eq!(
            (&*message.branch, message.from_tag.as_deref(), message.cseq),
            ("z9hG4bK1.a", Some("1.x"), 7),
            "{to}"
        );
    }
}

#[test]
fn malformed_messages_are_rejected() {
    for (from, to) in [
        (" SIP/2.0\r", "\r"),
        ("192.0.2.1", "2001:db8::1"),
        ("192.0.2.1", "[2001:db8::g]"),
        ("SIP/2.0/UDP", "SIP/2.0"),
        ("bK1.a", "bK1.a, nonsense"),
        (">;tag=1.x", ";tag=1.x"),
        ("<sip:b@example.com>", "<tel:+4420>tag=2"),
        ("5060>", "65536>"),
        ("5060>", "5060>;a=\"open"),
        ("7 INVITE", "x INVITE"),
        ("7 INVITE", "7 BYE"),
        ("Call-ID: c\r\n", ""),
        ("Call-ID: c", "Call-ID: c\r\nno colon"),
        ("Length: 3", "Length: 2"),
    ] {
        assert!(Message::parse(INVITE.replace(from, to).as_bytes()).is_err(), "{from} as {to}");
    }
}

#[test]
fn md5_challenge_is_chosen() {
    let [sha, md5] = ["SHA-256", "MD5"]
        .map(|name| format!(r#"Digest realm="r", nonce="n=", algorithm={name}, qop="auth", stale=true"#));
    let head = format!("401 Unauthorized\r\nWWW-Authenticate: {sha}\r\nWWW-Authenticate: {md5}");
    let response = Message::parse(INVITE.as_bytes()).unwrap().response(&head, "t", "");
    assert_eq!(Message::parse(response.as_bytes()).unwrap().challenge(), Some((&*md5, "Authorization")));
}

#[test]
fn invite_in_the_partner_guide_is_accepted() {
    let page = include_str!("../../../../../docs/partners/connect.md").lines().map(str::trim);
    let head = page.skip_while(|line| !line.starts_with("INVITE ")).take_while(|line| !line.starts_with("Content-"));
    let invite = Message::parse((head.collect::<Vec<_>>().join("\r\n") + "\r\n\r\n").as_bytes()).unwrap();
    assert!(invite.is_request("INVITE") && invite.from_tag.is_some() && invite.contact().is_some());
}
