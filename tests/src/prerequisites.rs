//! Tools that some tests need. A test that cannot run must not appear to pass: it fails where all tests are required to
//! run, and elsewhere reports that it was skipped.

use std::path::PathBuf;

pub use testenv::skip;

use crate::cluster::Links;
use crate::{Volume, browser, network, page, pjsua};

/// The parts of `scripts/install` that bring what the usual tests need.
const DEFAULT_INSTALL_PARTS: &str = "system";

/// Something that is installed, or is not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tool {
    /// Cuts links and makes them long; only root can.
    Nft,
    /// Reads captures.
    Tshark,
    /// Captures what passes on loopback; only root can.
    Wire,
    /// Lists the system calls of a running node; only root can.
    Strace,
    /// Collects HEP.
    Sngrep,
    /// Signs and verifies STIR/SHAKEN tokens.
    Secsipidx,
    /// Runs the rules and the queries of the dashboards.
    Prometheus,
    /// Opens the telephone of `examples/browser`, with the library that it needs.
    Chromium,
    /// Makes the package, and installs it as root.
    Dpkg,
    /// A phone with a console.
    Linphone,
    /// A phone that takes keys out of a handshake alone.
    Pjsua,
    /// Makes a disk that can be full; only root can.
    Mount,
    /// Runs documented commands with their documented addresses and paths, isolated from those of this machine.
    World,
    /// Builds hosts and routers from network namespaces; only root can.
    Namespaces,
    /// Moves a floating address.
    Keepalived,
    /// Serves a DNS zone.
    Nsd,
    /// The PostgreSQL server and `psql`.
    Postgres,
    /// The ClickHouse engine and a mock Kafka broker, as Python packages.
    SinkPeers,
    /// An S3 server.
    Minio,
    /// nginx, curl and an OpenID provider.
    WebPeers,
    /// Receives mail.
    Smtp,
}

impl Tool {
    const fn name(self) -> &'static str {
        match self {
            Self::Nft => "nft, and root for it",
            Self::Tshark => "tshark",
            Self::Wire => "tshark, and root for it",
            Self::Sngrep => "sngrep",
            Self::Strace => "strace, and root for it",
            Self::Secsipidx => "secsipidx",
            Self::Prometheus => "prometheus",
            Self::Chromium => "chromium, SIP.js and axe-core",
            Self::Dpkg => "dpkg-deb, and root for it",
            Self::Linphone => "linphonec",
            Self::Pjsua => "pjsua with DTLS-SRTP",
            Self::Mount => "to mount a file system, and root for it",
            Self::World => "a network and files of its own (unshare, overlayfs), and root for it",
            Self::Namespaces => "network namespaces (ip, nft, /dev/net/tun), and root for them",
            Self::Keepalived => "keepalived",
            Self::Nsd => "nsd",
            Self::WebPeers => "nginx, curl and oidc-provider",
            Self::Minio => "minio",
            Self::Smtp => "aiosmtpd",
            Self::Postgres => "postgresql",
            Self::SinkPeers => "chdb-core and confluent-kafka",
        }
    }

    /// The parts of `scripts/install` that bring it.
    fn parts(self) -> &'static str {
        if matches!(self, Self::Keepalived | Self::Nsd) {
            "network"
        } else if self == Self::SinkPeers {
            "sinks"
        } else if self == Self::Minio {
            "s3"
        } else {
            DEFAULT_INSTALL_PARTS
        }
    }

    fn is_here(self) -> bool {
        match self {
            Self::Nft => Links::can_be_cut(),
            Self::Tshark | Self::Sngrep | Self::Prometheus | Self::Linphone => program(self.name()).is_some(),
            Self::Pjsua => pjsua::folder().join("bin/pjsua-dtls").is_file(),
            Self::Smtp => pjsua::folder().join("bin/aiosmtpd").is_file(),
            Self::Chromium => {
                program("chromium").is_some()
                    && ["sip.js", "axe-core"].iter().all(|name| browser::npm_package(name).is_dir())
            }
            Self::WebPeers => {
                ["/usr/sbin/nginx", "curl"].iter().all(|name| program(name).is_some())
                    && browser::npm_package("oidc-provider").is_dir()
            }
            Self::Strace => program("strace").is_some() && is_root(),
            Self::Wire => program("tshark").is_some() && is_root(),
            Self::Dpkg => program("dpkg-deb").is_some() && is_root(),
            Self::Minio => minio().is_some(),
            Self::Mount => Volume::can_be_mounted(),
            Self::World => page::has_world(),
            Self::Namespaces => network::is_available(),
            Self::Postgres => postgres_programs().is_some(),
            Self::SinkPeers => {
                let import = std::process::Command::new(python()).args(["-c", "import chdb, confluent_kafka"]).output();
                import.is_ok_and(|output| output.status.success())
            }
            Self::Keepalived | Self::Nsd | Self::Secsipidx => program(self.name()).is_some(),
        }
    }
}

/// Whether a test can have this tool.
///
/// # Panics
/// It is not here, and every test has to run.
#[track_caller]
#[must_use]
pub fn has(tool: Tool) -> bool {
    tool.is_here() || left_out(tool.name(), tool.parts())
}

/// Whether nodes can use the kernel fast path here. If not, the test is reported as skipped.
#[track_caller]
#[must_use]
pub fn has_fast_path() -> bool {
    let addresses = [std::net::Ipv4Addr::LOCALHOST.into()];
    match fastpath::FastPath::load(&fastpath::Settings { addresses: &addresses, ports: 0..=0, flows: 1, workers: 1 }) {
        Err(fastpath::Error::Denied | fastpath::Error::OldKernel) => {
            skip("Linux 6.6 and the capabilities for eBPF");
            false
        }
        loaded => loaded.map(|_| true).expect("the fast path loads"),
    }
}

/// Reports that part of a test is skipped. Returns `false`, for [`has`].
///
/// # Panics
/// Every test has to run.
#[track_caller]
pub fn lacks(what: &str) -> bool {
    left_out(what, DEFAULT_INSTALL_PARTS)
}

#[track_caller]
fn left_out(what: &str, parts: &str) -> bool {
    skip(&format!("{what}: scripts/install {parts}"));
    false
}

/// Where a program is.
#[must_use]
pub fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file())
}

/// The directory in which Debian installs PostgreSQL's programs.
#[must_use]
pub fn postgres_programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").is_file()).max()
}

/// The MinIO server that `scripts/install s3` has installed, or else one on the path.
#[must_use]
pub fn minio() -> Option<PathBuf> {
    let installed = std::env::var_os("TANDEM_MINIO").map(|folder| PathBuf::from(folder).join("bin/minio"));
    installed.filter(|file| file.is_file()).or_else(|| program("minio"))
}

/// The Python interpreter of the tests' virtual environment.
#[must_use]
pub fn python() -> PathBuf {
    pjsua::folder().join("bin/python")
}

/// Whether the tests run as root.
#[must_use]
pub fn is_root() -> bool {
    std::process::Command::new("id").arg("-u").output().is_ok_and(|output| output.stdout == b"0\n")
}

/// The path of a short recording: an M4A file if `ffmpeg` is installed to decode it, or else a WAV file.
#[must_use]
pub fn audio_sample() -> String {
    let format = if program("ffmpeg").is_some() { "m4a" } else { "wav" };
    format!("{}/../crates/media/audio-file/samples/tone.{format}", env!("CARGO_MANIFEST_DIR"))
}
