//! Chromium with the telephone of `examples/browser`, whose buttons the test presses.
//!
//! The browser is not driven from outside. `peers/browser/desk.html` embeds the phone in a frame, reports what it shows
//! and hears, and runs the commands it gets in response.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};

use crate::Lab;
use crate::audio::{self, SAMPLE_RATE};
use crate::prerequisites::{is_root, program};
use crate::process::{Process, holds_within};

/// Where the pages are served.
const PORT: u16 = 8000;
/// Timeout for any command sent to the browser.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Louder than this is no noise, in decibels.
const AUDIBLE_DB: f64 = -70.0;
/// Browser options that disable external requests and permission prompts.
const CHROMIUM_FLAGS: [&str; 14] = [
    "--headless",
    "--no-first-run",
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--autoplay-policy=no-user-gesture-required",
    "--use-fake-device-for-media-stream",
    "--use-fake-ui-for-media-stream",
    // The node's certificate is of an authority of the test's own.
    "--ignore-certificate-errors",
    // Everybody lives there.
    "--allow-loopback-in-peer-connection",
    "--disable-features=WebRtcHideLocalIpsWithMdns",
    "--disable-dev-shm-usage",
];

/// The page's latest report, and its next command.
#[derive(Default)]
struct PageState {
    is_over: AtomicBool,
    report: Mutex<Value>,
    commands: Mutex<VecDeque<Value>>,
}

/// A browser at the telephone. It is closed when dropped.
pub struct Browser {
    page_state: Arc<PageState>,
    pages: SocketAddr,
    server: Option<JoinHandle<()>>,
    process: Process,
}

impl Browser {
    /// Opens the telephone at host number `host`, for `user` at `server`, such as `wss://127.0.0.1:8443`, or at several
    /// with commas between them. The microphone hears beeps of `pitch` hertz.
    #[track_caller]
    pub fn start(lab: &Lab, host: u8, server: &str, user: &str, pitch: f64) -> Self {
        let name = format!("browser-{host}");
        let microphone = lab.path(&format!("{name}.wav"));
        audio::write_wav(&microphone, &beeps(pitch));
        let pages = SocketAddr::new(lab.host(host), PORT);
        let listener = TcpListener::bind(pages).expect("the lab's own address is free");
        let page_state = Arc::new(PageState::default());
        let serving = std::thread::spawn({
            let page_state = Arc::clone(&page_state);
            move || serve(&listener, &page_state)
        });
        let page =
            format!("http://{}:{PORT}/?server={server}&user={user}&library=/sip.js/lib/index.js", lab.host(host));
        let mut command = Command::new(program("chromium").expect("the test has asked for it"));
        // What it leaves in the folder for such things goes with the test's.
        command.env("TMPDIR", lab.dir());
        command.args(CHROMIUM_FLAGS).arg(format!("--user-data-dir={}", lab.path(&name).display()));
        command.arg(format!("--use-file-for-fake-audio-capture={}", microphone.display()));
        // Chromium refuses to start as root with it.
        command.args(is_root().then_some("--no-sandbox")).arg(page);
        let process = Process::start(&mut command, lab.dir(), &name);
        let browser = Self { page_state, pages, server: Some(serving), process };
        browser.wait_state("Not registered");
        browser
    }

    /// Registers with a password.
    #[track_caller]
    pub fn register(&self, password: &str) {
        self.fill("password", password);
        self.click("register");
    }

    /// Dials a number.
    #[track_caller]
    pub fn dial(&self, number: &str) {
        self.fill("number", number);
        self.click("call");
    }

    /// Presses a button by its id, once it is there.
    #[track_caller]
    pub fn click(&self, button: &str) {
        let has_button =
            |report: &Value| report["buttons"].as_array().is_some_and(|there| there.contains(&json!(button)));
        self.wait(&format!("the button {button}"), has_button);
        self.command(json!({ "click": button }));
    }

    /// From its next call on a part of the descriptions is changed on its way: of `side` (`"ours"` or `"theirs"`, as
    /// the browser sees it), what this regular expression finds, into what.
    pub fn spoil(&self, side: &str, found: &str, into: &str) {
        self.command(json!({ "spoil": [side, found, into] }));
    }

    /// Waits until the page's status starts with this text.
    #[track_caller]
    pub fn wait_state(&self, state: &str) {
        self.wait(state, |report| report["state"].as_str().is_some_and(|output| output.starts_with(state)));
    }

    /// Waits until the strongest pitch that is heard is this one, in hertz.
    #[track_caller]
    pub fn wait_pitch(&self, pitch: f64) {
        self.wait(&format!("{pitch} Hz to be heard"), |report| {
            let heard = |name: &str| report[name].as_f64().unwrap_or(f64::MIN);
            (heard("pitch") - pitch).abs() < 15.0 && heard("level") > AUDIBLE_DB
        });
    }

    /// Ticks or clears the box for its camera.
    pub fn switch_camera(&self) {
        self.command(json!({ "click": "camera" }));
    }

    /// Waits until it has decoded 20 further video frames.
    #[track_caller]
    pub fn wait_video(&self) {
        let before = self.report()["frames"].as_u64().unwrap_or(0);
        self.wait("video", |report| report["frames"].as_u64() >= Some(before + 20));
    }

    /// From now on silence is measured.
    pub fn listen(&self) {
        self.command(json!({ "listen": null }));
    }

    /// The longest silence between two sounds since `listen`, in milliseconds, accurate to a tenth of a second.
    pub fn silence_ms(&self) -> f64 {
        self.report()["silence"].as_f64().unwrap_or(f64::MAX)
    }

