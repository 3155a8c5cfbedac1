//! Rules as an operator writes them, applied to headers, numbers and responses.

use rules::{Action, Header, Number, Phase, Rule, Rules, Spec, Status, Variable};
use sip::{Builder, Message, Name};
use std::borrow::Cow;
use std::time::Instant;

fn selecting(action: Action, headers: &[&str]) -> Spec {
    Spec { action, headers: Some(headers.iter().map(ToString::to_string).collect()), ..Spec::default() }
}

fn writing(action: Action, header: &str, value: &str) -> Spec {
    Spec { action, header: Some(header.into()), value: Some(value.into()), ..Spec::default() }
}

fn rewriting(header: &str, pattern: &str, value: &str) -> Spec {
    Spec { pattern: Some(pattern.into()), ..writing(Action::Rewrite, header, value) }
}

fn renumbering(action: Action, pattern: &str, value: &str) -> Spec {
    Spec { action, header: None, ..rewriting("", pattern, value) }
}

fn compiled(specs: impl IntoIterator<Item = Spec>) -> Rules {
    specs.into_iter().map(|spec| Rule::new(spec).expect("a valid rule")).collect()
}

fn variable(variable: &Variable) -> Option<Cow<'static, str>> {
    let known = [(Variable::Caller, "+442071230001"), (Variable::Account, "acme\r\nEvil: 1")];
    known.into_iter().find(|(name, _)| name == variable).map(|(_, value)| value.into())
}

/// The header lines after the rules.
fn applied(rules: &Rules, lines: &[&str]) -> Vec<String> {
    let parts = lines.iter().map(|line| line.split_once(": ").expect("a header"));
    let mut headers = parts.map(|(name, value)| Header { name, value: value.into() }).collect();
    rules.apply(Phase::Invite, &mut headers, &variable);
    headers.iter().map(|header| format!("{}: {}", header.name, header.value)).collect()
}

#[test]
fn each_rule_sees_the_result_of_those_before_it() {
    let rules = compiled([
        Spec { pattern: Some("^drop".into()), ..selecting(Action::Remove, &["x-*"]) },
        writing(Action::Add, "X-From", "$$${caller}"),
        rewriting("x-from", r"\+44(\d)", "0${1}"),
        writing(Action::Set, "Subject", "new"),
        Spec { on: Phase::Responses, ..selecting(Action::Remove, &["X-Keep"]) },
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
    let mut headers = vec![Header { name: "Authorization", value: "p".into() }];
    assert_eq!(rules.apply(Phase::Invite, &mut headers, &variable).recorded, []);
}

#[test]
fn values_cannot_start_a_line_or_grow_without_bound() {
    assert_eq!(applied(&compiled([writing(Action::Add, "X-A", "${account}")]), &[]), ["X-A: acme  Evil: 1"]);
    let doubling = compiled(std::iter::repeat_n(rewriting("X-A", "^.*$", "${0}${0}"), rules::MOST_RULES));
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
    let called = |number| rules.number(Number::Called, number).map(|(new, acted)| (new, acted.rule));
    assert_eq!(called("+4420"), Some(("020".into(), 2)));
    assert_eq!(called("+331"), Some(("00331".into(), 3)));
    assert_eq!([called("020"), called("1")], [None, None]);
}

#[test]
fn a_cause_is_mapped_unless_the_caller_must_see_the_response() {
    let rules = compiled([Spec { action: Action::Map, cause: Some(16), to_code: Some(480), ..Spec::default() }]);
    let mapped = |code, cause| rules.response(Status { code, cause }).map(|(new, _)| new);
    assert_eq!(mapped(500, Some(16)), Some(Status { code: 480, cause: None }));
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
        (Spec { action: Action::Map, code: Some(404), ..Spec::default() }, "needs `to_code`"),
        (Spec { action: Action::Map, code: Some(404), to_code: Some(407), ..Spec::default() }, "407 cannot be mapped"),
    ] {
        let error = Rule::new(spec).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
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
        let mut headers: Vec<_> =
            fields.map(|field| Header { name: name(field), value: text(invite.field_value(field)) }).collect();
        assert_eq!(rules.apply(Phase::Invite, &mut headers, &variable).acted.len(), 10);
        let mut builder = Builder::request_as(invite.method_text(), invite.uri());
        headers.iter().for_each(|header| builder.add_as(header.name, &header.value));
        std::hint::black_box(builder.finish_with("application/sdp", &invite.body()));
    }
    began.elapsed().as_secs_f64() * 1e6 / f64::from(ROUNDS)
}

#[test]
#[ignore = "a measurement: cargo test --release -p rules figure_ -- --ignored --nocapture"]
#[allow(clippy::print_stdout, reason = "the figure is the result")]
fn figure_ten_header_rules() {
    /// 5 % of the CPU time of a call (`docs/performance.md`), in microseconds.
    const TARGET: f64 = 459.0 * 0.05;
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
    assert!(mixed <= TARGET, "{mixed:.1} µs is above the target of {TARGET:.1} µs");
}
