//! `[hep]`: a collector for captured messages.

use serde::Deserialize;

/// The `[hep]` section: SIP capture to a collector, as HEP3 over UDP.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HepConfig {
    /// Address of the HEP collector.
    /// Type: `host:port`. Default: required.
    pub collector: String,
    /// Capture agent ID.
    /// Type: number. Default: `1`.
    #[serde(default = "first")]
    pub id: u32,
    /// Collector password, if the collector requires one.
    /// Type: text. Default: none.
    #[serde(default)]
    pub password: Option<String>,
    /// Percentage of calls to capture. A call is captured either completely or not at all.
    /// Type: 1 to 100. Default: `100`.
    #[serde(default = "all")]
    pub percent: u8,
}

/// Never shows the password.
impl std::fmt::Debug for HepConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { collector, id, percent, .. } = self;
        write!(f, "Hep({collector}, {id}, {percent} %)")
    }
}

const fn first() -> u32 {
    1
}

const fn all() -> u8 {
    100
}

impl HepConfig {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if !is_host_and_port(&self.collector) {
            return Err((
                "hep.collector",
                format!("`{}` is not a valid host:port, such as homer.example:9060", self.collector),
            ));
        }
        if !(1..=100).contains(&self.percent) {
            return Err(("hep.percent", "must be 1 to 100; leave [hep] out to send nothing".to_owned()));
        }
        if self.password.as_ref().is_some_and(|password| password.is_empty() || password.len() > 255) {
            return Err(("hep.password", "must have 1 to 255 bytes; leave it out if there is none".to_owned()));
        }
        Ok(())
    }

    /// Converts the section to the switch's options.
    #[must_use]
    pub(crate) fn options(&self) -> switch::trace::hep::HepOptions {
        switch::trace::hep::HepOptions {
            collector: self.collector.clone(),
            id: self.id,
            password: self.password.clone(),
            percent: self.percent,
        }
    }
}

/// Whether text is `host:port`, where the host is a name or an IP address (IPv6 in brackets).
pub(super) fn is_host_and_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        let host = host.trim_matches(['[', ']']);
        !host.is_empty()
            && (bracketed || !host.contains(':'))
            && !host.contains(char::is_whitespace)
            && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}
