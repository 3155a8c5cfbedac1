//! National numbering: network codes and porting prefixes, presentation numbers, unavailable caller IDs and DID blocks.

use crate::payers::charged;
use routing::Refusal;
use sip::{Message, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const ALPHA: usize = 1;
const BRAVO: usize = 2;
const OFFICE: usize = 3;
const LINE: &str = "+442079460001";
const FREEPHONE: &str = "+448081570000";

/// The caller is `peer`. `#IN` and `#OUT` stand for further keys of its trunk and of the carriers.
const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", sell_deck = "sell" }]
ported = [
  { number = "+491711234567", lrn = "D123" },
  { number = "+491711234568", lrn = "+49D999" },
  { number = "+33612345678", lrn = "10200" },
  { number = "+33612345679", lrn = "10300" },
  { number = "+12025550143", lrn = "+13035550100" },
]
dno = [{ number = "+448081570001" }]
number = [
  { number = "+442079460001", account = "acme", to = "trunk:office" },
  { number = "+448081570000", account = "acme", to = "trunk:office" },
  { number = "+448081570001", account = "acme", to = "trunk:office" },
  { number = "+49301234", open_length = true, account = "acme", to = "trunk:office", on_busy = "number:+493012340" },
  { number = "+493012340", to = "trunk:bravo" },
  { number = "+4930123499", open_length = true, to = "trunk:bravo" },
  { number = "+4940555555", account = "acme", to = "number:+4930123477" },
]
[[trunk]]
name = "office"
account = "acme"
egress.gateways = ["192.0.2.4:5060"]
[[trunk]]
name = "peer"
account = "acme"
ingress.from = ["192.0.2.1"]
ingress.plan = "out"
#IN
[[trunk]]
name = "alpha"
egress.gateways = ["192.0.2.2:5060"]
#OUT
[[trunk]]
name = "bravo"
egress.gateways = ["192.0.2.3:5060"]
#OUT
[[plan]]
name = "out"
route = [
  { prefix = "", trunks = ["alpha"] },
  { prefix = "49D1", trunks = ["bravo"] },
  { prefix = "331", trunks = ["bravo"] },
  { prefix = "3310200", trunks = ["bravo"] },
]
[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "", rate = "0.01" }, { prefix = "4917", rate = "0.1" }, { prefix = "336", rate = "0.1" }]
"#;

fn world(ingress: &str, egress: &str) -> World {
    let mut world = World::new(4, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 3]);
    world.node.view = view(&TABLES.replace("#IN", ingress).replace("#OUT", egress));
    world
}

fn call(mut world: World, number: &str) -> World {
    world.call(number);
    world.run_for(Duration::from_secs(5));
    world
}

#[track_caller]
fn invite(world: &World, at: usize) -> &Message {
    world.agents[at].seen.invite.as_ref().unwrap_or_else(|| panic!("{}", world.trace()))
}

/// The user part of a URI or address; empty if there is none.
fn user(address: Option<&str>) -> &str {
    address.and_then(|address| address.split_once("sip:")?.1.split('@').next()).unwrap_or_default()
}

#[track_caller]
fn called(world: &World, at: usize) -> &str {
    user(Some(invite(world, at).uri()))
}

#[test]
fn routing_number_from_the_table_is_sent_and_a_network_code_changes_the_route_but_not_the_price() {
    for (number, carrier, rn, price) in [
        ("+12025550143", ALPHA, "+13035550100", "acme 0.01"),
        ("+491711234567", BRAVO, "+49D123", "acme 0.1"),
        ("+491711234568", ALPHA, "+49D999", "acme 0.1"),
        ("+33612345678", BRAVO, "10200;rn-context=+33", "acme 0.1"),
        ("+33612345679", ALPHA, "10300;rn-context=+33", "acme 0.1"),
    ] {
        let world = call(world("", ""), number);
        assert_eq!(called(&world, carrier), format!("{number};npdi;rn={rn}"));
        assert_eq!(charged(&world), price, "{number}");
    }
}

