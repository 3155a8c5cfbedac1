//! Who pays for forwarded and redirected legs, and what the outbound gate does in particular cases.

use call::record::CdrRow;
use call::{Call, NodeContext};
use ledger::credit::Money;
use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const BRAVO: usize = 1;
const CAROL: usize = 2;
const CARRIER: usize = 3;

/// Customers acme, bravo and carol at 192.0.2.1 to .3, and carriers at .4 and .5.
fn tables(acme: &str, more: &str) -> String {
    let customer = |name: &str, host: u8, keys: &str| {
        format!(
            "[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\nsell_deck = \"sell\"\nplan = \"world\"\n\
             numbering = {{ country = \"US\" }}\n{keys}\n[[trunk]]\nname = \"{name}\"\naccount = \"{name}\"\n\
             ingress = {{ from = [\"192.0.2.{host}\"], plan = \"world\", caller_policy = \"pass\" }}\n\
             egress = {{ gateways = [\"192.0.2.{host}:5060\"] }}\n"
        )
    };
    let rest = r#"
[[trunk]]
name = "first"
egress = { gateways = ["192.0.2.4:5060"], buy_deck = "buy" }
[[trunk]]
name = "second"
egress = { gateways = ["192.0.2.5:5060"], buy_deck = "buy" }
[[plan]]
name = "world"
route = [{ prefix = "", trunks = ["first", "second"] }, { prefix = "*82", trunks = ["first"] }]
[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "1", rate = "0.01" }, { prefix = "1900", rate = "3" }, { prefix = "1976", closed = true }]
[[deck]]
name = "buy"
currency = "EUR"
rate = [{ prefix = "1", rate = "0.005", initial = 60, next = 60 }]
[[number]]
number = "+13125550100"
account = "bravo"
to = "trunk:bravo"
[[number]]
number = "+19005550100"
account = "carol"
to = "trunk:carol"
"#;
    [&customer("acme", 1, acme), &customer("bravo", 2, ""), &customer("carol", 3, ""), rest, more].concat()
}

fn world(tables: &str) -> World {
    let mut world = World::new(4, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 4]);
    world.node.view = view(tables);
    world
}

fn call(mut world: World, number: &str) -> World {
    world.call(number);
    world.run_for(SECOND * 2);
    world
}

fn redirect(number: &str) -> AgentScript {
    AgentScript { headers: vec![("Contact", format!("<sip:{number}@192.0.2.100>"))], ..AgentScript::refuses(302) }
}

/// Each account that pays for the answered leg with its sell rate, from the caller on.
#[track_caller]
pub(crate) fn charged(world: &World) -> String {
    let deal = world.node.opened.last().and_then(|row| row.deal.as_deref());
    let deal = deal.unwrap_or_else(|| panic!("no priced leg\n{}", world.trace()));
    let others = deal.other_charges.iter().map(|charge| (&charge.account, charge.tariff));
    let all = others.chain(deal.sold.map(|sold| (&deal.payer, sold)));
    all.map(|(account, tariff)| format!("{account} {}", tariff.rate.normalize())).collect::<Vec<_>>().join(", ")
}

fn did(number: &str, account: &str, to: &str) -> String {
    format!("[[number]]\nnumber = \"{number}\"\n{account}\nto = \"number:{to}\"\n")
}

#[test]
fn forwarding_to_a_premium_did_never_raises_the_price_of_the_caller() {
    for (owner, expected) in
        [("account = \"bravo\"", "acme 0.01, bravo 3"), ("account = \"carol\"", "acme 0.01"), ("", "acme 0.01")]
    {
        let world = call(world(&tables("", &did("+13125550101", owner, "+19005550100"))), "3125550101");
        assert!(world.agents[CAROL].is_talking(), "{}", world.trace());
        assert_eq!(charged(&world), expected, "{owner}");
    }
    let mut world = world(&tables("", ""));
    world.agents[BRAVO].script = redirect("9005550100");
    assert_eq!(charged(&call(world, "3125550100")), "acme 0.01, bravo 3");
}

#[test]
fn the_payer_of_a_ringing_redirected_leg_survives_a_takeover() {
    let mut world = world(&tables("", ""));
    world.agents[BRAVO].script = redirect("9005550100");
    world.agents[CAROL].script.answers = vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }];
    let mut world = call(world, "3125550100");
    assert!(world.node.opened.is_empty());
    world.fail_over(SECOND);
    world.run_for(SECOND * 10);
    assert_eq!(charged(&world), "acme 0.01, bravo 3");
}

