//! The mappings, against encoded messages.

use crate::{Error, Message, Parties, Redirection, SplitBody, answer, headers, initial_address, is_present, progress};
use sip::{MessageBuilder, Name};

/// From a restricted payphone, 20 7123 0001, to 20 7123 0000, with an unknown parameter.
const IAM: &str = "01 00 2001 0f 00 02 09 07 0310 0217320000 0a 07 0315 0217320010 fe 01 2a 00";

fn bytes(hex: &str) -> Vec<u8> {
    let hex = hex.replace(' ', "");
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn decoded(hex: &str) -> Message {
    Message::parse(&bytes(hex)).unwrap()
}

fn carrier(more: &[(Name, &str)], content_type: &str, body: &[u8]) -> sip::Message {
    let mut builder = MessageBuilder::request_as("INVITE", "sip:1@h");
    more.iter().for_each(|(name, value)| builder.add(*name, value));
    sip::Message::parse(builder.finish_with(content_type, body)).unwrap()
}

fn stated(message: &Message, more: &[(Name, &str)], country: Option<&str>) -> Vec<String> {
    headers(message, &carrier(more, "", b""), country).into_iter().map(|(_, value)| value).collect()
}

fn parties() -> Parties<'static> {
    Parties { called: "+442071230000", calling: "+442071230001", ..Parties::default() }
}

#[test]
fn every_truncation_is_malformed() {
    let whole = bytes(IAM);
    assert_eq!(decoded(IAM).to_bytes(), whole);
    assert!((0..whole.len()).all(|end| Message::parse(&whole[..end]) == Err(Error::Malformed)));
    assert_eq!(Message::parse(&bytes("0d 00 00")), Err(Error::Unsupported));
}

#[test]
fn passed_iam_changes_only_where_it_disagrees() {
    for country in [None, Some("44")] {
        assert_eq!(initial_address(Some(decoded(IAM)), &Parties { country, ..parties() }), Some(decoded(IAM)));
    }
    let abroad = Parties { country: Some("33"), called: "+33123456789", ..parties() };
    let expected = "01 00 2001 0f 00 02 09 07 8390 2143658709 fe 01 2a 0a 08 0417 440217320010 00";
    assert_eq!(initial_address(Some(decoded(IAM)), &abroad), Some(decoded(expected)));
}

#[test]
fn missing_caller_is_unavailable_unless_withheld() {
    for (is_withheld, indicators) in [(false, "0b"), (true, "07")] {
        let iam = initial_address(None, &Parties { called: "112", is_withheld, ..Parties::default() });
        assert_eq!(iam, Some(decoded(&format!("01 10 4800 0a 03 02 06 04 8290 1102 0a 02 00{indicators} 00"))));
    }
    assert_eq!(initial_address(None, &Parties { called: "abe", ..parties() }), None);
}

#[test]
fn isup_supplies_only_missing_headers() {
    let iam = decoded(IAM);
    assert_eq!(stated(&iam, &[], Some("44")), ["<sip:+442071230001@isup;user=phone>", "id"]);
    assert_eq!(stated(&iam, &[(Name::PAssertedIdentity, "<tel:+1>"), (Name::Privacy, "none")], Some("44")), ["id"]);
    assert_eq!(stated(&iam, &[], None), ["id"]);
    let release = decoded("0c 02 00 03 03 80 91");
    assert_eq!(stated(&release, &[], None), ["Q.850;cause=17"]);
    assert!(stated(&release, &[(Name::Reason, "Q.850;cause=34")], None).is_empty());
}

#[test]
fn redirections_survive_a_round_trip() {
    let by = |number: &str, cause, is_private| Redirection { number: number.into(), cause, is_private, counter: 1 };
    let redirections = [by("+4930123", 302, true), by("+4930456", 408, false), by("+4930789", 486, false)];
    let iam = initial_address(None, &Parties { redirections: &redirections, ..parties() }).unwrap();
    let expected = [
        "<sip:+4930789@isup;user=phone>;reason=user-busy;counter=2;privacy=off",
        "<sip:+4930123@isup;user=phone>;reason=unconditional;counter=1;privacy=full",
    ];
    assert_eq!(stated(&iam, &[], None)[1..], expected);
}

#[test]
fn converted_messages_keep_their_charge_indicator() {
    assert_eq!(progress(Some(decoded("06 1514 00")), 180, false, true), decoded("2c 01 01 11 02 1514 00"));
    assert_eq!(answer(Some(decoded("09 01 11 02 1514 00")), false, false), decoded("07 1514 00"));
    assert_eq!(answer(Some(decoded("09 01 21 03 0413 44 00")), true, true), decoded("09 01 21 03 0417 44 00"));
}

#[test]
fn isup_is_removed_in_every_wrapping() {
    let part = |kind: &str, content: &str| format!("--b\r\nContent-Type: {kind}\r\n\r\n{content}\r\n");
    let (sdp, isup) = (part("application/sdp", "v=0"), part("Application/ISUP; version=ansi00", "secret"));
    let nested = part("multipart/mixed;boundary=c", &(isup.replace("--b", "--c") + "--c--"));
    for (parts, rest) in [
        (format!("{sdp}{isup}{isup}--b--"), "v=0"),
        (format!("{nested}{sdp}--b--"), "v=0"),
        (format!("{sdp}{}--b--", part("application / gtd", "secret")), "v=0"),
        (format!("{sdp}{isup}"), ""),
        (format!("{}--b--", isup.repeat(17)), ""),
    ] {
        let message = carrier(&[], "multipart/mixed;boundary=b", parts.as_bytes());
        assert!(is_present(&message), "{parts}");
        let mut body = SplitBody::of(&message);
        body.set(None);
        let stripped = sip::Message::parse(body.finish(&[])).unwrap();
        assert_eq!((&stripped.body()[..], stripped.has_sdp()), (rest.as_bytes(), !rest.is_empty()), "{parts}");
    }
}

#[test]
fn other_variants_are_not_decoded() {
    let message = carrier(&[], "application/isup;version=ansi92", &bytes(IAM));
    assert_eq!(SplitBody::of(&message).decode(), Some(Err(Error::Unsupported)));
    assert_eq!(&SplitBody::of(&message).finish(&[]), message.bytes());
}

#[test]
fn data_call_has_an_unrestricted_bearer_without_echo_control() {
    let iam = initial_address(None, &Parties { called: "112", is_data_call: true, ..Parties::default() });
    assert_eq!(iam, Some(decoded("01 00 4800 0a 02 02 06 04 8290 1102 1d 02 8890 0a 02 000b 00")));
}
