//! Calls that an attended transfer or a Join has linked, with a party behind NAT, when their site is cut off.

use std::time::{Duration, Instant};

use tests::network::{CallState, Network, Peer, Server, wait_formed};
use tests::process::wait_until;
use tests::{Lab, Tool};

use crate::deployments::{survives, talk};
use crate::silent_site::billed;
use crate::sites::{
    self, AMS, DESK, EXTERNAL_NUMBER, FRA, LON, OFFICE, OFFICE_GATEWAY, PARTNERS, PEER_KINDS, PeerKind,
};
use crate::trial::SIP_PORTS;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const CALL: &str = "call";

struct Office<'lab> {
    servers: Vec<Server<'lab>>,
    carrier: Peer,
    receptionist: Peer,
    colleague: Peer,
}

impl<'lab> Office<'lab> {
    fn start(lab: &'lab Lab, network: &Network, colleague: &PeerKind, tables: &str) -> Self {
        let mut servers = sites::install(lab, network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
        let (carrier, desk) = (sites::carrier(lab, network), network.office(OFFICE, OFFICE_GATEWAY).host(DESK));
        let [receptionist, colleague] = [&PEER_KINDS[3], colleague].map(|kind| kind.start(lab, &desk, &[LON, FRA]));
        wait_formed(&mut servers);
        servers[0].apply(tables, &servers);
        receptionist.register();
        colleague.register();
        Self { servers, carrier, receptionist, colleague }
    }

    /// The carrier talks to the receptionist at [`LON`].
    fn called(lab: &'lab Lab, network: &Network, colleague: &PeerKind) -> Self {
        let office = Self::start(lab, network, colleague, &sites::tables());
        talk(CALL, [&office.carrier, &office.receptionist], &PEER_KINDS[3].number(), LON);
        office
    }

    /// The receptionist has then transferred the carrier to the colleague.
    fn transferred(lab: &'lab Lab, network: &Network, kind: &PeerKind) -> Self {
        let office = Self::called(lab, network, kind);
        talk(CALL, [&office.receptionist, &office.colleague], &kind.number(), LON);
        office.transfer();
        office
    }

    fn transfer(&self) {
        self.receptionist.transfer(CALL);
        let is_free = || self.receptionist.legs(CALL).iter().all(|leg| leg.state == CallState::ByeReceived);
        wait_until("the receptionist has left both calls", WAIT_TIMEOUT, is_free);
        self.keeps_talking(1);
    }

    /// Waits until the carrier and the colleague have heard each other for further `seconds`.
    #[track_caller]
    fn keeps_talking(&self, seconds: usize) {
        let since = Instant::now();
        let heard = |peer: &Peer| peer.legs(CALL)[0].audio.iter().filter(|at| **at > since).count();
        wait_until("audio continues", WAIT_TIMEOUT, || {
            heard(&self.carrier).min(heard(&self.colleague)) >= 10 * seconds
        });
    }

    /// The sum of a metric at the other sites.
    fn majority(&self, metric: &str) -> f64 {
        self.servers[0].metric(metric) + self.servers[2].metric(metric)
    }

    #[track_caller]
    fn partition(&self, network: &Network) {
        network.cut(&[LON], &[FRA, AMS]);
        wait_until("both takeovers are postponed", WAIT_TIMEOUT, || self.majority("tandem_takeover_waiting") == 2.0);
    }
}

#[test]
fn transferred_call_keeps_its_audio_in_a_partition_and_is_billed_in_full() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut office = Office::transferred(&lab, &network, &PEER_KINDS[2]);
    let transferred = Instant::now();
    office.partition(&network);
    office.keeps_talking(5);
    let least = transferred.elapsed();
    office.colleague.hang_up(CALL);
    wait_until("the carrier gets a BYE", WAIT_TIMEOUT, || office.carrier.legs(CALL)[0].state == CallState::ByeReceived);
    let most = office.receptionist.legs(CALL)[0].answered.expect("answered").elapsed();

    network.heal();
    wait_formed(&mut office.servers);
    let billed = billed(&office.servers, 2);
    assert!(
        billed.len() == 2 && billed.iter().all(|it| (least..=most).contains(it)),
        "{billed:?}, {least:?}, {most:?}"
    );
}

#[test]
fn transferred_call_moves_once_its_phone_fails_over() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut office = Office::transferred(&lab, &network, &PEER_KINDS[1]);
    office.partition(&network);
    network.cut(&[LON], &PARTNERS);
    office.servers[1].kill();
    survives(CALL, [&office.carrier, &office.colleague], Instant::now());
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn three_way_call_stays_at_its_site_through_a_partition() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut office = Office::called(&lab, &network, &PEER_KINDS[2]);
    office.colleague.join(CALL, &office.receptionist, LON);
    wait_until("the colleague has joined", WAIT_TIMEOUT, || office.colleague.legs(CALL)[0].state == CallState::Up);
    office.partition(&network);

    network.heal();
    wait_formed(&mut office.servers);
    wait_until("the calls are left to their site", WAIT_TIMEOUT, || office.majority("tandem_takeover_waiting") == 0.0);
    assert_eq!(office.majority("tandem_calls_active"), 0.0);
    office.colleague.hang_up(CALL);
    survives(CALL, [&office.carrier, &office.receptionist], Instant::now());
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn transferred_call_keeps_its_audio_when_its_site_loses_only_sip() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let office = Office::transferred(&lab, &network, &PEER_KINDS[2]);
    network.cut_ports(LON, SIP_PORTS, &PARTNERS);
    wait_until("the carrier's call moves", 2 * WAIT_TIMEOUT, || office.majority("tandem_calls_active") > 0.0);
    office.keeps_talking(8);
    assert_eq!(office.majority("tandem_calls_active"), 1.0, "the phone's call stays");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn linked_call_stops_billing_when_the_other_runs_out_of_credit_in_a_partition() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let tables = sites::tables().replace("'allow'", "'refuse'").replace("balance = '1000'", "balance = '0.70'");
    let mut office = Office::start(&lab, &network, &PEER_KINDS[2], &tables);
    let dialled = Instant::now();
    talk(CALL, [&office.colleague, &office.receptionist], &PEER_KINDS[3].number(), LON);
    talk(CALL, [&office.receptionist, &office.carrier], EXTERNAL_NUMBER, LON);
    office.transfer();
    office.partition(&network);
    let last_audio = || *office.carrier.legs(CALL)[0].audio.last().expect("it had audio");
    wait_until("the credit ran out 3 s ago", 3 * WAIT_TIMEOUT, || last_audio().elapsed() > Duration::from_secs(3));
    let most = last_audio() - dialled + Duration::from_secs(1);

    network.heal();
    wait_formed(&mut office.servers);
    let billed = billed(&office.servers, 2);
    assert!(billed.iter().all(|it| *it <= most), "{billed:?} for {most:?}");
}
