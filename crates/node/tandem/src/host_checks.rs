//! The checks of `tandem doctor` that compare node.toml with the host. They only read.

use crate::config::Config;
use api::Finding;
use api::Severity::{Critical, Warning};
use control::Diagnosis;
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The receive buffer that SIP sockets ask for, in bytes.
const SIP_RECEIVE_BUFFER_BYTES: u64 = 4 << 20;

/// Checks the host for a node with `config`. `key` identifies the key of its secrets.
pub(crate) fn run(path: &Path, config: &Config, key: Option<&str>) -> Diagnosis {
    let doubts = config.doubts(path).into_iter().map(|doubt| doubt.to_string()).chain(config.not_yet());
    let mut findings =
        Vec::from_iter(doubts.map(|what| Warning.finding("config", what, "edit node.toml, and restart")));
    findings.extend(read_only_directories(config));
    let addresses = config.own_addresses();
    for ip in addresses.iter().filter(|ip| !is_here(**ip)) {
        let what = format!("{ip} is not an address of the host");
        findings.push(Critical.finding("ports", what, "assign the address, or correct node.toml"));
    }
    // A node on loopback is a trial, for which nobody tunes the host.
    if !addresses.iter().all(IpAddr::is_loopback) {
        if crate::limits::is_clock_synchronised() == Some(false) {
            findings.push(Warning.finding("clock", "the clock is not synchronised", "run `timedatectl set-ntp true`"));
        }
        if !config.node.witness {
            let sysctl = |name: &str| std::fs::read_to_string(Path::new("/proc/sys/net").join(name)).ok();
            findings.extend(kernel_settings(config.media.ports, sysctl));
        }
        if key.is_none() {
            let what = "passwords are not encrypted on disk or in backups";
            findings.push(Warning.finding("security", what, "set `key_file` in [node]; see docs/operate/secrets.md"));
        }
    }
    if config.http.tls.is_none() && !config.http.listen.ip().is_loopback() {
        let what = "the API and the console use plain HTTP, which exposes tokens and passwords";
        findings.push(Warning.finding("security", what, "add [http.tls] to node.toml"));
    }
    if config.http.portal.as_ref().is_some_and(|portal| portal.tls.is_none() && !portal.listen.ip().is_loopback()) {
        let what = "the portal uses plain HTTP, which exposes customers' tokens and passwords";
        findings.push(Warning.finding("security", what, "add [http.portal.tls] to node.toml"));
    }
    Diagnosis { findings, facts: facts(config, key), ..Diagnosis::default() }
}

/// Finds the directories that a sandbox makes read-only for this process, although the operator can write to them.
pub(crate) fn read_only_directories(config: &Config) -> Vec<Finding> {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let directories = [
        ("[node] data_dir", Some(&config.node.data_dir)),
        ("[recording] directory", config.recording.directory.as_ref()),
        ("[backup] directory", config.backup.as_ref().and_then(|backup| backup.directory.as_ref())),
    ];
    let check = |(key, path): (&str, Option<&PathBuf>)| {
        // The table of mounts comes first, because a network file system that is down would block `statvfs`. That call
        // is still needed, to follow symbolic links.
        let path = path.filter(|path| is_mounted_read_only(path, &mounts))?;
        let disk = path.ancestors().find_map(|part| statvfs(part).ok())?;
        let shown = path.display();
        let fix = format!("add `ReadWritePaths={shown}` with `systemctl edit tandem`, or mount a volume there");
        let finding = Critical.finding("disk", format!("{key}: {shown} is read-only for the node"), fix);
        disk.f_flag.contains(StatVfsMountFlags::RDONLY).then_some(finding)
    };
    directories.into_iter().filter_map(check).collect()
}

/// `mounts` is in the format of fstab(5). Of several mounts on one directory, the last is visible.
fn is_mounted_read_only(path: &Path, mounts: &str) -> bool {
    let above = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let (directory, options) = (fields.nth(1)?, fields.nth(1)?);
        path.starts_with(directory).then_some((directory, options))
    });
    above.max_by_key(|(directory, _)| directory.len()).is_some_and(|(_, options)| options.starts_with("ro"))
}

