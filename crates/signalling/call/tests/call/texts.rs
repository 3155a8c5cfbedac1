//! Text messages to PBXs, carriers and offline phones.

use call::inquiry::{ExternalQuery, ExternalQueryReply};
use messaging::{Change, ChangeOutcome};
use sip::Method;
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const MOBILE: &str = "447700900000";
const DID: &str = "442071230000";
const PRICE: &str = "message_price = '0.05'";
const DONE: Option<ChangeOutcome> = Some(ChangeOutcome::Done);

/// Tables in which both carriers take texts, with more keys for the account and for the DID.
fn tables(account: &str, did: &str) -> String {
    let partners = PARTNER_TABLES.replace("\"EUR\"", &format!("'EUR'\n{account}"));
    let partners = partners.replace("[trunk.egress]", "messages = true\n[trunk.egress]");
    format!(
        "{partners}[[user]]\nname = 'alice'\naccount = 'acme'\npassword = 'x'\n\
         [[number]]\nnumber = '+{DID}'\naccount = 'acme'\n{did}\n"
    )
}

/// Sends a text of two segments. Returns the response, whether each trunk got it, and the requested changes.
fn send(tables: &str, to: &str, first: AgentScript, outcome: Option<ChangeOutcome>) -> (u16, [bool; 2], String) {
    let mut world =
        World::new(8, NetworkFaults::default(), AgentScript::default(), vec![first, AgentScript::default()]);
    world.node.view = view(tables);
    world.node.policy.contacts = Vec::new();
    world.node.policy.replies = [outcome.map(|outcome| ExternalQueryReply::Messaging(Some(outcome)))].into();
    world.act(0, |agent, now| agent.page(now, to, &"x".repeat(161)));
    world.run_for(Duration::from_secs(90));
    assert!(world.node.calls.is_empty() && world.node.rows.is_empty() && world.node.books.is_balanced());
    let [(Method::Message, code)] = world.agents[0].seen.replies[..] else { panic!("{}", world.trace()) };
    let changes = world.node.policy.inquiries.iter().map(|inquiry| match Some(inquiry) {
        Some(ExternalQuery::Messaging(Change::Charge { account, segments, .. })) => {
            format!("{account} pays {segments};")
        }
        Some(ExternalQuery::Messaging(Change::Settle { is_sent, .. })) => {
            if *is_sent { "sent" } else { "refund" }.to_owned()
        }
        Some(ExternalQuery::Messaging(Change::Store(text))) => format!("{} to {}", text.from, text.user),
        other => panic!("{other:?}"),
    });
    (code, [1, 2].map(|at| !world.agents[at].seen.requests.is_empty()), changes.collect())
}

#[test]
fn text_for_a_pbx_is_free_and_never_goes_to_the_fallback() {
    let tables = tables("", "to = 'trunk:egress'\non_failure = 'trunk:second'").replace("messages = true", "");
    assert_eq!(send(&tables, DID, AgentScript::default(), DONE), (200, [true, false], String::new()));
    assert_eq!(send(&tables, DID, AgentScript::refuses(503), DONE), (480, [true, false], String::new()));
}

#[test]
fn text_to_a_carrier_is_charged_first_and_refunded_if_it_is_not_sent() {
    let tables = tables(PRICE, "to = 'user:alice'");
    for (first, outcome, code, got, end) in [
        (AgentScript::default(), DONE, 200, [true, false], "sent"),
        (AgentScript::refuses(503), DONE, 200, [true, true], "sent"),
        (AgentScript::refuses(404), DONE, 404, [true, false], "refund"),
        (AgentScript::default(), Some(ChangeOutcome::NoCredit), 402, [false; 2], ""),
        (AgentScript::default(), Some(ChangeOutcome::OverLimit), 403, [false; 2], ""),
        (AgentScript::default(), Some(ChangeOutcome::Full), 503, [false; 2], ""),
        (AgentScript::default(), None, 503, [false; 2], "refund"),
    ] {
        assert_eq!(send(&tables, MOBILE, first, outcome), (code, got, format!("acme pays 2;{end}")));
    }
    let (code, [_, second], changes) = send(&tables, MOBILE, AgentScript::unresponsive(), DONE);
    assert_eq!((code, second, &*changes), (200, true, "acme pays 2;sent"));
}

#[test]
fn text_reaches_no_carrier_without_price_permission_and_screening() {
    let priced = tables(PRICE, &format!("to = 'number:+{MOBILE}'"));
    for (tables, to, code) in [
        (priced.replace(PRICE, ""), MOBILE, 403),
        (priced.replace("messages = true", ""), MOBILE, 404),
        (priced.replace("'EUR'", "'EUR'\nsuspended = true"), MOBILE, 403),
        (priced.replace("caller_policy", "deny = ['447']\ncaller_policy"), MOBILE, 403),
        (priced.clone(), DID, 404),
        (tables(PRICE, "to = 'trunk:second'").replace("\"second\"\naccount = \"acme\"", "'second'"), DID, 404),
    ] {
        assert_eq!(send(&tables, to, AgentScript::default(), DONE), (code, [false; 2], String::new()), "{tables}");
    }
}

#[test]
fn emergency_text_needs_no_price_and_passes_a_suspension() {
    let tables = tables("suspended = true", "to = 'user:alice'")
        + "[[screen]]\nname = 'uk'\nemergency = [{ number = '999', trunks = ['second'] }]\n";
    assert_eq!(send(&tables, "999", AgentScript::default(), None), (200, [false, true], String::new()));
}

#[test]
fn text_for_an_offline_user_is_accepted_only_once_it_is_stored() {
    let tables = tables("", "to = 'user:alice'\non_failure = 'trunk:second'");
    for (outcome, code) in [(DONE, 202), (Some(ChangeOutcome::Full), 480), (None, 480)] {
        assert_eq!(
            send(&tables, DID, AgentScript::default(), outcome),
            (code, [false; 2], "+442071230001 to alice".into())
        );
    }
}
