//! Transcoding, DTMF conversion and announcements, judged by what the parties hear.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use tests::audio::G711::{Pcma, Pcmu};
use tests::audio::{self, G711};
use tests::handset::{Dtmf, HandsetOptions};
use tests::process::{report, wait_until};
use tests::tables::{PORT, Tables};
use tests::{Cluster, Handset, Lab, Node, timing};

pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The DID whose destination is the announcement `scale`.
const ANNOUNCEMENT_DID: &str = "442071239999";
/// The longest silence that a takeover may cause.
const MAX_AUDIO_GAP: Duration = Duration::from_secs(10);

/// The tone of the party at a host.
pub(crate) fn tone_of(host: u8) -> u32 {
    u32::from(host) * 50
}

/// The number that is routed to the party at a host.
pub(crate) fn number_of(host: u8) -> String {
    format!("44{host}12345678")
}

pub(crate) fn party(lab: &Lab, host: u8, codec: G711) -> Handset {
    Handset::bind(lab, host, PORT, HandsetOptions::new(codec, tone_of(host)))
}

/// One account with these lines, and a trunk in both directions for each host, with its own lines.
pub(crate) fn tables(lab: &Lab, account: &str, trunks: &[(u8, &str)]) -> Tables {
    let tables = Tables::default().account("acme", "retail").with(account).with("[[plan]]\nname = \"retail\"");
    let tables = trunks.iter().fold(tables, |tables, (host, _)| {
        tables.with(&format!("[[plan.route]]\nprefix = \"44{host}\"\ntrunks = [\"t{host}\"]"))
    });
    trunks.iter().fold(tables, |tables, (host, more)| {
        let ip = lab.host(*host);
        tables.with(&format!(
            "[[trunk]]\nname = \"t{host}\"\naccount = \"acme\"\nmedia = \"relay\"\nrefer = \"follow\"\n{more}\n\
             [trunk.ingress]\nfrom = [\"{ip}/32\"]\nplan = \"retail\"\ncaller_policy = \"pass\"\n\
             [trunk.egress]\ngateways = [{{ address = \"{ip}:{PORT}\" }}]"
        ))
    })
}

/// The tone of the announcement `scale` in its step number `step`.
fn step_hz(step: usize) -> u32 {
    1_500 + 50 * step as u32
}

/// Adds the announcement `scale`, which rises by a step every half second, and its DID.
fn with_scale(lab: &Lab, tables: Tables, steps: usize) -> Tables {
    let samples: Vec<i16> = (0..steps).flat_map(|step| audio::tone(step_hz(step), 500)).collect();
    audio::write_wav(&lab.path("scale.wav"), &samples);
    tables
        .with("[[announcement]]\nname = \"scale\"\nfile = \"scale.wav\"")
        .with(&format!("[[number]]\nnumber = \"+{ANNOUNCEMENT_DID}\"\naccount = \"acme\"\nto = \"announcement:scale\""))
}

/// The steps of `scale` in some audio, in order.
fn steps_in(samples: &[i16]) -> Vec<usize> {
    let step = |frame: &[i16]| (0..40).find(|step| audio::tone_share(frame, step_hz(*step)) > 0.9);
    let mut steps: Vec<_> = samples.chunks_exact(audio::FRAME_SAMPLES).step_by(5).filter_map(step).collect();
    steps.dedup();
    steps
}

#[track_caller]
pub(crate) fn hear_each_other([(one, one_host), (other, other_host)]: [(&Handset, u8); 2]) {
    one.wait_tone(tone_of(other_host));
    other.wait_tone(tone_of(one_host));
}

/// Some phones discard a new stream until its sequence numbers have passed those of the previous one.
#[track_caller]
fn assert_numbering_continues(party: &Handset) {
    for pair in party.packets().windows(2).filter(|pair| pair[0].ssrc != pair[1].ssrc) {
        let (before, after) = (pair[0].sequence, pair[1].sequence);
        assert!((-50..1000).contains(&after.wrapping_sub(before).cast_signed()), "{after} follows {before}");
    }
}