/// bravo forwards to a premium DID of carol, which forwards to a DID of acme, which forwards outside.
fn round_trip(acme: &str) -> World {
    let hops = [
        did("+13125550101", "account = \"bravo\"", "+19005550101"),
        did("+19005550101", "account = \"carol\"", "+13125550102"),
        did("+13125550102", "account = \"acme\"", "+19005550199"),
    ];
    world(&tables(acme, &hops.concat()))
}

#[test]
fn every_account_in_a_forwarding_chain_pays_for_its_own_number_also_after_takeovers() {
    let mut world = round_trip("");
    world.agents[CARRIER].script.answers = vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }];
    let mut world = call(world, "3125550101");
    for _ in ["ringing", "answered"] {
        world.fail_over(SECOND);
        world.run_for(SECOND * 10);
        assert_eq!(charged(&world), "acme 0.01, bravo 3, carol 0.01, acme 3");
    }
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 60);
    let row = world.node.rows.last().expect("a final CDR");
    let others = &row.deal.as_deref().expect("charges").other_charges;
    let parties: Vec<_> = others.iter().map(|charge| (charge.role.name(), &*charge.number, &*charge.deck)).collect();
    let expected = [("caller", "+13125550101"), ("forwarder", "+19005550101"), ("forwarder", "+13125550102")];
    assert_eq!((row.takeovers, parties), (2, expected.map(|(role, number)| (role, number, "sell")).to_vec()));
}

#[test]
fn an_account_with_two_charges_pays_both_from_one_reservation() {
    let mut world = round_trip("credit_limit = \"10\"");
    world.node.policy.credit = Some(Money(6_020_000));
    let mut world = call(world, "3125550101");
    world.run_for(SECOND * 200);
    let row = world.node.rows.last().expect("a final CDR");
    assert_eq!((row.duration_ms, &*row.reason), (120_000, "no credit left"));
}

#[test]
fn a_forwarded_call_ends_when_either_account_runs_out_also_after_a_takeover() {
    let limit = "credit_limit = \"10\"";
    let tables = tables(limit, &did("+13125550101", "account = \"bravo\"", "+19005550199"))
        .replace("name = \"bravo\"\ncurrency", &format!("name = \"bravo\"\n{limit}\ncurrency"));
    for (account, three_minutes) in [("acme", 30_000), ("bravo", 9_000_000)] {
        let mut world = world(&tables);
        world.node.policy.credit = Some(Money(three_minutes));
        world.node.policy.credit_account = Some(account);
        let mut world = call(world, "3125550101");
        let reserved = [(1, "bravo".into(), Money(3_000_000)), (1, "acme".into(), Money(10_000))];
        let node = &world.node;
        let context = NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
        let restored = Call::restore(&node.calls[0].checkpoint(world.now), Duration::ZERO, &context, world.now);
        assert_eq!(restored.expect("readable").credit_reservations(), reserved);
        world.fail_over(SECOND);
        world.run_for(SECOND * 300);
        let row = world.node.rows.last().expect("a final CDR");
        assert_eq!((row.takeovers, &*row.reason), (1, "no credit left"), "{account}");
        assert!(row.duration_ms.abs_diff(180_000) < 1_500, "{account}: {}", row.duration_ms);
    }
}

#[test]
fn a_forbidden_redirect_is_not_handed_to_the_caller() {
    let mut world = world(&tables("", ""));
    world.agents[BRAVO].script = redirect("9765550100");
    let world = call(world, "3125550100");
    assert_eq!(world.agents[0].seen.finals, [403], "{}", world.trace());
    assert_eq!(&*world.node.rows[0].reason, "redirect target not allowed");
}

/// The tables with customers that have no sell deck, and may not call +1976.
fn unpriced() -> String {
    tables("", "").replace("sell_deck = \"sell\"\n", "").replace("caller_policy", "deny = [\"1976\"], caller_policy")
}

