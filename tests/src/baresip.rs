//! baresip, a user agent with audio that sends from whatever address the kernel chooses, as phones behind a NAT do.
//!
//! It plays a WAV file, records received audio to another one packet by packet, and is controlled over TCP (its
//! `ctrl_tcp` module: JSON in netstrings).

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::process::{Process, wait_until};
use crate::tables::PORT;
use crate::{Lab, audio};

/// The port of its control interface.
const CONTROL_PORT: u16 = 4444;
/// How long it may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Seconds of audio it has to play, longer than almost any test.
const SPEECH_SECONDS: usize = 120;
/// The module directory of the Debian package.
const MODULE_DIRS: [&str; 3] =
    ["/usr/lib/baresip/modules", "/usr/lib64/baresip/modules", "/usr/local/lib/baresip/modules"];

/// One that runs. It answers every call.
pub struct Baresip {
    process: Process,
    control: TcpStream,
    /// Bytes that came in and make no whole netstring yet.
    pending: Vec<u8>,
    events: Vec<Value>,
    dir: PathBuf,
}

impl Baresip {
    /// Starts a phone with this number at host number `host`, playing audio generated from `seed`. Returns once it
    /// accepts commands.
    #[track_caller]
    pub fn start(lab: &Lab, host: u8, number: &str, seed: u32) -> Self {
        Self::start_with(lab, host, number, seed, SPEECH_SECONDS)
    }

    /// Like `start`, with the given number of seconds of audio.
    #[track_caller]
    pub fn start_with(lab: &Lab, host: u8, number: &str, seed: u32, seconds: usize) -> Self {
        Self::launch(lab, host, number, seed, seconds, ["", ""])
    }

    /// Starts a phone that accepts only encrypted audio, as set by `mediaenc`: `srtp-mand` or `dtls_srtp`. Given a
    /// certificate (with its key in the same file), it also listens for TLS, one port above the usual one.
    #[track_caller]
    pub fn start_encrypted(
        lab: &Lab,
        host: u8,
        number: &str,
        seed: u32,
        encryption: &str,
        certificate: Option<&Path>,
    ) -> Self {
        let certificate = certificate.map(|path| format!("sip_certificate {}\n", path.display())).unwrap_or_default();
        let config = format!("module srtp.so\nmodule dtls_srtp.so\nrtcp_mux yes\n{certificate}");
        Self::launch(lab, host, number, seed, SPEECH_SECONDS, [&format!(";mediaenc={encryption}"), &config])
    }

    /// Starts a phone that decodes VP8, and sends each picture back.
    #[track_caller]
    pub fn start_with_video(lab: &Lab, host: u8, number: &str) -> Self {
        let config = "module vp8.so\nmodule vidbridge.so\nvideo_source vidbridge,echo\nvideo_display vidbridge,echo\n\
                      video_size 640x480\nvideo_fps 20\n";
        Self::launch(lab, host, number, 1, SPEECH_SECONDS, ["", config])
    }

    /// Starts it with more in its account and its configuration.
    #[track_caller]
    fn launch(lab: &Lab, host: u8, number: &str, seed: u32, seconds: usize, [more, further]: [&str; 2]) -> Self {
        let name = format!("baresip-{host}");
        let dir = lab.path(&name);
        std::fs::create_dir_all(&dir).expect("the test's folder is writable");
        audio::write_wav(&dir.join("spoken.wav"), &audio::long_speech(seed, seconds));
        let address = lab.host(host).to_string();
        let account = format!("<sip:{number}@{address}>;answermode=auto;regint=0;audio_codecs=PCMU/8000/1{more}\n");
        let config = config(&address, &dir) + further;
        for (file, text) in [("config", config), ("accounts", account), ("contacts", String::new())] {
            std::fs::write(dir.join(file), text).expect("the test's folder is writable");
        }
        let mut command = Command::new("baresip");
        command.arg("-4").arg("-f").arg(&dir).current_dir(&dir);
        let mut process = Process::start(&mut command, lab.dir(), &name);
        let mut control = None;
        wait_until("baresip takes commands", START_TIMEOUT, || {
            assert!(process.runs(), "baresip ended while starting:\n{}", process.output());
            control = TcpStream::connect(SocketAddr::new(lab.host(host), CONTROL_PORT)).ok();
            control.is_some()
        });
        let control = control.expect("it does");
        control.set_nonblocking(true).expect("a socket can be asked without waiting");
        Self { process, control, pending: Vec::new(), events: Vec::new(), dir }
    }

    /// Sets the audio it plays from its next call on.
    pub fn set_audio(&self, samples: &[i16]) {
        audio::write_wav(&self.dir.join("spoken.wav"), samples);
    }

    /// Calls a number at a node.
    #[track_caller]
    pub fn dial(&mut self, number: &str, node: &str) {
        self.command("dial", &format!("sip:{number}@{node}"));
    }

    /// Adds the account of a SIP user, which registers at a node.
    #[track_caller]
    pub fn register(&mut self, user: &str, password: &str, node: &str) {
        self.command("uanew", &format!("<sip:{user}@{node}>;auth_pass={password};answermode=auto;regint=600"));
        wait_until("baresip has registered", START_TIMEOUT, || self.count_events("REGISTER_OK", "") > 0);
    }

    /// Puts its call on hold.
    #[track_caller]
    pub fn hold(&mut self) {
        self.command("hold", "");
    }

    /// Takes it back.
    #[track_caller]
    pub fn resume(&mut self) {
        self.command("resume", "");
    }

    /// Presses and releases a key.
    #[track_caller]
    pub fn press(&mut self, key: char) {
        self.command("sndcode", &key.to_string());
    }

