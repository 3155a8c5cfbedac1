//! Call recording, judged by the downloaded audio.

use std::net::TcpListener;
use std::process::Command;
use std::time::Instant;

use serde_json::Value;
use tests::audio::{self, G711::Pcma, G711::Pcmu};
use tests::node::send;
use tests::process::{report, wait_until};
use tests::{Cluster, Lab, Node, Page};

use crate::management::consoles::Session;
use crate::media::media_services::{WAIT_TIMEOUT, hear_each_other, number_of, party, tables, tone_of};

const DOCUMENTED_URL: &str = "http://127.0.0.1:8060/api/v1/calls/1f.1.9c2e5d10a4b7f368/recording";
const NOTICE_HZ: u32 = 2000;
const OTHER_ACCOUNT: &str = "[[account]]\nname = \"other\"\ncurrency = \"EUR\"";

/// The recording of a call, as one node's API serves it.
pub(crate) struct Recording(String);

impl Recording {
    /// That of the only live call.
    pub(crate) fn of_live_call(node: &str) -> Self {
        let calls: Value = serde_json::from_str(&send("GET", &format!("{node}/api/v1/calls"), "", "").1).expect("JSON");
        Self(format!("{node}/api/v1/calls/{}/recording", calls["calls"][0]["id"].as_str().expect("a call")))
    }

    /// The status and body of a GET request with these headers.
    pub(crate) fn get(&self, path: &str, headers: &[(&str, &str)]) -> (u16, Vec<u8>) {
        let request = ureq::get(format!("{}{path}", self.0)).config().http_status_as_error(false).build();
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let mut response = request.call().expect("the node responds");
        (response.status().as_u16(), response.body_mut().read_to_vec().expect("the whole body"))
    }

    /// Runs the manual's commands below `heading` on this recording, in the lab's directory.
    fn type_section(&self, lab: &Lab, heading: &str) {
        for command in Page::read("media/recording.md").commands(heading) {
            let command = command.replace(DOCUMENTED_URL, &self.0) + " --silent --fail";
            let status = Command::new("sh").args(["-c", &command]).current_dir(lab.dir()).status();
            assert!(status.expect("sh starts").success(), "{command}");
        }
    }

    pub(crate) fn set_paused(&self, is_paused: bool) -> u16 {
        send("PATCH", &self.0, "application/json", &format!("{{\"paused\":{is_paused}}}")).0
    }

    /// The reason and the milliseconds of each gap.
    pub(crate) fn gaps(&self) -> Vec<(String, u64)> {
        let described: Value = serde_json::from_slice(&self.get("", &[]).1).expect("JSON");
        let gap = |gap: &Value| Some((gap["reason"].as_str()?.to_owned(), gap["duration_ms"].as_u64()?));
        described["gaps"].as_array().into_iter().flatten().filter_map(gap).collect()
    }

    /// The tones of each channel, in order.
    fn tones(&self) -> [Vec<u32>; 2] {
        let (_, file) = self.get("/audio", &[]);
        let frames = file.get(44..).unwrap_or_default().as_chunks::<4>().0;
        [0, 2].map(|at| {
            let samples: Vec<i16> = frames.iter().map(|frame| i16::from_le_bytes([frame[at], frame[at + 1]])).collect();
            let known = [tone_of(10), tone_of(20), tone_of(21), NOTICE_HZ];
            // The notice is mixed with a party's tone.
            let least = |hz: u32| if hz == NOTICE_HZ { 0.4 } else { 0.9 };
            let tone = |part: &[i16]| known.into_iter().find(|hz| audio::tone_share(part, *hz) > least(*hz));
            let mut tones: Vec<_> = samples.chunks_exact(2 * audio::FRAME_SAMPLES).filter_map(tone).collect();
            tones.dedup();
            tones
        })
    }
}