#[test]
fn a_redirect_that_is_passed_to_a_carrier_is_screened_or_followed() {
    let redirected = |tables: String, number: &str| {
        // The buy deck makes the caller a carrier.
        let tables = tables
            .replace("192.0.2.1:5060\"]", "192.0.2.1:5060\"], buy_deck = \"buy\"")
            .replace("name = \"bravo\"\naccount", "name = \"bravo\"\nredirect = \"pass\"\naccount");
        let mut world = world(&tables);
        world.agents[BRAVO].script = redirect(number);
        call(world, "3125550100")
    };
    assert_eq!(redirected(unpriced(), "+14155550123").agents[0].seen.finals, [302]);
    assert_eq!(redirected(unpriced(), "4155550123;phone-context=+1").agents[0].seen.finals, [302]);
    // The carrier may apply or ignore a context.
    for forbidden in ["+19765550100", "5550100;phone-context=+1976", "19765550100;phone-context=+882"] {
        assert_eq!(redirected(unpriced(), forbidden).agents[0].seen.finals, [403], "{forbidden}");
    }
    assert_eq!(charged(&redirected(tables("", ""), "+19005550100")), "acme 0.01, bravo 3");
}

#[test]
fn a_forbidden_redirect_of_a_carrier_fails_over_with_the_dialled_number() {
    let mut world = world(&tables("", ""));
    world.agents[CARRIER].script = redirect("+19765550100");
    let world = call(world, "4155550123");
    assert_eq!(world.agents[CARRIER].seen.requests, [Method::Invite]);
    let row = world.node.opened.last().expect("answered");
    assert_eq!((&*row.egress_trunk, &*row.called_out), ("second", "+14155550123"));
}

#[test]
fn a_limited_account_needs_a_price_except_for_emergency_and_internal_calls() {
    let more = "[[number]]\nnumber = \"+493012345678\"\naccount = \"carol\"\nto = \"trunk:carol\"\n\
                [[number]]\nnumber = \"+493012345679\"\naccount = \"acme\"\nto = \"trunk:acme\"\n";
    let limited = tables("credit_limit = \"10\"", more);
    for (number, code) in [("411", 403), ("+493012345678", 403), ("+881612345678", 403), ("911", 200)] {
        assert_eq!(call(world(&limited), number).agents[0].seen.finals, [code], "{number}");
        assert_eq!(call(world(&tables("", more)), number).agents[0].seen.finals, [200], "{number} without a limit");
    }
    let own = call(world(&limited), "+493012345679");
    assert!(own.agents[0].seen.requests.contains(&Method::Invite), "{}", own.trace());
}

#[test]
fn keypad_signs_are_stripped_routed_or_refused() {
    let sos = "[[screen]]\nname = \"sos\"\nemergency = [{ number = \"911\", trunks = [\"first\"] }]\n";
    for (dialled, expected) in [
        ("4155550123%23", Ok("+14155550123")),
        ("911%23", Ok("911")),
        ("*67911", Ok("911")),
        ("*82", Ok("*82")),
        ("*824155550123", Ok("*82+14155550123")),
        ("*8241555501", Err(404)),
        ("*82*4155550123*9765550100", Err(404)),
        ("*72", Err(404)),
        ("+14155550123*9", Err(484)),
        ("+1415555012345678", Err(484)),
    ] {
        let world = call(world(&tables("", sos)), dialled);
        let sent = world.node.opened.last().map(|row| &*row.called_out);
        assert_eq!(sent.ok_or(world.agents[0].seen.finals[0]), expected, "{dialled}");
    }
}

#[test]
fn a_refer_reaches_the_carrier_with_the_number_that_was_screened() {
    let mut world = call(world(&unpriced()), "4155550123");
    // North Carolina to the PBX, but Somalia to a carrier that reads E.164.
    world.act(0, |agent, now| agent.refer(now, "<sip:2525550100@pbx.example>"));
    world.run_for(SECOND);
    let refer = world.agents[CARRIER].seen.within.iter().find(|message| message.method() == Method::Refer);
    let targets: Vec<_> = refer.expect("passed on").lines(Name::ReferTo).collect();
    assert_eq!(targets, ["<sip:+12525550100@192.0.2.4:5060>"]);
}

#[test]
fn a_paying_customer_cannot_influence_the_carrier_with_number_parameters() {
    for parameters in [";npdi;rn=+19005550000", ";cic=+15555", ";tgrp=a;trunk-context=b.example"] {
        let world = call(world(&tables("", "")), &format!("sip:+14155550123{parameters}@192.0.2.100"));
        let invite = world.agents[CARRIER].seen.invite.as_ref().expect("called");
        assert!(invite.uri().starts_with("sip:+14155550123@"), "{}", invite.uri());
    }
}

