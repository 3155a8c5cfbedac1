//! Recordings in an S3-compatible bucket. All methods block.
//!
//! The objects are `calls/CALL/NAME`. An empty object `days/DATE/CALL` lets retention find old calls without listing
//! the whole bucket. Keys contain only characters that need no escaping in a URL or in XML.

use crate::object::is_call;
use crate::signature::Request;
use crate::{Name, Object, S3Config};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};
use net::certificates::trust::Authorities;
use primitives::clock::Wall;
use quick_xml::events::Event;
use std::io;
use std::time::Duration;
use ureq::http::{self, Uri};

/// The longest wait for an upload, during which the object exists only in memory, and for any other request.
const PUT_TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);
/// The most requests at the same time.
pub(crate) const CONNECTIONS: usize = 64;
/// The most keys in one request to delete objects.
const DELETE_KEYS: usize = 1000;

/// A client of one bucket. It follows no redirect and uses no proxy, since the operator has approved only that server.
pub struct Bucket {
    agent: ureq::Agent,
    config: S3Config,
    scheme: String,
    host: String,
    name: String,
    /// The start of all keys: empty, or ending with a slash.
    prefix: String,
    put_timeout: Duration,
}

impl Bucket {
    /// Creates the client without connecting.
    ///
    /// # Errors
    /// The key of `[recording.s3]`, and what is wrong with it.
    pub fn new(config: &S3Config) -> Result<Self, (&'static str, String)> {
        let invalid = || {
            let what = "must be https://HOST/BUCKET or https://HOST/BUCKET/PREFIX, with only letters, digits, `.`, `_` \
                        and `-` in the names";
            ("recording.s3.url", what.to_owned())
        };
        let uri: Uri = config.url.parse().map_err(|_| invalid())?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https")).ok_or_else(invalid)?;
        let host = uri.authority().map(ToString::to_string).filter(|host| !host.contains('@')).ok_or_else(invalid)?;
        let mut names = uri.path().trim_matches('/').split('/');
        let is_plain = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        };
        if uri.query().is_some() || !names.clone().all(is_plain) {
            return Err(invalid());
        }
        let read = |path: &std::path::PathBuf| {
            let read = std::fs::read(path).map_err(|error| error.to_string());
            let authorities = read.and_then(|pem| Authorities::from_pem(&pem));
            authorities.map_err(|error| ("recording.s3.ca", format!("{}: {error}", path.display())))
        };
        let ca = config.ca.as_ref().map(read).transpose()?;
        let agent = net::http::client(&config.url, ca.as_ref(), TIMEOUT)
            .max_idle_connections(CONNECTIONS)
            .max_idle_connections_per_host(CONNECTIONS);
        let name = names.next().ok_or_else(invalid)?.to_owned();
        let prefix = names.flat_map(|name| [name, "/"]).collect();
        Ok(Self {
            agent: agent.build().into(),
            config: config.clone(),
            scheme: scheme.into(),
            host,
            name,
            prefix,
            put_timeout: PUT_TIMEOUT,
        })
    }

    /// Allows uploads this long, for objects that no call waits for.
    #[must_use]
    pub fn with_put_timeout(self, put_timeout: Duration) -> Self {
        Self { put_timeout, ..self }
    }

    /// Stores any object.
    ///
    /// # Errors
    /// The bucket is unreachable or refuses the request.
    pub fn write(&self, key: &str, content: &[u8]) -> io::Result<()> {
        self.send("PUT", key, "", content).map(drop)
    }

    /// Reads an object of up to 10 MB.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn read(&self, key: &str) -> io::Result<Vec<u8>> {
        self.send("GET", key, "", b"")
    }

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn remove(&self, key: &str) -> io::Result<()> {
        self.send("DELETE", key, "", b"").map(drop)
    }

    /// The keys below a folder, relative to it.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        self.keys(&format!("{folder}/"), |_| true)
    }

    pub(crate) fn put(&self, Object { call, name, content }: &Object) -> io::Result<()> {
        if let Name::Start(at) = name {
            self.send("PUT", &format!("days/{}/{call}", date(*at)), "", b"")?;
        }
        self.send("PUT", &format!("calls/{call}/{name}"), "", content).map(drop)
    }

    /// Checks that objects can be written.
    pub(crate) fn probe(&self) -> io::Result<()> {
        self.send("PUT", "probe", "", b"").map(drop)
    }

    pub(crate) fn get(&self, call: &str, name: &Name) -> io::Result<Vec<u8>> {
        self.send("GET", &format!("calls/{call}/{name}"), "", b"")
    }

    pub(crate) fn names(&self, call: &str) -> io::Result<Vec<Name>> {
        let keys = self.keys(&format!("calls/{call}/"), |_| true)?;
        Ok(keys.iter().filter_map(|key| Name::parse(key)).collect())
    }

    /// Deletes the recordings that began on a day before that of `cutoff`.
    pub(crate) fn expire(&self, cutoff: Wall) -> io::Result<()> {
        let cutoff = date(cutoff);
        for marker in self.keys("days/", |marker| *marker < *cutoff)? {
            let Some((_, call)) = marker.split_once('/').filter(|(_, call)| is_call(call)) else { continue };
            self.delete_call(call)?;
            // Last, so that an interrupted deletion is repeated.
            self.send("DELETE", &format!("days/{marker}"), "", b"")?;
        }
        Ok(())
    }

    pub(crate) fn delete_call(&self, call: &str) -> io::Result<()> {
        let keys: Vec<_> = self.names(call)?.iter().map(|name| format!("calls/{call}/{name}")).collect();
        keys.chunks(DELETE_KEYS).try_for_each(|keys| self.delete(keys))
    }

    fn delete(&self, keys: &[String]) -> io::Result<()> {
        let objects: Vec<_> =
            keys.iter().map(|key| format!("<Object><Key>{}{key}</Key></Object>", self.prefix)).collect();
        let body = format!("<Delete><Quiet>true</Quiet>{}</Delete>", objects.concat());
        let result = self.send("POST", "", "delete=", body.as_bytes())?;
        match elements(&result, "Code")?.first() {
            Some(code) => Err(io::Error::other(format!("failed to delete an object: {}", printable(code)))),
            None => Ok(()),
        }
    }

    /// The keys in a folder, in order and relative to it, up to the first that is not `wanted`.
    fn keys(&self, folder: &str, wanted: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
        let (folder, mut keys) = (format!("{}{folder}", self.prefix), Vec::<String>::new());
        loop {
            let after = keys.last().map(|last| format!("&start-after={folder}{last}")).unwrap_or_default();
            let page = self.send("GET", "", &format!("list-type=2&prefix={folder}{after}").replace('/', "%2F"), b"")?;
            let before = keys.len();
            for key in elements(&page, "Key")?.iter().filter_map(|key| key.strip_prefix(&folder)) {
                if !wanted(key) {
                    return Ok(keys);
                }
                keys.push(key.to_owned());
            }
            if keys.len() == before || elements(&page, "IsTruncated")? != ["true"] {
                return Ok(keys);
            }
        }
    }

    /// Sends a request for a key, or for the bucket itself if `key` is empty, and returns the response's body.
    fn send(&self, method: &str, key: &str, query: &str, body: &[u8]) -> io::Result<Vec<u8>> {
        let Self { scheme, host, name, prefix, .. } = self;
        let path = if key.is_empty() { format!("/{name}") } else { format!("/{name}/{prefix}{key}") };
        let url = format!("{scheme}://{host}{path}{}{query}", if query.is_empty() { "" } else { "?" });
        let mut request = http::Request::builder().method(method).uri(url).header("host", host);
        let signed = Request { method, host, path: &path, query, body }.sign(&self.config, jiff::Timestamp::now());
        let checksum = (!body.is_empty()).then(|| ("content-md5", BASE64_STANDARD.encode(Md5::digest(body))));
        for (name, value) in signed.into_iter().chain(checksum) {
            request = request.header(name, value);
        }
        let request = self.agent.configure_request(request.body(body).map_err(io::Error::other)?);
        let request = request.timeout_global(Some(if method == "PUT" { self.put_timeout } else { TIMEOUT })).build();
        let mut response = self.agent.run(request).map_err(io::Error::other)?;
        let content = response.body_mut().read_to_vec().map_err(io::Error::other)?;
        if response.status().is_success() {
            return Ok(content);
        }
        // A proxy may answer with a page that is not XML.
        let code = printable(&elements(&content, "Code").unwrap_or_default().concat());
        Err(io::Error::other(format!("the bucket answers {} {code}", response.status().as_u16())))
    }
}