    /// The page's current status.
    pub fn state(&self) -> String {
        self.report()["state"].as_str().unwrap_or_default().to_owned()
    }

    fn fill(&self, field: &str, value: &str) {
        self.command(json!({ "fill": [field, value] }));
    }

    fn command(&self, command: Value) {
        self.page_state.commands.lock().unwrap_or_else(PoisonError::into_inner).push_back(command);
    }

    fn report(&self) -> Value {
        self.page_state.report.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    #[track_caller]
    fn wait(&self, what: &str, right: impl Fn(&Value) -> bool) {
        let is_right = holds_within(COMMAND_TIMEOUT, || {
            let is_idle = self.page_state.commands.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
            is_idle && right(&self.report())
        });
        assert!(is_right, "the browser shows no {what}: {}\n{}", self.report(), self.process.output());
    }
}

/// A tone of 10,000 at most, for so many seconds.
pub fn tone(pitch: f64, seconds: usize) -> Vec<i16> {
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, reason = "a minute of 10,000 at most")]
    let sample = |at: usize| (10_000.0 * (std::f64::consts::TAU * pitch * at as f64 / SAMPLE_RATE as f64).sin()) as i16;
    (0..seconds * SAMPLE_RATE).map(sample).collect()
}

/// Two seconds that are repeated. A tone that never stops would be noise to the browser, which takes noise away.
fn beeps(pitch: f64) -> Vec<i16> {
    let is_heard = |at: usize| at % (SAMPLE_RATE / 2) < SAMPLE_RATE * 3 / 8;
    tone(pitch, 2).into_iter().enumerate().map(|(at, sample)| if is_heard(at) { sample } else { 0 }).collect()
}

/// The share of the received audio at this pitch: 1 for a pure tone, close to 0 for speech (Goertzel algorithm).
#[allow(clippy::cast_precision_loss, reason = "a few seconds of audio")]
pub fn share_of(pitch: f64, samples: &[i16]) -> f64 {
    // A packet at a time: baresip writes some twice where the machine is busy.
    let factor = 2.0 * (std::f64::consts::TAU * pitch / SAMPLE_RATE as f64).cos();
    let (mut found, mut all) = (0.0, 0.0);
    for part in samples.chunks_exact(SAMPLE_RATE / 50) {
        let (one, two) =
            part.iter().fold((0.0, 0.0), |(one, two), sample| (f64::from(*sample) + factor * one - two, one));
        found += (one * one + two * two - factor * one * two) * 2.0 / part.len() as f64;
        all += part.iter().map(|sample| f64::from(*sample).powi(2)).sum::<f64>();
    }
    if all > 0.0 { found / all } else { 0.0 }
}

/// Where `scripts/install` puts SIP.js.
pub(crate) fn library() -> PathBuf {
    npm_package("sip.js")
}

/// Where `scripts/install` puts a package from npm.
pub fn npm_package(name: &str) -> PathBuf {
    let home = std::env::var_os("HOME").map_or_else(std::env::temp_dir, PathBuf::from);
    let folder = std::env::var_os("TANDEM_WEB").map_or_else(|| home.join(".cache/tandem-web"), PathBuf::from);
    folder.join("node_modules").join(name)
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.page_state.is_over.store(true, Ordering::Release);
        // It waits for somebody.
        let _ = TcpStream::connect(self.pages);
        if let Some(server) = self.server.take() {
            let _ = server.join();
        }
    }
}

/// Until the browser is closed.
fn serve(listener: &TcpListener, page_state: &Arc<PageState>) {
    for stream in listener.incoming().flatten() {
        if page_state.is_over.load(Ordering::Acquire) {
            return;
        }
        let page_state = Arc::clone(page_state);
        // A browser that goes away in the middle is no failure.
        std::thread::spawn(move || answer(&stream, &page_state).ok());
    }
}

fn answer(mut stream: &TcpStream, page_state: &PageState) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut request = String::new();
    reader.read_line(&mut request)?;
    let mut length = 0;
    loop {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        let header = header.trim().to_ascii_lowercase();
        if header.is_empty() {
            break;
        }
        length = header.strip_prefix("content-length:").and_then(|value| value.trim().parse().ok()).unwrap_or(length);
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let path = request.split(' ').nth(1).unwrap_or_default().split('?').next().unwrap_or_default();
    let (kind, content) = if path == "/told" {
        *page_state.report.lock().unwrap_or_else(PoisonError::into_inner) = serde_json::from_slice(&body)?;
        let next = page_state.commands.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        ("application/json", next.unwrap_or_else(|| json!({})).to_string().into_bytes())
    } else {
        let file = file(path);
        let kind =
            if file.extension().is_some_and(|extension| extension == "js") { "text/javascript" } else { "text/html" };
        (kind, std::fs::read(&file).unwrap_or_default())
    };
    let status = if content.is_empty() { "404 Not Found" } else { "200 OK" };
    let length = content.len();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    )?;
    stream.write_all(&content)
}

fn file(path: &str) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    match path.trim_start_matches('/').split_once('/') {
        Some(("phone", rest)) => tests.join("../examples/browser").join(rest),
        Some(("sip.js", rest)) => library().join(rest),
        _ => tests.join("peers/browser/desk.html"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pitch_is_distinguished_from_others() {
        let heard = beeps(440.0);
        assert!(share_of(440.0, &heard) > 0.9, "{}", share_of(440.0, &heard));
        assert!(share_of(1_000.0, &heard) < 0.05, "{}", share_of(1_000.0, &heard));
        assert!(share_of(440.0, &audio::speech(1)) < 0.2);
        assert!(share_of(440.0, &[0; 8_000]) < 0.1);
    }
}
