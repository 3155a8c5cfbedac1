//! Rules as an operator writes them, applied to messages, numbers and responses.

use proptest::prelude::{Strategy, prop, prop_assert_eq, proptest};
use rules::{
    Action, BodyPart, EditableMessage, FailureStatus, Header, MessagePhase, MessageScope, NumberField, Rule, RuleSpec,
    Rules, Variable,
};
use sip::addr::NameAddr;
use sip::{Message, MessageBuilder, Name};
use std::borrow::Cow;
use std::time::Instant;

fn selecting(action: Action, headers: &[&str]) -> RuleSpec {
    RuleSpec { action, headers: Some(headers.iter().map(ToString::to_string).collect()), ..RuleSpec::default() }
}

fn writing(action: Action, header: &str, value: &str) -> RuleSpec {
    RuleSpec { action, header: Some(header.into()), value: Some(value.into()), ..RuleSpec::default() }
}

fn rewriting(header: &str, pattern: &str, value: &str) -> RuleSpec {
    RuleSpec { pattern: Some(pattern.into()), ..writing(Action::Rewrite, header, value) }
}

fn renumbering(action: Action, pattern: &str, value: &str) -> RuleSpec {
    RuleSpec { action, header: None, ..rewriting("", pattern, value) }
}

fn compiled(specs: impl IntoIterator<Item = RuleSpec>) -> Rules {
    specs.into_iter().map(|spec| Rule::new(spec).expect("a valid rule")).collect()
}

fn variable(variable: &Variable) -> Option<Cow<'static, str>> {
    let known = [(Variable::Caller, "+442071230001"), (Variable::Account, "acme\r\nEvil: 1")];
    known.into_iter().find(|(name, _)| name == variable).map(|(_, value)| value.into())
}

fn scope() -> MessageScope<'static> {
    MessageScope {
        phases: &[MessagePhase::Invite, MessagePhase::Sent],
        is_our_request: true,
        ..MessageScope::default()
    }
}

fn of_part(part: &str, spec: RuleSpec) -> RuleSpec {
    RuleSpec { part: Some(part.into()), ..spec }
}

fn of_sdp(action: Action, key: &str, value: Option<&str>) -> RuleSpec {
    RuleSpec {
        action,
        on: MessagePhase::Sent,
        sdp: Some(key.into()),
        value: value.map(Into::into),
        ..RuleSpec::default()
    }
}

/// The header lines after the rules.
fn applied(rules: &Rules, lines: &[&str]) -> Vec<String> {
    let parts = lines.iter().map(|line| line.split_once(": ").expect("a header"));
    let headers = parts.map(|(name, value)| Header { name, value: value.into() }).collect();
    let mut draft = EditableMessage { headers, ..EditableMessage::default() };
    rules.apply(&scope(), &mut draft, &variable);
    draft.headers.iter().map(|header| format!("{}: {}", header.name, header.value)).collect()
}

#[test]
fn each_rule_sees_the_result_of_those_before_it() {
    let rules = compiled([
        RuleSpec { pattern: Some("^drop".into()), ..selecting(Action::Remove, &["x-*"]) },
        writing(Action::Add, "X-From", "$$${caller}"),
        rewriting("x-from", r"\+44(\d)", "0${1}"),
        writing(Action::Set, "Subject", "new"),
        RuleSpec { on: MessagePhase::Responses, ..selecting(Action::Remove, &["X-Keep"]) },
    ]);
    let lines = ["X-A: drop me", "X-Keep: no drop", "Subject: a", "subject: b"];
    assert_eq!(applied(&rules, &lines), ["X-Keep: no drop", "X-From: $02071230001", "Subject: new"]);
}

#[test]
fn wildcards_and_allow_lists_spare_what_the_call_needs() {
    let lines = ["Via: v", "Proxy-Authorization: p", "Privacy: id", "X-A: 1"];
    assert_eq!(applied(&compiled([selecting(Action::Allow, &[])]), &lines), lines[..3]);
    assert_eq!(applied(&compiled([selecting(Action::Remove, &["*"])]), &lines), lines[..2]);
    let rules = compiled([selecting(Action::Record, &["*"])]);
    let mut draft = EditableMessage {
        headers: vec![Header { name: "Authorization", value: "p".into() }],
        ..EditableMessage::default()
    };
    assert_eq!(rules.apply(&scope(), &mut draft, &variable).recorded, []);
}

#[test]
fn values_cannot_start_a_line_or_grow_without_bound() {
    assert_eq!(applied(&compiled([writing(Action::Add, "X-A", "${account}")]), &[]), ["X-A: acme  Evil: 1"]);
    let doubling = compiled(std::iter::repeat_n(rewriting("X-A", "^.*$", "${0}${0}"), rules::MAX_RULES));
    assert!((2048..4096).contains(&applied(&doubling, &["X-A: a"])[0].len()));
}

