//! Diversion and History-Info in the outgoing INVITE.

use sip::Name;
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const FORWARDING_DID: &str = "+442071230000";
const MOBILE: &str = "+447700900123";
const DIVERSION: &str = "forwarding_headers = ['diversion']";
const HISTORY: &str = "forwarding_headers = ['history-info']";
const UNTRUSTED: &str = "ingress = { from = ['192.0.2.2'], caller_policy = 'owned' }";
const RECEIVED: &str = "<sip:+33700000001@inside>;index=1, <sip:+447700900123@inside;cause=408>;index=1.1;mp=1";

/// The Diversion and History-Info that a trunk with `keys` gets, without our host. `policy` is the caller's.
fn sent(policy: &str, keys: &[&str], number: &str, headers: &[(&'static str, &str)]) -> [String; 2] {
    let headers = headers.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
    let caller = AgentScript { headers, user: FORWARDING_DID, ..AgentScript::default() };
    let mut world = World::new(1, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    let keys = keys.join("\n");
    world.node.view = view(&format!(
        "account = [{{ name = 'acme', currency = 'EUR', plan = 'all' }}]
         plan = [{{ name = 'all', route = [{{ prefix = '', trunks = ['out'] }}] }}]
         number = [{{ number = '{FORWARDING_DID}', account = 'acme', to = 'number:{MOBILE}' }}]
         [[trunk]]
         name = 'in'
         account = 'acme'
         ingress = {{ from = ['192.0.2.1'], plan = 'all', caller_policy = '{policy}' }}
         [[trunk]]
         name = 'out'
         account = 'acme'
         egress = {{ gateways = ['192.0.2.2:5060'] }}
         {keys}"
    ));
    world.call(number);
    world.run_for(Duration::from_secs(1));
    let invite = world.agents[1].seen.invite.as_ref().expect("called");
    [Name::Diversion, Name::HistoryInfo]
        .map(|name| Vec::from_iter(invite.values(name)).join(", ").replace("@192.0.2.100;user=phone", ""))
}

#[test]
fn our_own_forwarding_follows_the_received_ones() {
    let received = [("Diversion", "<tel:+33700000001>;reason=user-busy;privacy=full")];
    let diversion = "<sip:+442071230000>;reason=unconditional;counter=1;privacy=off, \
                     <sip:+33700000001>;reason=user-busy;counter=1;privacy=full";
    let history = "<sip:+33700000001?Privacy=history>;index=1, <sip:+442071230000;cause=486>;index=1.1;mp=1, \
                   <sip:+447700900123;cause=302>;index=1.1.1;mp=1.1";
    assert_eq!(sent("pass", &[HISTORY], FORWARDING_DID, &received), ["", history]);
    let both = "forwarding_headers = ['diversion', 'history-info']";
    assert_eq!(sent("pass", &[both], FORWARDING_DID, &received), [diversion, history]);
    assert_eq!(sent("pass", &[both], MOBILE, &[]), ["", ""]);
}

#[test]
fn history_info_becomes_diversion_if_the_caller_may_claim_the_number() {
    let diversion = "<sip:+33700000001>;reason=no-answer;counter=1;privacy=off";
    assert_eq!(sent("pass", &[DIVERSION], MOBILE, &[("History-Info", RECEIVED)]), [diversion, ""]);
    assert_eq!(sent("owned", &[DIVERSION], MOBILE, &[("History-Info", RECEIVED)]), ["", ""]);
}

#[test]
fn history_info_without_a_forwarding_passes() {
    let received = RECEIVED.replace("408", "380");
    assert_eq!(sent("pass", &[HISTORY], MOBILE, &[("History-Info", &received)])[1], received.replace("@inside", ""));
}

#[test]
fn a_withheld_history_is_marked_for_trusted_peers_and_hidden_from_others() {
    let received = [("History-Info", RECEIVED), ("Privacy", "history")];
    for (keys, mark) in [("", "?Privacy=history"), (HISTORY, "?Privacy=history"), (DIVERSION, "privacy=full")] {
        let [trusted, other] = ["", UNTRUSTED].map(|more| sent("pass", &[keys, more], MOBILE, &received).concat());
        assert!(trusted.contains("+33700000001") && trusted.contains(mark), "{trusted}");
        assert!(!other.contains("+33") && other.contains("anonymous.invalid"), "{other}");
    }
}

#[test]
fn history_info_of_a_pbx_keeps_its_target_and_causes_but_no_foreign_forwarder() {
    let received = |entries: &[&str]| {
        let headers = Vec::from_iter(entries.iter().map(|entry| ("History-Info", *entry)));
        sent("owned", &[], MOBILE, &headers)[1].clone()
    };
    let own = "<sip:+442071230000@inside>;index=1";
    let target = "<sip:+447700900123@inside;cause=486>;index=1.1;mp=1";
    let expected = "<sip:+442071230000>;index=1, <sip:+447700900123;cause=486>;index=1.1;mp=1";
    assert_eq!(received(&[&[own, target].join(", ")]), expected);
    assert_eq!(received(&[own, target]), expected, "in two header lines");

    let foreign = "<sip:+33700000001@inside;cause=302>;index=1.1;mp=1";
    let target = "<sip:+447700900123@inside;cause=408>;index=1.1.1;mp=1.1";
    let expected = "<sip:+442071230000>;index=1, <sip:anonymous@anonymous.invalid;cause=302>;index=1.1;mp=1, \
                    <sip:+447700900123;cause=408>;index=1.1.1;mp=1.1";
    assert_eq!(received(&[own, foreign, target]), expected);
    assert!(!received(&[own, foreign]).contains("+33"), "the last entry is not the called number");
    assert_eq!(received(&[RECEIVED]), "", "none of the forwarders is the account's");
}