#[test]
fn porting_prefix_is_sent_only_in_the_request_uri() {
    for (keys, number, uri, to) in [
        ("'prefix'", "+33612345678", "+3310200612345678", "+33612345678"),
        ("'prefix'", "+491711234567", "+49D1231711234567", "+491711234567"),
        ("'prefix', country = 'FR', called = 'national'", "+33612345678", "010200612345678", "0612345678"),
        ("'prefix'", "+33123456789", "+33123456789", "+33123456789"),
        ("'none'", "+33612345678", "+33612345678", "+33612345678"),
    ] {
        let world = call(world("", &format!("numbering = {{ routing_number = {keys} }}")), number);
        assert_eq!((called(&world, BRAVO), user(invite(&world, BRAVO).get(Name::To))), (uri, to));
        assert_eq!(invite(&world, BRAVO).uri().ends_with(";user=phone"), uri.starts_with('+'), "{uri}");
    }
}

#[test]
fn received_porting_prefix_is_removed_and_routes_the_call_if_the_peer_is_trusted() {
    for (country, is_trusted, dialled, callee, sent) in [
        ("FR", true, "+3310200698765432", BRAVO, "+33698765432;npdi;rn=10200;rn-context=+33"),
        ("FR", true, "010233698765432", ALPHA, "+33698765432;npdi;rn=10233;rn-context=+33"),
        ("FR", false, "+3310200698765432", ALPHA, "+33698765432"),
        ("FR", true, "+33102001234", BRAVO, "+33102001234"),
        ("DE", true, "d123089123456", BRAVO, "+4989123456;npdi;rn=+49D123"),
        ("DE", true, "+49D12330123456", OFFICE, "+4930123456"),
    ] {
        let numbering = format!("numbering = {{ country = '{country}', porting_prefixes = ['10xxx', 'Dxxx'] }}");
        let world = call(world(&format!("trust_rn = {is_trusted}\n{numbering}"), ""), dialled);
        assert_eq!(called(&world, callee), sent);
    }
    let local = "numbering = { country = 'AT', area_code = '1', porting_prefixes = ['86xx'] }";
    for dialled in ["86123456", "+438622186123456"] {
        assert_eq!(called(&call(world(local, ""), dialled), ALPHA), "+43186123456");
    }
    let denying = "ingress.deny = ['49900']\nnumbering = { country = 'DE', porting_prefixes = ['Dxxx'] }";
    assert_eq!(call(world(denying, ""), "+49D12309001234567").agents[0].seen.finals, [403]);
}

fn presenting(policy: &str, from: &'static str, asserted: Option<&str>) -> World {
    let mut world = world(&format!("ingress.caller_policy = '{policy}'"), "");
    let headers = asserted.iter().map(|number| ("P-Asserted-Identity", format!("<tel:{number}>"))).collect();
    world.agents[0].script = AgentScript { user: from, headers, ..AgentScript::default() };
    call(world, "+441614960000")
}

#[test]
fn presentation_number_network_number_and_privacy_stay_apart() {
    for (policy, from, asserted, expected) in [
        ("owned", FREEPHONE, Some(LINE), (FREEPHONE, LINE, None)),
        ("owned", "+447700900000", Some(LINE), (LINE, LINE, None)),
        ("owned", "+4930123456", Some(LINE), ("+4930123456", LINE, None)),
        ("owned", "+49301234991", Some(LINE), (LINE, LINE, None)),
        ("pass", "anonymous", Some(LINE), ("anonymous", LINE, Some("id"))),
        ("pass", "unavailable@unknown.invalid", Some(LINE), ("unavailable", LINE, Some("id"))),
        ("pass", "Unknown", None, ("unavailable", "", None)),
    ] {
        let world = presenting(policy, from, asserted);
        let get = |name| invite(&world, ALPHA).get(name);
        assert_eq!((user(get(Name::From)), user(get(Name::PAssertedIdentity)), get(Name::Privacy)), expected, "{from}");
    }
    assert_eq!(presenting("owned", "+448081570001", Some(LINE)).agents[0].seen.finals, [403], "do not originate");
}