#[test]
fn set_without_a_value_still_removes_the_header_of_the_peer() {
    assert_eq!(applied(&compiled([writing(Action::Set, "X-A", "${source_ip}")]), &["X-A: forged"]), [""; 0]);
}

#[test]
fn the_first_matching_number_rule_applies() {
    let rules = compiled([
        renumbering(Action::Caller, "^", "9"),
        renumbering(Action::Called, r"^\+44", "0"),
        renumbering(Action::Called, r"^\+", "00"),
        renumbering(Action::Called, "^1$", ""),
    ]);
    let called = |number| rules.number(NumberField::Called, number).map(|(new, acted)| (new, acted.rule));
    assert_eq!(called("+4420"), Some(("020".into(), 2)));
    assert_eq!(called("+331"), Some(("00331".into(), 3)));
    assert_eq!([called("020"), called("1")], [None, None]);
}

#[test]
fn a_cause_is_mapped_unless_the_caller_must_see_the_response() {
    let rules =
        compiled([RuleSpec { action: Action::Map, cause: Some(16), to_code: Some(480), ..RuleSpec::default() }]);
    let mapped = |code, cause| rules.response(FailureStatus { code, cause }).map(|(new, _)| new);
    assert_eq!(mapped(500, Some(16)), Some(FailureStatus { code: 480, cause: None }));
    assert_eq!([mapped(487, Some(16)), mapped(200, Some(16)), mapped(500, None)], [None; 3]);
}

