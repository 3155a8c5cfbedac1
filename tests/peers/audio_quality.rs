//! Known impairments of a call's audio come back in its CDR, its trace and the metrics.

use std::net::UdpSocket;
use std::process::Command;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::{Duration, Instant};

use serde_json::Value;
use testenv::timing;
use tests::cdr::Cdr;
use tests::process::{Process, sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Lab, Node, Sipp, Tool};

use crate::media::{MediaEndpoint, connect, end};

const PACKET_TIME: Duration = Duration::from_millis(20);
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Holds a call for as long as `during` runs. Every 20 ms, `send` gets the caller, the callee and a sequence number.
fn call(
    lab: &Lab,
    node: &Node<'_>,
    send: impl Fn(&MediaEndpoint, &MediaEndpoint, u16) + Send,
    during: impl FnOnce(),
) -> Cdr {
    let callee = Sipp::new(lab, GATEWAY, "callee").set("ring", "0");
    let (a, b, caller, callee) = connect(lab, node, Sipp::new(lab, CALLER, "caller_hung_up"), callee);
    std::thread::scope(|scope| {
        // Dropping the sender stops the audio, also after a panic.
        let ((_running, stopped), began) = (channel::<()>(), Instant::now());
        scope.spawn(move || {
            for n in (1..u16::MAX).take_while(|_| stopped.try_recv() == Err(TryRecvError::Empty)) {
                sleep_until(began + PACKET_TIME * u32::from(n));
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
    let send = |a: &MediaEndpoint, b: &MediaEndpoint, n: u16| {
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
    let send = |a: &MediaEndpoint, b: &MediaEndpoint, n: u16| {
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

/// Captures so many RTP packets from a host.
fn capture(lab: &Lab, host: u8, packets: u32) -> Process {
    let (file, filter) = (lab.path("rtp.pcap"), format!("udp src port 6000 and src host {}", lab.host(host)));
    let mut command = Command::new("tshark");
    command.args(["-n", "-q", "-i", "lo", "-c", &packets.to_string(), "-f", &filter, "-w"]).arg(&file);
    let capture = Process::start(&mut command, lab.dir(), "tshark");
    wait_until("tshark captures", WAIT_TIMEOUT, || capture.output().contains("Capturing on") && file.exists());
    capture
}

/// Compares a loss in percent and a mean jitter with tshark's analysis of the capture, which lacks every fifth packet.
#[track_caller]
fn assert_agrees(lab: &Lab, loss_percent: &Value, jitter_ms: &Value) {
    let arguments = ["-n", "-q", "-d", "udp.port==6000,rtp", "-z", "rtp,streams", "-r"];
    let output = Command::new("tshark").args(arguments).arg(lab.path("rtp.pcap")).output().expect("tshark starts");
    let table = String::from_utf8_lossy(&output.stdout);
    // After the codec: packets, lost, and the minimum, mean and maximum of the interval and of the jitter.
    let (_, figures) = table.split_once("g711").unwrap_or_else(|| panic!("no stream in {table}"));
    let figures: Vec<f64> = figures.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let captured = figures[1] * 100.0 / (figures[0] + figures[1]);
    assert_eq!([loss_percent.as_f64(), Some(captured)], [Some(20.0); 2], "{table}");
    // A busy machine delays the node, which adds jitter.
    let jitter_ms = jitter_ms.as_f64().expect("the jitter");
    assert!(jitter_ms > figures[6] * 0.7, "{jitter_ms} {table}");
    timing::target(
        (jitter_ms - figures[6]).abs() < 0.5,
        &format!("jitter of {jitter_ms} ms, by tshark {} ms", figures[6]),
    );
}

/// `tandem readiness` uses the same client.
#[test]
fn a_test_calls_loss_and_jitter_agree_with_tshark() {
    if !tests::has(Tool::Tshark) {
        return;
    }
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let mut capture = capture(&lab, GATEWAY, 80);
    let socket = UdpSocket::bind((lab.host(GATEWAY), 6000)).expect("bound");
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("set");
    let callee = Sipp::new(&lab, GATEWAY, "callee").set("ring", "0").serve(1);
    let echo = std::thread::spawn(move || {
        let mut packet = [0; 2048];
        for n in 1..=100 {
            let (length, relay) = socket.recv_from(&mut packet).expect("the tone");
            if n % 5 != 3 {
                sleep_until(Instant::now() + PACKET_TIME / 2 * (n % 2));
                socket.send_to(&packet[..length], relay).expect("sent");
            }
        }
    });
    let (status, output) = node.cli(&["trunks", "test", "alpha", "+442079460000", "--seconds", "4", "--json"]);
    assert!(status == Some(1) && echo.join().is_ok() && capture.wait(WAIT_TIMEOUT).success(), "{output}");
    callee.done();
    let report: Value = serde_json::from_str(&output).expect("a report");
    let checks = report["gateways"][0]["checks"].as_array().expect("checks");
    let value = |name: &str| &checks.iter().find(|check| check["name"] == name).expect(name)["value"];
    assert_agrees(&lab, value("loss in"), value("jitter in"));
}

#[test]
fn loss_and_jitter_agree_with_tshark() {
    if !tests::has(Tool::Tshark) {
        return;
    }
    for kernel in std::iter::once("off").chain(tests::prerequisites::has_fast_path().then_some("required")) {
        let lab = Lab::shared();
        let node = Node::start_with_media(&lab, &Tables::usual(&lab), &format!("kernel = \"{kernel}\""));
        let mut capture = capture(&lab, CALLER, 160);
        // Of the caller's 200 packets, every fifth is lost, and every second is 10 ms late.
        let send = |a: &MediaEndpoint, b: &MediaEndpoint, n: u16| {
            b.send(n);
            if n <= 200 && n % 5 != 3 {
                sleep_until(Instant::now() + PACKET_TIME / 2 * u32::from(n % 2));
                a.send(n);
            }
        };
        let row = call(&lab, &node, send, || assert!(capture.wait(WAIT_TIMEOUT).success()));
        let legs: Value = serde_json::from_str(&row.audio_legs).unwrap_or_else(|_| panic!("{row:?}"));
        let [packets, lost] = ["packets", "lost"].map(|key| legs["caller"][key].as_f64().expect(key));
        assert_agrees(&lab, &(lost * 100.0 / (packets + lost)).into(), &legs["caller"]["jitter_ms"]);
        // On a busy machine, the node may be the greater fault.
        timing::target(row.audio_fault == "customer", &row.audio_diagnosis);
        node.wait_metric("tandem_media_kernel_packets_total", "", |packets| (packets > 100.0) == (kernel != "off"));
    }
}
