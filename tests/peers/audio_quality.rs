//! Known impairments of a call's audio come back in its CDR, its trace and the metrics.

use std::process::Command;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::{Duration, Instant};

use serde_json::Value;
use testenv::timing;
use tests::cdr::Cdr;
use tests::process::{Process, sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Lab, Node, Sipp, Tool};

use crate::media::{End, connect, end};

const PACKET: Duration = Duration::from_millis(20);
const LIMIT: Duration = Duration::from_secs(30);

/// Holds a call for as long as `during` runs. Every 20 ms, `send` gets the caller, the callee and a sequence number.
fn call(lab: &Lab, node: &Node<'_>, send: impl Fn(&End, &End, u16) + Send, during: impl FnOnce()) -> Cdr {
    let callee = Sipp::new(lab, GATEWAY, "callee").set("ring", "0");
    let (a, b, caller, callee) = connect(lab, node, Sipp::new(lab, CALLER, "caller_hung_up"), callee);
    std::thread::scope(|scope| {
        // Dropping the sender stops the audio, also after a panic.
        let ((_running, stopped), began) = (channel::<()>(), Instant::now());
        scope.spawn(move || {
            for n in (1..u16::MAX).take_while(|_| stopped.try_recv() == Err(TryRecvError::Empty)) {
                sleep_until(began + PACKET * u32::from(n));
                send(&a, &b, n);
            }
        });
        during();
        end(node, caller, callee);
    });
    node.wait_cdrs(1).remove(0)
}

#[test]
fn audio_that_stops_during_the_call_is_the_carriers_fault() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let send = |a: &End, b: &End, n: u16| {
        a.send(n);
        if n <= 100 {
            b.send(n);
        }
    };
    let row = call(&lab, &node, send, || node.wait_metric("tandem_media_one_way_total", "alpha", |count| count == 1.0));
    assert_eq!((&*row.silent_side, &*row.audio_fault), ("callee", "carrier"), "{row:?}");
    let (silent_ms, duration_ms) = row.silent_ms.zip(row.duration_ms).expect("both times");
    assert!((10_000..duration_ms).contains(&silent_ms) && row.mos.is_some_and(|mos| mos < 1.5), "{row:?}");
    timing::target((duration_ms - silent_ms).abs_diff(2_000) < 500, &format!("2 s of audio in {row:?}"));
    let shown = node.json(&["calls", "show", &row.call_id]);
    assert_eq!(shown["audio_diagnosis"], row.audio_diagnosis);
    assert!(shown["ladder"].to_string().contains("no audio from the callee for 1"), "{shown}");
    node.wait_metric("tandem_audio_faults_total", "carrier", |count| count == 1.0);
}

#[test]
fn a_paused_node_blames_itself() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let send = |a: &End, b: &End, n: u16| {
        a.send(n);
        b.send(n);
    };
    let row = call(&lab, &node, send, || {
        node.wait_metric("tandem_rtp_packets_total", "", |packets| packets >= 20.0);
        node.signal("STOP");
        sleep_until(Instant::now() + Duration::from_millis(3_500));
        node.signal("CONT");
    });
    assert_eq!((&*row.silent_side, &*row.audio_fault), ("", "tandem"), "{row:?}");
}

#[test]
fn loss_and_jitter_agree_with_tshark() {
    if !tests::has(Tool::Tshark) {
        return;
    }
    for kernel in ["off", "auto"] {
        let lab = Lab::shared();
        let node = Node::start_with_media(&lab, &Tables::usual(&lab), &format!("kernel = \"{kernel}\""));
        let (file, filter) = (lab.path("rtp.pcap"), format!("udp src port 6000 and src host {}", lab.host(CALLER)));
        let mut command = Command::new("tshark");
        command.args(["-n", "-q", "-i", "lo", "-c", "160", "-f", &filter, "-w"]).arg(&file);
        let mut capture = Process::start(&mut command, lab.dir(), "tshark");
        wait_until("tshark captures", LIMIT, || capture.output().contains("Capturing on") && file.exists());
        // Of the caller's 200 packets, every fifth is lost, and every second is 10 ms late.
        let send = |a: &End, b: &End, n: u16| {
            b.send(n);
            if n <= 200 && n % 5 != 3 {
                sleep_until(Instant::now() + PACKET / 2 * u32::from(n % 2));
                a.send(n);
            }
        };
        let row = call(&lab, &node, send, || assert!(capture.wait(LIMIT).success()));

        let arguments = ["-n", "-q", "-d", "udp.port==6000,rtp", "-z", "rtp,streams", "-r"];
        let output = Command::new("tshark").args(arguments).arg(&file).output().expect("tshark starts");
        let table = String::from_utf8_lossy(&output.stdout);
        // After the codec: packets, lost, and the minimum, mean and maximum of the interval and of the jitter.
        let (_, figures) = table.split_once("g711U").unwrap_or_else(|| panic!("no stream in {table}"));
        let figures: Vec<f64> = figures.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        let legs: Value = serde_json::from_str(&row.audio_legs).unwrap_or_else(|_| panic!("{row:?}"));
        let [packets, lost, jitter_ms] =
            ["packets", "lost", "jitter_ms"].map(|key| legs["caller"][key].as_f64().expect(key));
        assert_eq!([[packets, lost], [figures[0], figures[1]]], [[160.0, 40.0]; 2], "{legs} {table}");
        // A busy machine delays the relay, which adds jitter and may become the greater fault.
        assert!(jitter_ms > figures[6] * 0.7, "{legs} {table}");
        let agrees = (jitter_ms - figures[6]).abs() < 0.5 && row.audio_fault == "customer";
        timing::target(
            agrees,
            &format!("jitter of {jitter_ms} ms, by tshark {} ms. {}", figures[6], row.audio_diagnosis),
        );
    }
}
