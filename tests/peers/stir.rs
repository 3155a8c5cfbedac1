//! STIR/SHAKEN against `secsipidx`, and the blocking of callers, with the examples of the manual as the tables.

mod kamailio;
mod lists;
mod provider;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use provider::{Provider, Repository};
use serde_json::{Value, json};
use std::cell::Cell;
use std::process::Command;
use std::time::Duration;
use tests::datagram::{DatagramSocket, parse, request};
use tests::prerequisites::{Tool, has};
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Lab, Node};

const MANUAL: &str = include_str!("../../docs/routing/stir-shaken.md");
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const BUSY: &str = "486 Busy Here\r\n";

/// The manual's TOML blocks: node.toml, the US tables and the French ones.
fn example(index: usize) -> &'static str {
    MANUAL.split("```toml\n").nth(index + 1).and_then(|rest| rest.split("```").next()).expect("the example")
}

/// A node between a PBX and a carrier, which reject every call that reaches them.
struct Exchange<'lab> {
    node: Node<'lab>,
    pbx: DatagramSocket,
    carrier: DatagramSocket,
    calls: Cell<u32>,
}

/// The INVITEs that a call led to, and the caller's final response.
#[derive(Debug)]
struct Outcome {
    invites: Vec<String>,
    response: String,
}

impl<'lab> Exchange<'lab> {
    fn start(lab: &'lab Lab, tables: &str, has_keys: bool) -> Self {
        let stir = example(0).replace("/etc/tandem", &lab.dir().to_string_lossy());
        let stir = if has_keys { format!("{stir}private_networks = ['{}']\n", lab.host(30)) } else { String::new() };
        Self::with_section(lab, tables, &stir)
    }

    fn with_section(lab: &'lab Lab, tables: &str, stir: &str) -> Self {
        let hosts = [CALLER, GATEWAY].into_iter();
        let tables =
            hosts.fold(tables.to_owned(), |text, at| text.replace(&format!("192.0.2.{at}"), &lab.host(at).to_string()));
        let node = Node::start_with(lab, &Tables::default().with(&tables), stir);
        let [pbx, carrier] = [CALLER, GATEWAY].map(|host| DatagramSocket::bind(lab, host, PORT));
        Self { node, pbx, carrier, calls: Cell::new(0) }
    }

    fn call(&self, from: &DatagramSocket, caller: &str, called: &str, identities: &[&str]) -> Outcome {
        let headers: Vec<_> = identities.iter().map(|identity| format!("Identity: {identity}\r\n")).collect();
        self.call_with(from, (caller, called), &headers.concat(), BUSY)
    }

    fn call_with(&self, from: &DatagramSocket, (caller, called): (&str, &str), headers: &str, answer: &str) -> Outcome {
        let (sip, id) = (self.node.sip(), format!("call-{}.", self.calls.replace(self.calls.get() + 1)));
        let message = |method| {
            let text = request(method, &sip, from.address(), &id).replace("+442071230000", &format!("+{caller}"));
            let text = if headers.starts_with("To:") {
                text.replace(&format!("To: <sip:441234@{sip}>\r\n"), "")
            } else {
                text
            };
            let text = text.replace("Content-Length", &format!("{headers}Content-Length"));
            text.replace("sip:441234@", &format!("sip:+{called}@"))
        };
        from.send(&sip, message("INVITE").as_bytes());
        let mut outcome = Outcome { invites: Vec::new(), response: String::new() };
        wait_until("the final response", WAIT_TIMEOUT, || {
            for peer in [&self.pbx, &self.carrier] {
                while let Some(received) = peer.receive(Duration::from_millis(5)).as_deref().map(parse) {
                    if received.is_request("INVITE") {
                        peer.send(&sip, received.response(answer, "1", "").as_bytes());
                        outcome.invites.push(received.text);
                    } else if received.call_id() == id && received.code >= Some(200) {
                        outcome.response = received.text;
                    }
                }
            }
            !outcome.response.is_empty()
        });
        from.send(&sip, message("ACK").as_bytes());
        outcome.invites.dedup();
        outcome
    }

