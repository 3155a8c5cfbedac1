//! `[otlp]`: a collector of traces.

use super::hep::is_host_and_port;
use serde::Deserialize;

/// The `[otlp]` section: export of call traces as OTLP over gRPC.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OtlpConfig {
    /// URL of the collector, such as `http://127.0.0.1:4317`.
    /// Type: `http://host:port`. Default: required.
    pub endpoint: String,
    /// Percentage of calls to trace.
    /// Type: 1 to 100. Default: `1`.
    #[serde(default = "few")]
    pub percent: u8,
}

const fn few() -> u8 {
    1
}

impl OtlpConfig {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        let endpoint = &self.endpoint;
        if endpoint.starts_with("https://") {
            let why = "TLS to the collector is not supported: send to a local collector, such as http://127.0.0.1:4317, and let it forward the spans";
            return Err(("otlp.endpoint", why.to_owned()));
        }
        let named = endpoint.strip_prefix("http://").is_some_and(|rest| {
            let known = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b':' | b'[' | b']');
            is_host_and_port(rest) && rest.bytes().all(known)
        });
        if !named {
            return Err((
                "otlp.endpoint",
                format!("`{endpoint}` is not a valid http://host:port, such as http://127.0.0.1:4317"),
            ));
        }
        if !(1..=100).contains(&self.percent) {
            return Err(("otlp.percent", "must be 1 to 100; leave [otlp] out to trace nothing".to_owned()));
        }
        Ok(())
    }

    /// Converts the section to the switch's options.
    #[must_use]
    pub(crate) fn options(&self) -> switch::trace::otlp::OtlpOptions {
        switch::trace::otlp::OtlpOptions { endpoint: self.endpoint.clone(), percent: self.percent }
    }
}