#[test]
fn an_early_refer_is_gated_too() {
    let mut world = world(&tables("", ""));
    world.agents[CARRIER].script.answers.clear();
    let mut world = call(world, "4155550123");
    world.act(0, |agent, now| agent.refer(now, "<sip:9765550100@pbx.example>"));
    world.run_for(SECOND);
    assert_eq!(world.agents[0].seen.replies, [(Method::Refer, 403)], "{}", world.trace());
}

#[track_caller]
fn assert_one_late_answer(rows: &[CdrRow], orderer: Option<&str>) {
    let late: Vec<_> =
        rows.iter().filter(|row| ["answered too late", "answer not used"].contains(&&*row.reason)).collect();
    let [row] = late[..] else { panic!("{rows:#?}") };
    let bill = row.bill();
    let payer = &*row.deal.as_deref().expect("a cost").payer;
    assert_eq!((&*row.egress_trunk, row.is_final, payer), ("first", false, orderer.unwrap_or("")));
    assert_eq!((bill.sell_amount.is_some(), bill.buy_billed_seconds), (orderer.is_some(), Some(60)));
    assert_eq!(row.deal.iter().flat_map(|deal| deal.payers()).count(), usize::from(orderer.is_some()));
}

#[test]
fn an_answer_that_crosses_the_cancel_is_recorded_with_its_cost() {
    let mut world = world(&tables("", ""));
    world.agents[0].script.cancel = Some(Duration::from_millis(200));
    world.agents[CARRIER].script.rings = vec![ScriptedProvisionalResponse::plain(10, 180)];
    world.agents[CARRIER].script.answers =
        vec![ScriptedFinalResponse { after: Duration::from_millis(199), code: 200, fork: 0 }];
    let mut world = call(world, "4155550123");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [487]);
    assert_one_late_answer(&world.node.rows, None);
}

#[test]
fn an_answer_that_crosses_the_ring_timeout_is_charged_to_the_forwarder() {
    let more = "[[number]]\nnumber = \"+13125550102\"\naccount = \"bravo\"\nto = \"number:+14155550123\"\n\
                ring_seconds = 5\non_no_answer = \"trunk:bravo\"\n";
    let mut world = world(&tables("", more));
    world.agents[CARRIER].script.answers =
        vec![ScriptedFinalResponse { after: Duration::from_millis(4_999), code: 200, fork: 0 }];
    let mut world = call(world, "3125550102");
    world.run_for(SECOND * 5);
    assert!(world.agents[BRAVO].is_talking(), "{}", world.trace());
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_one_late_answer(&world.node.rows, Some("bravo"));
}

#[test]
fn credit_for_one_leg_goes_to_the_fallback_and_not_to_a_late_answer() {
    let more = did("+13125550102", "account = 'acme'", "+14155550123")
        + "ring_seconds = 5\non_no_answer = 'number:+12125550123'";
    let tables = tables("billing = 'prepaid'", &more).replace("\"0.01\"", "'0.01', initial = 60");
    let mut world = world(&tables.replace("route = [", "route = [{ prefix = '1212', trunks = ['second'] },"));
    world.node.policy.credit = Some(Money(15_000));
    world.agents[CARRIER].script.answers =
        vec![ScriptedFinalResponse { after: Duration::from_millis(4_999), code: 200, fork: 0 }];
    let mut world = call(world, "3125550102");
    world.run_for(SECOND * 5);
    assert!(world.agents[CARRIER + 1].is_talking(), "{}", world.trace());
    assert_one_late_answer(&world.node.rows, None);
}

#[test]
fn late_answer_of_a_transfer_target_is_charged_to_the_transferor() {
    let mut world = call(world(&tables("", "").replace("\ningress =", "\nrefer = 'follow'\ningress =")), "3125550100");
    world.agents[CARRIER].script =
        AgentScript { answers: Vec::new(), answer_crosses_cancel: true, ..AgentScript::default() };
    world.act(BRAVO, |agent, now| agent.refer(now, "<sip:+14155550123@192.0.2.100>"));
    world.run_for(SECOND);
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 60);
    assert_one_late_answer(&world.node.rows, Some("bravo"));
}

