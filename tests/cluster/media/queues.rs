//! Queues and conference rooms over three sites, with baresip.

use serde_json::{Value, json};
use tests::audio::{self, G711::Pcma};
use tests::handset::Dtmf;
use tests::process::wait_until;
use tests::{Baresip, Cluster, Lab, timing};

use crate::media::bridges::is_mix;
use crate::media::media_services::{WAIT_TIMEOUT, party, tables, tone_of};

const QUEUE: &str = "442071230000";
const ROOM: &str = "442071230001";
const HOSTS: [u8; 5] = [10, 20, 26, 34, 35];
const PASSWORD: &str = "long-and-secret-1";

fn start(lab: &Lab) -> Cluster<'_> {
    let rows = format!(
        "[[user]]\nname = 'ann'\naccount = 'acme'\npassword = '{PASSWORD}'
         [[queue]]\nname = 'support'\naccount = 'acme'\nagents = ['ann']
         [[room]]\nname = 'board'\naccount = 'acme'\npin = '135792'
         [[number]]\nnumber = '+{QUEUE}'\naccount = 'acme'\nto = 'queue:support'
         [[number]]\nnumber = '+{ROOM}'\naccount = 'acme'\nto = 'room:board'"
    );
    let cluster = Cluster::three_sites(lab);
    let revision = cluster.apply("fra-1", tables(lab, "", &HOSTS.map(|host| (host, ""))).with(&rows).text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    cluster
}

fn api(cluster: &Cluster<'_>, node: &str, method: &str, path: &str, body: &str) -> (u16, Value) {
    let url = format!("http://{}/api/v1/{path}", cluster.member(node).node().http);
    let (status, body) = tests::node::send(method, &url, "application/json", body);
    (status, serde_json::from_str(&body).unwrap_or_default())
}

/// The call IDs of a queue's callers or a room's participants, once there are `count`.
#[track_caller]
fn wait_calls(cluster: &Cluster<'_>, node: &str, (venue, list): (&str, &str), count: usize) -> Vec<String> {
    let mut status = Value::Null;
    let is_complete = timing::eventually(WAIT_TIMEOUT, || {
        status = api(cluster, node, "GET", &format!("{venue}/status"), "").1;
        status[list].as_array().is_some_and(|calls| calls.len() == count)
    });
    assert!(is_complete, "not {count} {list}: {status}");
    (0..count).map(|at| status[list][at]["call_id"].as_str().expect("an ID").to_owned()).collect()
}

fn phone(lab: &Lab, host: u8) -> Baresip {
    let phone = Baresip::start_with(lab, host, &format!("+4477009000{host}"), 0, 1);
    phone.set_audio(&audio::tone(tone_of(host), 1000).repeat(180));
    phone
}

/// Waits for new audio with the tones of these hosts, and nothing else.
#[track_caller]
fn hears(phone: &Baresip, hosts: &[u8]) {
    const SAMPLES: usize = 10 * audio::FRAME_SAMPLES;
    let fresh = phone.heard() + 4 * SAMPLES as u64;
    let is_right =
        || phone.heard() >= fresh && phone.last_heard(1).rchunks(SAMPLES).take(1).any(|it| is_mix(it, hosts));
    assert!(timing::eventually(WAIT_TIMEOUT, is_right), "no mix of {hosts:?}\n{}", phone.account());
}

/// The nodes, the coordinator first. It is found with a call that abandons the queue.
fn nodes(lab: &Lab, cluster: &Cluster<'_>) -> [&'static str; 3] {
    let mut nodes = ["fra-1", "lon-1", "ams-1"];
    let is_coordinator = |node: &str| cluster.member(node).metric("tandem_coordinated_calls", "") > 0.0;
    let caller = party(lab, 35, Pcma);
    assert_eq!(caller.call(&cluster.member(nodes[0]).sip(), QUEUE), 200);
    wait_until("a node coordinates the call", WAIT_TIMEOUT, || nodes.into_iter().any(is_coordinator));
    nodes.sort_by_cached_key(|node| !is_coordinator(node));
    assert_eq!(caller.hang_up(), 200);
    wait_calls(cluster, nodes[0], ("queues/support", "callers"), 0);
    nodes
}

