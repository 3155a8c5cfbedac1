//! Ring groups and menus, judged by what the parties hear.

use std::time::{Duration, Instant};

use tests::audio::{self, G711::Pcma};
use tests::handset::{Dtmf, HandsetOptions};
use tests::process::{report, wait_until};
use tests::tables::{PORT, Tables};
use tests::{Cluster, Handset, Lab, Node};

use crate::billing::accounts::balance;

const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
const MENU: &str = "442071230000";
const GROUP: &str = "442071230001";
/// The tones of the two prompts, and of the built-in ringback.
const MAIN_HZ: u32 = 2_000;
const SUB_HZ: u32 = 2_500;
const RINGBACK_HZ: u32 = 425;
/// The hosts of the group's members.
const MEMBERS: [u8; 2] = [20, 21];

const MENUS: &str = r#"
[[number]]
number = "+442071230000"
account = "acme"
to = "menu:main"

[[number]]
number = "+442071230001"
account = "acme"
to = "group:sales"

[[menu]]
name = "main"
prompt = "main"
options = [{ digits = "1", to = "menu:sub" }]

[[menu]]
name = "sub"
prompt = "sub"
timeout_seconds = 30
options = [{ digits = "42", to = "group:sales" }]

[[group]]
name = "sales"
members = ["trunk:t20", "trunk:t21"]
ring_seconds = 60
"#;

fn tone_of(host: u8) -> u32 {
    u32::from(host) * 50
}

/// The menus, and a trunk in both directions for each host.
fn tables(lab: &Lab) -> Tables {
    let mut tables = Tables::default().account("acme", "retail").with("[[plan]]\nname = \"retail\"").with(MENUS);
    for (name, hz) in [("main", MAIN_HZ), ("sub", SUB_HZ)] {
        audio::write_wav(&lab.path(&format!("{name}.wav")), &audio::tone(hz, 20_000));
        tables = tables.with(&format!("[[announcement]]\nname = \"{name}\"\nfile = \"{name}.wav\""));
    }
    [10, 11, 12].into_iter().chain(MEMBERS).fold(tables, |tables, host| {
        let ip = lab.host(host);
        tables.with(&format!(
            "[[trunk]]\nname = \"t{host}\"\naccount = \"acme\"\nmedia = \"relay\"\n\
             [trunk.ingress]\nfrom = [\"{ip}/32\"]\nplan = \"retail\"\ncaller_policy = \"pass\"\n\
             [trunk.egress]\ngateways = [{{ address = \"{ip}:{PORT}\" }}]"
        ))
    })
}

fn members(lab: &Lab) -> [Handset; 2] {
    MEMBERS.map(|host| {
        Handset::bind(lab, host, PORT, HandsetOptions { responds: 180, ..HandsetOptions::new(Pcma, tone_of(host)) })
    })
}

/// The INVITEs that have rung a member. After a takeover, a re-INVITE also checks whether it has answered.
fn initial_invites(member: &Handset) -> usize {
    let has_to_tag = |invite: &str| invite.lines().any(|line| line.starts_with("To:") && line.contains(";tag="));
    member.requests("INVITE").iter().filter(|invite| !has_to_tag(invite)).count()
}

/// Waits until each member has received `invites` INVITEs, lets the second one answer, and ends the call.
#[track_caller]
fn second_member_answers((caller, host): (&Handset, u8), members: &[Handset; 2], invites: usize) {
    wait_until("both members ring", WAIT_TIMEOUT, || members.iter().all(|member| initial_invites(member) == invites));
    members[1].answer();
    caller.wait_tone(tone_of(MEMBERS[1]));
    members[1].wait_tone(tone_of(host));
    wait_until("the first member stops ringing", WAIT_TIMEOUT, || members[0].requests("CANCEL").len() == invites);
    assert_eq!(caller.hang_up(), 200);
    wait_until("the member's call ends", WAIT_TIMEOUT, || !members[1].is_talking());
}

#[test]
fn digits_of_each_method_lead_through_a_submenu_to_a_ring_group() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab));
    let members = members(&lab);
    let methods: [&[Dtmf]; 3] = [&[Dtmf::Events], &[Dtmf::Info], &[Dtmf::Tones]];
    for ((host, methods), calls) in (10..).zip(methods).zip(1..) {
        let options = HandsetOptions {
            events: methods != [Dtmf::Tones],
            srtp: host == 10,
            ..HandsetOptions::new(Pcma, tone_of(host))
        };
        let caller = Handset::bind(&lab, host, PORT, options);
        assert_eq!(caller.call(&node.sip(), MENU), 200, "{}", node.log());
        caller.wait_tone(MAIN_HZ);
        // A digit that is sent by two methods at once must count once.
        caller.press("1", if host == 11 { &[Dtmf::Events, Dtmf::Info] } else { methods });
        caller.wait_tone(SUB_HZ);
        caller.press("42", methods);
        caller.wait_tone(RINGBACK_HZ);
        second_member_answers((&caller, host), &members, calls);
    }
    let cdrs = node.wait_cdrs(3);
    let count =
        |trunk: &str, reason: &str| cdrs.iter().filter(|cdr| cdr.egress_trunk == trunk && cdr.reason == reason).count();
    assert_eq!([count("menu:main", "transferred"), count("t20", "answered elsewhere"), count("t21", "bye")], [3; 3]);
}