/// Tables in which calls to Mexico cost less for French callers.
fn by_origin() -> String {
    let rates = "{ prefix = \"52\", rate = \"0.5\" }, { prefix = \"52\", rate = \"0.1\", origin = \"fr\" }, { prefix = \"1900\"";
    tables("", "[[zone]]\nname = \"fr\"\nprefixes = [\"33\"]\n").replace("{ prefix = \"1900\"", rates)
}

#[test]
fn the_origin_is_the_asserted_number_even_if_withheld_or_from_differs() {
    let asserted = |number: &str| ("P-Asserted-Identity", format!("<sip:{number}@192.0.2.1>"));
    for (user, headers, expected) in [
        ("+33142685300", vec![], "acme 0.1"),
        ("+33142685300", vec![asserted("+233244123456")], "acme 0.5"),
        ("anonymous", vec![asserted("+33142685300"), ("Privacy", "id".to_owned())], "acme 0.1"),
        ("anonymous", vec![], "acme 0.5"),
    ] {
        let mut world = world(&by_origin());
        world.agents[0].script = AgentScript { user, headers, ..AgentScript::default() };
        assert_eq!(charged(&call(world, "+525512345678")), expected, "{user}");
    }
}

#[test]
fn a_redirected_leg_keeps_the_origin_of_the_caller_through_takeovers() {
    let mut world = world(&by_origin());
    world.agents[0].script.user = "+33142685300";
    world.agents[BRAVO].script = redirect("+525512345678");
    world.agents[CARRIER].script.answers = vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }];
    let mut world = call(world, "3125550100");
    world.fail_over(SECOND);
    world.run_for(SECOND * 10);
    assert_eq!(charged(&world), "acme 0.01, bravo 0.1");
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 60);
    let sold = world.node.rows.last().and_then(|row| row.deal.as_ref()?.sold).expect("a sell rate");
    assert_eq!(sold.origin_class.map(|class| class.as_str()), Some("fr"));
}

/// The accounts in which the call holds a channel.
fn counted(world: &World) -> Vec<&str> {
    let accounts = world.node.calls.iter().flat_map(Call::accounts_with_channels).map(|account| &**account);
    accounts.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

#[test]
fn every_forwarder_needs_a_channel_and_keeps_it_through_takeovers() {
    for full in ["account:bravo", "account:carol"] {
        let mut world = round_trip("");
        world.node.policy.full = vec![full];
        let world = call(world, "3125550101");
        assert_eq!((&world.agents[0].seen.finals[..], counted(&world)), (&[486][..], vec![]), "{full}");
        assert_eq!(world.node.rows.last().map(|row| &*row.reason), Some("account limit reached"));
    }
    let mut world = round_trip("");
    world.agents[CARRIER].script.answers = vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }];
    let mut world = call(world, "3125550101");
    for _ in ["ringing", "answered"] {
        world.fail_over(SECOND);
        world.run_for(SECOND * 10);
        assert_eq!(counted(&world), ["acme", "bravo", "carol"]);
    }
}

/// A call from acme to bravo, in which every customer's REFER is followed.
fn transferable(acme: &str) -> World {
    call(world(&tables(acme, "").replace("\ningress =", "\nrefer = 'follow'\ningress =")), "3125550100")
}

fn transfer(world: &mut World, by: usize, number: &str) {
    world.act(by, |agent, now| agent.refer(now, &format!("<sip:{number}@pbx.example>")));
    world.run_for(SECOND * 5);
}

#[test]
fn transferors_keep_their_channel_until_the_call_ends() {
    let mut world = transferable("");
    transfer(&mut world, BRAVO, "+19005550100");
    transfer(&mut world, 0, "+14155550123");
    assert_eq!(world.node.calls[0].summary(world.now).transferred_to.as_deref(), Some("+14155550123"));
    assert!(world.agents[CAROL].is_talking() && world.agents[CARRIER].is_talking(), "{}", world.trace());
    assert_eq!(counted(&world), ["acme", "bravo", "carol"]);
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    assert_eq!(counted(&world), ["acme", "bravo", "carol"]);
    world.act(CAROL, Agent::hang_up);
    world.run_for(SECOND);
    assert_eq!(counted(&world), [""; 0]);
}

