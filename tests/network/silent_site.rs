//! A dead site whose phones do not fail over, which the other sites cannot tell from a partition.

use std::time::{Duration, Instant};

use tests::network::{CallState, Network, Server, wait_formed};
use tests::process::wait_until;
use tests::{Lab, Tool};

use crate::deployments::talk;
use crate::sites::{self, AMS, DESK, FRA, KINDS, LON, OFFICE, OFFICE_GATEWAY, OUTSIDE, PARTNERS};

const WAIT: Duration = Duration::from_secs(30);
const DURATION_LIMIT: Duration = Duration::from_secs(12);

#[test]
fn carrier_gets_a_bye_at_the_duration_limit() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut servers = sites::install(&lab, &network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
    let carrier = sites::carrier(&lab, &network);
    let phone = KINDS[2].start(&lab, &network.office(OFFICE, OFFICE_GATEWAY).host(DESK), &[LON]);
    wait_formed(&mut servers);
    let limited = format!("name = 'carrier'\nmax_call_seconds = {}", DURATION_LIMIT.as_secs());
    servers[0].apply(&sites::tables().replace("name = 'carrier'", &limited), &servers);
    phone.register();
    let dialled = Instant::now();
    talk("call", [&phone, &carrier], OUTSIDE, LON);
    wait_until("the call has lasted a second", WAIT, || carrier.legs("call")[0].audio.len() > 10);

    network.cut(&[LON], &[&[FRA, AMS], &PARTNERS[..]].concat());
    servers[1].kill();
    let talked = dialled.elapsed();
    wait_until("the carrier gets a BYE", WAIT, || carrier.legs("call")[0].state == CallState::ByeReceived);
    assert!(dialled.elapsed() >= DURATION_LIMIT, "in a partition, the call would have been cut short");

    network.heal();
    wait_formed(&mut servers);
    let rows = || servers.iter().flat_map(Server::cdrs).filter(|row| row.last && row.is_answered());
    let open = ["tandem_calls_active", "tandem_cdr_undecided", "tandem_cdr_pending"];
    let is_idle = |server: &Server<'_>| open.iter().all(|metric| server.metric(metric) == 0.0);
    wait_until("the CDR is written", WAIT, || rows().count() > 0 && servers.iter().all(is_idle));
    let billed: Vec<_> = rows().map(|row| Duration::from_millis(row.duration_ms.unwrap_or(0))).collect();
    assert!(matches!(billed[..], [one] if one <= talked + Duration::from_secs(1)), "{billed:?} for {talked:?}");
}
