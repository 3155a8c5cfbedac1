//! Calls behind NAT or over TLS at a site that is dead or partitioned, which the other sites cannot tell apart.

use std::time::{Duration, Instant};

use tests::network::{CallState, Network, Peer, Server, wait_formed};
use tests::process::wait_until;
use tests::{Lab, Tool};

use crate::deployments::{survives, talk};
use crate::sites::{self, AMS, DESK, EXTERNAL_NUMBER, FRA, LON, OFFICE, OFFICE_GATEWAY, PARTNERS, PEER_KINDS, TRUNK};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const DURATION_LIMIT: Duration = Duration::from_secs(12);

#[test]
fn carrier_gets_a_bye_at_the_duration_limit() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut servers = sites::install(&lab, &network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
    let carrier = sites::carrier(&lab, &network);
    let phone = PEER_KINDS[2].start(&lab, &network.office(OFFICE, OFFICE_GATEWAY).host(DESK), &[LON]);
    wait_formed(&mut servers);
    let limited = format!("name = 'carrier'\nmax_call_seconds = {}", DURATION_LIMIT.as_secs());
    servers[0].apply(&sites::tables().replace("name = 'carrier'", &limited), &servers);
    phone.register();
    let dialled = Instant::now();
    talk("call", [&phone, &carrier], EXTERNAL_NUMBER, LON);
    wait_until("the call has lasted a second", WAIT_TIMEOUT, || carrier.legs("call")[0].audio.len() > 10);

    network.cut(&[LON], &[&[FRA, AMS], &PARTNERS[..]].concat());
    servers[1].kill();
    let talked = dialled.elapsed();
    wait_until("the carrier gets a BYE", WAIT_TIMEOUT, || carrier.legs("call")[0].state == CallState::ByeReceived);
    assert!(dialled.elapsed() >= DURATION_LIMIT, "in a partition, the call would have been cut short");

    network.heal();
    wait_formed(&mut servers);
    let billed = billed(&servers, 1);
    assert!(matches!(billed[..], [one] if one <= talked + Duration::from_secs(1)), "{billed:?} for {talked:?}");
}

#[test]
fn call_that_ends_in_a_partition_is_billed_in_full_after_its_phone_fails_over() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut servers = sites::install(&lab, &network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
    let carrier = sites::carrier(&lab, &network);
    let phone = PEER_KINDS[1].start(&lab, &network.office(OFFICE, OFFICE_GATEWAY).host(DESK), &[LON, FRA]);
    wait_formed(&mut servers);
    servers[0].apply(&sites::tables(), &servers);
    // The takeover must wait even if the phone's messages do not show its NAT.
    phone.advertise(OFFICE);
    phone.register();
    let dialled = Instant::now();
    talk("call", [&phone, &carrier], EXTERNAL_NUMBER, LON);
    let answered = Instant::now();
    wait_until("the call has lasted a second", WAIT_TIMEOUT, || carrier.legs("call")[0].audio.len() > 10);

    network.cut(&[LON], &[FRA, AMS]);
    let majority = |metric: &str| servers[0].metric(metric) + servers[2].metric(metric);
    wait_until("the takeover is postponed", WAIT_TIMEOUT, || majority("tandem_takeover_waiting") > 0.0);
    let least = answered.elapsed();
    phone.hang_up("call");
    wait_until("the carrier gets a BYE", WAIT_TIMEOUT, || carrier.legs("call")[0].state == CallState::ByeReceived);
    let most = dialled.elapsed();
    network.cut(&[LON], &[OFFICE]);
    let is_asked = || std::fs::read_to_string(lab.path("carrier.sip")).is_ok_and(|log| log.contains("SIP/2.0 481"));
    wait_until("another site finds the phone, and asks the carrier about the call", WAIT_TIMEOUT, is_asked);

    network.heal();
    wait_formed(&mut servers);
    let billed = billed(&servers, 1);
    assert!(matches!(billed[..], [one] if (least..=most).contains(&one)), "{billed:?} for {least:?} to {most:?}");
}

#[test]
fn tls_trunk_without_a_certificate_is_reached_over_its_own_connections() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let (mut servers, [trunk, carrier]) = tls_call(&lab, &network);
    network.cut(&[LON], &[&[FRA, AMS], &PARTNERS[..]].concat());
    servers[1].kill();
    let failure = Instant::now();
    trunk.connect_tls(&lab, FRA);
    trunk.connect_tls(&lab, AMS);
    survives("call", [&carrier, &trunk], failure);
}

#[test]
fn the_wait_for_a_tls_trunk_is_not_billed_when_the_other_party_gives_up() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let (mut servers, [trunk, carrier]) = tls_call(&lab, &network);
    servers[1].kill();
    let (talked, heard) =
        (carrier.legs("call")[0].answered.expect("answered").elapsed(), trunk.legs("call")[0].audio.len());
    let has_waited = || trunk.legs("call")[0].audio.len() > heard + 50;
    wait_until("the new node has relayed one-way audio for five seconds", WAIT_TIMEOUT, has_waited);
    carrier.hang_up("call");

    wait_formed(&mut servers);
    let billed = billed(&servers, 1);
    assert!(matches!(billed[..], [one] if one <= talked + Duration::from_secs(1)), "{billed:?} for {talked:?}");
}

/// Three sites, and a trunk without a certificate that calls the carrier over TLS at [`LON`].
fn tls_call<'lab>(lab: &'lab Lab, network: &Network) -> (Vec<Server<'lab>>, [Peer; 2]) {
    let mut servers = sites::install(lab, network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
    let (carrier, trunk) = (sites::carrier(lab, network), PEER_KINDS[0].start(lab, &network.host(TRUNK), &[]));
    wait_formed(&mut servers);
    servers[0].apply(&sites::tables(), &servers);
    trunk.connect_tls(lab, LON);
    talk("call", [&trunk, &carrier], EXTERNAL_NUMBER, LON);
    wait_until("the call has lasted a second", WAIT_TIMEOUT, || carrier.legs("call")[0].audio.len() > 10);
    (servers, [trunk, carrier])
}

/// The durations of the answered calls, once there are that many and every CDR is final.
pub(crate) fn billed(servers: &[Server<'_>], calls: usize) -> Vec<Duration> {
    let rows = || servers.iter().flat_map(Server::cdrs).filter(|row| row.last && row.is_answered());
    let open = ["tandem_calls_active", "tandem_cdr_undecided", "tandem_cdr_pending"];
    let is_idle = |server: &Server<'_>| open.iter().all(|metric| server.metric(metric) == 0.0);
    wait_until("the CDR is written", WAIT_TIMEOUT, || rows().count() >= calls && servers.iter().all(is_idle));
    rows().map(|row| Duration::from_millis(row.duration_ms.unwrap_or(0))).collect()
}