#[test]
fn charges_continue_through_transfers_and_takeovers() {
    let mut world = transferable("credit_limit = '10'");
    for (by, number) in [(BRAVO, "+19005550100"), (CAROL, "+14155550123")] {
        transfer(&mut world, by, number);
        world.fail_over(SECOND);
        world.run_for(SECOND * 40);
    }
    assert_eq!(charged(&world), "acme 0.01, bravo 3, carol 0.01");
    world.node.policy.credit = Some(Money::ZERO);
    world.run_for(SECOND * 200);
    let rows = &world.node.rows;
    assert_eq!(
        rows.iter().map(|row| &*row.reason).collect::<Vec<_>>(),
        ["transferred", "transferred", "no credit left"]
    );
    let deal = |row: &CdrRow| row.deal.clone().expect("charges");
    let last = deal(&rows[2]);
    let numbers: Vec<_> = last.other_charges.iter().map(|charge| (charge.role.name(), &*charge.number)).collect();
    assert_eq!(numbers, [("caller", "+13125550100"), ("forwarder", "+19005550100")]);
    for (account, rows) in [("acme", &rows[..]), ("bravo", &rows[1..])] {
        let tariff = |row| *deal(row).tariffs_of(account).next().expect("a charge");
        let paid: Money = rows.iter().map(|row| Money::of_charge(tariff(row).charge(row.duration_ms).amount)).sum();
        let whole = tariff(&rows[0]).charge(rows.iter().map(|row| row.duration_ms).sum());
        assert_eq!(paid, Money::of_charge(whole.amount), "{account}");
    }
}

#[test]
fn expected_emergency_callback_does_not_lift_the_credit_limit_of_a_caller() {
    for (credit, code) in [(0, 402), (3_000_000, 200)] {
        let mut world = world(&tables("credit_limit = '10'", ""));
        world.node.settings.callbacks.expect_callbacks(
            world.now.mono,
            [(
                call::EmergencyCaller { number: "+19005550100".parse().unwrap(), party: String::new(), device: None },
                SECOND * 3_600,
            )],
        );
        world.node.policy.credit = Some(Money(credit));
        let mut world = call(world, "9005550100");
        world.run_for(SECOND * 70);
        assert_eq!(world.agents[0].seen.finals, [code]);
        assert_eq!(world.node.rows.last().map(|row| &*row.reason), Some("no credit left"));
    }
}

#[test]
fn forwarded_call_ends_at_the_duration_limit_of_the_forwarders_trunk() {
    let tables = tables("", &did("+13125550101", "account = 'bravo'", "+14155550123"));
    let tables = tables.replace("\"bravo\"\ningress", "'bravo'\nmax_call_seconds = 10\ningress");
    for number in ["3125550101", "3125550100"] {
        let mut world = world(&tables);
        world.agents[BRAVO].script = redirect("4155550123");
        let mut world = call(world, number);
        world.run_for(SECOND * 20);
        let row = world.node.rows.last().expect("a row");
        assert_eq!((&*row.egress_trunk, &*row.reason, row.duration_ms), ("first", "duration limit", 10_000));
    }
}

#[test]
fn deny_does_not_stop_forwarding_to_another_did_of_the_account() {
    let tables = tables("", &did("+13125550101", "account = 'carol'", "+19005550100"));
    let world = call(world(&tables.replace("caller_policy", "deny = ['1900'], caller_policy")), "3125550101");
    assert!(world.agents[CAROL].is_talking(), "{}", world.trace());
}

#[test]
fn cancelled_forwarded_leg_keeps_its_credit_until_its_invite_is_over() {
    for (number, kept) in [("3125550101", vec![1]), ("4155550123", vec![])] {
        let mut world = world(&tables("", &did("+13125550101", "account = 'bravo'", "+14155550123")));
        world.agents[0].script.cancel = Some(SECOND);
        world.agents[CARRIER].script = AgentScript::unresponsive();
        let mut world = call(world, number);
        let pending =
            |world: &World| world.node.calls.iter().flat_map(Call::chargeable_abandoned_attempts).collect::<Vec<_>>();
        assert_eq!((world.node.rows.len(), pending(&world)), (1, kept));
        world.run_for(SECOND * 35);
        assert!(pending(&world).is_empty());
    }
}