#[test]
fn block_delivers_the_whole_number_unless_a_longer_row_has_it() {
    for (number, callee) in [
        ("+49301234", OFFICE),
        ("+493012345", OFFICE),
        ("+493012345678901", OFFICE),
        ("+493012340", BRAVO),
        ("+4930123401", OFFICE),
        ("+49301234991", BRAVO),
        ("+49301235", ALPHA),
        ("+49405555551", ALPHA),
    ] {
        let world = call(world("", ""), number);
        assert_eq!((called(&world, callee), invite(&world, callee).get(Name::Diversion)), (number, None));
    }
}

#[test]
fn forwarding_into_and_out_of_a_block_names_the_extension() {
    let mut world = world("", "");
    world.agents[OFFICE].script = AgentScript::refuses(486);
    let world = call(world, "+4940555555");
    assert_eq!([called(&world, OFFICE), called(&world, BRAVO)], ["+4930123477", "+493012340"]);
    let forwarders: Vec<_> = invite(&world, BRAVO).values(Name::Diversion).map(Some).map(user).collect();
    assert_eq!(forwarders, ["+4930123477", "+4940555555"]);
}

#[test]
fn extension_has_the_inbound_charge_the_suspension_and_the_loop_check_of_its_block() {
    let to_block = |account: &str, to: &str| {
        let account = format!("account = [{{ name = 'firm', currency = 'EUR', {account} }}, ");
        let block = format!("number = [{{ number = '+49891234', open_length = true, account = 'firm', to = '{to}' }},");
        let mut world = world("", "");
        world.node.view = view(&TABLES.replace("account = [", &account).replace("number = [", &block));
        call(world, "+4989123456")
    };
    assert_eq!(charged(&to_block("inbound_deck = 'sell'", "trunk:bravo")), "firm 0.01, acme 0.01");
    for (account, to, refusal) in [
        ("suspended = true", "trunk:bravo", Refusal::CalleeSuspended),
        ("plan = 'out'", "number:+498912340", Refusal::Loop),
    ] {
        assert_eq!(to_block(account, to).agents[0].seen.finals, [refusal.sip_code()]);
    }
}

#[test]
fn local_number_is_read_in_its_phone_context() {
    const LONDON: &str = "numbering = { country = 'GB', area_code = '20' }";
    for (ingress, dialled, expected, price) in [
        (LONDON, "01719876543;phone-context=+49", "+491719876543", "acme 0.1"),
        ("", "1719876543;phone-context=%2B49", "+491719876543", "acme 0.1"),
        ("", "491719876543;phone-context=+49", "+491719876543", "acme 0.1"),
        ("", "00491719876543;phone-context=+44", "+491719876543", "acme 0.1"),
        ("ingress.tech_prefix = '49'", "4901719876543;phone-context=+49", "+491719876543", "acme 0.1"),
        ("", "555-0199;phone-context=+1-202", "+12025550199", "acme 0.01"),
        (LONDON, "69812345;phone-context=+3906", "+390669812345", "acme 0.01"),
        (LONDON, "17123456;phone-context=+4930", "+493017123456", "acme 0.01"),
        (LONDON, "234567;phone-context=+496221", "+496221234567", "acme 0.01"),
        (LONDON, "3035550199;phone-context=+1202", "+13035550199", "acme 0.01"),
        (LONDON, "02071230000;phone-context=+999", "+442071230000", "acme 0.01"),
        ("", "12345678;phone-context=+882", "+88212345678", "acme 0.01"),
        (LONDON, "71230000;phone-context=+44", "+442071230000", "acme 0.01"),
        (LONDON, "02071230000;phone-context=ims.example", "+442071230000", "acme 0.01"),
        (LONDON, "+442071230000;phone-context=+49", "+442071230000", "acme 0.01"),
    ] {
        let world = call(world(ingress, ""), dialled);
        assert_eq!((called(&world, ALPHA), &*charged(&world)), (expected, price), "{dialled}");
    }
}
