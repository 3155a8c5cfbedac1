//! Answers in each protocol, the cache and the circuit breaker.

use super::*;
use primitives::clock::Instant;
use schema::{Document, Row};
use sip::Message;
use sip::locate::Naptr;

const LRN: &str = "+16502530000";
const SECOND: Duration = Duration::from_secs(1);

fn request(keys: &str) -> Request {
    let document = Document::parse(&[("t.toml".into(), format!("[[lookup]]\nname = 'l'\n{keys}"))]).expect("valid");
    let Some(Row::Lookup(lookup)) = document.rows().next().cloned() else { panic!("no lookup") };
    Request {
        lookup,
        called: "+12025550122".parse().expect("valid"),
        caller: "+13125550100".parse().ok(),
        description: None,
    }
}

fn ported() -> Answer {
    Answer { lrn: LRN.parse().ok(), ..Answer::default() }
}

fn redirected(provides: &str, status: u16, headers: &str) -> Result<Answer, Failure> {
    let text = format!("SIP/2.0 {status} X\r\nCSeq: 1 INVITE\r\n{headers}Content-Length: 0\r\n\r\n");
    let response = Message::parse(text.into()).expect("valid");
    redirect::answer(&request(&format!("url = 'sip:h'\n{provides}")), &response)
}

#[test]
fn sip_lrn_is_read_in_the_forms_that_servers_use() {
    let lrn = |uri: &str| redirected("provides = 'lrn'", 302, &format!("Contact: <{uri}>\r\n"));
    for uri in [
        "sip:+12025550122;npdi;rn=+16502530000@h",
        "sip:2025550122;rn=650-253-0000@h",
        "sip:+12025550122@h;npdi;rn=%2B16502530000",
        "sip:+12025550122;rn=6502530000;rn-context=+1@h",
        "sip:16502530000@h",
    ] {
        assert_eq!(lrn(uri), Ok(ported()), "{uri}");
    }
    for uri in ["sip:+12025550122;npdi@h", "sip:2025550122@h", "sip:x;rn=2025550122@h"] {
        assert_eq!(lrn(uri), Ok(Answer::default()), "{uri}");
    }
    for uri in ["sip:+12025550122;rn=+8821300000@h", "sip:+12025550122;rn=junk@h", "sip:voicemail@h"] {
        assert_eq!(lrn(uri), Err(Failure::Invalid), "{uri}");
    }
}

#[test]
fn sip_lrn_survives_missing_brackets_and_an_invalid_name() {
    for contact in ["sip:2025550122;rn=6502530000;npdi=yes@h", "sip:2025550122@h;rn=6502530000;q=0.5"] {
        let headers = format!("Contact: {contact}\r\nP-Asserted-Identity: \"{}\" <sip:1@h>\r\n", "A".repeat(300));
        assert_eq!(redirected("provides = ['lrn', 'name']", 302, &headers), Ok(ported()), "{contact}");
    }
    assert_eq!(redirected("provides = 'lrn'", 404, ""), Ok(Answer::no_data()));
}

#[test]
fn sip_answer_has_only_the_results_that_the_server_is_trusted_with() {
    let headers = "Contact: <sip:1;rn=6502530000@b:5070>;q=0.5, <sip:1;rn=6502530000;tgrp=a@h>\r\n\
                   P-Asserted-Identity: \"JANE DOE\" <sip:1@h>\r\n";
    let all = Answer { name: Some("JANE DOE".into()), route: vec!["a".into(), "b:5070".into()], ..ported() };
    assert_eq!(redirected("provides = ['lrn', 'name', 'route']\nroutes = 'a'", 302, headers), Ok(all));
    assert_eq!(redirected("provides = 'block'", 302, headers), Ok(Answer::default()));
    assert!(redirected("provides = 'block'", 603, "").is_ok_and(|answer| answer.is_blocked));
    assert_eq!(redirected("provides = 'lrn'", 603, ""), Err(Failure::Status(603)));
    assert_eq!(redirected("provides = 'block'", 403, ""), Err(Failure::Status(403)));
}

#[test]
fn http_password_goes_into_the_url_or_the_header_but_not_both() {
    let with = |url: &str| request(&format!("url = '{url}'\nprovides = 'lrn'\npassword = 'a&b'"));
    let (in_url, in_header) = (with("https://h/{called}?from={caller}&key={password}"), with("https://h/{called}"));
    assert_eq!(http::url(&in_url), "https://h/12025550122?from=13125550100&key=a%26b");
    assert_eq!([&in_url, &in_header].map(http::authorization), [None, Some("Bearer a&b".into())]);
}