#[test]
fn a_transcoded_srtp_call_keeps_its_audio_through_hold_codec_changes_and_transfer() {
    let lab = Lab::shared();
    let trunks = [(10, "transcode = true\nsrtp = \"required\""), (20, ""), (21, "")];
    let node = Node::start(&lab, &tables(&lab, "", &trunks));
    let caller = Handset::bind(&lab, 10, PORT, HandsetOptions { srtp: true, ..HandsetOptions::new(Pcma, tone_of(10)) });
    let (callee, target) = (party(&lab, 20, Pcmu), party(&lab, 21, Pcmu));
    let both = [(&caller, 10), (&callee, 20)];
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    hear_each_other(both);

    for holder in [&caller, &callee] {
        assert_eq!([holder.set_hold(true), holder.set_hold(false)], [200; 2]);
        hear_each_other(both);
    }
    let packets = caller.packets();
    let is_next = |pair: &[tests::handset::ReceivedPacket]| pair[1].sequence == pair[0].sequence.wrapping_add(1);
    assert_eq!(packets.iter().map(|packet| packet.ssrc).collect::<BTreeSet<_>>().len(), 1);
    assert!(packets.windows(2).all(is_next), "hold left a gap in the sequence numbers");

    // The legs then share a codec, and then differ again.
    for codec in [Pcma, Pcmu] {
        assert_eq!(callee.change_codec(codec), 200);
        hear_each_other(both);
    }

    assert_numbering_continues(&caller);

    assert_eq!(callee.transfer(&number_of(21)), 202);
    hear_each_other([(&caller, 10), (&target, 21)]);
    assert_eq!(caller.hang_up(), 200);
    wait_until("the CDR names both codecs", WAIT_TIMEOUT, || node.cdrs().iter().any(|cdr| cdr.codec == "PCMA/PCMU"));
}

#[test]
fn each_digit_arrives_once_between_any_two_methods() {
    const DTMF_METHODS: [(Dtmf, &str); 3] =
        [(Dtmf::Events, "dtmf = \"rfc4733\""), (Dtmf::Info, "dtmf = \"info\""), (Dtmf::Tones, "dtmf = \"inband\"")];
    let lab = Lab::shared();
    // Each pair of methods has two trunks of its own, so that the calls run at the same time.
    let pairs =
        [(10, 0, 1), (12, 1, 2), (14, 2, 0)].map(|(host, a, b)| [(host, DTMF_METHODS[a]), (host + 1, DTMF_METHODS[b])]);
    let trunks: Vec<_> = pairs.iter().flatten().map(|(host, (_, line))| (*host, *line)).collect();
    let node = Node::start(&lab, &tables(&lab, "", &trunks));
    let (lab, sip) = (&lab, &node.sip());
    std::thread::scope(|scope| {
        for [(a, (a_method, _)), (b, (b_method, _))] in pairs {
            scope.spawn(move || {
                let (caller, callee) = (party(lab, a, Pcma), party(lab, b, Pcma));
                assert_eq!(caller.call(sip, &number_of(b)), 200);
                hear_each_other([(&caller, a), (&callee, b)]);
                for (from, sent, to, wanted) in
                    [(&caller, a_method, &callee, b_method), (&callee, b_method, &caller, a_method)]
                {
                    from.press("155#", &[sent]);
                    from.press("0", &[sent, Dtmf::Info]);
                    // Any duplicate precedes the last digit.
                    from.press("*", &[sent]);
                    wait_until("the last digit", WAIT_TIMEOUT, || to.digits(wanted).ends_with('*'));
                    for (method, _) in DTMF_METHODS {
                        let expected = if method == wanted { "155#0*" } else { "" };
                        assert_eq!(to.digits(method), expected, "from {sent:?} to {wanted:?}, received as {method:?}");
                    }
                }
                hear_each_other([(&caller, a), (&callee, b)]);
            });
        }
    });
}

#[test]
fn announcements_are_played_as_a_destination_before_a_rejection_as_ringback_and_on_hold() {
    let lab = Lab::shared();
    let account = "[account.announcements]\nunknown_number = \"scale\"\nringback = \"ringback\"\nhold = \"scale\"";
    let node = Node::start(&lab, &with_scale(&lab, tables(&lab, account, &[(10, ""), (20, ""), (21, "")]), 2));
    let caller = party(&lab, 10, Pcma);
    let callee =
        Handset::bind(&lab, 20, PORT, HandsetOptions { responds: 180, ..HandsetOptions::new(Pcma, tone_of(20)) });
    let _unknown = Handset::bind(&lab, 21, PORT, HandsetOptions { responds: 404, ..HandsetOptions::new(Pcma, 0) });

    assert_eq!(caller.call(&node.sip(), ANNOUNCEMENT_DID), 200, "{}", node.log());
    wait_until("the node hangs up", WAIT_TIMEOUT, || !caller.is_talking());
    assert_eq!(steps_in(&caller.heard()), [0, 1]);

    assert_eq!(caller.call(&node.sip(), &number_of(21)), 404);
    assert!(caller.responses().contains(&183), "{:?}", caller.responses());
    assert_eq!(steps_in(&caller.heard()), [0, 1]);
    assert_eq!(node.wait_cdrs(2).iter().filter(|cdr| cdr.is_answered()).count(), 1);

    caller.dial(&node.sip(), &number_of(20));
    caller.wait_tone(425);
    callee.answer();
    hear_each_other([(&caller, 10), (&callee, 20)]);

    let held = Instant::now();
    assert_eq!(callee.set_hold(true), 200);
    wait_until("the music repeats", WAIT_TIMEOUT, || steps_in(&caller.heard_since(held)).starts_with(&[0, 1, 0]));
    assert_eq!(callee.set_hold(false), 200);
    hear_each_other([(&caller, 10), (&callee, 20)]);
}