#[test]
fn caller_pays_while_it_waits_for_the_target_of_a_transferor_that_has_hung_up() {
    for code in [200, 486] {
        let mut world = transferable("");
        world.agents[CAROL].script.answers = vec![ScriptedFinalResponse { after: SECOND * 20, code, fork: 0 }];
        transfer(&mut world, BRAVO, "+19005550100");
        world.act(BRAVO, Agent::hang_up);
        world.run_for(SECOND * 30);
        let row = world.node.rows.iter().find(|row| row.attempt == 1).expect("the caller's row");
        assert!((20_000..23_000).contains(&row.duration_ms), "{row:?}");
    }
}

#[test]
fn blocking_lookup_of_an_account_screens_what_it_forwards_redirects_and_transfers() {
    let lookup = "[[lookup]]\nname = 'l'\nurl = 'sip:192.0.2.9'\nprovides = ['block']\naccounts = ['bravo']\n";
    let tables = tables("", &(did("+13125550101", "account = 'bravo'", "+14155550123") + lookup));
    for (way, is_blocked) in ["forward", "redirect", "transfer"].into_iter().flat_map(|way| [(way, false), (way, true)])
    {
        let mut world = world(&tables.replace("\ningress =", "\nrefer = 'follow'\ningress ="));
        let outcome = lookup::Outcome::Answered(lookup::Answer { is_blocked, ..Default::default() });
        world.node.policy.replies = [Some(call::inquiry::ExternalQueryReply::Lookup(outcome))].into();
        if way == "redirect" {
            world.agents[BRAVO].script = redirect("4155550123");
        }
        let mut world = call(world, if way == "forward" { "3125550101" } else { "3125550100" });
        if way == "transfer" {
            transfer(&mut world, BRAVO, "+14155550123");
        }
        assert_eq!((world.node.policy.inquiries.len(), world.agents[CARRIER].is_talking()), (1, !is_blocked), "{way}");
        assert_eq!(world.node.rows.iter().any(|row| &*row.reason == "blocked by a lookup"), is_blocked, "{way}");
    }
}

#[test]
fn forwarded_and_transferred_numbers_are_routed_and_priced_by_their_lrn() {
    let lookup = "[[lookup]]\nname = 'l'\nurl = 'sip:192.0.2.9'\nprovides = ['lrn']\n";
    let tables = tables("", &(did("+13125550101", "account = 'bravo'", "+14155550123") + lookup));
    let tables = tables.replace("route = [", "route = [{ prefix = '1900', trunks = ['second'] },");
    for number in ["3125550101", "3125550100"] {
        let mut world = world(&tables.replace("\ningress =", "\nrefer = 'follow'\ningress ="));
        let answer = lookup::Answer { lrn: "+19005550000".parse().ok(), ..Default::default() };
        world.node.policy.replies =
            [Some(call::inquiry::ExternalQueryReply::Lookup(lookup::Outcome::Answered(answer)))].into();
        let mut world = call(world, number);
        if world.agents[BRAVO].is_talking() {
            transfer(&mut world, BRAVO, "+14155550123");
        }
        let invite = world.agents[CARRIER + 1].seen.invite.as_ref().expect("the carrier of the LRN is called");
        assert!(invite.uri().starts_with("sip:+14155550123;npdi;rn=+19005550000@"), "{}", invite.uri());
        assert_eq!(charged(&world), "acme 0.01, bravo 3");
        assert_eq!(world.node.opened.last().map(|row| &*row.lrn), Some("+19005550000"));
    }
}

#[test]
fn transfer_shows_the_caller_within_the_account_and_the_transferor_outside() {
    let desk =
        "[[trunk]]\nname = 'desk'\naccount = 'bravo'\nextensions = ['101']\negress.gateways = ['192.0.2.5:5060']";
    let tables = tables("", desk).replace("\ningress =", "\nrefer = 'follow'\ningress =");
    let tables = tables.replace(
        r#"2"], plan = "world", caller_policy = "pass""#,
        r#"2"], plan = "world", caller_policy = "owned", default_caller = "+13125550100""#,
    );
    for (target, agent, shown) in [("101", CARRIER + 1, "2025550177"), ("+14155550123", CARRIER, "3125550100")] {
        let mut world = world(&tables);
        world.agents[0].script.user = "+12025550177";
        let mut world = call(world, "3125550100");
        transfer(&mut world, BRAVO, target);
        let invite = world.agents[agent].seen.invite.as_ref().expect("called");
        for name in [Name::From, Name::PAssertedIdentity] {
            assert!(invite.get(name).is_some_and(|value| value.contains(shown)), "{target}: {:?}", invite.get(name));
        }
    }
}