/// The texts of the XML elements with this name.
fn elements(xml: &[u8], name: &str) -> io::Result<Vec<String>> {
    let invalid = |_| io::Error::other("the bucket's response is not valid XML");
    let xml = String::from_utf8_lossy(xml);
    let (mut reader, mut texts) = (quick_xml::Reader::from_str(&xml), Vec::new());
    loop {
        let event = reader.read_event().map_err(invalid)?;
        if matches!(event, Event::Eof) {
            return Ok(texts);
        }
        if let Event::Start(start) = event
            && start.local_name().as_ref() == name
        {
            let text = reader.read_text(start.name()).map_err(invalid)?;
            texts.push(
                quick_xml::escape::unescape(&text).map_err(quick_xml::Error::from).map_err(invalid)?.into_owned(),
            );
        }
    }
}

/// A server's error code, made safe for the log.
fn printable(code: &str) -> String {
    code.chars().filter(char::is_ascii_alphanumeric).take(64).collect()
}

/// The date in UTC, such as `2026-01-31`.
fn date(at: Wall) -> String {
    let time = jiff::Timestamp::from_millisecond(at.0.cast_signed()).unwrap_or_default();
    time.strftime("%Y-%m-%d").to_string()
}

#[cfg(test)]
mod tests {
    use super::elements;

    #[test]
    fn listing_may_have_namespaces_and_entities_but_no_truncated_key() {
        let xml = br#"<R xmlns:s="s3"><s:Key>a&#x2F;b</s:Key><!-- <Key>no</Key> --><Key xmlns="s3">c</Key></R>"#;
        assert_eq!(elements(xml, "Key").unwrap(), ["a/b", "c"]);
        assert!(elements(b"<R><Key>days/2026", "Key").is_err());
    }
}
