//! Voicemail on real nodes, judged by its audio.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tests::audio::{self, G711::Pcma};
use tests::handset::{Dtmf, HandsetOptions};
use tests::node::send;
use tests::prerequisites::{self, Tool};
use tests::process::{report, wait_until};
use tests::tables::{PORT, Tables};
use tests::{Baresip, Cluster, Handset, Lab, Node};

use crate::billing::mail::Server;

const WAIT_TIMEOUT: Duration = Duration::from_secs(45);
const DID: &str = "+442071230000";
const TONE_HZ: u32 = 600;
const NO_RESERVE: &str = "[recording]\nreserve_mb = 0\n";

fn tables(lab: &Lab) -> Tables {
    let from = [10, 11, 12].map(|host| lab.host(host).to_string());
    Tables::default().with(&format!(
        "[[account]]\nname = 'acme'\ncurrency = 'EUR'\n\
         [[trunk]]\nname = 'outside'\ningress = {{ from = {from:?}, caller_policy = 'pass' }}\n\
         [[number]]\nnumber = '{DID}'\naccount = 'acme'\nto = 'voicemail:ann'\n\
         [[user]]\nname = 'ann'\naccount = 'acme'\npassword = 'a long secret'\nvoicemail = true\n\
         voicemail_pin = '2718'\nvoicemail_email = 'ann@acme.example'\nvoicemail_messages = 2\nvoicemail_days = 1\n"
    ))
}

/// Ann's mailbox, through the API at this URL.
struct Mailbox(String);

impl Mailbox {
    fn url(&self, below: &str) -> String {
        format!("{}/api/v1/voicemail/ann{below}", self.0)
    }

    fn state(&self) -> Value {
        serde_json::from_str(&send("GET", &self.url(""), "", "").1).expect("JSON")
    }

    /// Waits until it has this many messages, and returns their IDs, newest first.
    #[track_caller]
    fn wait(&self, count: usize) -> Vec<String> {
        let messages = || self.state()["messages"].as_array().cloned().expect("a mailbox");
        wait_until(&format!("{count} messages"), WAIT_TIMEOUT, || messages().len() == count);
        messages().iter().map(|it| it["id"].as_str().expect("an ID").to_owned()).collect()
    }

    fn audio(&self, id: &str) -> Vec<i16> {
        let mut response = ureq::get(self.url(&format!("/{id}/audio"))).call().expect("the audio");
        let file = response.body_mut().read_to_vec().expect("the whole body");
        file[44..].as_chunks::<2>().0.iter().map(|bytes| i16::from_le_bytes(*bytes)).collect()
    }

    fn patch_user(&self, patch: &str) {
        let (status, body) = send("PATCH", &format!("{}/api/v1/users/ann", self.0), "application/json", patch);
        assert_eq!(status, 200, "{body}");
    }
}

/// The seconds of audio in a node's data directory.
fn stored(data_dir: impl AsRef<Path>) -> usize {
    let entries = |path| fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let objects = entries(data_dir.as_ref().join("voicemail")).flat_map(entries);
    objects.filter(|path| path.extension().is_some_and(|it| it == "voice")).count()
}

/// Calls the mailbox and presses keys.
#[track_caller]
fn enter(phone: &Handset, node: &str, keys: &str) {
    assert_eq!(phone.call(node, DID), 200);
    wait_until("the greeting", WAIT_TIMEOUT, || audio::peak(&phone.heard()) > 1000);
    phone.press(keys, &[Dtmf::Events]);
}

/// Presses keys that start a recording, and hangs up after two seconds of it.
#[track_caller]
fn record(phone: &Handset, node: &str, data_dir: impl AsRef<Path>, keys: &str) {
    let before = stored(&data_dir);
    enter(phone, node, keys);
    wait_until("the audio is stored", WAIT_TIMEOUT, || stored(&data_dir) >= before + 2);
    assert_eq!(phone.hang_up(), 200);
}

fn three_sites<'l>(lab: &'l Lab, more: &str) -> Cluster<'l> {
    let cluster = Cluster::three_sites(lab);
    cluster.wait_revision(cluster.apply("fra-1", tables(lab).with(more).text()), WAIT_TIMEOUT);
    cluster
}