#[test]
fn http_answer_is_json_or_a_single_value() {
    let read = |keys: &str, status, body: &str| {
        http::answer(&request(&format!("url = 'http://h/{{called}}'\n{keys}")), status, body.as_bytes())
    };
    for body in [r#"{"lrn": "6502530000", "block": true}"#, "6502530000\n", LRN] {
        assert_eq!(read("provides = 'lrn'", 200, body), Ok(ported()), "{body}");
    }
    assert_eq!(read("provides = 'lrn'\nlrn_field = '/data/0'", 200, r#"{"data": [16502530000]}"#), Ok(ported()));
    assert_eq!(read("provides = 'lrn'", 200, r#"{"lrn": null}"#), Ok(Answer::default()));
    assert_eq!(read("provides = 'lrn'", 404, "no such number"), Ok(Answer::no_data()));
    assert_eq!(read("provides = 'lrn'", 302, LRN), Err(Failure::Status(302)));
    for (provides, body) in [
        ("lrn", r#"{"error": "no credit"}"#),
        ("name", "<html>Down</html>"),
        ("name", r#"{"name": "A\r\nRoute: x"}"#),
        ("block", r#"{"block": "no"}"#),
    ] {
        assert_eq!(read(&format!("provides = '{provides}'"), 200, body), Err(Failure::Invalid), "{body}");
    }
}

#[test]
fn http_block_survives_any_invalid_field_and_an_lrn_survives_an_invalid_name() {
    let request = request("url = 'http://h/{called}'\nprovides = ['lrn', 'name', 'block']");
    let read = |body: &str| http::answer(&request, 200, body.as_bytes());
    for body in [r#"{"block": true, "lrn": "N/A"}"#, r#"{"block": true, "name": 0}"#, "\u{feff}{\"block\": true}"] {
        assert!(read(body).is_ok_and(|answer| answer.is_blocked), "{body}");
    }
    assert_eq!(read(r#"{"lrn": "6502530000", "name": 0}"#), Ok(ported()));
    assert_eq!(read(r#"{"block": false, "lrn": "N/A"}"#), Err(Failure::Invalid));
}

#[test]
fn enum_records_are_ordered_and_substituted() {
    let request = request("url = 'dns:e164.arpa'\nprovides = ['lrn', 'route']\nroutes = 'a'");
    assert_eq!(naptr::domain(request.called, "e164.arpa"), "2.2.1.0.5.5.5.2.0.2.1.e164.arpa");
    let record = |order, service: &str, regexp: &str| Naptr {
        order,
        preference: 0,
        flags: "u".into(),
        service: service.into(),
        regexp: regexp.into(),
        replacement: String::new(),
    };
    let records = [
        record(30, "E2U+voice:sip", r"!^\+(.*)$!sip:\1@second.example!"),
        record(20, "E2U+sip", r"|^\+1(...).*$|sip:x@npa\1.example|"),
        record(10, "E2U+pstn:tel", r"!^(.*)$!tel:\1;npdi;rn=+16502530000!"),
        record(5, "E2U+email:mailto", "!^.*$!mailto:a@b!"),
    ];
    let route = vec!["npa202.example".into(), "second.example".into()];
    assert_eq!(naptr::answer(&request, &records), Ok(Answer { route, ..ported() }));
    assert_eq!(naptr::answer(&request, &records[3..]), Ok(Answer::no_data()));
    for regexp in ["", "!(!x!", r"!^.*$!sip:\7@h!", "!((a{999}){999}){999}!x!"] {
        assert_eq!(naptr::answer(&request, &[record(1, "E2U+sip", regexp)]), Err(Failure::Invalid), "{regexp}");
    }
}

#[test]
fn answer_is_cached_by_the_numbers_that_it_depends_on_until_it_expires() {
    for (provides, is_shared) in [("'lrn'", true), ("['lrn', 'block']", false)] {
        let first = request(&format!("url = 'sip:h'\nprovides = {provides}\ncache_seconds = 60"));
        let (mut client, now) = (CacheAndBreaker::default(), Instant::ORIGIN);
        client.record(now, &first, &Ok(ported()));
        assert_eq!(client.decide(now + 59 * SECOND, &first), CacheOrQueryDecision::Cached(ported()));
        assert_eq!(client.decide(now + 60 * SECOND, &first), CacheOrQueryDecision::Query);
        assert_eq!(client.decide(now, &Request { caller: None, ..first }) != CacheOrQueryDecision::Query, is_shared);
    }
}

#[test]
fn breaker_opens_after_five_outages_in_a_row_and_closes_after_a_probe() {
    let (request, now) = (request("url = 'sip:h'\nprovides = 'block'"), Instant::ORIGIN);
    let mut client = CacheAndBreaker::default();
    for failure in [[Failure::Timeout; 4], [Failure::Invalid; 4], [Failure::Status(400); 4], [Failure::Timeout; 4]] {
        assert_eq!(failure.map(|failure| client.record(now, &request, &Err(failure))), [None; 4]);
    }
    assert_eq!(client.record(now, &request, &Err(Failure::Unreachable)), Some(BreakerTransition::Opened));
    let decisions = [1, 2, 3, 4].map(|seconds| client.decide(now + seconds * SECOND, &request));
    assert_eq!(
        decisions,
        [
            CacheOrQueryDecision::Skip,
            CacheOrQueryDecision::Probe,
            CacheOrQueryDecision::Skip,
            CacheOrQueryDecision::Probe
        ]
    );
    assert_eq!(client.record(now, &request, &Err(Failure::Timeout)), None);
    assert_eq!(client.record(now, &request, &Ok(Answer::default())), Some(BreakerTransition::Closed));
    assert_eq!(client.decide(now, &request), CacheOrQueryDecision::Query);
}

#[test]
fn configured_status_codes_replace_the_usual_meanings() {
    let keys = "provides = 'block'\nno_data_on = [503, 603]\nblock_on = [403]\nfail_on = [404]";
    let by_http = request(&format!("url = 'http://h/{{called}}'\n{keys}"));
    for (status, expected) in [
        (503, Ok(Answer::no_data())),
        (603, Ok(Answer::no_data())),
        (403, Ok(Answer { is_blocked: true, ..Answer::default() })),
        (404, Err(Failure::Status(404))),
        (500, Err(Failure::Status(500))),
    ] {
        assert_eq!([&redirected(keys, status, ""), &http::answer(&by_http, status, b"")], [&expected; 2], "{status}");
    }
    assert!(redirected(keys, 608, "").is_ok_and(|answer| answer.is_blocked));
}

#[test]
fn signature_is_read_from_a_header_a_contact_or_a_body_if_it_attests_the_caller() {
    // A PASSporT for the numbers of `request`.
    let identity = "eyJhbGciOiJFUzI1NiIsInBwdCI6InNoYWtlbiIsInR5cCI6InBhc3Nwb3J0IiwieDV1IjoiaHR0cHM6Ly9oLzEifQ.\
        eyJhdHRlc3QiOiJBIiwiZGVzdCI6eyJ0biI6WyIxMjAyNTU1MDEyMiJdfSwiaWF0IjoxLCJvcmlnIjp7\
        InRuIjoiMTMxMjU1NTAxMDAifSwib3JpZ2lkIjoiMSJ9.AAAA;info=<https://h/1>;alg=ES256;ppt=shaken";
    let signed = Ok(Answer { signatures: vec![identity.into()], ..Answer::default() });
    let escaped = percent_encoding::utf8_percent_encode(identity, percent_encoding::NON_ALPHANUMERIC);
    for headers in [format!("Identity: {identity}\r\n"), format!("Contact: <sip:1@h?Identity={escaped}>\r\n")] {
        assert_eq!(redirected("provides = 'signature'", 302, &headers), signed);
        assert_eq!(redirected("provides = 'block'", 302, &headers), Ok(Answer::default()));
    }
    let headers = "Contact: <sip:16502530000@h>\r\nIdentity: junk\r\n";
    assert_eq!(redirected("provides = ['lrn', 'signature']", 302, headers), Ok(ported()));

    let by_http = request("url = 'http://h/{called}'\nprovides = 'signature'\nsignature_field = '/id'");
    for body in [identity.to_owned(), format!(r#"{{"id": "{identity}"}}"#), format!(r#"{{"id": ["{identity}"]}}"#)] {
        assert_eq!(http::answer(&by_http, 200, body.as_bytes()), signed);
    }
    let two_lines = format!(r#"{{"id": ["{identity}", "a\r\nRoute: <sip:h>"]}}"#);
    assert_eq!(http::answer(&by_http, 200, two_lines.as_bytes()), Err(Failure::Invalid));
    let of_another = Request { caller: LRN.parse().ok(), ..by_http };
    assert_eq!(http::answer(&of_another, 200, identity.as_bytes()), Err(Failure::Invalid));
}
