//! rtpengine as the peer: its userspace daemon with one thread, set up through its control protocol (bencode on UDP).

use anyhow::{Context, Result, bail};
use sip_agent::sdp;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use crate::kamailio::taken;
use crate::process::{Process, installed};
use crate::speech_calls;

/// Where it relays, unless another address is given.
const HOST: &str = "127.77.3.1";
/// Where it receives commands.
pub(crate) const CONTROL_ADDRESS: &str = "127.77.3.1:22222";

/// `None` where it is not installed.
pub(crate) fn start(core: usize, folder: &Path) -> Result<Option<(Process, ControlClient)>> {
    start_at(core, folder, HOST.parse()?)?.map(|process| Ok((process, ControlClient::new()?))).transpose()
}

/// The daemon alone, relaying at `host`. `None` where it is not installed.
pub(crate) fn start_at(core: usize, folder: &Path, host: IpAddr) -> Result<Option<Process>> {
    let Some(program) = installed("rtpengine") else { return Ok(None) };
    let interface = format!("--interface={host}");
    let control = format!("--listen-ng={CONTROL_ADDRESS}");
    let arguments = [
        "--config-file=none",
        "--foreground",
        "--log-stderr",
        "--log-level=3",
        "--table=-1",
        "--num-threads=1",
        "--delete-delay=0",
        "--port-min=10000",
        "--port-max=64998",
        &interface,
        &control,
    ];
    let mut process = Process::start(core, &program, &arguments, &folder.join("rtpengine.log"))?;
    process.wait_until(Duration::from_secs(20), || taken(CONTROL_ADDRESS))?;
    Ok(Some(process))
}

/// A client of the control protocol.
pub(crate) struct ControlClient {
    socket: UdpSocket,
    cookie: u64,
}

impl ControlClient {
    fn new() -> Result<Self> {
        let socket = UdpSocket::bind("127.77.3.2:0")?;
        socket.connect(CONTROL_ADDRESS)?;
        socket.set_read_timeout(Some(Duration::from_secs(3)))?;
        Ok(Self { socket, cookie: 0 })
    }

    /// Makes a session between a caller with PCMA and a callee with `codec`; returns where the caller is to send.
    pub(crate) fn transcode(
        &mut self,
        call: u64,
        [caller, callee]: [SocketAddr; 2],
        codec: &str,
    ) -> Result<SocketAddr> {
        let (id, flag) = (pair("call-id", &name(call)) + &pair("from-tag", "a"), format!("codec-transcode-{codec}"));
        let (command, sdp) = (pair("command", "offer"), pair("sdp", &sdp::audio(caller, sdp::PCMA)));
        let offer = self.ask(&format!("d{id}{command}{sdp}5:flagsl{}:{flag}ee", flag.len()))?;
        let (command, sdp) =
            (pair("command", "answer"), pair("sdp", &sdp::audio(callee, speech_calls::offered(&offer, codec)?)));
        speech_calls::media_address(&self.ask(&format!("d{id}{command}{sdp}{}e", pair("to-tag", "b")))?)
    }

    fn ask(&mut self, body: &str) -> Result<String> {
        self.cookie += 1;
        self.socket.send(format!("{} {body}", self.cookie).as_bytes())?;
        let mut buffer = [0; 8192];
        let length = self.socket.recv(&mut buffer).context("rtpengine does not answer")?;
        let reply = String::from_utf8_lossy(&buffer[..length]).into_owned();
        if !reply.starts_with(&format!("{} ", self.cookie)) || !reply.contains("6:result2:ok") {
            bail!("rtpengine refused: {reply}");
        }
        Ok(reply)
    }
}

fn name(call: u64) -> String {
    format!("bench-{call}")
}

/// A key and its string in bencode.
fn pair(key: &str, value: &str) -> String {
    format!("{}:{key}{}:{value}", key.len(), value.len())
}