#[test]
fn recording_has_each_leg_through_notice_pause_hold_and_transfer() {
    let lab = Lab::shared();
    audio::write_wav(&lab.path("notice.wav"), &audio::tone(NOTICE_HZ, 600));
    let trunks = [(10, "transcode = true"), (20, "record = true\nrecord_notice = \"notice\""), (21, "")];
    let notice = "[[announcement]]\nname = \"notice\"\nfile = \"notice.wav\"";
    let tables = tables(&lab, "", &trunks).with(notice).with(OTHER_ACCOUNT);
    let node = Node::start_with(&lab, &tables, "[recording]\nreserve_mb = 0");
    let (caller, callee, target) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma), party(&lab, 21, Pcmu));
    let both = [(&caller, 10), (&callee, 20)];
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    caller.wait_tone(NOTICE_HZ);
    hear_each_other(both);

    let recording = Recording::of_live_call(&node.url());
    recording.type_section(&lab, "Pause and resume");
    caller.play_audio(&audio::tone(tone_of(21), 500));
    callee.wait_tone(tone_of(21));
    hear_each_other(both);
    assert_eq!(recording.set_paused(false), 204);
    assert_eq!([callee.set_hold(true), callee.set_hold(false)], [200; 2]);
    hear_each_other(both);
    assert_eq!(callee.transfer(&number_of(21)), 202);
    target.wait_tone(NOTICE_HZ);
    hear_each_other([(&caller, 10), (&target, 21)]);
    assert_eq!(caller.hang_up(), 200);

    // What the caller said during the pause is missing, and only the new party hears the second notice.
    let (a, b, c) = (tone_of(10), tone_of(20), tone_of(21));
    let cdr = node.wait_cdrs(1).into_iter().find(|cdr| cdr.last).expect("a final row");
    wait_until("the end is stored", WAIT_TIMEOUT, || recording.tones()[0].ends_with(&[NOTICE_HZ, a, NOTICE_HZ, a]));
    let from_notice =
        recording.tones().map(|tones| Vec::from_iter(tones.into_iter().skip_while(|hz| *hz != NOTICE_HZ)));
    assert_eq!(from_notice, [vec![NOTICE_HZ, a, NOTICE_HZ, a], vec![NOTICE_HZ, b, c]]);
    assert!(matches!(&recording.gaps()[..], [(reason, 400..)] if reason == "paused"), "{:?}", recording.gaps());
    assert_eq!(format!("{}{}", node.url(), cdr.recording), format!("{}/audio", recording.0));
    assert_eq!(recording.get("/audio", &[("range", "bytes=8-11")]), (206, b"WAVE".into()));
    assert_eq!(recording.get("/audio", &[("range", "bytes=99999999-")]).0, 416);
    assert_eq!(["acme", "other"].map(|name| recording.get("/audio", &[("tandem-account", name)]).0), [200, 404]);
    assert_eq!(recording.set_paused(true), 404);
    recording.type_section(&lab, "Listen");
    assert!(std::fs::read(lab.path("call.wav")).is_ok_and(|file| file.starts_with(b"RIFF")));

    let page = format!("/calls/{}", cdr.call_id);
    let admin = Session::of_new_login(&node, &["anna", "--role", "admin"]);
    wait_until("the call's page has a player", WAIT_TIMEOUT, || admin.get(&page).body().contains("<audio"));
    let viewer = Session::of_new_login(&node, &["vic", "--role", "viewer"]);
    assert_eq!(viewer.get(&format!("{page}/recording")).status(), 403);

    let has_audio_files = || {
        let found = Command::new("find").arg(lab.dir()).args(["-name", "*.ulaw"]).output();
        !found.expect("find starts").stdout.is_empty()
    };
    assert!(has_audio_files());
    recording.type_section(&lab, "Delete a recording");
    assert!(!has_audio_files());
    assert_eq!(recording.get("/audio", &[]).0, 404);

    let audit = admin.get("/audit").into_body();
    assert!(
        ["Paused", "Resumed", "Accessed", "Deleted"]
            .iter()
            .all(|what| audit.contains(&format!("{what} the recording")))
    );
}

