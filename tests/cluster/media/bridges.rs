//! Calls with more than two parties, judged by what each of them hears.

use tests::audio::{self, G711::Pcma, G711::Pcmu};
use tests::handset::HandsetOptions;
use tests::process::wait_until;
use tests::tables::PORT;
use tests::{Cluster, Handset, Lab, Node};

use crate::media::media_services::{WAIT_TIMEOUT, number_of, party, tables, tone_of};
use crate::media::recording::Recording;

/// Whether the audio has the tones of these hosts in equal parts, and nothing else.
pub(crate) fn is_mix(samples: &[i16], hosts: &[u8]) -> bool {
    hosts.iter().all(|host| audio::tone_share(samples, tone_of(*host)) > 0.85 / hosts.len() as f64)
}

/// Waits until each party hears all the others, and neither itself nor anything else.
#[track_caller]
fn hear_each_other(parties: &[(&Handset, u8)]) {
    for (party, own) in parties {
        let others: Vec<u8> = parties.iter().map(|(_, host)| *host).filter(|host| host != own).collect();
        party.wait_audio(&format!("the tones of {others:?} at {own}"), |samples| is_mix(samples, &others));
    }
}

#[test]
fn four_parties_on_two_nodes_hear_each_other_again_after_a_node_is_killed() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let revision = cluster.apply("fra-1", tables(&lab, "", &[(10, ""), (20, ""), (26, ""), (34, "")]).text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    // The keys of the first two pass end to end until a third party joins.
    let [caller, callee] = [10, 20].map(|host| {
        Handset::bind(&lab, host, PORT, HandsetOptions { srtp: true, ..HandsetOptions::new(Pcma, tone_of(host)) })
    });
    let (near, far) = (party(&lab, 26, Pcmu), party(&lab, 34, Pcma));
    let all = [(&caller, 10), (&callee, 20), (&near, 26), (&far, 34)];
    let [first, second] = ["lon-1", "ams-1"].map(|name| cluster.member(name).sip());
    assert_eq!(caller.call(&first, &number_of(20)), 200);
    hear_each_other(&all[..2]);
    assert_eq!([near.join(&first, &caller), far.join(&second, &callee)], [200; 2]);
    hear_each_other(&all);
    assert_eq!(caller.set_hold(true), 200);
    hear_each_other(&all[1..]);

    cluster.kill("lon-1");
    hear_each_other(&all[1..]);
    wait_until("the caller has moved", WAIT_TIMEOUT, || !caller.requests("INVITE").is_empty());
    assert_eq!(caller.set_hold(false), 200);
    hear_each_other(&all);
    assert_eq!([near.hang_up(), far.hang_up()], [200; 2]);
    hear_each_other(&all[..2]);
    assert_eq!(caller.hang_up(), 200);
    assert_eq!(far.join(&second, &callee), 481);
}

#[test]
fn third_party_is_recorded_needs_a_channel_and_stays_when_the_caller_leaves() {
    let lab = Lab::shared();
    let tables = tables(&lab, "channels = 2", &[(10, "record = true"), (20, ""), (26, ""), (34, "")]);
    let node = Node::start_with(&lab, &tables, "[recording]\nreserve_mb = 0");
    let [caller, callee, third, fourth] = [10, 20, 26, 34].map(|host| party(&lab, host, Pcma));
    let all = [(&caller, 10), (&callee, 20), (&third, 26)];
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    let recording = Recording::of_live_call(&node.url());
    hear_each_other(&all[..2]);
    assert_eq!([third.join(&node.sip(), &caller), fourth.join(&node.sip(), &caller)], [200, 503]);
    hear_each_other(&all);
    assert_eq!(recording.set_paused(true), 204);
    third.play_audio(&audio::tone(tone_of(34), 1000));
    callee.wait_audio("the secret", |samples| is_mix(samples, &[10, 34]));
    hear_each_other(&all);
    assert_eq!([recording.set_paused(false), caller.hang_up()], [204, 200]);
    hear_each_other(&all[1..]);
    assert_eq!(third.hang_up(), 200);
    wait_until("the last party is released", WAIT_TIMEOUT, || !callee.is_talking());

    let has = |hosts: &[u8]| {
        let file = recording.get("/audio", &[]).1;
        let frames = file.get(44..).unwrap_or_default().as_chunks::<4>().0;
        let left: Vec<i16> = frames.iter().map(|frame| i16::from_le_bytes([frame[0], frame[1]])).collect();
        left.chunks_exact(2 * audio::FRAME_SAMPLES).any(|part| is_mix(part, hosts))
    };
    wait_until("the end is stored", WAIT_TIMEOUT, || has(&[10, 26]) && has(&[26]));
    assert!(!has(&[10, 34]) && recording.gaps().iter().any(|(reason, _)| reason == "paused"));
    let cdrs = node.wait_cdrs(3);
    assert!(cdrs.iter().any(|cdr| cdr.ingress_trunk == "t26" && cdr.egress_trunk == "bridge:join" && cdr.last));
}
