//! Translates a libpq connection URL into the settings of the client, which knows only some of libpq's options.

use crate::tls::TlsSettings;
use crate::url::{self, UrlOptions};
use std::error::Error as _;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

const POSTGRES_HOST_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const POSTGRES_TCP_KEEPALIVE: Duration = Duration::from_secs(30);
const POSTGRES_URL_FORMAT_HINT: &str =
    "`url` must be postgres://USER:PASSWORD@HOST:PORT/DATABASE; percent-encode a password's symbols";
/// Options that the client lacks, with the values that it satisfies anyway.
const IGNORABLE_LIBPQ_OPTIONS: [(&str, &[&str]); 5] = [
    ("client_encoding", &["UTF8", "UTF-8", "auto"]),
    ("gssencmode", &["disable", "prefer"]),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
    ("sslcompression", &["0", "1"]),
    ("sslsni", &["1"]),
];

/// Parses a URL, or libpq's `NAME=VALUE` form with the client's own options.
pub(super) fn parse(text: &str, ca: Option<&Path>) -> Result<(Config, TlsSettings), String> {
    let (text, tls) = if text.starts_with("postgres") {
        let (base, mut options) = url::split(text)?;
        let tls = translate(&mut options, ca)?;
        (format!("{base}?{}", options.encode()), tls)
    } else {
        (
            text.replace("sslmode=verify-full", "sslmode=require"),
            TlsSettings::new(&mut UrlOptions::default(), ca, "verify-full")?,
        )
    };
    // The cause names an option, but never a value.
    let mut config = text.parse::<Config>().map_err(|error| match error.source() {
        Some(cause) if text.starts_with("postgres") => format!("{cause}; {POSTGRES_URL_FORMAT_HINT}"),
        _ => POSTGRES_URL_FORMAT_HINT.to_owned(),
    })?;
    if config.get_hosts().is_empty() {
        return Err(POSTGRES_URL_FORMAT_HINT.to_owned());
    }
    if config.get_ssl_mode() == SslMode::Prefer {
        let is_plain = !tls.is_configured && config.get_hosts().iter().all(is_local);
        config.ssl_mode(if is_plain { SslMode::Disable } else { SslMode::Require });
    }
    if config.get_application_name().is_none() {
        config.application_name("tandem");
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(POSTGRES_HOST_CONNECT_TIMEOUT);
    }
    if config.get_keepalives_idle() == Config::new().get_keepalives_idle() {
        config.keepalives_idle(POSTGRES_TCP_KEEPALIVE);
    }
    Ok((config, tls))
}

/// Leaves the options that the client knows, under its names.
fn translate(options: &mut UrlOptions, ca: Option<&Path>) -> Result<TlsSettings, String> {
    for (name, values) in IGNORABLE_LIBPQ_OPTIONS {
        if options.take(name).is_some_and(|value| !values.iter().any(|known| known.eq_ignore_ascii_case(&value))) {
            return Err(format!("`{name}` can only be {}", values.join(" or ")));
        }
    }
    for (libpq, own) in [("keepalives_count", "keepalives_retries"), ("fallback_application_name", "application_name")]
    {
        if let Some(value) = options.take(libpq) {
            options.set_default(own, &value);
        }
    }
    if let Some(wanted) = options.take("target_session_attrs") {
        options.set_default("target_session_attrs", if wanted == "primary" { "read-write" } else { &wanted });
    }
    match options.take("ssl").as_deref() {
        Some("true") => options.set_default("sslmode", "require"),
        Some(_) => return Err("`ssl` can only be true; use `sslmode`".to_owned()),
        None => {}
    }
    let mode = options.take("sslmode").unwrap_or_else(|| "prefer".to_owned());
    let own = match mode.as_str() {
        "allow" => "prefer",
        "verify-ca" | "verify-full" => "require",
        other => other,
    };
    options.set_default("sslmode", own);
    TlsSettings::new(options, ca, &mode)
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => name == "localhost" || name.parse().is_ok_and(|address: IpAddr| address.is_loopback()),
        Host::Unix(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_postgres::config::TargetSessionAttrs;

    #[test]
    fn libpq_options_reach_the_client() {
        let url = "postgresql://u:a?b@one.example,two.example/cdr?target_session_attrs=primary&keepalives_count=3&\
                   application_name=billing&connect_timeout=9&options=-c%20search_path%3Dx&gssencmode=disable";
        let (config, _) = parse(url, None).unwrap();
        assert_eq!((config.get_password(), config.get_hosts().len()), (Some(&b"a?b"[..]), 2));
        assert_eq!(config.get_target_session_attrs(), TargetSessionAttrs::ReadWrite);
        assert_eq!((config.get_keepalives_retries(), config.get_keepalives_idle()), (Some(3), POSTGRES_TCP_KEEPALIVE));
        assert_eq!((config.get_application_name(), config.get_options()), (Some("billing"), Some("-c search_path=x")));
        assert_eq!(config.get_connect_timeout(), Some(&Duration::from_secs(9)));
    }

    #[test]
    fn only_local_connections_are_plain_by_default() {
        for (url, mode) in [
            ("postgres:///cdr?host=/run/postgresql", SslMode::Disable),
            ("postgres://localhost/cdr?sslrootcert=system", SslMode::Require),
            ("postgres://db.example/cdr?sslmode=allow", SslMode::Require),
            ("postgres://db.example/cdr?user=a@b&sslmode=disable", SslMode::Disable),
            ("host=localhost sslmode=verify-full", SslMode::Require),
        ] {
            assert_eq!(parse(url, None).unwrap().0.get_ssl_mode(), mode, "{url}");
        }
    }
}
