//! node.toml: the configuration of one machine. It is fully validated before any port is bound, and unknown keys are
//! rejected.

mod authority;
mod cluster;
mod conflicts;
mod dscp;
mod expected_values;
mod files;
mod hep;
mod http;
mod ladder;
mod media;
mod networks;
mod node;
mod otlp;
mod reader;
mod records;
#[cfg(test)]
mod reference_page;
mod sip_section;
mod stir;
#[cfg(test)]
mod tests;
mod warnings;

pub(crate) use cluster::{ClusterConfig, ClusterTlsConfig as ClusterTls, MeshEndpoint};
pub(crate) use hep::HepConfig;
pub(crate) use http::{ApiTokenConfig, HttpConfig};
pub(crate) use ladder::SipTraceConfig;
pub(crate) use media::{KernelFeatureMode, MediaConfig};
pub(crate) use node::NodeIdentityConfig;
pub(crate) use otlp::OtlpConfig;
pub(crate) use records::CdrConfig;
pub(crate) use sip_section::{SipConfig, SipTlsConfig as SipTls};
pub(crate) use stir::{StirConfig, StirFiles};

use cli::toml_input;
use reader::ConfigSectionReader;
use schema::document::slips;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use toml::de::DeTable;

/// Maximum size of node.toml. A larger file was given by mistake.
const MAX_CONFIG_FILE_BYTES: u64 = 1 << 20;

/// The contents of node.toml.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// `[node]`
    pub node: NodeIdentityConfig,
    /// `[sip]`
    pub sip: SipConfig,
    /// `[media]`
    pub media: MediaConfig,
    /// `[cluster]`
    pub cluster: ClusterConfig,
    /// `[http]`
    pub http: HttpConfig,
    /// `[ladder]`
    pub ladder: SipTraceConfig,
    /// `[records]`
    pub records: CdrConfig,
    /// `[recording]`
    pub recording: recordings::Config,
    /// `[backup]`
    pub backup: Option<backups::Config>,
    /// `[hep]`
    pub hep: Option<HepConfig>,
    /// `[otlp]`
    pub otlp: Option<OtlpConfig>,
    /// `[stir]`
    pub stir: StirConfig,
}

/// A configuration error with its location and a hint.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConfigFileError {
    /// The file.
    pub path: PathBuf,
    /// The line number, if the error has one.
    pub line: Option<usize>,
    /// The error and a hint.
    pub what: String,
    /// Further errors in the file.
    pub more: Vec<Self>,
}

impl ConfigFileError {
    /// An error for one key, written `section.key`.
    fn of_key(path: &Path, text: &str, key: &str, what: &str) -> Self {
        let (section, name) = key.rsplit_once('.').unwrap_or((key, ""));
        let what = format!("[{section}] {name}: {what}");
        Self { path: path.to_owned(), line: line_of_key(text, key), what, more: Vec::new() }
    }

    /// An error that another component found in a key's value.
    pub(crate) fn found(path: &Path, key: &str, what: String) -> Self {
        let line = read(path).ok().and_then(|text| line_of_key(&text, key));
        Self { path: path.to_owned(), line, what, more: Vec::new() }
    }

    /// Combines errors into one, ordered by line.
    fn first(mut all: Vec<Self>) -> Option<Self> {
        if all.is_empty() {
            return None;
        }
        all.sort_by_key(|problem| problem.line);
        let first = all.remove(0);
        Some(Self { more: all, ..first })
    }
}

impl fmt::Display for ConfigFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.path.display(), self.what)?,
            None => write!(f, "{}: {}", self.path.display(), self.what)?,
        }
        self.more.iter().try_for_each(|problem| write!(f, "\n{problem}"))
    }
}

impl std::error::Error for ConfigFileError {}

impl Config {
    /// Reads and checks a file.
    ///
    /// # Errors
    /// Returns a [`ConfigFileError`].
    pub(crate) fn load(path: &Path) -> Result<Self, ConfigFileError> {
        Self::parse(path, &read(path)?)
    }

