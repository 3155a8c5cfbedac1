//! An erased number disappears from everything that a node serves or still sends.

use std::sync::atomic::Ordering;
use tests::audio::G711::Pcma;
use tests::node::send;
use tests::process::wait_until;
use tests::{Lab, Node};

use crate::management::events::clients::{Receiver, Stream};
use crate::media::media_services::{WAIT_TIMEOUT, hear_each_other, number_of, party, tables};

#[test]
fn erased_number_leaves_files_searches_events_traces_and_recordings() {
    let lab = Lab::shared();
    let tables = tables(&lab, "", &[(10, ""), (20, "record = true")]);
    let node = Node::start_with(&lab, &tables, "[recording]\nreserve_mb = 0");
    let live = Stream::open(&node.url(), "", &[]).expect("opens");
    let (caller, callee, number) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma), number_of(20));
    assert_eq!(caller.call(&node.sip(), &number), 200, "{}", node.log());
    hear_each_other([(&caller, 10), (&callee, 20)]);
    wait_until("the call has an event", WAIT_TIMEOUT, || !live.events().is_empty());
    let before_the_end = live.last_id();
    assert_eq!(caller.hang_up(), 200);

    let call = format!("calls/{}", node.wait_cdrs(1)[0].call_id);
    let get = |path: &str| send("GET", &format!("{}/api/v1/{path}", node.url()), "", "");
    let events = || {
        let stream = Stream::open(&node.url(), "", &[("Last-Event-ID", &before_the_end)]).expect("resumes");
        wait_until("the CDR's event", WAIT_TIMEOUT, || {
            stream.events().iter().any(|event| event["type"] == "cdr.written")
        });
        serde_json::Value::from(stream.events()).to_string()
    };
    let served = || {
        let texts = [get("cdrs").1, get("cdrs/search").1, get(&call).1, events()];
        (texts.map(|text| text.contains(&number)), get(&format!("{call}/recording")).0)
    };
    wait_until("everything has the number", WAIT_TIMEOUT, || served() == ([true; 4], 200));
    assert_eq!(node.cli(&["cdr", "--erase", &number]).0, Some(0));
    assert_eq!(served(), ([false; 4], 404));
    assert!(get("cdrs").1.contains("erased"), "the row stays, for its amounts");

    let folder = lab.path("data").join(call.replace("calls", "recordings"));
    wait_until("the recording is marked", WAIT_TIMEOUT, || folder.join("party.erased").exists());
    let file = lab.path("storage.toml");
    std::fs::write(&file, "[[storage]]\nname = 'all'\ndelete_erased_recordings = true").expect("written");
    let (status, output) = node.cli(&["apply", "--yes", "-f", &file.to_string_lossy()]);
    assert_eq!(status, Some(0), "{output}");
    wait_until("the recording is deleted", WAIT_TIMEOUT, || !folder.exists());
}

#[test]
fn erasure_covers_the_recording_of_a_party_that_joined_the_call() {
    let lab = Lab::shared();
    let tables = tables(&lab, "", &[(10, ""), (20, ""), (26, "record = true")]);
    let node = Node::start_with(&lab, &tables, "[recording]\nreserve_mb = 0");
    let [caller, callee, third] = [10, 20, 26].map(|host| party(&lab, host, Pcma));
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    hear_each_other([(&caller, 10), (&callee, 20)]);
    assert_eq!(third.join(&node.sip(), &caller), 200);
    wait_until("the third party records", WAIT_TIMEOUT, || lab.path("data/recordings").exists());
    assert_eq!(third.hang_up(), 200);
    let call = node.wait_cdrs(1)[0].call_id.clone();
    assert_eq!(caller.hang_up(), 200);

    let get = |path: &str| send("GET", &format!("{}/api/v1/{path}", node.url()), "", "");
    let status = || get(&format!("calls/{call}/recording")).0;
    wait_until("both calls are stored", WAIT_TIMEOUT, || {
        get("cdrs/search").1.contains(&number_of(20)) && status() == 200
    });
    assert_eq!(node.cli(&["cdr", "--erase", &number_of(20)]).0, Some(0));
    assert_eq!(status(), 404);
    wait_until("the recording is marked", WAIT_TIMEOUT, || {
        lab.path("data/recordings").join(&call).join("party.erased").exists()
    });
}

#[test]
fn erased_number_leaves_queued_webhooks_and_the_backlog_of_a_sink() {
    let lab = Lab::shared();
    let receiver = Receiver::start(&lab);
    receiver.refuses.store(true, Ordering::Relaxed);
    let sink = receiver.row().replace("[[webhook]]", "[[sink]]\nkind = 'http'");
    let webhook = receiver.row() + "events = ['call.started', 'cdr.written']";
    let node = Node::start(&lab, &tables(&lab, "", &[(10, ""), (20, "")]).with(&sink).with(&webhook));
    let get = |path: &str| send("GET", &format!("{}/{path}", node.url()), "", "").1;
    wait_until("the sink is open", WAIT_TIMEOUT, || get("metrics").contains("sink=\"portal\""));
    let (caller, _callee, number) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma), number_of(20));
    assert_eq!((caller.call(&node.sip(), &number), caller.hang_up()), (200, 200), "{}", node.log());
    wait_until("the event is queued", WAIT_TIMEOUT, || get("api/v1/deliveries").contains("call.started"));
    wait_until("the CDR is written", WAIT_TIMEOUT, || get("api/v1/cdrs/search").contains(&number));
    assert_eq!(node.cli(&["cdr", "--erase", &number]).0, Some(0));

    receiver.refuses.store(false, Ordering::Relaxed);
    for kind in ["call.started", "cdr.written", "cdr.batch"] {
        let received = || receiver.events().into_iter().find(|event| event["type"] == kind);
        wait_until(kind, WAIT_TIMEOUT, || received().is_some());
        let text = received().expect("received").to_string();
        assert!(text.contains("erased") && !text.contains(&number), "{text}");
    }
}