#[test]
fn unused_answer_has_its_cost_recorded_and_is_never_charged_to_the_caller() {
    let answer = |millis, fork| ScriptedFinalResponse { after: Duration::from_millis(millis), code: 200, fork };
    let forked = AgentScript { answers: vec![answer(300, 0), answer(400, 1)], ..AgentScript::default() };
    let unusable = AgentScript { media: Some("m=audio none\r\n"), ..AgentScript::default() };
    let slow = AgentScript { slow: Some(SECOND * 12), answer_crosses_cancel: true, ..AgentScript::default() };
    for (carrier, holds_credit) in [(forked, false), (unusable, true), (slow, false)] {
        for (number, forwarder) in [("4155550123", None), ("3125550101", Some("bravo"))] {
            let mut world = world(&tables("", &did("+13125550101", "account = 'bravo'", "+14155550123")));
            world.agents[CARRIER].script = carrier.clone();
            let mut world = call(world, number);
            world.run_for(SECOND * 20);
            assert_one_late_answer(&world.node.rows, if holds_credit { forwarder } else { None });
            assert!(world.node.rows.iter().all(|row| &*row.ingress_account == "acme"));
        }
    }
}

#[test]
fn caller_pays_for_the_wait_after_a_transferring_carrier_has_hung_up() {
    for code in [200, 486] {
        let carrier = "name = 'first'\nrefer = 'follow'\ningress.from = ['192.0.2.4']";
        let mut world = call(world(&tables("", "").replace("name = \"first\"", carrier)), "4155550123");
        world.agents[BRAVO].script.answers = vec![ScriptedFinalResponse { after: SECOND * 20, code, fork: 0 }];
        transfer(&mut world, CARRIER, "+13125550100");
        world.act(CARRIER, Agent::hang_up);
        world.run_for(SECOND * 25);
        world.act(0, Agent::hang_up);
        world.run_for(SECOND * 60);
        let mut sold_seconds = 0;
        let mut bought_ms = 0;
        for (row, deal) in world.node.rows.iter().filter_map(|row| Some((row, row.deal.as_deref()?))) {
            sold_seconds += deal.tariffs_of("acme").map(|tariff| tariff.charge(row.duration_ms).seconds).sum::<u64>();
            bought_ms += deal.bought.map_or(0, |_| row.duration_ms);
        }
        assert_eq!((sold_seconds, bought_ms / 1000), (if code == 200 { 32 } else { 22 }, 6), "{}", world.trace());
    }
}

#[test]
fn passed_redirect_of_a_trunk_without_a_plan_is_screened() {
    for (number, code) in [("+12125550100", 302), ("+19765550100", 200)] {
        let mut world = world(&unpriced().replace("name = \"first\"", "name = 'first'\nredirect = 'pass'"));
        world.agents[CARRIER].script = redirect(number);
        assert_eq!(call(world, "4155550123").agents[0].seen.finals, [code], "{number}");
    }
}

#[test]
fn ringing_call_needs_credit_on_the_node_that_takes_it_over() {
    for (credit, code) in [(1_000_000, 200), (0, 402)] {
        let mut world = world(&tables("credit_limit = '10'", ""));
        world.agents[CARRIER].script.answers[0].after = SECOND * 5;
        let mut world = call(world, "4155550123");
        world.node.policy.credit = Some(Money(credit));
        world.fail_over(SECOND);
        world.run_for(SECOND * 10);
        assert_eq!(world.agents[0].seen.finals, [code], "{}", world.trace());
    }
}

#[test]
fn refer_in_a_recorded_call_is_followed() {
    for number in ["4155550123", "3125550100"] {
        let mut world = call(world(&unpriced().replacen("\ningress =", "\nrecord = true\ningress =", 1)), number);
        transfer(&mut world, 0, "+19005550100");
        let row = world.node.opened.last().expect("answered");
        assert_eq!((&*row.egress_trunk, row.extension.is_recorded), ("carol", true), "{}", world.trace());
    }
}
