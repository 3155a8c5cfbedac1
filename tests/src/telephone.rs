//! pjsua, the telephone of the PJSIP project, as `scripts/install-pjsua` builds it: it takes audio encrypted by
//! DTLS-SRTP alone.
//!
//! It plays a WAV file, records received audio, and answers every call.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::process::{Process, wait_until};
use crate::tables::PORT;
use crate::{Lab, audio, pjsua};

/// It makes a key of RSA first, which takes long on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Seconds of audio it has to play.
const SPEECH_SECONDS: usize = 120;
/// The header before the samples in its recording. The header is written on exit.
const WAV_HEADER_BYTES: usize = 44;

/// One that runs.
pub struct Telephone {
    process: Process,
    dir: PathBuf,
}

impl Telephone {
    /// Starts a phone with this number at host number `host`. It plays audio generated from `seed` and calls `target`,
    /// if given.
    #[track_caller]
    pub fn start(lab: &Lab, host: u8, number: &str, seed: u32, target: Option<&str>) -> Self {
        Self::launch(lab, host, number, seed, &[], target)
    }

    /// Starts a phone that also listens for TLS, one port above the usual one, with `certificate`.pem and .key from the
    /// test's directory. It trusts certificates signed by ca.pem.
    #[track_caller]
    pub fn start_over_tls(
        lab: &Lab,
        host: u8,
        number: &str,
        seed: u32,
        certificate: &str,
        target: Option<&str>,
    ) -> Self {
        let file = |option: &str, name: &str| format!("--tls-{option}-file={}", lab.path(name).display());
        let tls = [
            "--use-tls".to_owned(),
            "--tls-verify-server".to_owned(),
            file("ca", "ca.pem"),
            file("cert", &format!("{certificate}.pem")),
            file("privkey", &format!("{certificate}.key")),
        ];
        Self::launch(lab, host, number, seed, &tls, target)
    }

    #[track_caller]
    fn launch(lab: &Lab, host: u8, number: &str, seed: u32, more: &[String], target: Option<&str>) -> Self {
        let name = format!("telephone-{host}");
        let (dir, address) = (lab.path(&name), lab.host(host).to_string());
        std::fs::create_dir_all(&dir).expect("the test's folder is writable");
        audio::write_wav(&dir.join("spoken.wav"), &audio::long_speech(seed, SPEECH_SECONDS));
        // Its output must be readable while it runs.
        let mut command = Command::new("stdbuf");
        command.arg("-oL").arg(pjsua::folder().join("bin/pjsua-dtls"));
        command.current_dir(&dir).args([
            "--use-cli",
            "--no-cli-console",
            "--null-audio",
            "--no-vad",
            "--ec-tail=0",
            "--no-tcp",
        ]);
        command.args([
            "--clock-rate=8000",
            "--snd-clock-rate=8000",
            "--add-codec=PCMU",
            "--use-srtp=2",
            "--srtp-secure=0",
        ]);
        command.args([
            "--play-file=spoken.wav",
            "--auto-play",
            "--rec-file=heard.wav",
            "--auto-rec",
            "--auto-answer=200",
        ]);
        command.args(["--log-file=log", "--log-level=5", "--rtp-port=4000"]);
        command.arg(format!("--local-port={PORT}")).arg(format!("--id=sip:{number}@{address}"));
        command.args(more).arg(format!("--bound-addr={address}")).arg(format!("--ip-addr={address}"));
        let mut process = Process::start(command.args(target), lab.dir(), &name);
        wait_until("pjsua is ready", START_TIMEOUT, || {
            assert!(process.runs(), "pjsua ended while starting:\n{}", process.output());
            process.output().contains("Ready: ")
        });
        Self { process, dir }
    }

    /// The samples received since it started, including silence.
    pub fn heard(&self) -> Vec<i16> {
        let file = std::fs::read(self.dir.join("heard.wav")).unwrap_or_default();
        file.get(WAV_HEADER_BYTES..)
            .unwrap_or_default()
            .chunks_exact(2)
            .map(|pair| i16::from_le_bytes([pair[0], pair[1]]))
            .collect()
    }

    /// Its output, for diagnosing a failed test.
    pub fn account(&self) -> String {
        let log = std::fs::read(self.dir.join("log")).unwrap_or_default();
        format!("{}{}", self.process.output(), String::from_utf8_lossy(&log))
    }
}