    /// Parses and validates text.
    ///
    /// # Errors
    /// Returns all errors in its sections, or the first syntax error if it is not valid TOML.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, ConfigFileError> {
        let describe = |(at, what): (usize, String)| ConfigFileError {
            path: path.to_owned(),
            line: Some(line_of(text, at)),
            what,
            more: Vec::new(),
        };
        let (tables, errors) = DeTable::parse_recoverable(text);
        if let Some(slip) = slips(text, &errors).into_iter().next() {
            return Err(describe((slip.at, format!("{}; {}", slip.what, slip.hint))));
        }
        let mut reader = ConfigSectionReader::new(tables.get_ref());
        let node = reader.need::<NodeIdentityConfig>("node", "`name`, `site` and `data_dir`");
        let is_witness = node.as_ref().is_some_and(|node| node.witness);
        let (sip, media) = if is_witness {
            (reader.get::<SipConfig>("sip"), reader.get::<MediaConfig>("media"))
        } else {
            let sip = reader.need::<SipConfig>("sip", "`udp = [\"192.0.2.11:5060\"]`");
            (sip, reader.need::<MediaConfig>("media", "`address = \"192.0.2.11\"`"))
        };
        let (cluster, http) = (reader.get::<ClusterConfig>("cluster"), reader.get::<HttpConfig>("http"));
        let (ladder, records) = (reader.get::<SipTraceConfig>("ladder"), reader.get::<CdrConfig>("records"));
        let (hep, otlp) = (reader.get::<HepConfig>("hep"), reader.get::<OtlpConfig>("otlp"));
        let stir = reader.get::<StirConfig>("stir").unwrap_or_default();
        let recording = reader.get::<recordings::Config>("recording").unwrap_or_default();
        let backup = reader.get::<backups::Config>("backup");
        let checks = [
            node.as_ref().map_or(Ok(()), NodeIdentityConfig::check),
            sip.as_ref().map_or(Ok(()), SipConfig::check),
            media.as_ref().map_or(Ok(()), MediaConfig::check),
            cluster.as_ref().map_or(Ok(()), ClusterConfig::check),
            http.as_ref().map_or(Ok(()), HttpConfig::check),
            ladder.as_ref().map_or(Ok(()), SipTraceConfig::check),
            records.as_ref().map_or(Ok(()), CdrConfig::check),
            hep.as_ref().map_or(Ok(()), HepConfig::check),
            otlp.as_ref().map_or(Ok(()), OtlpConfig::check),
            stir.check(),
            recording.check(),
            backup.as_ref().map_or(Ok(()), |backup| backup.destination().map(drop)),
        ];
        let of_key = |(key, what): (&'static str, String)| ConfigFileError::of_key(path, text, key, &what);
        let mut problems: Vec<ConfigFileError> = reader.finish().into_iter().map(describe).collect();
        problems.extend(checks.into_iter().filter_map(Result::err).map(of_key));
        if let Some(node) = node.filter(|_| problems.is_empty()) {
            let (sip, media) = (sip.unwrap_or_default(), media.unwrap_or_else(MediaConfig::none));
            let (cluster, http) = (cluster.unwrap_or_default(), http.unwrap_or_default());
            let (ladder, records) = (ladder.unwrap_or_default(), records.unwrap_or_default());
            let config = Self { node, sip, media, cluster, http, ladder, records, recording, backup, hep, otlp, stir };
            problems.extend(config.clashes().into_iter().chain(config.check_witness().err()).map(of_key));
            if problems.is_empty() {
                return Ok(config);
            }
        }
        let undocumented = || ConfigFileError {
            path: path.to_owned(),
            line: None,
            what: "it cannot be read".into(),
            more: Vec::new(),
        };
        Err(ConfigFileError::first(problems).unwrap_or_else(undocumented))
    }

    /// Rejects `witness` on a standalone node, where it has no effect: the node would accept calls that it cannot
    /// carry.
    fn check_witness(&self) -> Result<(), (&'static str, String)> {
        let has_sip = !self.sip.udp.is_empty() || !self.sip.tcp.is_empty();
        if self.cluster.listen.is_none() && (!has_sip || self.media.addresses().is_empty()) {
            return Err((
                "node.witness",
                "a witness must be part of a cluster; add [cluster] with `listen` and `join`".into(),
            ));
        }
        Ok(())
    }

    /// Every IP address that this node listens on, without duplicates.
    pub(crate) fn own_addresses(&self) -> BTreeSet<IpAddr> {
        let tls = self.sip.tls.table().into_iter().flat_map(|tls| &tls.listen);
        let sip = self.sip.udp.iter().chain(&self.sip.tcp).chain(tls).chain(&self.sip.ws).chain(self.sip.opened_wss());
        let all = sip.chain(&self.cluster.listen).copied().chain([self.http.listen]).chain(self.http.portal_listen());
        all.map(|at| at.ip()).chain(self.media.addresses()).collect()
    }

    /// Startup warnings about settings that cannot take effect.
    #[must_use]
    pub(crate) fn not_yet(&self) -> Vec<String> {
        let has_certificate = self.sip.tls.table().is_some();
        let wss = if has_certificate { 0 } else { self.sip.wss.len() };
        let closed = [("tls", self.sip.tls.bare().len()), ("wss", wss)].into_iter().filter(|(_, count)| *count > 0);
        let line = |(name, count)| {
            let hint = "write [sip.tls] with `cert` and `key`";
            format!("[sip] {name}: there is no certificate, so {count} address(es) stay closed; {hint}")
        };
        closed.map(line).collect()
    }
}

/// Reads the file in any encoding.
///
/// # Errors
/// Fails if the file cannot be read.
pub(crate) fn read(path: &Path) -> Result<String, ConfigFileError> {
    toml_input::text(path, MAX_CONFIG_FILE_BYTES).map_err(|what| ConfigFileError {
        path: path.to_owned(),
        line: None,
        what,
        more: Vec::new(),
    })
}

fn line_of(text: &str, offset: usize) -> usize {
    text.as_bytes().iter().take(offset).filter(|b| **b == b'\n').count() + 1
}

/// The line of `section.key`, for errors found after parsing.
fn line_of_key(text: &str, path: &str) -> Option<usize> {
    let (section, key) = path.rsplit_once('.')?;
    let mut inside = false;
    let heading = text.lines().position(|line| line.trim() == format!("[{path}]")).map(|index| index + 1);
    let own = heading.or_else(|| {
        text.lines().enumerate().find_map(|(index, line)| {
            let line = line.trim();
            if line.starts_with('[') {
                inside = line.trim_matches(['[', ']']) == section;
            }
            let is_key = line.split('=').next().is_some_and(|name| name.trim() == key);
            (inside && is_key).then_some(index + 1)
        })
    });
    // `tls = { cert = … }` has its keys on the line of the table.
    own.or_else(|| line_of_key(text, section))
}
