//! STIR/SHAKEN in calls: the signed numbers, Date and To, privacy, the trust in a peer's `verstat`, and takeovers.

use call::record::StirRecord;
use primitives::clock::Wall;
use sip::{Message, Name};
use std::sync::Arc;
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const VERIFIED: (&str, &str) = ("P-Asserted-Identity", "<sip:+442071239999;verstat=TN-Validation-Passed@a;user=phone>");
/// The number in the caller's From.
const FROM: &str = "442071230001";
/// The number in [`VERIFIED`].
const ASSERTED: &str = "442071239999";
const CALLED: &str = "442071230000";
const TECH_PREFIX: &str = "tech_prefix = \"99\"";
const NO_KEY: (&str, &str) = ("sign = 'k'", "max_age_seconds = 30");

pub(crate) fn key() -> stir::PassportSigningKey {
    let mut params = rcgen::CertificateParams::default();
    let pair = rcgen::KeyPair::generate().expect("a key");
    let list = b"\x30\x08\xa0\x06\x16\x041234".to_vec();
    params.custom_extensions.push(rcgen::CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 26], list));
    let certificate = params.self_signed(&pair).expect("signed").pem();
    let key = stir::PassportSigningKey::from_pem(
        pair.serialize_pem().as_bytes(),
        certificate.as_bytes(),
        "https://cr.example/1",
    );
    key.expect("a usable key")
}

