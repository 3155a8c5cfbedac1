//! Kamailio as a third-party proxy.

use crate::Lab;
use crate::process::{Process, holds_within};
use crate::tables::PORT;
use std::net::{IpAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A running Kamailio. It has child processes, so it must be stopped rather than killed.
pub struct Kamailio(Process);

impl Kamailio {
    /// Starts it with the text of a configuration, and waits until it answers OPTIONS at `ip`.
    pub fn start(lab: &Lab, ip: IpAddr, config: &str) -> Self {
        let mut command = Command::new("/usr/sbin/kamailio");
        command.args(["-DD", "-E", "-f"]).arg(lab.write("kamailio.cfg", config)).arg("-Y").arg(lab.dir());
        let kamailio = Self(Process::start(&mut command, lab.dir(), "kamailio"));
        let probe = UdpSocket::bind((ip, 0)).expect("the lab's addresses are free");
        probe.set_read_timeout(Some(Duration::from_millis(100))).expect("a socket option");
        let from = probe.local_addr().expect("a bound socket");
        let options = crate::datagram::request("OPTIONS", &ip.to_string(), from, "ready");
        let responds = || probe.send_to(options.as_bytes(), (ip, PORT)).is_ok() && probe.recv(&mut [0; 2_048]).is_ok();
        assert!(holds_within(WAIT_TIMEOUT, responds), "{}", kamailio.0.output());
        kamailio
    }
}

impl Drop for Kamailio {
    fn drop(&mut self) {
        self.0.signal("TERM");
        holds_within(WAIT_TIMEOUT, || !self.0.runs());
    }
}