/// Whether the address is currently assigned to this machine.
pub(crate) fn is_here(ip: IpAddr) -> bool {
    let bound = UdpSocket::bind((ip, 0));
    !bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

/// Checks this process's limit of open files.
pub(crate) fn open_files(needed: u64) -> Option<Finding> {
    let allowed = rustix::process::getrlimit(rustix::process::Resource::Nofile).current?;
    let what = format!("the node may open {allowed} files, but needs {needed} to use all media ports");
    (allowed < needed).then(|| Warning.finding("limits", what, "raise `LimitNOFILE=`, or narrow `ports` in [media]"))
}

/// `sysctl` reads a setting below `net`. A container may hide some.
fn kernel_settings([first, last]: [u16; 2], sysctl: impl Fn(&str) -> Option<String>) -> Vec<Finding> {
    let number = |name: &str| sysctl(name)?.trim().parse::<u64>().ok();
    let ranges = |name: &str| Vec::from_iter(sysctl(name).unwrap_or_default().split(',').filter_map(port_range));
    let set = |line: String| format!("set `{line}` in /etc/sysctl.d, and run `sysctl --system`");
    let mut all = Vec::new();
    if let Some(bytes) = number("core/rmem_max").filter(|bytes| *bytes < SIP_RECEIVE_BUFFER_BYTES) {
        let what = format!("socket buffers are limited to {bytes} bytes, so bursts of SIP are dropped");
        all.push(Warning.finding(
            "limits",
            what,
            set(format!("net.core.rmem_max = {SIP_RECEIVE_BUFFER_BYTES}")) + " before a restart",
        ));
    }
    if let Some((used, limit)) = number("netfilter/nf_conntrack_count").zip(number("netfilter/nf_conntrack_max"))
        && limit > 0
        && used > limit / 5 * 4
    {
        let what = format!("the firewall tracks {used} of at most {limit} flows, beyond which it drops packets");
        all.push(Warning.finding("limits", what, "exempt the media ports with `notrack`"));
    }
    let (ephemeral, reserved) = (ranges("ipv4/ip_local_port_range"), ranges("ipv4/ip_local_reserved_ports"));
    let holds = |ranges: &[RangeInclusive<u16>], port: u16| ranges.iter().any(|range| range.contains(&port));
    if (first..=last).any(|port| holds(&ephemeral, port) && !holds(&reserved, port)) {
        let fix = set(format!("net.ipv4.ip_local_reserved_ports = {first}-{last}"));
        all.push(Warning.finding("ports", "the kernel may give media ports to other programs", fix));
    }
    all
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once(['-', '\t']).unwrap_or((text, text));
    Some(first.trim().parse().ok()?..=last.trim().parse().ok()?)
}

/// The settings that decide whether a node can read another's backup, or continue its calls.
fn facts(config: &Config, key: Option<&str>) -> BTreeMap<String, String> {
    let mut facts = vec![("version", env!("CARGO_PKG_VERSION")), ("the key of `key_file`", key.unwrap_or("none"))];
    if !config.node.witness {
        let features = [
            ("SIP over TCP", !config.sip.tcp.is_empty()),
            ("SIP over TLS", config.sip.tls.table().is_some()),
            ("media over IPv4", config.media.addresses().iter().any(IpAddr::is_ipv4)),
            ("media over IPv6", config.media.addresses().iter().any(IpAddr::is_ipv6)),
            ("`clear_keys`", config.media.clear_keys),
            ("STIR/SHAKEN signing", !config.stir.keys.is_empty()),
            ("HEP capture", config.hep.is_some()),
        ];
        facts.extend(features.map(|(name, is_on)| (name, if is_on { "enabled" } else { "disabled" })));
    }
    facts.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_and_latest_mount_decides_whether_a_directory_is_read_only() {
        let mounts = "/dev/a / ext4 ro,nosuid 0 0\nnas:/b /srv/b nfs ro 0 0\nnas:/b /srv/b nfs rw,hard 0 0\n";
        for (path, expected) in [("/srv/backup", true), ("/srv/b", false), ("/srv/b/new", false)] {
            assert_eq!(is_mounted_read_only(Path::new(path), mounts), expected, "{path}");
        }
    }

    #[test]
    fn untuned_kernel_is_reported_and_hidden_settings_are_not() {
        let checks = |buffer: &str, flows: &str, reserved: &str| {
            let settings = BTreeMap::from([
                ("core/rmem_max", buffer),
                ("netfilter/nf_conntrack_count", flows),
                ("netfilter/nf_conntrack_max", "1000"),
                ("ipv4/ip_local_port_range", "32768\t60999"),
                ("ipv4/ip_local_reserved_ports", reserved),
            ]);
            let found = kernel_settings([30_000, 39_999], |name| Some(format!("{}\n", settings[name])));
            Vec::from_iter(found.into_iter().map(|finding| finding.check))
        };
        assert_eq!(checks("212992", "801", "20000-39998"), ["limits", "limits", "ports"]);
        assert!(checks("4194304", "800", "20000-39998,39999").is_empty());
        assert!(kernel_settings([30_000, 39_999], |_| None).is_empty());
    }
}