#[test]
fn baresip_leaves_one_message_while_its_site_is_killed() {
    if !prerequisites::has(Tool::Smtp) {
        return;
    }
    let lab = Lab::shared();
    let smtp = Server::start(&lab, 30);
    let mut cluster = three_sites(&lab, &smtp.mailer(2525, "tls = 'off'"));
    let mailbox = Mailbox(format!("http://{}", cluster.member("fra-1").node().http));
    let survivors = ["fra-1", "ams-1"].map(|name| cluster.member(name).node().data_dir.clone());
    let seconds = || survivors.each_ref().map(stored);
    // The pitch tells the second of the call.
    let pitches = || (0..60).map(|second| 400 + 50 * second);
    let mut phone = Baresip::start(&lab, 10, "+447700900555", 1);
    phone.set_audio(&Vec::from_iter(pitches().flat_map(|hz| audio::tone(hz, 1000))));
    phone.dial(DID, &cluster.member("lon-1").sip());
    wait_until("another site has the start", WAIT_TIMEOUT, || seconds().iter().any(|count| *count >= 3));
    cluster.kill("lon-1");
    let enough = seconds().map(|count| count + 3);
    wait_until("the recording continues", WAIT_TIMEOUT, || {
        seconds().into_iter().zip(enough).all(|(now, least)| now >= least)
    });
    phone.hang_up();

    let samples = mailbox.audio(&mailbox.wait(1)[0]);
    let second = |part: &[i16]| pitches().position(|hz| audio::tone_share(part, hz) > 0.8);
    let mut heard: Vec<usize> = samples.chunks_exact(2 * audio::FRAME_SAMPLES).filter_map(second).collect();
    heard.dedup();
    report(&format!("the message has {} ms, from these seconds of the call: {heard:?}", samples.len() / 8));
    assert!(heard.len() >= 6 && heard.is_sorted(), "{heard:?}");
    assert_eq!(seconds()[0], seconds()[1], "it has two copies when it is announced");
    wait_until("the mail", WAIT_TIMEOUT, || smtp.received("Voicemail from +447700900555").len() == 1);
    assert!(audio::read_wav(&lab.path("voicemail.wav")) == samples);

    assert_eq!(cluster.member("fra-1").cli(&["cdr", "--erase", "+447700900555"]).0, Some(0));
    mailbox.wait(0);
    wait_until("the audio is gone", WAIT_TIMEOUT, || seconds() == [0, 0]);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn message_left_without_a_quorum_is_delivered_after_its_node_has_crashed() {
    let lab = Lab::shared();
    let mut cluster = three_sites(&lab, "");
    let (node, sip) = (cluster.member("lon-1").node().clone(), cluster.member("lon-1").sip());
    let phone = Handset::bind(&lab, 10, PORT, HandsetOptions::new(Pcma, TONE_HZ));
    enter(&phone, &sip, "");
    cluster.kill_together(&["fra-1", "ams-1"]);
    phone.press("#", &[Dtmf::Events]);
    wait_until("the audio is stored", WAIT_TIMEOUT, || stored(&node.data_dir) >= 2);
    cluster.kill("lon-1");
    cluster.start_all();
    let mailbox = Mailbox(format!("http://{}", cluster.member("fra-1").node().http));
    let ids = mailbox.wait(1);
    cluster.kill("lon-1");
    assert!(audio::tone_share(&mailbox.audio(&ids[0])[audio::SAMPLE_RATE..], TONE_HZ) > 0.8);
}

#[test]
fn owner_listens_deletes_and_records_a_greeting_until_guesses_lock_the_pin() {
    let lab = Lab::shared();
    let node = Node::start_with(&lab, &tables(&lab), NO_RESERVE);
    let (mailbox, sip, data) = (Mailbox(node.url()), node.sip(), lab.path("data"));
    let [caller, owner] =
        [(10, TONE_HZ), (11, 2000)].map(|(host, hz)| Handset::bind(&lab, host, PORT, HandsetOptions::new(Pcma, hz)));
    record(&owner, &sip, &data, "*2718#3#");
    wait_until("the greeting is saved", WAIT_TIMEOUT, || mailbox.state()["greeting"].is_object());
    record(&caller, &sip, &data, "");
    assert!(caller.heard().chunks_exact(2 * audio::FRAME_SAMPLES).any(|part| audio::tone_share(part, 2000) > 0.9));
    mailbox.wait(1);

    for keys in ["*1#2#3#", "*4#5#6#", "*2718#1"] {
        enter(&caller, &sip, keys);
        wait_until("the mailbox hangs up", WAIT_TIMEOUT, || !caller.is_talking());
    }
    assert!(mailbox.state()["locked"] == true && mailbox.state()["messages"][0]["heard"] == false);
    mailbox.patch_user(r#"{"voicemail_pin":"3141"}"#);
    enter(&owner, &sip, "*3141#1");
    owner.wait_tone(TONE_HZ);
    wait_until("the message is heard", WAIT_TIMEOUT, || mailbox.state()["messages"][0]["heard"] == true);
    owner.press("7", &[Dtmf::Events]);
    mailbox.wait(0);
}

#[test]
fn restore_returns_each_message_once_and_nothing_to_a_reused_name() {
    let lab = Lab::shared();
    let (config, data) = (format!("{NO_RESERVE}{}", tests::node::backup_section(&lab)), lab.path("data"));
    let node = Node::start_with(&lab, &tables(&lab), &config);
    let (mailbox, caller) = (Mailbox(node.url()), Handset::bind(&lab, 10, PORT, HandsetOptions::new(Pcma, TONE_HZ)));
    record(&caller, &node.sip(), &data, "#");
    mailbox.wait(1);
    // A message in progress takes the last place.
    enter(&caller, &node.sip(), "#");
    let late = Handset::bind(&lab, 11, PORT, HandsetOptions::new(Pcma, TONE_HZ));
    enter(&late, &node.sip(), "#");
    wait_until("the late caller is turned away", WAIT_TIMEOUT, || !late.is_talking());
    assert_eq!(caller.hang_up(), 200);
    let ids = mailbox.wait(2);
    let newest = mailbox.url(&format!("/{}", ids[0]));
    assert_eq!(send("PATCH", &newest, "application/json", r#"{"heard":true}"#).0, 204);
    let before = (mailbox.state(), mailbox.audio(&ids[1]));
    assert!(before.0["full"] == true && before.0["messages"][0]["heard"] == true);
    let backup = node.json(&["backup", "now"])["backup"]["id"].as_str().expect("an ID").to_owned();
    node.stop();
    fs::remove_dir_all(&data).expect("its disk is lost");

    let node = Node::start_empty(&lab, &config);
    let restore = || drop(node.json(&["backup", "restore", &backup]));
    restore();
    assert!((mailbox.state(), mailbox.audio(&ids[1])) == before, "{}", mailbox.state());
    assert_eq!([(); 2].map(|()| send("DELETE", &newest, "", "").0), [204, 404]);
    restore();
    assert_eq!(mailbox.wait(1), ids[1..]);

    for row in [format!("numbers/{DID}"), "users/ann?confirm=true".to_owned()] {
        let (status, body) = send("DELETE", &format!("{}/api/v1/{row}", node.url()), "", "");
        assert!((200..300).contains(&status), "{body}");
    }
    node.apply(&tables(&lab));
    restore();
    mailbox.wait(0);
}

#[test]
fn message_is_hidden_from_other_accounts_and_expires() {
    let lab = Lab::shared();
    let both = tables(&lab).with("[[account]]\nname = 'other'\ncurrency = 'EUR'");
    let mut node = Node::start_with(&lab, &both, NO_RESERVE);
    let (mailbox, data) = (Mailbox(node.url()), lab.path("data"));
    record(&Handset::bind(&lab, 10, PORT, HandsetOptions::new(Pcma, TONE_HZ)), &node.sip(), &data, "#");
    let audio = format!("/{}/audio", mailbox.wait(1)[0]);
    for (account, status) in [("acme", 200), ("other", 404)] {
        let created = node.json(&["tokens", "create", account, "--role", "customer", "--account", account]);
        let bearer = format!("Bearer {}", created["token"].as_str().expect("a token"));
        for below in ["", &audio] {
            let request = ureq::get(mailbox.url(below)).config().http_status_as_error(false).build();
            assert_eq!(request.header("authorization", &bearer).call().expect("a response").status(), status);
        }
    }
    node.restart_days_later(2);
    // This confirms the new time.
    let _ = fs::remove_file(data.join("clock"));
    mailbox.wait(0);
    wait_until("the audio is gone", WAIT_TIMEOUT, || stored(&data) == 0);
}