#[test]
fn invalid_rules_name_the_key_and_the_problem() {
    for (spec, expected) in [
        (writing(Action::Set, "call-id", "x"), "`header`: `call-id` is protected"),
        (writing(Action::Set, "v", "x"), "is not a header name"),
        (writing(Action::Add, "X-A: 1\r\nVia", "x"), "is not a header name"),
        (writing(Action::Add, "X-A", "1\r\nVia: x"), "control character"),
        (writing(Action::Add, "X-A", "${header:Authorization}"), "cannot be read"),
        (writing(Action::Add, "X-A", "${nobody}"), "the variables are caller"),
        (writing(Action::Add, "X-A", "$1"), "write `${1}`"),
        (writing(Action::Rewrite, "X-A", "x"), "needs `match`"),
        (writing(Action::Remove, "X-A", "x"), "has no `header`; its keys are headers"),
        (selecting(Action::Remove, &["Route"]), "is protected"),
        (rewriting("X-A", "(a)", "${2}"), "has no group 2"),
        (rewriting("X-A", "(?=a)", "x"), "`match` cannot be used"),
        (rewriting("X-A", "(a{100}){100}", "x"), "`match` cannot be used"),
        (renumbering(Action::Called, "^", "1@host"), "is not a number"),
        (RuleSpec { action: Action::Map, code: Some(404), ..RuleSpec::default() }, "needs `to_code`"),
        (
            RuleSpec { action: Action::Map, code: Some(404), to_code: Some(407), ..RuleSpec::default() },
            "407 cannot be mapped",
        ),
    ] {
        let error = Rule::new(spec).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn rules_that_could_break_a_call_are_rejected() {
    let set = |header, part, value| of_part(part, writing(Action::Set, header, value));
    let sent = |spec| RuleSpec { on: MessagePhase::Sent, ..spec };
    for (spec, expected) in [
        (set("From", "header-param:TAG", "x"), "is protected"),
        (set("From", "port", "1"), "the parts are name"),
        (set("To", "host", "a;b"), "is not a host"),
        (set("R-URI", "user", "x"), "write \"Request-URI\""),
        (of_sdp(Action::Remove, "m=video", None), "`media = "),
        (set("Route", "user", "x"), "is protected"),
        (set("Request-URI", "name", "x"), "has no such part"),
        (set("Contact", "user", "x"), "write `on = \"sent\"`"),
        (sent(set("Contact", "host", "x")), "is protected"),
        (sent(set("to", "user", "x")), "cannot change within a dialog"),
        (of_part("user", selecting(Action::Remove, &["C*"])), "is not a header name"),
        (sent(selecting(Action::Remove, &["Refer-To"])), "is protected"),
        (sent(writing(Action::Add, "X-A", "${header:To}")), "does not exist with `on = \"sent\"`"),
        (RuleSpec { on: MessagePhase::Register, ..writing(Action::Set, "Expires", "0") }, "is protected"),
        (RuleSpec { methods: Some(vec!["bye".into()]), ..sent(writing(Action::Add, "X-A", "1")) }, "use INVITE, ACK"),
        (of_sdp(Action::Remove, "a=crypto", None), "is protected"),
        (of_sdp(Action::Set, "c=", Some("x")), "is protected"),
        (of_sdp(Action::Set, "a=ptime:20", Some("")), "does not name an SDP line"),
        (of_sdp(Action::Set, "b=AS", Some("x")), "write a number"),
        (RuleSpec { on: MessagePhase::Invite, ..of_sdp(Action::Remove, "a=ptime", None) }, "throughout a call"),
        (RuleSpec { media: Some("audio".into()), ..RuleSpec::default() }, "cannot be removed"),
        (RuleSpec { body: Some("application/SDP".into()), ..RuleSpec::default() }, "is protected"),
    ] {
        let error = Rule::new(spec).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(set("From", "user", "x").check_ingress().is_err());
    assert!(Rule::new(selecting(Action::Remove, &["Expires", "Event"])).is_ok(), "the INVITE does not need them");
}

#[test]
fn each_address_of_a_header_is_changed_in_its_own_form() {
    let set = |part, value| of_part(part, writing(Action::Set, "Diversion", value));
    let rules = compiled([
        RuleSpec { if_user: Some(r"^\d{4}$".into()), ..set("user-param:phone-context", "+33") },
        set("param:user", "phone"),
        set("host", "${remote_host}"),
        set("user", "${source_ip}"),
        of_part("header-param:counter", selecting(Action::Remove, &["Diversion"])),
    ]);
    for (old, new) in [
        ("sip:3949@a;counter=1;x", "<sip:3949;phone-context=+33@b:5070;user=phone>;x"),
        (r#""A, <B>" <sip:+331@a;USER=ip;y?h=1>"#, r#""A, <B>" <sip:+331@b:5070;user=phone;y?h=1>"#),
        ("<tel:3949>, <urn:service:sos>", "<tel:3949;phone-context=+33>, <urn:service:sos>"),
        ("<sip:anonymous@anonymous.invalid>", "<sip:anonymous@anonymous.invalid>"),
    ] {
        assert_eq!(
            applied(&rules, &["To: <sip:b:5070>", &format!("Diversion: {old}")])[1],
            format!("Diversion: {new}")
        );
    }
}

#[test]
fn sdp_lines_are_changed_in_their_section_and_order() {
    let rules = compiled([
        of_sdp(Action::Remove, "a=rt*", None),
        of_sdp(Action::Set, "a=ptime", Some("20")),
        of_sdp(Action::Set, "s=", Some("SBC")),
        of_sdp(Action::Add, "b=AS", Some("80")),
        RuleSpec { pattern: Some("=yes".into()), ..of_sdp(Action::Rewrite, "a=fmtp", Some("=no")) },
        RuleSpec { media: Some("video".into()), ..RuleSpec::default() },
    ]);
    let old = "v=0|s=-|t=0 0|a=group:LS 0 1|m=audio 4 RTP/AVP 18|a=ptime:30|a=rtpmap:18 G729/8000|a=rtcp-xr|\
        a=fmtp:18 annexb=yes|m=video 6 RTP/AVP 31|a=mid:1|m=audio 0 RTP/AVP 0|m=image 8 udptl t38|";
    let new = "v=0|s=SBC|t=0 0|a=group:LS 0|m=audio 4 RTP/AVP 18|b=AS:80|a=rtpmap:18 G729/8000|\
        a=fmtp:18 annexb=no|a=ptime:20|m=audio 0 RTP/AVP 0|m=image 8 udptl t38|";
    let content = old.replace('|', "\r\n").into_bytes().into();
    let body = vec![BodyPart { content_type: "application/sdp", headers: Vec::new(), content }];
    let mut draft = EditableMessage { body, ..EditableMessage::default() };
    rules.apply(&scope(), &mut draft, &variable);
    assert_eq!(String::from_utf8_lossy(&draft.body[0].content).replace("\r\n", "|"), new);
}

fn address_rule() -> impl Strategy<Value = RuleSpec> {
    let value = r#"([a1%;:@<>"\\,?= é\[\]]|;tag=x|\$\{0\}|\$\{account\}){0,6}"#;
    ("name|user|host|param:x|user-param:x|header-param:x", r"\^|\$|\.|\.\*", value)
        .prop_map(|(part, pattern, value)| of_part(&part, rewriting("From", &pattern, &value)))
}

proptest! {
    #[test]
    fn no_value_reaches_beyond_its_part(specs in prop::collection::vec(address_rule(), 1..8)) {
        let lines = applied(&compiled(specs), &["From: A <sip:1;x=1@h;x=1;transport=tcp>;x=1;tag=t"]);
        let value = &lines[0]["From: ".len()..];
        let from = NameAddr::parse(value).expect(value);
        let uri = from.parsed_uri().expect(value);
        prop_assert_eq!((from.tag(), uri.params.get("transport")), (Some("t"), Some("tcp")));
        prop_assert_eq!([from.params.iter().count(), uri.params.iter().count()], [2, 2]);
        prop_assert_eq!(sip::param::split_outside_quotes(value, b',').count(), 1);
    }
}

const INVITE: &str = "INVITE sip:+442071230000@192.0.2.20:5060;user=phone SIP/2.0\r\n\
    Via: SIP/2.0/UDP 192.0.2.11:5060;branch=z9hG4bK417.3.8f3a9c1d2e4b5a67-2;rport\r\nMax-Forwards: 69\r\n\
    From: \"Alice\" <sip:+442071230001@192.0.2.11;user=phone>;tag=417.3.8f3a9c1d2e4b5a67-b1f2e3d4c5b6a798\r\n\
    To: <sip:+442071230000@192.0.2.20;user=phone>\r\nCall-ID: 9f3a9c1d2e4b5a678f3a9c1d\r\nCSeq: 1 INVITE\r\n\
    P-Asserted-Identity: \"Alice\" <sip:+442071230001@192.0.2.11;user=phone>\r\n\
    Contact: <sip:417.3.8f3a9c1d2e4b5a67@192.0.2.11:5060>\r\n\
    Allow: INVITE, ACK, CANCEL, BYE, OPTIONS, PRACK, UPDATE, INFO, MESSAGE, NOTIFY, REFER\r\n\
    Supported: timer, replaces\r\nSession-Expires: 1800\r\nMin-SE: 90\r\nSubject: Order\r\nX-Debug: 1\r\n\
    Diversion: <sip:+442071230002@192.0.2.11;user=phone>;reason=unconditional\r\nX-Order: 8831\r\n\
    Organization: Acme\r\nUser-Agent: Tandem\r\nContent-Type: application/sdp\r\nContent-Length: 5\r\n\r\nv=0\r\n";

/// Microseconds to parse an INVITE, apply the rules and write it again, as a call does. All rules must act.
fn cost(rules: &Rules) -> f64 {
    const ROUNDS: u32 = 5_000;
    let began = Instant::now();
    for _ in 0..ROUNDS {
        let invite = Message::parse(INVITE.into()).expect("an INVITE");
        let text = String::from_utf8_lossy;
        let name = |field| std::str::from_utf8(invite.field_name(field)).expect("UTF-8");
        let fields =
            invite.fields().iter().filter(|field| ![Name::ContentType, Name::ContentLength].contains(&field.name));
        let headers =
            fields.map(|field| Header { name: name(field), value: text(invite.field_value(field)) }).collect();
        let mut draft = EditableMessage { headers, ..EditableMessage::default() };
        assert_eq!(rules.apply(&scope(), &mut draft, &variable).acted.len(), 10);
        let mut builder = MessageBuilder::request_as(invite.method_text(), invite.uri());
        draft.headers.iter().for_each(|header| builder.add_as(header.name, &header.value));
        std::hint::black_box(builder.finish_with("application/sdp", &invite.body()));
    }
    began.elapsed().as_secs_f64() * 1e6 / f64::from(ROUNDS)
}

#[test]
#[ignore = "a measurement: cargo test --release -p rules figure_ -- --ignored --nocapture"]
#[allow(clippy::print_stdout, reason = "the figure is the result")]
fn figure_ten_header_rules() {
    /// 5 % of the CPU time of a call on a fast core, in microseconds.
    const TARGET_MICROS: f64 = 459.0 * 0.05;
    let host = || rewriting("P-Asserted-Identity", "@[^;>]+", "@sbc.example.com");
    let mixed = compiled([
        selecting(Action::Record, &["X-Order"]),
        selecting(Action::Remove, &["X-Debug"]),
        selecting(Action::Allow, &["Diversion", "X-*", "Subject", "User-Agent"]),
        writing(Action::Set, "User-Agent", "SBC"),
        writing(Action::Set, "P-Charge-Info", "<sip:${caller}@sbc.example.com>"),
        writing(Action::Add, "X-Account", "${account}"),
        writing(Action::Add, "P-Early-Media", "supported"),
        selecting(Action::Remove, &["Subject"]),
        rewriting("Diversion", r"^<sip:\+44", "<sip:0"),
        host(),
    ]);
    let best = |rules: &Rules| (0..9).map(|_| cost(rules)).fold(f64::MAX, f64::min);
    let (mixed, rewrites) = (best(&mixed), best(&compiled(std::iter::repeat_with(host).take(10))));
    println!("ten rules, two with regular expressions: {mixed:.1} µs; ten with them: {rewrites:.1} µs");
    assert!(mixed <= TARGET_MICROS, "{mixed:.1} µs is above the target of {TARGET_MICROS:.1} µs");
}