#[test]
fn without_cpu_budget_calls_prefer_a_route_without_transcoding_or_get_503() {
    let lab = Lab::shared();
    let trunks = [(10, "transcode = true"), (20, "codecs = [\"PCMU\"]"), (21, "")];
    let text = tables(&lab, "", &trunks).text().replace("[\"t21\"]", "[\"t20\", \"t21\"]");
    let node = Node::start_with_media(&lab, &Tables::default().with(&text), "engine_cores = 0");
    let (caller, other_codec, same_codec) = (party(&lab, 10, Pcma), party(&lab, 20, Pcmu), party(&lab, 21, Pcma));

    assert_eq!(caller.call(&node.sip(), &number_of(20)), 503);
    assert_eq!(caller.call(&node.sip(), &number_of(21)), 200);
    hear_each_other([(&caller, 10), (&same_codec, 21)]);
    assert!(other_codec.requests("INVITE").is_empty());
}

#[test]
fn a_transcoded_call_and_an_announcement_continue_when_their_node_is_killed() {
    const SCALE_STEPS: usize = 36;
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let trunks = [(10, "transcode = true\nsrtp = \"required\""), (11, ""), (20, "dtmf = \"inband\"")];
    let revision = cluster.apply("fra-1", with_scale(&lab, tables(&lab, "", &trunks), SCALE_STEPS).text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let caller = Handset::bind(&lab, 10, PORT, HandsetOptions { srtp: true, ..HandsetOptions::new(Pcma, tone_of(10)) });
    let (listener, callee, ingress) = (party(&lab, 11, Pcmu), party(&lab, 20, Pcmu), cluster.member("lon-1").sip());
    assert_eq!([caller.call(&ingress, &number_of(20)), listener.call(&ingress, ANNOUNCEMENT_DID)], [200; 2]);
    hear_each_other([(&caller, 10), (&callee, 20)]);
    let kept = || ["fra-1", "ams-1"].map(|name| cluster.member(name).metric("tandem_checkpoints_kept", ""));
    wait_until("both calls have a standby", WAIT_TIMEOUT, || kept().iter().sum::<f64>() >= 2.0);
    wait_until("the announcement is under way", WAIT_TIMEOUT, || steps_in(&listener.heard()).len() > 2);

    let (killed, before) = (Instant::now(), steps_in(&listener.heard()));
    cluster.kill("lon-1");
    hear_each_other([(&caller, 10), (&callee, 20)]);
    listener.wait_audio("the announcement", |samples| !steps_in(samples).is_empty());
    let gaps = [&caller, &callee, &listener].map(|party| party.longest_gap(killed));
    let steps = steps_in(&listener.heard());
    report(&format!("silence for the caller, the callee and the listener: {gaps:.2?}; steps heard: {steps:?}"));
    timing::within("the longest silence", gaps.into_iter().max().unwrap_or_default(), MAX_AUDIO_GAP);
    assert!(steps.is_sorted() && steps.len() > before.len(), "the announcement started again: {steps:?}");

    [&caller, &callee, &listener].into_iter().for_each(assert_numbering_continues);
    // The SRTP keys may be the same, so the new node must not use the same SSRC (RFC 3711 §9.1).
    let packets = caller.packets();
    assert_ne!(packets[0].ssrc, packets[packets.len() - 1].ssrc);
    caller.press("42", &[Dtmf::Events]);
    wait_until("the digits arrive as tones", WAIT_TIMEOUT, || callee.digits(Dtmf::Tones) == "42");
    assert_eq!(caller.hang_up(), 200);
    wait_until("the callee's call ends", WAIT_TIMEOUT, || !callee.is_talking());
}
