//! The deployment pages of `docs/operate`, each built from the configuration and commands that it prints.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests::network::{CallState, Network, Peer, Server, wait_formed};
use tests::process::{Process, report, wait_until};
use tests::{Lab, Page, Tool};

use crate::sites::{
    self, AMS, DESK, EXTERNAL_NUMBER, FRA, LON, OFFICE, OFFICE_GATEWAY, ONE_WAY_DELAY, PEER_KINDS, TRUNK,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Places a call and waits until both parties hear each other.
#[track_caller]
pub(crate) fn talk(label: &str, [caller, callee]: [&Peer; 2], number: &str, server: Ipv4Addr) {
    caller.dial(label, number, server, Duration::ZERO);
    wait_until(&format!("audio in `{label}`"), WAIT_TIMEOUT, || caller.hears(label) && callee.hears(label));
}

/// Waits until both parties have received two seconds of audio after a failure, then hangs up at the first of them.
#[track_caller]
pub(crate) fn survives(label: &str, parties: [&Peer; 2], failure: Instant) {
    let has_resumed = |party: &&Peer| party.legs(label)[0].audio.iter().filter(|at| **at > failure).count() >= 20;
    wait_until(&format!("audio resumes in `{label}`"), WAIT_TIMEOUT, || parties.iter().all(has_resumed));
    let silence = parties.map(|party| party.legs(label)[0].silence(failure));
    report(&format!("{label}: {:.1?} of silence", silence[0].max(silence[1])));
    hang_up(label, parties);
}

#[track_caller]
fn hang_up(label: &str, [one, other]: [&Peer; 2]) {
    one.hang_up(label);
    wait_until(&format!("BYE in `{label}`"), WAIT_TIMEOUT, || other.legs(label)[0].state == CallState::ByeReceived);
}

fn swap(text: &str, pairs: &[(&str, &str)]) -> String {
    pairs.iter().fold(text.to_owned(), |text, (printed, ours)| text.replace(printed, ours))
}

#[test]
#[ignore = "takes half a minute"]
fn nodes_and_a_witness_behind_cloud_nat() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network, page) = (Lab::shared(), Network::default(), Page::read("deploy/cloud-nat.md"));
    let (lon, witness) = (page.blocks("Node").remove(0), page.blocks("Witness").remove(0));
    let fra = swap(&lon, &[("[\"192.0.2.11:7060\"]", "[]"), ("198.51.100.11", "192.0.2.11"), ("\"lon", "\"fra")]);
    // Every provider's network uses the same private range, so a leaked private address reaches the wrong machine.
    let install = |(public, config): (Ipv4Addr, String)| {
        Server::install(&lab, network.cloud_host(public, Ipv4Addr::new(10, 0, 0, 5)), public, &config)
    };
    let mut servers = [(FRA, fra), (LON, lon), (AMS, witness)].map(install);
    network.delay(&[FRA, LON, AMS], ONE_WAY_DELAY);
    let carrier = sites::carrier(&lab, &network);
    let phone = PEER_KINDS[1].start(&lab, &network.office(OFFICE, OFFICE_GATEWAY).host(DESK), &[FRA, LON]);
    wait_formed(&mut servers);
    servers[0].apply(&sites::tables(), &servers);
    let output: String = page.commands("Check").iter().map(|command| servers[1].run(command)).collect();
    assert!(output.contains("lon-1") && output.contains("witness-1"), "{output}");

    phone.register();
    talk("outgoing", [&phone, &carrier], EXTERNAL_NUMBER, FRA);
    talk("incoming", [&carrier, &phone], &PEER_KINDS[1].number(), FRA);
    servers[0].kill();
    let failure = Instant::now();
    survives("outgoing", [&carrier, &phone], failure);
    survives("incoming", [&phone, &carrier], failure);
}

