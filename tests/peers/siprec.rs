//! SIPREC against a third-party recorder: Kamailio with rtpengine (`make test-long SUITE=peers`).

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tests::audio::{self, G711};
use tests::capture::tshark;
use tests::handset::HandsetOptions;
use tests::kamailio::Kamailio;
use tests::process::{Process, holds_within, report, wait_until};
use tests::tables::{PORT, Tables};
use tests::{Cluster, Handset, Lab, Tool, has};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const CALLER: u8 = 10;
const CALLEE: u8 = 20;
const RECORDER: u8 = 30;
/// The tones of the caller and the callee, in hertz.
const TONES_HZ: [u32; 2] = [500, 1_000];

fn start_recorder(lab: &Lab) -> (Kamailio, Process) {
    let ip = lab.host(RECORDER);
    let probe = UdpSocket::bind((ip, 0)).expect("the lab's addresses are free");
    probe.set_read_timeout(Some(Duration::from_millis(100))).expect("a socket option");
    let responds = |port: u16, request: &str| {
        probe.send_to(request.as_bytes(), (ip, port)).is_ok() && probe.recv(&mut [0; 2_048]).is_ok()
    };
    let mut command = Command::new("rtpengine");
    command.args(["--config-file=none", "--foreground", "--log-stderr", "--table=-1", "--recording-method=pcap"]);
    command.args([format!("--interface={ip}"), format!("--listen-ng={ip}:22222")]);
    command.arg("--recording-format=eth").arg("--recording-dir").arg(lab.path("spool"));
    let rtpengine = Process::start(&mut command, lab.dir(), "rtpengine");
    wait_until("rtpengine responds", WAIT_TIMEOUT, || responds(22_222, "1 d7:command4:pinge"));

    let text = include_str!("siprec/kamailio.cfg").replace("RECORDER_IP", &ip.to_string());
    (Kamailio::start(lab, ip, &text), rtpengine)
}

/// The audio of each RTP stream in rtpengine's capture, by SSRC.
fn streams(capture: &Path) -> BTreeMap<String, Vec<i16>> {
    let mut streams = BTreeMap::<String, Vec<i16>>::new();
    // A packet of 20 ms has 12 bytes of header and 160 of audio, here in hexadecimal.
    for packet in tshark(capture, "udp.length == 180", &["udp.payload"]).concat() {
        let codes = (24..packet.len()).step_by(2).filter_map(|at| u8::from_str_radix(&packet[at..at + 2], 16).ok());
        streams.entry(packet[16..24].to_owned()).or_default().extend(codes.map(|code| G711::Pcma.decode(code)));
    }
    streams
}

/// The URIs of the participants in a metadata document, as Python's XML parser reads them.
fn participants(document: &str) -> String {
    const SCRIPT: &str = "import sys, xml.etree.ElementTree as tree\n\
        print(*(name.get('aor') for name in tree.fromstring(sys.argv[1]).iterfind('{*}participant/{*}nameID')))";
    let output = Command::new("python3").args(["-c", SCRIPT, document]).output().expect("Python starts");
    assert!(output.status.success(), "{}\n{document}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs Kamailio and rtpengine"]
fn kamailio_with_rtpengine_records_a_call_whose_site_is_killed() {
    if !has(Tool::Tshark) {
        return;
    }
    let lab = Lab::shared();
    let ((_kamailio, _rtpengine), mut cluster) = (start_recorder(&lab), Cluster::three_sites(&lab));
    let tables = Tables::default().account("acme", "retail").ingress("pbx", lab.host(CALLER), "");
    let tables = tables.egress("carrier", lab.host(CALLEE), "udp").egress("recorder", lab.host(RECORDER), "udp");
    let text =
        tables.plan("retail", &["carrier"]).text().replace("name = \"pbx\"", "name = \"pbx\"\nsiprec = \"recorder\"");
    cluster.wait_revision(cluster.apply("fra-1", &text), WAIT_TIMEOUT);
    let party = |host: u8, tone_hz: u32| Handset::bind(&lab, host, PORT, HandsetOptions::new(G711::Pcmu, tone_hz));
    let (caller, callee) = (party(CALLER, TONES_HZ[0]), party(CALLEE, TONES_HZ[1]));
    let talk = || {
        caller.wait_tone(TONES_HZ[1]);
        let began = Instant::now();
        wait_until("three seconds of audio", WAIT_TIMEOUT, || {
            callee.heard_since(began).len() >= 3 * audio::SAMPLE_RATE
        });
    };
    assert_eq!(caller.call(&cluster.member("lon-1").sip(), "442071230000"), 200);
    talk();
    let killed = Instant::now();
    cluster.kill("lon-1");
    talk();
    let gap = caller.longest_gap(killed);
    assert_eq!(caller.hang_up(), 200);
    let log = || std::fs::read_to_string(lab.path("kamailio.out")).unwrap_or_default();
    assert!(holds_within(WAIT_TIMEOUT, || log().contains("session ended")), "{}", log());

    let log = log();
    let documents: Vec<&str> = log.lines().filter(|line| line.starts_with("<recording")).collect();
    assert!(matches!(documents[..], [first, second] if first == second), "{log}");
    assert!(participants(documents[0]).contains(&format!("442071230000@{}", lab.host(CALLEE))), "{log}");
    let files = |folder: &str| -> Vec<PathBuf> {
        std::fs::read_dir(lab.path(folder)).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    };
    wait_until("rtpengine finishes the recording", WAIT_TIMEOUT, || !files("spool/metadata").is_empty());
    let captures = files("spool/pcaps");
    assert_eq!(captures.len(), 1, "one recording for the whole call");
    let streams = streams(&captures[0]);
    let seconds = |tone_hz: u32| -> Vec<f64> {
        let frames = |samples: &Vec<i16>| {
            samples.chunks_exact(audio::FRAME_SAMPLES).filter(|frame| audio::tone_share(frame, tone_hz) > 0.9).count()
        };
        streams.values().map(frames).filter(|frames| *frames > 0).map(|frames| frames as f64 / 50.0).collect()
    };
    let recorded = TONES_HZ.map(seconds);
    report(&format!("seconds of each party recorded from each node: {recorded:?}; silence for the caller: {gap:.2?}"));
    assert_eq!(streams.len(), 4, "two streams from each node");
    assert!(recorded.iter().all(|parts| parts.len() == 2 && parts.iter().all(|seconds| *seconds > 2.0)));
}
