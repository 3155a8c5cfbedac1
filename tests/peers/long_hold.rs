//! Calls left on hold by third-party phones: `make test-long SUITE=peers`.

use std::time::{Duration, Instant};

use tests::pjsua::{self, ALICE_NUMBER, BOB_NUMBER, CALLEE_SEED, CALLER_SEED, Phones};
use tests::process::{sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Baresip, Lab, Node, Tool};

/// Longer than any mapping of a NAT, media timeout or registration of these phones.
const HOLD_TIME: Duration = Duration::from_secs(600);
/// The length of baresip's audio, which exceeds the hold time.
const SPEECH_SECONDS: usize = 700;
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
#[ignore = "ten minutes"]
fn pjsua2_resumes_a_call_after_ten_minutes_on_hold() {
    let lab = Lab::beside();
    let tables = Tables::default().account("acme", "retail").with("[[plan]]\nname = \"retail\"\norder = \"priority\"");
    let tables = tables.user("alice", "alice-secret", ALICE_NUMBER).user("bob", "bob-secret", BOB_NUMBER);
    let node = Node::start(&lab, &tables);
    let phones = Phones::start(&lab, Some(&node.sip()), "hold", &["--held", &HOLD_TIME.as_secs().to_string()]);
    let seen = phones.end_within(HOLD_TIME + WAIT_TIMEOUT * 3);
    assert_eq!(seen.get("error"), None, "{seen}\n{}", node.log());
    pjsua::assert_heard(&lab, "bob-after", CALLER_SEED, 1);
    pjsua::assert_heard(&lab, "alice-after", CALLEE_SEED, 1);
    let rows = node.wait_cdrs(1);
    assert!(rows[0].duration_ms > Some(600_000) && rows[0].ended_by == "caller", "{rows:#?}");
    node.wait_idle();
}

/// It dials as people in London do, is on hold for ten minutes, comes back with another address, and is transferred.
#[test]
#[ignore = "ten minutes"]
fn linphone_keeps_two_way_audio_in_a_call_with_a_long_hold() {
    if !tests::has(Tool::World) || !tests::has(Tool::Linphone) {
        return;
    }
    let seen = pjsua::linphones(&Lab::beside(), HOLD_TIME);
    let heard = seen["heard"].as_object().expect("what each phone heard at each moment");
    // Both sides at four moments; what is spoken is as loud as 9,000.
    assert_eq!(heard.len(), 8, "{seen}");
    assert!(heard.values().all(|loudest| loudest.as_u64() > Some(5_000)), "{seen}");
}

#[test]
#[ignore = "ten minutes"]
fn baresip_resumes_a_call_after_ten_minutes_on_hold() {
    let lab = Lab::beside();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let mut callee = Baresip::start_with(&lab, GATEWAY, "+441234", 21, SPEECH_SECONDS);
    let mut caller = Baresip::start_with(&lab, CALLER, "+442071230000", 11, SPEECH_SECONDS);
    caller.dial("+441234", &node.sip());
    wait_until("both talk and hear", WAIT_TIMEOUT, || {
        [&mut caller, &mut callee].into_iter().all(|agent| agent.is_talking() && agent.heard() > 8_000)
    });
    caller.hold();
    wait_until("the callee was told", WAIT_TIMEOUT, || callee.offers() > 1);
    sleep_until(Instant::now() + HOLD_TIME);
    assert!(caller.is_talking() && callee.is_talking(), "{}\n{}\n{}", caller.account(), callee.account(), node.log());
    // baresip 1.0 does not record the audio that it receives then, even without a node in between.
    let offers = callee.offers();
    caller.resume();
    wait_until("the callee is told that it is taken back", WAIT_TIMEOUT, || callee.offers() > offers);
    assert!(caller.is_talking() && callee.is_talking(), "{}\n{}\n{}", caller.account(), callee.account(), node.log());
    caller.hang_up();
    wait_until("the call ends on both sides", WAIT_TIMEOUT, || !caller.is_talking() && !callee.is_talking());
    let rows = node.wait_cdrs(1);
    assert!(rows[0].duration_ms > Some(600_000) && rows[0].ended_by == "caller", "{rows:#?}");
}
