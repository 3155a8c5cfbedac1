//! Runs the phones of pjsua2: `peers/pjsua/phones.py` in the Python environment that `scripts/install` makes.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::audio;
use crate::process::{Process, wait_until};
use crate::{Lab, Node, node, page};

/// Alice's host number.
pub const ALICE: u8 = 30;
/// Bob's host number.
pub const BOB: u8 = 31;
/// Alice's number in the tables.
pub const ALICE_NUMBER: &str = "+442071230001";
/// Bob's number in the tables.
pub const BOB_NUMBER: &str = "+442071230002";
/// The seed of the calling phone's audio.
pub const CALLER_SEED: u32 = 1;
/// The seed of the called phone's audio.
pub const CALLEE_SEED: u32 = 77;

/// The longest scenario takes a quarter of this.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(90);

/// Plays `scenario`, through `node` or directly from phone to phone, and returns what the phones saw.
#[track_caller]
pub fn play(lab: &Lab, node: Option<&Node<'_>>, scenario: &str, more: &[&str]) -> Value {
    Phones::start(lab, node.map(Node::sip).as_deref(), scenario, more).end()
}

/// The phones while they play.
pub struct Phones {
    process: Process,
}

impl Phones {
    /// Starts `scenario`, through the node at `sip` or directly from phone to phone.
    #[track_caller]
    pub fn start(lab: &Lab, sip: Option<&str>, scenario: &str, more: &[&str]) -> Self {
        write_speech(lab);
        let address = |host: IpAddr| host.to_string();
        let mut command = Command::new(python());
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/peers/pjsua/phones.py")).arg(scenario);
        command.arg("--dir").arg(lab.dir());
        command.args(["--alice", &address(lab.host(ALICE)), "--bob", &address(lab.host(BOB))]);
        if let Some(sip) = sip {
            command.args(["--node", sip]);
            command.args(["--alice-number", ALICE_NUMBER, "--bob-number", BOB_NUMBER]);
        }
        command.args(more).env("PYTHONUNBUFFERED", "1");
        Self { process: Process::start(&mut command, lab.dir(), &format!("phones-{scenario}")) }
    }

    /// Waits until they report this stage. Panics if they exit first.
    #[track_caller]
    pub fn wait_for(&mut self, word: &str) {
        wait_until(&format!("the phones say {word}"), SCENARIO_TIMEOUT, || {
            let runs = self.process.runs();
            let output = self.process.output();
            let is_reported = output.lines().any(|line| line == word);
            assert!(runs || is_reported, "the phones ended before they said {word}:\n{output}");
            is_reported
        });
    }

    /// Waits for their end, and returns what they saw.
    #[track_caller]
    pub fn end(self) -> Value {
        self.end_within(SCENARIO_TIMEOUT)
    }

    /// The same of a scenario that takes longer.
    #[track_caller]
    pub fn end_within(mut self, limit: Duration) -> Value {
        let status = self.process.wait(limit);
        let output = self.process.output();
        assert!(status.success(), "the phones ended with {status}:\n{output}");
        seen(&output)
    }
}

fn seen(output: &str) -> Value {
    let result = output.lines().rev().find(|line| line.starts_with('{')).expect("the phones print what they saw");
    serde_json::from_str(result).expect("what they print is JSON")
}

/// A phone changes its address in the middle of a call, by `peers/pjsua/moves.sh`; what it saw. It takes
/// [`crate::Tool::World`].
#[track_caller]
pub fn moves(lab: &Lab) -> Value {
    in_two_networks(lab, "")
}

/// Three phones of Linphone there: one holds another for so long, moves, and is transferred; what they heard, by
/// `peers/linphone/day.py`. It takes [`crate::Tool::Linphone`] as well.
#[track_caller]
pub fn linphones(lab: &Lab, held: Duration) -> Value {
    in_two_networks(lab, &held.as_secs().to_string())
}

#[track_caller]
fn in_two_networks(lab: &Lab, held: &str) -> Value {
    write_speech(lab);
    let mut shell = page::world("\"$SCRIPT\" \"$FOLDER\" $HELD || { tail \"$FOLDER\"/*.out; exit 1; }");
    shell.env("HELD", held);
    shell.env("SCRIPT", concat!(env!("CARGO_MANIFEST_DIR"), "/peers/pjsua/moves.sh")).env("FOLDER", lab.dir());
    shell
        .env("TANDEM", node::executable())
        .env("PYTHON", python())
        .env_remove("TANDEM_NODE")
        .env("TANDEM_CLIENT_CONFIG", "");
    let output = shell.output().expect("it starts");
    let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{printed}");
    seen(&printed)
}

/// Writes the audio that the phones play.
fn write_speech(lab: &Lab) {
    audio::write_wav(&lab.path("spoken-by-caller.wav"), &audio::speech(CALLER_SEED));
    audio::write_wav(&lab.path("spoken-by-callee.wav"), &audio::speech(CALLEE_SEED));
}

/// Asserts that the last `seconds` of audio in the recording `file` are what was spoken by `seed`, sample by sample.
///
/// The phones neither conceal nor discard frames, so scheduling can only add silence. Any lost or altered packet fails.
#[track_caller]
pub fn assert_heard(lab: &Lab, file: &str, seed: u32, seconds: usize) {
    let spoken: Vec<i16> = audio::speech(seed).into_iter().map(audio::through_pcmu).collect();
    let heard = audio::read_wav(&lab.path(&format!("{file}.wav")));
    let heard = audio::without_underruns(&heard);
    assert!(heard.len() >= seconds * audio::SAMPLE_RATE, "{file}: only {} samples", heard.len());
    let last = &heard[heard.len() - seconds * audio::SAMPLE_RATE..];
    assert!(
        audio::is_excerpt(&spoken, last),
        "{file}: not what was spoken: {:?}",
        audio::compare(&spoken.repeat(2), last)
    );
}

/// The environment that `scripts/install` makes.
pub fn folder() -> PathBuf {
    let home = std::env::var_os("HOME").map_or_else(std::env::temp_dir, PathBuf::from);
    std::env::var_os("TANDEM_VENV").map_or_else(|| home.join(".cache/tandem-venv"), PathBuf::from)
}

fn python() -> PathBuf {
    let python = folder().join("bin/python");
    assert!(python.exists(), "{} is missing: run scripts/install system", python.display());
    python
}
