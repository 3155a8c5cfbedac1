//! The name server of one carrier, from which the name of its gateway can be withdrawn.

use super::tables::address;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use tests::process::Process;
use tests::{Lab, node};

/// The gateway of the carrier `named`.
pub(super) const GATEWAY: &str = "gw.carrier.test";
const ZONE_APEX: &str = "carrier.test. 2 SOA ns.carrier.test. root.carrier.test. 1 60 60 60 2\n";

/// An nsd. It runs until it is dropped.
pub(super) struct NameServer<'lab> {
    lab: &'lab Lab,
    process: Process,
}

impl<'lab> NameServer<'lab> {
    pub(super) fn start(lab: &'lab Lab) -> Self {
        let (own, dir) = (address(lab, "name-server").ip(), lab.dir().display());
        let files = ["database", "pidfile", "zonelistfile", "xfrdfile", "username"].map(|key| format!("{key}: \"\"\n"));
        let server = format!("server:\nip-address: {own}\nzonesdir: {dir}\nxfrdir: {dir}\n{}", files.concat());
        let zone = "remote-control:\ncontrol-enable: no\nzone:\nname: carrier.test\nzonefile: zone\n";
        let config = lab.write("nsd.conf", &(server + zone));
        lab.write("zone", &format!("{ZONE_APEX}{GATEWAY}. 2 A {}\n", address(lab, "named").ip()));
        Self { lab, process: Process::start(Command::new("nsd").args(["-d", "-c"]).arg(config), lab.dir(), "nsd") }
    }

    /// Writes a program that runs `tandem` with this name server only. Nodes take theirs from `/etc/resolv.conf`, so
    /// each needs a mount namespace.
    pub(super) fn tandem(&self) -> PathBuf {
        let own = address(self.lab, "name-server").ip();
        let resolv_conf = self.lab.write("resolv.conf", &format!("nameserver {own}\n"));
        let script = format!(
            "#!/bin/sh\nexec unshare --mount sh -c 'mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"' '{}' '{}' \"$@\"\n",
            resolv_conf.display(),
            node::executable().display()
        );
        let program = self.lab.write("tandem", &script);
        std::fs::set_permissions(&program, Permissions::from_mode(0o755)).expect("the lab's folder is writable");
        program
    }

    /// From now on, queries for the gateway get NXDOMAIN.
    pub(super) fn withdraw(&self) {
        self.lab.write("zone", ZONE_APEX);
        self.process.signal("HUP");
    }
}

impl Drop for NameServer<'_> {
    /// SIGKILL would leave its child processes running.
    fn drop(&mut self) {
        self.process.stop(super::WAIT_TIMEOUT);
    }
}