    /// Hangs up.
    #[track_caller]
    pub fn hang_up(&mut self) {
        self.command("hangup", "");
    }

    /// The number of reported events of a type, such as `CALL_ESTABLISHED`, whose parameter contains `param`.
    pub fn count_events(&mut self, kind: &str, param: &str) -> usize {
        self.read();
        let is_meant = |event: &&Value| event["type"] == kind && event["param"].as_str().unwrap_or("").contains(param);
        self.events.iter().filter(is_meant).count()
    }

    /// Descriptions that it was offered: the first of a call that came to it, and one for each re-INVITE.
    pub fn offers(&mut self) -> usize {
        self.count_events("CALL_REMOTE_SDP", "offer")
    }

    /// Whether a call is up.
    pub fn is_talking(&mut self) -> bool {
        self.count_events("CALL_ESTABLISHED", "") > self.count_events("CALL_CLOSED", "")
    }

    /// Bytes of audio received so far. Grows with each packet played.
    pub fn heard(&self) -> u64 {
        let sizes = self.recordings().into_iter().filter_map(|path| Some(path.metadata().ok()?.len()));
        sizes.sum()
    }

    /// The most recently received samples, up to the given number of seconds.
    pub fn last_heard(&self, seconds: usize) -> Vec<i16> {
        // baresip creates the file before it writes the header.
        let recording = self.recordings().pop().filter(|path| path.metadata().is_ok_and(|file| file.len() > 0));
        let samples = recording.map(|path| audio::read_wav(&path)).unwrap_or_default();
        samples[samples.len().saturating_sub(seconds * audio::SAMPLE_RATE)..].to_vec()
    }

    /// Compares the last seconds of received audio with the audio of a phone started with `seed`.
    pub fn compare(&self, seed: u32, seconds: usize) -> audio::AudioMatch {
        let spoken: Vec<i16> = audio::long_speech(seed, SPEECH_SECONDS).into_iter().map(Self::as_heard).collect();
        audio::compare(&spoken, &self.last_heard(seconds))
    }

    /// A sample after baresip's encoder and a decoder. baresip encodes the magnitude, while others first shift the
    /// signed value to 14 bits, so a negative sample on the boundary of two steps comes out one step lower.
    pub fn as_heard(sample: i16) -> i16 {
        let magnitude = audio::through_pcmu(sample.saturating_abs());
        if sample < 0 { -magnitude } else { magnitude }
    }

    /// Its output, for diagnosing a failed test.
    pub fn account(&self) -> String {
        let events = self.events.iter().map(|event| format!("{} {}\n", event["type"], event["param"]));
        format!("{}{}", events.collect::<String>(), self.process.output())
    }

    /// Its recordings, oldest first: one file for each start of its audio.
    fn recordings(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(&self.dir).expect("its folder is there");
        let mut paths: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        paths.retain(|path| path.to_string_lossy().ends_with("-dec.wav"));
        paths.sort();
        paths
    }

    #[track_caller]
    fn command(&mut self, command: &str, params: &str) {
        let text = json!({"command": command, "params": params, "token": command}).to_string();
        let sent = self.control.write_all(format!("{}:{text},", text.len()).as_bytes());
        sent.unwrap_or_else(|error| panic!("{command}: {error}\n{}", self.process.output()));
    }

    /// Reads the events reported since the last call.
    fn read(&mut self) {
        let mut buffer = [0; 8_192];
        loop {
            match self.control.read(&mut buffer) {
                Ok(0) => break,
                Ok(length) => self.pending.extend_from_slice(&buffer[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => panic!("baresip: {error}\n{}", self.process.output()),
            }
        }
        while let Some((text, used)) = netstring(&self.pending) {
            self.events.extend(
                serde_json::from_slice::<Value>(text).ok().filter(|count_events| count_events["event"] == true),
            );
            self.pending.drain(..used);
        }
    }
}

/// The first whole netstring, and how many bytes it takes.
fn netstring(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let colon = bytes.iter().position(|byte| *byte == b':')?;
    let length: usize = std::str::from_utf8(&bytes[..colon]).ok()?.parse().ok()?;
    let text = bytes.get(colon + 1..colon + 1 + length)?;
    bytes.get(colon + 1 + length)?;
    Some((text, colon + length + 2))
}

/// Without a player it decodes each packet as it comes, and `sndfile` writes it down at once.
fn config(address: &str, dir: &Path) -> String {
    let modules = MODULE_DIRS.into_iter().find(|folder| Path::new(folder).is_dir());
    let modules = modules.unwrap_or_else(|| panic!("baresip is missing: run scripts/install system"));
    let dir = dir.display();
    format!(
        "sip_listen {address}:{PORT}\nnet_interface {address}\ncall_max_calls 1\nrtp_ports 10000-19999\n\
         audio_source aufile,{dir}/spoken.wav\nausrc_srate 8000\nausrc_channels 1\nauplay_srate 8000\n\
         auplay_channels 1\nmodule_path {modules}\nmodule g711.so\nmodule aufile.so\nmodule sndfile.so\n\
         module_tmp account.so\nmodule_app menu.so\nmodule_app ctrl_tcp.so\nctrl_tcp_listen {address}:{CONTROL_PORT}\n\
         snd_path {dir}\nstatmode_default off\n"
    )
}

#[cfg(test)]
mod tests {
    use super::netstring;

    #[test]
    fn a_netstring_is_read_when_it_is_whole() {
        assert_eq!(netstring(b"3:abc,2:de"), Some((&b"abc"[..], 6)));
        for part in ["", "3", "3:", "3:abc", "2:de"] {
            assert_eq!(netstring(part.as_bytes()), None, "{part}");
        }
    }
}
