//! Calls that the API places and controls, judged by what their parties hear.

use serde_json::{Value, json};
use std::process::Command;
use tests::audio::{self, G711::Pcmu};
use tests::baresip::Baresip;
use tests::handset::{Dtmf, HandsetOptions};
use tests::process::wait_until;
use tests::tables::PORT;
use tests::{Cluster, Handset, Lab, Node, Page};

use crate::management::events::clients::Stream;
use crate::media::bridges::is_mix;
use crate::media::media_services::{WAIT_TIMEOUT, number_of, party, tables, tone_of};

const CALL_CONTROL_RIGHT: &str = "self_service.call_control = true";
/// The host whose tone the announcement `prompt` has.
const PROMPT_HOST: u8 = 40;

/// One node's API for calls, as an account uses it.
struct Api(String, &'static str);

impl Api {
    fn send(&self, path: &str, body: Option<Value>) -> (u16, Value) {
        let url = format!("{}/api/v1/calls{path}", self.0);
        let agent = ureq::Agent::from(ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build());
        let sent = match body {
            Some(body) => {
                agent.post(url).header("Tandem-Account", self.1).content_type("application/json").send(body.to_string())
            }
            None => agent.get(url).header("Tandem-Account", self.1).call(),
        };
        let mut response = sent.expect("the node responds");
        let body = response.body_mut().read_to_vec().expect("the whole body");
        (response.status().as_u16(), serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Returns the call's ID. A request that no node has served is repeated, as the manual advises.
    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> String {
        let mut response = (0, Value::Null);
        wait_until("a node serves the request", WAIT_TIMEOUT, || {
            response = self.send(path, Some(body.clone()));
            response.0 != 503
        });
        assert_eq!(response.0, 202, "{}", response.1);
        response.1["call_id"].as_str().expect("an ID").to_owned()
    }

    #[track_caller]
    fn place(&self, host: u8, action: &Value) -> String {
        self.post("", &json!({ "from": "trunk:t10", "to": number_of(host), "actions": [action] }))
    }

    /// Waits until a field of the call's last action has this value.
    #[track_caller]
    fn wait_for(&self, call: &str, field: &str, value: &str) {
        wait_until(&format!("`{field}` is `{value}`"), WAIT_TIMEOUT, || {
            let (_, all) = self.send(&format!("/{call}/actions"), None);
            all["actions"].as_array().and_then(|all| all.last()).is_some_and(|last| last[field] == value)
        });
    }
}

fn prompt(lab: &Lab) -> String {
    audio::write_wav(&lab.path("prompt.wav"), &audio::tone(tone_of(PROMPT_HOST), 40_000));
    format!("[[announcement]]\nname = 'prompt'\nfile = '{}'", lab.path("prompt.wav").display())
}

fn collect(max_digits: u32) -> Value {
    json!({ "action": "collect", "party": "callee", "announcement": "prompt", "max_digits": max_digits, "timeout_seconds": 60 })
}

#[track_caller]
fn wait_event(stream: &Stream, kind: &str, call: &str) -> Value {
    let find = || stream.events().into_iter().find(|event| event["type"] == kind && event["data"]["call_id"] == call);
    wait_until(kind, WAIT_TIMEOUT, || find().is_some());
    find().expect("it has arrived")["data"].take()
}

#[test]
fn placed_call_to_baresip_collects_and_is_transferred_although_its_site_is_killed() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let tables = tables(&lab, CALL_CONTROL_RIGHT, &[(10, ""), (20, ""), (26, ""), (34, "")]).with(&prompt(&lab));
    cluster.wait_revision(cluster.apply("fra-1", tables.text()), WAIT_TIMEOUT);
    let mut phone = Baresip::start(&lab, 20, &format!("+{}", number_of(20)), 1);
    phone.set_audio(&audio::tone(tone_of(20), 120_000));
    let hears = |phone: &Baresip, hosts: &[u8]| {
        let has_tones = || phone.last_heard(1).chunks_exact(2 * audio::FRAME_SAMPLES).any(|part| is_mix(part, hosts));
        wait_until(&format!("baresip hears {hosts:?}"), WAIT_TIMEOUT, has_tones);
    };
    let [person, supervisor] = [26, 34].map(|host| party(&lab, host, Pcmu));
    let [doomed, other] = ["lon-1", "ams-1"].map(|name| Api(cluster.member(name).node().url(), "acme"));
    let events = Stream::open(&other.0, "", &[("Tandem-Account", "acme")]).expect("it opens");

    let call = doomed.place(20, &collect(2));
    hears(&phone, &[PROMPT_HOST]);
    phone.press('4');
    other.wait_for(&call, "digits", "4");
    other.post(&format!("/{call}/actions"), &json!({ "action": "transfer", "to": number_of(26) }));
    other.place(34, &json!({ "action": "join", "call": call }));
    hears(&phone, &[34]);

    cluster.kill("lon-1");
    wait_until("the phone has moved", WAIT_TIMEOUT, || phone.offers() > 1);
    phone.press('2');
    assert_eq!(wait_event(&events, "call.action", &call)["digits"], "42");
    other.wait_for(&call, "state", "done");
    hears(&phone, &[26, 34]);
    assert_eq!(supervisor.hang_up(), 200);
    person.wait_tone(tone_of(20));
    phone.hang_up();
    wait_event(&events, "call.ended", &call);
}

#[test]
fn customer_collects_in_and_listens_to_its_own_call_whose_recording_is_announced() {
    let lab = Lab::shared();
    let tables = tables(&lab, CALL_CONTROL_RIGHT, &[(10, ""), (20, ""), (26, "record = true")]).with(&prompt(&lab));
    let tables = tables.account("rival", "retail").with(CALL_CONTROL_RIGHT).account("plain", "retail");
    let node = Node::start_with(&lab, &tables, "[recording]\nreserve_mb = 0");
    let [acme, rival, plain] = ["acme", "rival", "plain"].map(|account| Api(node.url(), account));
    let streams =
        ["acme", "rival"].map(|it| Stream::open(&node.url(), "", &[("Tandem-Account", it)]).expect("it opens"));
    // Their keys pass end to end until the first action.
    let [caller, callee] = [10, 20].map(|host| {
        Handset::bind(&lab, host, PORT, HandsetOptions { srtp: true, ..HandsetOptions::new(Pcmu, tone_of(host)) })
    });
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    callee.wait_tone(tone_of(10));
    let call = acme.send("", None).1["calls"][0]["id"].as_str().expect("a call").to_owned();
    let (actions, listen) = (format!("/{call}/actions"), json!({ "action": "listen", "call": call }));
    let to_queue = json!({ "action": "transfer", "to": "queue:sales" });
    for (api, path, body, status) in [
        (&plain, "", json!({ "from": "trunk:t10", "to": "1" }), 403),
        (&rival, "", json!({ "from": "trunk:t10", "to": "1" }), 422),
        (&rival, &*actions, collect(1), 404),
        (&acme, "", json!({ "from": "trunk:t10", "to": "1\r\nVia: x" }), 422),
        (&acme, &*actions, collect(33), 422),
        (&acme, "", json!({ "from": "trunk:t10", "to": "1", "actions": [to_queue] }), 422),
        (&acme, &*actions, json!({ "action": "play" }), 422),
        (&acme, &*actions, json!({ "action": "play", "announcement": "absent" }), 422),
        (&acme, &*actions, json!({ "action": "play", "announcement": "say:pause" }), 422),
        (&acme, &*actions, json!({ "action": "hangup", "to": "1" }), 422),
    ] {
        assert_eq!(api.send(path, Some(body.clone())).0, status, "{body}");
    }
    for (keys, method) in [("12", Dtmf::Events), ("34", Dtmf::Info)] {
        acme.post(&actions, &collect(2));
        callee.wait_tone(tone_of(PROMPT_HOST));
        callee.press(keys, &[method]);
        acme.wait_for(&call, "digits", keys);
        callee.wait_tone(tone_of(10));
        caller.wait_tone(tone_of(20));
        assert_eq!(caller.digits(method), "", "the peer gets no digit");
    }

    let supervisor = party(&lab, 26, Pcmu);
    let listening = acme.place(26, &listen);
    supervisor.wait_audio("both parties", |samples| is_mix(samples, &[10, 20]));
    caller.wait_tone(tone_of(20));
    assert_eq!(caller.hang_up(), 200);
    wait_until("the others are released", WAIT_TIMEOUT, || !callee.is_talking() && !supervisor.is_talking());
    let stored = wait_event(&streams[0], "recording.stored", &listening);
    assert!(stored["duration_ms"].as_u64() > Some(0));
    assert_eq!(acme.send(&format!("/{listening}/recording"), None).1["duration_ms"], stored["duration_ms"]);
    assert!(streams[1].events().is_empty());
}

#[test]
fn example_of_the_manual_places_a_call() {
    let lab = Lab::shared();
    let node = Node::start_with(&lab, &tables(&lab, "", &[(10, ""), (20, "")]).with(&prompt(&lab)), "");
    let callee = party(&lab, 20, Pcmu);
    let example = Page::read("integrate/call-control.md").blocks("Place a call").remove(0);
    let curl = example.replace("user:alice", "trunk:t10").replace("447700900123", &number_of(20));
    // This node needs no token.
    let curl = curl.replace("survey", "prompt").replace("-H \"Authorization: Bearer $TANDEM_TOKEN\"", "--noproxy '*'");
    let output = Command::new("sh").args(["-c", &curl]).env("TANDEM_NODE", node.url()).output().expect("sh runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("call_id"), "{output:?}");
    callee.wait_tone(tone_of(PROMPT_HOST));
}