#[test]
fn a_call_takes_one_channel_of_the_account_from_the_menu_to_the_phone() {
    let lab = Lab::shared();
    let from = [13, 14, 15].map(|host| lab.host(host).to_string());
    let carrier = format!("[[trunk]]\nname = 'carrier'\ningress.from = {from:?}");
    let limited = tables(&lab).text().replacen("[[account]]", "[[account]]\nchannels = 1", 1);
    let node = Node::start(&lab, &Tables::default().with(&limited).with(&carrier));
    let members = members(&lab);
    let [first, second, third] =
        [13, 14, 15].map(|host| Handset::bind(&lab, host, PORT, HandsetOptions::new(Pcma, tone_of(host))));
    assert_eq!(first.call(&node.sip(), MENU), 200, "{}", node.log());
    first.wait_tone(MAIN_HZ);
    assert_eq!(second.call(&node.sip(), MENU), 486);
    first.press("142", &[Dtmf::Events]);
    second_member_answers((&first, 13), &members, 1);
    node.wait_cdrs(2);
    assert_eq!(third.call(&node.sip(), MENU), 200, "{}", node.log());
    assert_eq!(third.hang_up(), 200);
}

#[test]
fn a_call_through_a_menu_is_rounded_once_when_it_is_charged_and_when_it_is_rerated() {
    let lab = Lab::shared();
    // Calls from the DID's own account would be free.
    let carrier = format!("[[trunk]]\nname = 'carrier'\ningress = {{ from = ['{}'] }}", lab.host(13));
    let node = Node::start(&lab, &tables(&lab).with(&carrier));
    let set_rate = |rate: &str| {
        node.apply(&Tables::default().account("acme", "retail").with(&format!(
            "inbound_deck = 'in'\n[[deck]]\nname = 'in'\ncurrency = 'EUR'\n\
             rate = [{{ prefix = '44', rate = '{rate}', connect_fee = '0.01', initial = 60, next = 60 }}]"
        )));
    };
    set_rate("0.06");
    let (members, caller) = (members(&lab), Handset::bind(&lab, 13, PORT, HandsetOptions::new(Pcma, tone_of(13))));
    assert_eq!(caller.call(&node.sip(), MENU), 200, "{}", node.log());
    caller.wait_tone(MAIN_HZ);
    caller.press("142", &[Dtmf::Events]);
    second_member_answers((&caller, 13), &members, 1);

    let last = node.wait_cdrs(1).into_iter().find(|cdr| cdr.last).expect("a final CDR");
    let period = format!("{}..{}", &node.cdrs()[0].started[..10], &last.ended[..10]);
    let rerate = || node.json(&["rerate", &period, "--account", "acme"])["accounts"][0]["result"].clone();
    wait_until("the store has both legs", WAIT_TIMEOUT, || rerate()["calls"] == 2);
    assert_eq!([&rerate()["charged"], &rerate()["rerated"]], ["0.07", "0.07"]);
    set_rate("0.12");
    node.json(&["rerate", &period, "--account", "acme", "--post", "wrong deck"]);
    assert_eq!([&rerate()["rerated"], &rerate()["difference"]], ["0.13", "0.00"]);
    wait_until("the ledger has the new price", WAIT_TIMEOUT, || balance(&node.json(&["accounts"]), "acme") == -130_000);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_menu_keeps_its_digits_and_a_group_rings_again_when_their_node_is_killed() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let revision = cluster.apply("fra-1", tables(&lab).text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let (members, ingress) = (members(&lab), cluster.member("lon-1").sip());
    let [waiting, dialling, listening] =
        [10, 11, 12].map(|host| Handset::bind(&lab, host, PORT, HandsetOptions::new(Pcma, tone_of(host))));
    waiting.dial(&ingress, GROUP);
    for caller in [&dialling, &listening] {
        assert_eq!(caller.call(&ingress, MENU), 200);
        caller.wait_tone(MAIN_HZ);
        caller.press("1", &[Dtmf::Events]);
        caller.wait_tone(SUB_HZ);
    }
    dialling.press("4", &[Dtmf::Events]);
    let kept = || ["fra-1", "ams-1"].map(|name| cluster.member(name).metric("tandem_checkpoints_kept", ""));
    wait_until("all calls have a standby", WAIT_TIMEOUT, || kept().iter().sum::<f64>() >= 3.0);

    let killed = Instant::now();
    cluster.kill("lon-1");
    wait_until("the group rings again", WAIT_TIMEOUT, || initial_invites(&members[0]) == 2);
    let ringing = killed.elapsed();
    listening.wait_tone(SUB_HZ);
    report(&format!(
        "silence in the prompt: {:.2?}; the group rang again after {ringing:.2?}",
        listening.longest_gap(killed)
    ));
    second_member_answers((&waiting, 10), &members, 2);

    wait_until("the caller has moved", WAIT_TIMEOUT, || !dialling.requests("INVITE").is_empty());
    dialling.press("2", &[Dtmf::Events]);
    dialling.wait_tone(RINGBACK_HZ);
    second_member_answers((&dialling, 11), &members, 3);
}