#[test]
#[ignore = "takes a minute"]
fn two_data_centres_without_a_witness() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network, page) = (Lab::shared(), Network::default(), Page::read("deploy/two-sites.md"));
    let mut servers = sites::install(&lab, &network, &[("fra", FRA), ("lon", LON)]);
    network.delay(&[FRA, LON], ONE_WAY_DELAY);
    let carrier = sites::carrier(&lab, &network);
    let trunk = PEER_KINDS[0].start(&lab, &network.host(TRUNK), &[]);
    let phone = PEER_KINDS[1].start(&lab, &network.office(OFFICE, OFFICE_GATEWAY).host(DESK), &[LON]);
    wait_formed(&mut servers);
    // The trunk gets the account of the page, and the phone one that lacks `without_ledger`.
    let allowed = page.blocks("Accounts with a spending limit").remove(0);
    let refused = swap(&allowed, &[("\"acme\"", "\"strict\""), ("without_ledger", "# without_ledger")]);
    servers[0].apply(&sites::tables(), &servers);
    let user = "[[user]]\nname = 'udp'\naccount = 'strict'\npassword = 'udp'\n";
    servers[0].apply(&format!("{allowed}{refused}{user}"), &servers);
    let status = servers[1].run(&page.commands("Find the voter")[0]);
    assert!(status.lines().any(|line| line.contains("fra-1") && line.contains("leader")), "{status}");

    talk("at the site without the vote", [&trunk, &carrier], EXTERNAL_NUMBER, LON);
    servers[1].kill();
    survives("at the site without the vote", [&carrier, &trunk], Instant::now());
    wait_formed(&mut servers);

    servers[0].kill();
    wait_until("the standby is isolated", WAIT_TIMEOUT, || servers[1].api("cluster")["quorum"] == false);
    phone.register();
    talk("allowed", [&trunk, &carrier], EXTERNAL_NUMBER, LON);
    phone.dial("refused", EXTERNAL_NUMBER, LON, Duration::ZERO);
    wait_until("the call is rejected", WAIT_TIMEOUT, || phone.legs("refused")[0].state == CallState::Failed(503));
    assert!(servers[1].is_ready());

    page.commands("When the voter is lost for good").iter().for_each(|command| drop(servers[1].run(command)));
    let mut attempts = 0..;
    wait_until("the account can call again", WAIT_TIMEOUT, || {
        let label = format!("rescued-{}", attempts.next().unwrap());
        phone.dial(&label, EXTERNAL_NUMBER, LON, Duration::ZERO);
        wait_until("a final response", WAIT_TIMEOUT, || phone.legs(&label)[0].state != CallState::Ringing);
        phone.legs(&label)[0].state == CallState::Up
    });
}

#[test]
#[ignore = "takes a minute"]
fn floating_address_with_keepalived() {
    if !tests::has(Tool::Namespaces) || !tests::has(Tool::Keepalived) {
        return;
    }
    let (lab, network, page) = (Lab::shared(), Network::default(), Page::read("deploy/floating-address.md"));
    let (floating, second) = (Ipv4Addr::new(192, 0, 2, 10), Ipv4Addr::new(192, 0, 2, 12));
    let (lan, blocks) = (network.segment(Ipv4Addr::new(192, 0, 2, 1)), page.blocks("Configure the nodes"));
    let standby =
        swap(&blocks[2], &[("192.0.2.11", "192.0.2.12"), ("fra-1", "fra-2"), ("[]", "[\"192.0.2.11:7060\"]")]);
    let install = |(address, config): (Ipv4Addr, &str)| {
        let host = lan.host(address);
        host.run(&format!("sysctl -q -p {}", lab.write("sysctl.conf", &blocks[0]).display()));
        host.run(&blocks[1]);
        Server::install(&lab, host, address, config)
    };
    let mut servers = Vec::from([(FRA, blocks[2].as_str()), (second, &standby)].map(install));
    servers.extend(sites::install(&lab, &network, &[("lon", LON), ("ams", AMS)]));
    let carrier = sites::carrier(&lab, &network);
    let trunk = PEER_KINDS[0].start(&lab, &network.host(TRUNK), &[]);
    let phone = PEER_KINDS[2].start(&lab, &network.office(OFFICE, OFFICE_GATEWAY).host(DESK), &[floating]);
    wait_formed(&mut servers);
    servers[0].apply(&sites::tables(), &servers);

    lab.write("keepalived.conf", &page.blocks("Configure keepalived")[0]);
    let keepalived = |server: &Server<'_>| -> Process {
        let name = format!("keepalived-{}", server.name());
        let command = format!("keepalived -nlP -f $PWD/keepalived.conf -p $PWD/{name}.pid -r $PWD/{name}-vrrp.pid");
        server.host().daemon(&lab, &name, &command)
    };
    let holds = |server: &Server<'_>| server.host().run("ip -brief address show eth0").contains("192.0.2.10/");
    let _first = keepalived(&servers[0]);
    wait_until("fra-1 holds the address", WAIT_TIMEOUT, || holds(&servers[0]));
    let standby = keepalived(&servers[1]);
    phone.register();
    let calls = |stage: &str| {
        talk(&format!("trunk {stage}"), [&trunk, &carrier], EXTERNAL_NUMBER, floating);
        talk(&format!("phone {stage}"), [&phone, &carrier], EXTERNAL_NUMBER, floating);
    };
    let survive = |stage: &str, failure: Instant| {
        survives(&format!("trunk {stage}"), [&carrier, &trunk], failure);
        survives(&format!("phone {stage}"), [&carrier, &phone], failure);
    };

    calls("before the drain");
    let (commands, began) = (page.commands("Maintenance"), Instant::now());
    let mut drain = servers[1].begin("drain", &commands[0]);
    wait_until("fra-1 drains", WAIT_TIMEOUT, || !servers[0].is_ready());
    calls("during the drain");
    wait_until("fra-2 holds the address", WAIT_TIMEOUT, || holds(&servers[1]) && !holds(&servers[0]));
    let moved = Instant::now();
    calls("after the drain");
    talk("to the phone", [&carrier, &phone], &PEER_KINDS[2].number(), LON);
    hang_up("to the phone", [&carrier, &phone]);
    survive("before the drain", began);
    survive("during the drain", moved);
    assert!(drain.wait(WAIT_TIMEOUT).success(), "{}", drain.output());
    servers[1].run(&commands[1]);
    wait_formed(&mut servers);
    survive("after the drain", Instant::now());
    assert!(holds(&servers[1]), "the address does not move back");

    calls("before the power cut");
    servers[1].host().run("ip link set eth0 down");
    let failure = Instant::now();
    servers[1].kill();
    drop(standby);
    wait_until("fra-1 holds the address", WAIT_TIMEOUT, || holds(&servers[0]));
    report(&format!("the address moved {:.1?} after the power cut", failure.elapsed()));
    // As at its next refresh.
    phone.register();
    survive("before the power cut", failure);
    calls("after the power cut");
}