#[test]
fn callers_keep_their_places_when_the_first_one_and_the_coordinator_lose_their_site() {
    let lab = Lab::shared();
    let mut cluster = start(&lab);
    let (nodes, queue) = (nodes(&lab, &cluster), ("queues/support", "callers"));
    let (mut callers, mut order) = ([10, 20, 26].map(|host| phone(&lab, host)), Vec::new());
    for (caller, node) in callers.iter_mut().zip(nodes) {
        caller.dial(QUEUE, &cluster.member(node).sip());
        order = wait_calls(&cluster, node, queue, order.len() + 1);
    }
    let agents = api(&cluster, nodes[1], "GET", "queues/support/status", "").1["agents"].take();
    assert_eq!(agents, json!([{ "user": "ann", "state": "offline" }]));
    let mut agent = phone(&lab, 42);

    cluster.kill(nodes[0]);
    agent.register("ann", PASSWORD, &cluster.member(nodes[2]).sip());
    for (at, caller) in callers[..2].iter_mut().enumerate() {
        hears(caller, &[42]);
        hears(&agent, &[HOSTS[at]]);
        assert_eq!(wait_calls(&cluster, nodes[1], queue, 2 - at), order[at + 1..]);
        caller.hang_up();
    }
    wait_until("the CDRs are counted", WAIT_TIMEOUT, || {
        let all = api(&cluster, nodes[1], "GET", "queues/support/statistics", "").1;
        ["answered", "abandoned", "overflowed"].map(|kind| all[kind]["calls"].as_u64()) == [3, 1, 0].map(Some)
    });
}

#[test]
fn conference_continues_when_a_participant_and_the_coordinator_lose_their_site() {
    let lab = Lab::shared();
    let mut cluster = start(&lab);
    let (nodes, room) = (nodes(&lab, &cluster), ("rooms/board", "participants"));
    let (mut phones, mut calls) = ([10, 20, 26].map(|host| phone(&lab, host)), Vec::new());
    for (phone, node) in phones.iter_mut().zip(nodes) {
        phone.dial(ROOM, &cluster.member(node).sip());
        wait_until("the prompt plays", WAIT_TIMEOUT, || phone.heard() > 1_000);
        "135792#".chars().for_each(|key| phone.press(key));
        calls = wait_calls(&cluster, node, room, calls.len() + 1);
    }
    // This one holds the call, and goes on sending its tone.
    let holder = party(&lab, 34, Pcma);
    assert_eq!(holder.call(&cluster.member(nodes[1]).sip(), ROOM), 200);
    holder.press("135792#", &[Dtmf::Info]);
    hears(&phones[0], &[20, 26, 34]);
    assert_eq!(holder.set_hold(true), 200);
    let hear_each_other = |phones: &[Baresip]| {
        phones.iter().zip([[20, 26], [10, 26], [10, 20]]).for_each(|(phone, others)| hears(phone, &others))
    };
    hear_each_other(&phones);
    let first = format!("rooms/board/participants/{}", calls[0]);
    assert_eq!(api(&cluster, nodes[1], "PATCH", &first, r#"{"muted": true}"#).0, 204);
    hears(&phones[1], &[26]);

    cluster.kill(nodes[0]);
    hears(&phones[0], &[20, 26]);
    assert_eq!(wait_calls(&cluster, nodes[1], room, 4)[..3], calls);
    hears(&phones[1], &[26]);
    "*6".chars().for_each(|key| phones[0].press(key));
    hear_each_other(&phones);
    assert_eq!([(); 2].map(|()| api(&cluster, nodes[2], "DELETE", &first, "").0), [204, 404]);
    wait_until("the removed call ends", WAIT_TIMEOUT, || !phones[0].is_talking());
    hears(&phones[2], &[20]);
}