    /// The CDRs that a search finds, once there are any.
    fn search(&self, option: &str, value: &str) -> Vec<Value> {
        let mut found = Vec::new();
        wait_until("the CDR is in the history", WAIT_TIMEOUT, || {
            let output = self.node.cli(&["cdr", "--json", option, value]).1;
            found = output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
            !found.is_empty()
        });
        found
    }
}

impl Outcome {
    fn code(&self) -> &str {
        &self.response[8..11]
    }

    #[track_caller]
    fn invite(&self) -> &str {
        assert_eq!(self.invites.len(), 1, "{self:#?}");
        &self.invites[0]
    }

    #[track_caller]
    fn identities(&self) -> Vec<&str> {
        self.invite().lines().filter_map(|line| line.strip_prefix("Identity: ")).collect()
    }
}

fn claims(identity: &str) -> Value {
    let part = identity.split('.').nth(1).expect("three parts");
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).expect("Base64")).expect("JSON")
}

/// An Identity header whose claims were changed after signing.
fn tampered(identity: &str) -> String {
    let mut changed = claims(identity);
    changed["origid"] = "another".into();
    identity.replace(identity.split('.').nth(1).expect("three parts"), &URL_SAFE_NO_PAD.encode(changed.to_string()))
}

#[test]
fn us_carrier_gets_signatures_that_secsipidx_accepts() {
    if !has(Tool::Secsipidx) {
        return;
    }
    let lab = Lab::shared();
    let provider = Provider::new(&lab);
    let us = Exchange::start(&lab, example(1), true);
    let (own, forwarding, outside, stranger) = ("12025550111", "12025550112", "13035550122", "14045550133");

    for (from, caller, called, level) in
        [(&us.pbx, own, outside, "A"), (&us.pbx, stranger, outside, "B"), (&us.carrier, stranger, forwarding, "C")]
    {
        let outcome = us.call(from, caller, called, &[]);
        let [identity] = outcome.identities()[..] else { panic!("{outcome:#?}") };
        assert!(provider.accepts(identity) && !provider.accepts(&tampered(identity)), "{identity}");
        let payload = claims(identity);
        assert_eq!(
            json!([payload["attest"], payload["orig"]["tn"], payload["dest"]["tn"]]),
            json!([level, caller, [outside]])
        );
        let rows = us.search("--call-id", payload["origid"].as_str().expect("an origid"));
        assert!(rows.len() == 1 && rows[0]["attestation"] == level && rows[0]["identity"] == identity, "{rows:?}");
        assert_eq!(us.search("--attestation", level), rows);
    }

    let url = provider.repository.url("peer");
    let signed = provider.sign("peer", &url, stranger, forwarding, "");
    let outcome = us.call(&us.carrier, stranger, forwarding, &[&signed]);
    let [original, div] = outcome.identities()[..] else { panic!("{outcome:#?}") };
    assert!(original == signed && div.ends_with(";ppt=div") && !outcome.invite().contains("verstat"), "{outcome:#?}");
    assert_eq!(json!([claims(div)["div"]["tn"], claims(div)["dest"]["tn"]]), json!([forwarding, [outside]]));
    assert!(outcome.invite().contains(&format!("To: <sip:+{forwarding}@")), "{outcome:#?}");
    let rows = us.search("--call-id", claims(original)["origid"].as_str().expect("an origid"));
    assert_eq!(rows[0]["identity"], format!("{original}, {div}"));
    let returned = provider.sign("peer", &url, stranger, own, "");
    assert_eq!(claims(us.call(&us.pbx, stranger, outside, &[&returned]).identities()[1])["div"]["tn"], own);
    let in_transit = provider.sign("peer", &url, stranger, outside, "");
    assert_eq!(us.call(&us.pbx, stranger, outside, &[&in_transit]).identities(), [&in_transit]);
    let retargeted = format!("To: <tel:+{outside}>\r\nIdentity: {in_transit}\r\n");
    let outcome = us.call_with(&us.pbx, (stranger, "15055550144"), &retargeted, BUSY);
    assert!(outcome.invite().contains(&format!("To: <sip:+{outside}@")), "{outcome:#?}");

    let claimed = format!("P-Asserted-Identity: <tel:+{stranger};verstat=TN-Validation-Passed>\r\n");
    for (headers, verstat) in [
        (format!("Identity: {returned}\r\n"), "TN-Validation-Passed"),
        (format!("Identity: {}\r\n{claimed}", tampered(&returned)), "TN-Validation-Failed"),
        (claimed.clone(), "No-TN-Validation"),
    ] {
        let outcome = us.call_with(&us.carrier, (stranger, own), &headers, BUSY);
        assert!(outcome.invite().contains(&format!("<sip:+{stranger};verstat={verstat}@")), "{outcome:#?}");
    }
    us.node.wait_metric("tandem_stir_signatures_total", "result=\"div\"", |count| count > 1.0);
}

