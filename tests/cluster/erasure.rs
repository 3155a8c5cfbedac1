//! An erased number disappears from everything that a node serves.

use tests::audio::G711::Pcma;
use tests::node::send;
use tests::process::wait_until;
use tests::{Lab, Node};

use crate::events::clients::Stream;
use crate::media_services::{WAIT, hear_each_other, number_of, party, tables};

#[test]
fn erased_number_leaves_files_searches_events_traces_and_recordings() {
    let lab = Lab::shared();
    let tables = tables(&lab, "", &[(10, ""), (20, "record = true")]);
    let node = Node::start_with(&lab, &tables, "[recording]\nreserve_mb = 0");
    let live = Stream::open(&node.url(), "", &[]).expect("opens");
    let (caller, callee, number) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma), number_of(20));
    assert_eq!(caller.call(&node.sip(), &number), 200, "{}", node.log());
    hear_each_other([(&caller, 10), (&callee, 20)]);
    wait_until("the call has an event", WAIT, || !live.events().is_empty());
    let before_the_end = live.last_id();
    assert_eq!(caller.hang_up(), 200);

    let call = format!("calls/{}", node.wait_cdrs(1)[0].call_id);
    let get = |path: &str| send("GET", &format!("{}/api/v1/{path}", node.url()), "", "");
    let events = || {
        let stream = Stream::open(&node.url(), "", &[("Last-Event-ID", &before_the_end)]).expect("resumes");
        wait_until("the CDR's event", WAIT, || stream.events().iter().any(|event| event["type"] == "cdr.written"));
        serde_json::Value::from(stream.events()).to_string()
    };
    let served = || {
        let texts = [get("cdrs").1, get("cdrs/search").1, get(&call).1, events()];
        (texts.map(|text| text.contains(&number)), get(&format!("{call}/recording")).0)
    };
    wait_until("everything has the number", WAIT, || served() == ([true; 4], 200));
    assert_eq!(node.cli(&["cdr", "--erase", &number]).0, Some(0));
    assert_eq!(served(), ([false; 4], 404));
    assert!(get("cdrs").1.contains("erased"), "the row stays, for its amounts");
}
