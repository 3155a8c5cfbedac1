//! Call records whose files a collector has taken away can still be looked up.

use std::time::Duration;

use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn cdrs_are_found_in_files_that_a_collector_has_moved() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let (pbx, _gateway) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let sip = node.sip();
    let talk = |called| {
        let call = pbx.dial(&sip, called, WAIT_TIMEOUT).expect("it is answered");
        assert_eq!(pbx.ask(&call, "BYE", &sip).map(|(code, _)| code), Some(200));
        node.wait_cdrs(1);
    };
    let shown = |words: &[&str]| {
        let (status, output) = node.cli(&[&["cdr"], words].concat());
        assert_eq!(status, Some(0), "{output}");
        output
    };
    talk("441111");
    wait_until("the call is listed", WAIT_TIMEOUT, || shown(&[]).contains("441111"));
    let all = shown(&[]);
    assert!(all.contains("441111") && !all.contains("were removed"), "{all}");

    let (here, archive) = (lab.path("data/cdr"), lab.path("archive"));
    std::fs::create_dir(&archive).expect("the lab's folder is writable");
    for file in std::fs::read_dir(&here).expect("it has written files").flatten() {
        std::fs::rename(file.path(), archive.join(file.file_name())).expect("whoever collects may take it");
    }
    let cursor = lab.path("cursor").to_string_lossy().into_owned();
    let in_files = || {
        let _ = std::fs::remove_file(&cursor);
        shown(&["--cursor-file", &cursor])
    };
    assert!(in_files().contains("--files"), "nobody takes what was collected for what never was");
    wait_until("the history still has the call", WAIT_TIMEOUT, || shown(&[]).contains("441111"));
    talk("442222");
    let rest = in_files();
    assert!(rest.contains("442222") && !rest.contains("441111") && rest.contains("--files"), "{rest}");

    let folder = archive.to_string_lossy();
    let found = |number| tests::node::run(&["cdr", "--files", &folder, "--number", number]);
    let (status, output) = found("441111");
    assert!(status == Some(0) && output.contains("441111"), "{output}");
    let (status, output) = found("442222");
    assert!(status == Some(0) && output.contains("no record"), "{output}");
}