#[test]
fn french_carrier_delivers_only_what_secsipidx_signed_properly() {
    if !has(Tool::Secsipidx) {
        return;
    }
    let lab = Lab::shared();
    let provider = Provider::new(&lab);
    let france = Exchange::start(&lab, example(2), true);
    let (caller, did, other) = ("33639980001", "33199001234", "33199005678");
    let code = |identities: &[&str]| france.call(&france.carrier, caller, did, identities).code().to_owned();
    let url = |name| provider.repository.url(name);
    let signed = |key, url: &str| provider.sign(key, url, caller, did, "");

    let good = provider.sign("peer", &url("peer"), caller, did, " -orig-id traceback-1");
    assert!(france.call(&france.carrier, caller, did, &[&good]).invite().contains("verstat=TN-Validation-Passed"));
    let row = &france.search("--call-id", "traceback-1")[0];
    let seen = json!([row["attestation"], row["verstat"], row["x5u"], row["ingress_trunk"]]);
    assert_eq!(seen, json!(["B", "TN-Validation-Passed", url("peer"), "carrier"]));

    let mut old = claims(&good);
    old["iat"] = (old["iat"].as_u64().expect("a time") - 61).into();
    let elsewhere = provider.sign("peer", &url("peer"), caller, other, "");
    let div = json!({ "dest": { "tn": [did] }, "div": { "tn": other }, "iat": claims(&good)["iat"], "orig": { "tn": caller } });
    assert_eq!(code(&[&elsewhere, &provider.sign_claims(&url("peer"), "div", &div)]), "486");
    assert_eq!(code(&[]), "428");
    provider.authority("rogue-ca");
    provider.issue("rogue", "rogue-ca");
    let unlisted = Repository::start(&lab, 31);
    lab.write("large.pem", &std::fs::read_to_string(lab.path("peer.pem")).expect("issued").repeat(100));
    for (what, identity, expected) in [
        ("stale", provider.sign_claims(&url("peer"), "shaken", &old), "403"),
        ("absent certificate", signed("peer", &url("absent")), "436"),
        ("redirection", signed("peer", &url("moved")), "436"),
        ("oversized certificate", signed("peer", &url("large")), "436"),
        ("silent repository", signed("peer", &url("silent")), "436"),
        ("unlisted private address", signed("peer", &unlisted.url("peer")), "436"),
        ("unknown CA", signed("rogue", &url("rogue")), "437"),
        ("another key", signed("rogue", &url("peer")), "438"),
        ("changed claims", tampered(&good), "438"),
        ("another caller", provider.sign("peer", &url("peer"), other, did, ""), "438"),
        ("another callee", elsewhere, "438"),
        ("malformed", "a.b.c;info=<x>".to_owned(), "438"),
    ] {
        assert_eq!(code(&[&identity]), expected, "{what}");
    }
    assert_eq!(code(&[&signed("peer", &url("absent"))]), "436");
    let requests = ["peer", "absent"].map(|name| provider.repository.requests(name));
    assert_eq!((requests, unlisted.requests("peer")), ([1, 1], 0), "results are cached");

    assert!(!france.node.log().contains("key `main` is revoked"));
    provider.revoke("stir");
    provider.revoke("peer");
    assert!(Command::new("kill").args(["-HUP", &france.node.id().to_string()]).status().expect("it runs").success());
    wait_until("the revocation applies", WAIT_TIMEOUT, || code(&[&signed("peer", &url("peer"))]) == "437");
    wait_until("the node warns of its own revocation", WAIT_TIMEOUT, || {
        france.node.log().contains("key `main` is revoked")
    });

    // The policy replaces the number, so the signature that came with it gives way to ours.
    let outcome = france.call(&france.pbx, caller, other, &[&good]);
    let [identity] = outcome.identities()[..] else { panic!("{outcome:#?}") };
    assert!(provider.accepts(identity) && claims(identity)["attest"] == "A" && claims(identity)["orig"]["tn"] == did);
}