/// A call with these headers to a trunk that signs. `changes` are replacements in the tables.
fn calling(changes: &[(&str, &str)], headers: &[(&'static str, &str)]) -> World {
    let headers = headers.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
    let mut world = World::new(
        5,
        NetworkFaults::default(),
        AgentScript { headers, ..AgentScript::default() },
        vec![AgentScript::default()],
    );
    let tables = PARTNER_TABLES.replace("name = \"egress\"\n", "name = \"egress\"\nstir = { sign = 'k' }\n");
    world.node.view = view(&changes.iter().fold(tables, |tables, (from, to)| tables.replace(from, to)));
    world.node.settings.stir.configure([("k".into(), Arc::new(key()))].into(), stir::TrustStore::default());
    world.call("442071230000");
    world
}

fn invite(world: &World) -> Message {
    world.agents[1].seen.invite.clone().unwrap_or_else(|| panic!("no INVITE\n{}", world.trace()))
}

fn sent(changes: &[(&str, &str)], headers: &[(&'static str, &str)]) -> Message {
    let mut world = calling(changes, headers);
    world.run_for(SECOND);
    invite(&world)
}

/// The attestation and `origid` of an INVITE.
fn claims(invite: &Message) -> Option<(String, String)> {
    let passports = stir::Passports::parse(invite.lines(Name::Identity));
    passports.shaken().map(|shaken| (shaken.attestation().to_owned(), shaken.origid().to_owned()))
}

#[test]
fn verstat_passes_only_from_a_trusted_trunk_and_only_with_a_known_value() {
    let passes = |changes: &[(&str, &str)], header| {
        sent(changes, &[header]).get(Name::PAssertedIdentity).is_some_and(|value| value.contains("verstat"))
    };
    assert!(passes(&[], VERIFIED));
    assert!(!passes(&[], (VERIFIED.0, "<sip:+442071239999;verstat=TN-Validation-Passed-by-me@a>")));
    assert!(!passes(&[("\"pass\"", "'owned'\ndefault_caller = '+442071239999'")], VERIFIED));
    assert!(!passes(&[("sign = 'k'", "verstat = false")], VERIFIED));
}

#[test]
fn withheld_number_is_signed_only_towards_a_trusted_trunk() {
    let withheld = [VERIFIED, ("Privacy", "id")];
    assert!(sent(&[], &withheld).has(Name::Identity));
    let untrusted = "sign = 'k' }\ningress = { from = ['192.0.2.2'], caller_policy = 'owned' }";
    assert!(!sent(&[("sign = 'k' }", untrusted)], &withheld).has(Name::Identity));
}

#[test]
fn trunk_sets_the_attestation_of_numbers_that_its_account_does_not_own() {
    let level = |more: &str| claims(&sent(&[("channels = 10", more)], &[VERIFIED])).expect("signed").0;
    assert_eq!(["", "stir.attestation = 'A'", "stir.attestation = 'C'"].map(level), ["B", "A", "C"]);
}

#[test]
fn signature_and_verstat_reach_the_cdr_after_a_takeover() {
    // While it rings, and once it is answered.
    for after in [Duration::from_millis(50), SECOND * 10] {
        let mut world = calling(&[], &[VERIFIED]);
        world.run_for(after);
        let (attestation, origid) = claims(&invite(&world)).expect("signed");
        world.fail_over(SECOND);
        world.run_for(SECOND * 10);
        // A call that was still ringing is signed again.
        let identity = invite(&world).get(Name::Identity).expect("signed").to_owned();
        world.act(0, testkit::Agent::hang_up);
        world.run_for(SECOND * 120);
        let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
        let x5u = "https://cr.example/1".into();
        let verstat = "TN-Validation-Passed".into();
        assert_eq!(row.takeovers, 1);
        assert_eq!(row.extension.stir.as_deref(), Some(&StirRecord { attestation, origid, x5u, verstat, identity }));
    }
}

#[test]
fn signature_for_another_caller_neither_stops_ours_nor_reaches_the_cdr() {
    // The attestations in the outgoing INVITE and in the CDR.
    let levels = |changes: &[(&str, &str)], signed_caller: &str| {
        let identity = key().shaken(signed_caller, "442071230000", Wall(0), "A", "theirs");
        let mut world = calling(changes, &[VERIFIED, ("Identity", identity.as_str())]);
        world.run_for(SECOND * 10);
        let outgoing = invite(&world);
        assert_eq!(outgoing.lines(Name::Identity).count(), 1);
        world.act(0, testkit::Agent::hang_up);
        world.run_for(SECOND * 120);
        let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
        let recorded = row.extension.stir.as_deref().expect("it has a verstat").attestation.clone();
        [claims(&outgoing).expect("signed").0, recorded]
    };
    assert_eq!(levels(&[], "442071239999"), ["A", "A"]);
    assert_eq!(levels(&[], "12025550111"), ["B", "B"]);
    assert_eq!(levels(&[("sign = 'k'", "verstat = false")], "12025550111"), ["A", ""]);
}

#[test]
fn emergency_call_needs_no_signature() {
    let requires = ("channels = 10", "stir.verify = 'require'");
    let mut world = calling(&[requires], &[]);
    world.run_for(SECOND);
    assert_eq!(world.node.rows.iter().map(|row| row.sip_code).collect::<Vec<_>>(), [428]);

    let screen = "[[screen]]\nname = 's'\nemergency = [{ number = '112', trunks = ['egress'] }]\n[[plan]]";
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&PARTNER_TABLES.replace(requires.0, requires.1).replace("[[plan]]", screen));
    world.call("112");
    world.run_for(SECOND);
    assert!(invite(&world).uri().contains("112"));
}

fn is_signed_for(invite: &Message, caller: &str, called: &str) -> bool {
    stir::Passports::parse(invite.lines(Name::Identity)).shaken_for(caller).any(|shaken| shaken.calls(&[called]))
}

fn to_of(invite: &Message) -> String {
    invite.to().and_then(|to| to.parsed_uri()?.number()).expect("a number in To")
}

/// A DID of the caller's account, to put in place of `[[plan]]`.
fn did(number: &str, to: &str) -> String {
    format!("[[number]]\nnumber = '+{number}'\naccount = 'acme'\nto = '{to}'\n[[plan]]")
}

#[test]
fn date_is_the_time_of_the_signature() {
    let dates = |headers: &[(&'static str, &str)]| sent(&[], headers).lines(Name::Date).collect::<Vec<_>>().join("|");
    let old = ("Date", "Thu, 01 Jan 1970 00:00:01 GMT");
    assert_eq!([dates(&[]), dates(&[old])], ["Mon, 21 Sep 2026 14:13:20 GMT"; 2]);
    let identity = key().shaken(FROM, CALLED, Wall(0), "A", "theirs");
    let theirs = ("Identity", identity.as_str());
    assert_eq!([dates(&[theirs]), dates(&[theirs, old])], ["Thu, 01 Jan 1970 00:00:00 GMT", old.1]);
    assert!(!sent(&[NO_KEY], &[]).has(Name::Date));
}

#[test]
fn signature_covers_the_numbers_that_the_rules_send() {
    for (rule, caller, called) in [
        ("action = 'caller', match = '0001$', value = '0177'", "442071230177", CALLED),
        ("action = 'rewrite', header = 'P-Asserted-Identity', match = '0001', value = '0177'", "442071230177", CALLED),
        ("action = 'called', match = '0000$', value = '0188'", FROM, "442071230188"),
        ("action = 'caller', match = '^[+]44', value = '0'", FROM, CALLED),
        ("action = 'called', match = '^[+]', value = '77'", FROM, CALLED),
    ] {
        let rules = format!("rules = [{{ {rule} }}]");
        assert!(is_signed_for(&sent(&[(TECH_PREFIX, rules.as_str())], &[]), caller, called), "{rule}");
    }
}

#[test]
fn number_from_a_rule_gets_neither_the_callers_signature_nor_its_verstat() {
    let rule = (TECH_PREFIX, "rules = [{ action = 'caller', match = '9999$', value = '0177' }]");
    let identity = key().shaken(ASSERTED, CALLED, Wall(0), "A", "theirs");
    let priority = "a.b.c;info=<https://cr.example/1>;ppt=rph";
    let headers = [VERIFIED, ("Identity", identity.as_str()), ("Identity", priority)];
    let signed = sent(&[rule], &headers);
    assert!(is_signed_for(&signed, "442071230177", CALLED));
    assert_eq!(signed.lines(Name::Identity).skip(1).collect::<Vec<_>>(), [priority]);
    assert!(!String::from_utf8_lossy(signed.bytes()).contains("verstat"));
    assert_eq!(sent(&[rule, NO_KEY], &headers).lines(Name::Identity).collect::<Vec<_>>(), [priority]);
}

#[test]
fn attestation_a_needs_both_from_and_the_asserted_number() {
    let dids = [ASSERTED, FROM].map(|number| did(number, "trunk:second"));
    let [asserted, from] = dids.each_ref().map(|did| ("[[plan]]", did.as_str()));
    let level = |changes: &[(&str, &str)]| claims(&sent(changes, &[VERIFIED])).expect("signed").0;
    assert_eq!([level(&[asserted]), level(&[from]), level(&[asserted, from])], ["B", "B", "A"]);
}

#[test]
fn french_trunk_signs_from_unless_it_is_anonymous() {
    let french = [("sign = 'k'", "sign = 'k', orig = 'from'")];
    assert!(is_signed_for(&sent(&[], &[VERIFIED]), ASSERTED, CALLED));
    assert!(is_signed_for(&sent(&french, &[VERIFIED]), FROM, CALLED));
    assert!(is_signed_for(&sent(&french, &[VERIFIED, ("Privacy", "id")]), ASSERTED, CALLED));
}

#[test]
fn to_keeps_the_signed_number_in_transit() {
    let rule = (TECH_PREFIX, "rules = [{ action = 'called', match = '0000$', value = '0188' }]");
    let [identity, copied] = [CALLED, "442071230555"].map(|called| key().shaken(FROM, called, Wall(0), "A", "theirs"));
    let headers = [("Identity", identity.as_str())];
    let mut world = calling(&[rule, NO_KEY], &headers);
    world.run_for(SECOND);
    let outgoing = invite(&world);
    assert!(outgoing.uri().contains("+442071230188") && to_of(&outgoing) == "+442071230000", "{}", world.trace());
    assert!(world.agents[1].is_talking(), "{}", world.trace());
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();

    assert_eq!(to_of(&sent(&[rule, NO_KEY], &[("Identity", copied.as_str())])), "+442071230188");
    let pbx = did(CALLED, "trunk:egress");
    assert_eq!(to_of(&sent(&[rule, NO_KEY, ("[[plan]]", pbx.as_str())], &headers)), "+442071230188");
}