#[test]
fn recording_on_disk_is_served_while_the_bucket_fails() {
    let lab = Lab::shared();
    // Nothing listens at this address of the test.
    let bucket = format!("url = 'http://{}:9000/calls'\naccess_key = 'a'\nsecret_key = 's'", lab.host(30));
    let tables = tables(&lab, "", &[(10, "record = true"), (20, "")]);
    let node = Node::start_with(&lab, &tables, &format!("[recording]\nreserve_mb = 0\n[recording.s3]\n{bucket}"));
    let [caller, callee] = [10, 20].map(|host| party(&lab, host, Pcma));
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200);
    let recording = Recording::of_live_call(&node.url());
    hear_each_other([(&caller, 10), (&callee, 20)]);
    assert_eq!(caller.hang_up(), 200);
    wait_until("the audio is served", WAIT_TIMEOUT, || recording.tones() == [[tone_of(10)], [tone_of(20)]]);
    assert!(String::from_utf8_lossy(&recording.get("", &[]).1).contains(r#""missing":[{"node":"bucket""#));
}

#[test]
fn failed_storage_ends_only_calls_whose_recording_is_required() {
    let lab = Lab::shared();
    // A bucket that never answers, and a disk that has less room than the reserve.
    let bucket = TcpListener::bind((lab.host(30), 0)).expect("a port");
    let storage = format!(
        "[recording]\nreserve_mb = 4000000000\n[recording.s3]\nurl = \"http://{}/calls\"\naccess_key = \"a\"\nsecret_key = \"s\"",
        bucket.local_addr().expect("an address")
    );
    let trunks = [(10, "record = true"), (11, "record = true\nrecord_required = true"), (20, ""), (21, "")];
    let node = Node::start_with(&lab, &tables(&lab, "", &trunks), &storage);
    let [caller, strict, callee, _other] = [10, 11, 20, 21].map(|host| party(&lab, host, Pcma));
    assert_eq!([caller.call(&node.sip(), &number_of(20)), strict.call(&node.sip(), &number_of(21))], [200; 2]);
    assert_eq!(node.wait_cdrs(1)[0].reason, "recording failed");
    node.wait_metric("tandem_recording_lost_seconds_total", "", |seconds| seconds >= 3.0);
    for storage in ["disk", "bucket"] {
        assert!(node.metric("tandem_recording_failures_total", &format!("storage=\"{storage}\"")) > 0.0, "{storage}");
    }
    hear_each_other([(&caller, 10), (&callee, 20)]);
    assert!(caller.is_talking() && !strict.is_talking());
}

#[test]
fn recordings_continue_and_stay_paused_when_their_node_is_killed() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let trunks = [(10, "record = true"), (11, "record = true"), (20, ""), (21, "")];
    let revision = cluster.apply("fra-1", tables(&lab, "", &trunks).text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let [caller, paying, callee, agent] = [10, 11, 20, 21].map(|host| party(&lab, host, Pcma));
    let (ingress, api) = (cluster.member("lon-1").sip(), cluster.member("ams-1").node().url());
    assert_eq!(caller.call(&ingress, &number_of(20)), 200);
    let running = Recording::of_live_call(&api);
    let id_of = |call: &Value| call["id"].as_str().map(|id| format!("{api}/api/v1/calls/{id}/recording"));
    assert_eq!(paying.call(&ingress, &number_of(21)), 200);
    let calls = cluster.member("ams-1").json(&["calls"]);
    let mut urls = calls["calls"].as_array().expect("calls").iter().filter_map(id_of);
    let paused = Recording(urls.find(|url| *url != running.0).expect("a second call"));
    wait_until("the first seconds are stored", WAIT_TIMEOUT, || running.tones() == [[tone_of(10)], [tone_of(20)]]);

    assert_eq!(paused.set_paused(true), 204);
    let killed = Instant::now();
    cluster.kill("lon-1");
    paying.play_audio(&audio::tone(NOTICE_HZ, 30_000));
    agent.wait_tone(NOTICE_HZ);
    hear_each_other([(&caller, 10), (&callee, 20)]);
    let silence = caller.longest_gap(killed);
    caller.play_audio(&audio::tone(NOTICE_HZ, 1000));
    callee.wait_tone(NOTICE_HZ);
    hear_each_other([(&caller, 10), (&callee, 20)]);
    assert_eq!([caller.hang_up(), paying.hang_up()], [200; 2]);

    wait_until("the end is stored", WAIT_TIMEOUT, || running.tones()[0] == [tone_of(10), NOTICE_HZ, tone_of(10)]);
    let gaps = running.gaps();
    report(&format!("silence for the caller: {silence:.2?}; gaps in the recording: {gaps:?}"));
    // Beyond the silence, only the audio in the dead node's memory is lost.
    let most = silence.as_millis() as u64 + 4000;
    assert!(matches!(&gaps[..], [(reason, ms)] if reason == "takeover" && *ms < most), "{gaps:?}");
    // The node may have failed before it stored the start of the pause, which then follows a takeover gap.
    let ends_paused = || paused.gaps().last().is_some_and(|(reason, ms)| reason == "paused" && *ms >= 1000);
    wait_until("the new node's part is stored", WAIT_TIMEOUT, ends_paused);
    assert!(ends_paused() && !paused.tones()[0].contains(&NOTICE_HZ), "{:?}", paused.gaps());
}