#[test]
fn one_valid_signature_over_from_with_a_fresh_date_passes_in_france() {
    if !has(Tool::Secsipidx) {
        return;
    }
    let lab = Lab::shared();
    let provider = Provider::new(&lab);
    let france = Exchange::start(&lab, example(2), true);
    let (caller, network, did, ported) = ("33639980001", "33639980002", "33199001234", "3310200199001234");
    let url = |name| provider.repository.url(name);
    let good = provider.sign("peer", &url("peer"), caller, did, " -orig-id valid");
    let passed = format!("From: <sip:+{caller};verstat=TN-Validation-Passed-B@");

    let forged = provider.sign("stir", &url("peer"), caller, did, " -a A");
    let [absent, silent] = ["absent", "silent"].map(|name| provider.sign("peer", &url(name), caller, did, ""));
    let outcome = france.call(&france.carrier, caller, did, &[&forged, &absent, &good]);
    assert!(outcome.invite().contains(&passed), "{outcome:#?}");
    let row = &france.search("--call-id", "valid")[0];
    assert_eq!(json!([row["attestation"], row["identity"]]), json!(["B", good]));
    assert_eq!(france.call(&france.carrier, caller, did, &[&absent, &forged]).code(), "438");
    assert_eq!(france.call(&france.carrier, caller, did, &[&format!("{silent}, {good}")]).code(), "486");
    assert_eq!(provider.repository.requests("silent"), 0);

    let with = |header: &str, identity: &str| {
        france.call_with(&france.carrier, (caller, did), &format!("{header}\r\nIdentity: {identity}\r\n"), BUSY)
    };
    let asserted = format!("P-Asserted-Identity: <tel:+{network}>");
    let outcome = with(&asserted, &good);
    assert!(outcome.invite().contains(&passed) && outcome.invite().matches("verstat").count() == 1, "{outcome:#?}");
    assert_eq!(with(&asserted, &provider.sign("peer", &url("peer"), network, did, "")).code(), "438");

    let own = france.call(&france.pbx, did, caller, &[]);
    let now = own.invite().lines().find(|line| line.starts_with("Date: ")).expect("a signed call has a Date");
    assert_eq!(with(now, &good).code(), "486");
    for date in ["Date: Sat, 13 Nov 2010 23:29:00 GMT", "Date: today"] {
        assert!(with(date, &good).response.starts_with("SIP/2.0 403 Stale Date\r\n"), "{date}");
    }

    for signed in [ported, did] {
        let identity = provider.sign("peer", &url("peer"), caller, signed, "");
        assert!(france.call(&france.carrier, caller, ported, &[&identity]).invite().contains(&passed), "{signed}");
    }
}