#[test]
#[ignore = "takes a minute"]
fn baresip_finds_the_next_site_by_dns_srv() {
    if !tests::has(Tool::Namespaces) || !tests::has(Tool::Nsd) {
        return;
    }
    let (lab, network, page) = (Lab::shared(), Network::default(), Page::read("deploy/dns-srv.md"));
    let mut servers = sites::install(&lab, &network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
    let (carrier, dns) = (sites::carrier(&lab, &network), Ipv4Addr::new(203, 0, 113, 53));
    let apex = "example.net. 60 SOA ns.example.net. root.example.net. 1 60 60 60 60\n";
    lab.write("zone", &format!("{apex}{}", page.blocks("Records")[0]));
    let files = "database pidfile zonelistfile xfrdfile username".split(' ').map(|key| format!("{key}: \"\"\n"));
    let settings = format!("ip-address: {dns}\nzonesdir: {0}\nxfrdir: {0}\n", lab.dir().display());
    let zone = "remote-control:\ncontrol-enable: no\nzone:\nname: example.net\nzonefile: zone\n";
    lab.write("nsd.conf", &format!("server:\n{settings}{}{zone}", files.collect::<String>()));
    let _nsd = network.host(dns).daemon(&lab, "nsd", "nsd -d -c nsd.conf");
    wait_formed(&mut servers);
    servers[0].apply(&sites::tables(), &servers);

    let modules = "module_path /usr/lib/baresip/modules\nmodule g711.so\nmodule_tmp account.so\nmodule_app menu.so";
    lab.write("config", &format!("dns_server {dns}:53\n{modules}\n"));
    lab.write("accounts", "<sip:tcp@sip.example.net;transport=tcp>;auth_pass=tcp;regint=60\n");
    let _baresip = network.office(OFFICE, OFFICE_GATEWAY).host(DESK).daemon(&lab, "baresip", "baresip -4 -f $PWD");
    // The number of SIP connections shows at which site the phone is registered.
    let is_connected = |server: &Server<'_>| server.host().run("ss -Htn sport = :5060").contains("ESTAB");
    let check = page.commands("Check").remove(0);
    wait_until("baresip registers at fra", WAIT_TIMEOUT, || {
        is_connected(&servers[0]) && servers[1].run(&check).contains("tcp")
    });

    servers[0].kill();
    let failure = Instant::now();
    wait_until("baresip connects to lon", Duration::from_secs(90), || is_connected(&servers[1]));
    report(&format!("baresip moved to the next site after {:.1?}", failure.elapsed()));
    let mut attempts = 0..;
    wait_until("baresip can be called", WAIT_TIMEOUT, || {
        let label = format!("call-{}", attempts.next().unwrap());
        carrier.dial(&label, &PEER_KINDS[3].number(), AMS, Duration::ZERO);
        tests::process::tail(&lab.path("carrier.sip"), 100_000).contains("SIP/2.0 180")
    });
}