#[test]
fn callee_finds_the_signature_of_a_withheld_caller_in_no_cdr_or_trace() {
    if !has(Tool::Secsipidx) {
        return;
    }
    let lab = Lab::shared();
    let provider = Provider::new(&lab);
    let france = Exchange::start(&lab, example(2), true);
    let (caller, did) = ("33639980001", "33199001234");
    let identity = provider.sign("peer", &provider.repository.url("peer"), caller, did, " -orig-id withheld");
    let headers = format!("Privacy: id\r\nIdentity: {identity}\r\n");
    assert!(france.call_with(&france.carrier, (caller, did), &headers, BUSY).identities().is_empty());

    let row = &france.search("--call-id", "withheld")[0];
    let (id, payload) = (row["call_id"].as_str().expect("an ID"), identity.split('.').nth(1).expect("three parts"));
    let created = france.node.json(&["tokens", "create", "dupont", "--role", "customer", "--account", "dupont"]);
    let bearer = format!("Bearer {}", created["token"].as_str().expect("a token"));
    for path in ["cdrs".into(), "cdrs/search".into(), format!("calls/{id}?messages=true"), format!("calls/{id}/pcap")] {
        let get = |is_customer: bool| {
            let request = ureq::get(format!("{}/api/v1/{path}", france.node.url()));
            let request = if is_customer { request.header("Authorization", &bearer) } else { request };
            let body = request.call().and_then(|mut response| response.body_mut().read_to_vec());
            String::from_utf8_lossy(&body.unwrap_or_default()).into_owned()
        };
        wait_until(&format!("the operator finds it in {path}"), WAIT_TIMEOUT, || get(false).contains(payload));
        let seen = get(true);
        assert!(seen.contains(did) && !seen.contains(payload) && !seen.contains(caller), "{path}: {seen}");
    }
}

#[test]
fn blocked_caller_gets_603_with_redress_and_a_carriers_603_is_not_routed_around() {
    let lab = Lab::shared();
    let second = "[[trunk]]\nname = 'second'\negress = { gateways = ['192.0.2.10:5060'] }\n";
    let tables = [example(1), second].concat().replace("hairpin = true }", "hairpin = true }, 'second'");
    let us = Exchange::start(&lab, &tables.replace(r#".20:5060"] }"#, r#".20:5060"], reroute = [603] }"#), false);
    let (own, outside, listed) = ("12025550111", "13035550122", "18005550199");
    let import = |text: &str, more: &[&str]| {
        let file = lab.write("dno.csv", text);
        let (status, payload) =
            us.node.cli(&[&["import", "dno", &file.to_string_lossy(), "--country", "US"], more].concat());
        assert_eq!(status, Some(0), "{payload}");
    };
    import("TN\n(800) 555-0199\n8005550199\n8005550198\n", &[]);

    let reason =
        r#"Reason: SIP;cause=603;text="v=analytics1;url=https://example.com/blocked;tel=+12025550100";location="#;
    for (from, caller, called, location) in
        [(&us.carrier, listed, own, "RLN"), (&us.pbx, listed, outside, "TN"), (&us.carrier, "11235550100", own, "RLN")]
    {
        let Outcome { invites, response } = us.call(from, caller, called, &[]);
        assert!(invites.is_empty() && response.starts_with("SIP/2.0 603 Network Blocked\r\n"), "{response}");
        assert!(response.contains(&format!("{reason}{location}\r\n")) && !response.contains("Q.850"), "{response}");
    }
    import("number\n8005550198\n", &["--replace", "--yes"]);
    assert_eq!(us.call(&us.carrier, listed, own, &[]).code(), "486");
    assert_eq!(us.call(&us.carrier, "18005550198", own, &[]).code(), "603");

    let declined = us.call_with(&us.pbx, (own, outside), "", "603 Decline\r\n");
    assert_eq!(declined.invites.len(), 2, "{declined:#?}");
    let theirs = "Reason: SIP;cause=603;text=\"v=analytics1;email=a@carrier.example\";location=RLN\r\n";
    let blocked = us.call_with(&us.pbx, (own, outside), "", &format!("603 Network Blocked\r\n{theirs}"));
    assert!(blocked.response.contains("603 Network Blocked") && blocked.response.contains(theirs), "{blocked:#?}");
    assert!(blocked.identities().is_empty(), "this node has no key");
    assert!(us.node.cli(&["doctor", "--json"]).1.contains("no signing key `main`"));
    us.node.wait_metric("tandem_stir_signatures_total", "result=\"no_key\"", |count| count > 1.0);
}
