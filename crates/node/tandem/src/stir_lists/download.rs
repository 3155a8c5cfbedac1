//! Downloads and checks one list, and keeps a copy for a restart while its server is down.

use crate::config::Config;
use anyhow::{Context as _, anyhow, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use stir::{LoadError, TrustList, TrustListKind};
use ureq::http::Uri;

/// The time limit of a download.
const STIR_LIST_DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest list, in bytes.
const MAX_STIR_LIST_BYTES: u64 = 16_777_216;
/// How long after its download a list is due if it does not say so itself.
const DEFAULT_STIR_LIST_LIFETIME_MS: u64 = 86_400_000;

/// The URL of a list.
pub(super) struct StirListSource {
    pub(super) kind: TrustListKind,
    /// The URL without credentials and query, for logs and metrics.
    pub(super) name: String,
    url: Uri,
    /// Whether nobody can alter a download on its way, so that it needs no signature.
    is_protected: bool,
    copy: PathBuf,
}

/// An accepted list.
pub(super) struct DownloadedStirList {
    pub(super) list: TrustList,
    /// When it should have been replaced.
    pub(super) due: Wall,
}

/// The copy on disk, as JSON. The list and its signer's certificates are in Base64, as they were received.
#[derive(Serialize, Deserialize)]
struct SavedStirList {
    due: Wall,
    list: String,
    signer: String,
}

impl StirListSource {
    pub(super) fn new(config: &Config, kind: TrustListKind, url: &Uri) -> Self {
        let address = url.host().and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
        let is_private = address.is_some_and(|ip| config.stir.private_networks.iter().any(|block| block.0.holds(ip)));
        let file = format!("{:08x}.json", crc32fast::hash(url.to_string().as_bytes()));
        Self {
            kind,
            name: origin(url) + url.path(),
            url: url.clone(),
            is_protected: is_private || url.scheme_str() == Some("https"),
            copy: config.node.data_dir.join("stir").join(file),
        }
    }

    /// Downloads the successor of `current`, checks it with [`TrustList::verify`], and saves it.
    pub(super) fn fetch(
        &self,
        signers: Option<&TrustList>,
        authorities: Option<&TrustList>,
        current: Option<&TrustList>,
    ) -> anyhow::Result<DownloadedStirList> {
        let (body, now) = (get(&self.url)?, supervise::now().wall);
        let mut list = TrustList::parse(self.kind, &body).map_err(rejected)?;
        ensure!(list.is_signed() || self.is_protected, "the list has no signature; download it by HTTPS");
        let mut signer = Vec::new();
        if list.verify(signers, authorities, Some(now)).is_err() {
            // The list is not authenticated yet, so it must not direct the node to another server.
            let url = list.signer_url().and_then(|url| url.parse::<Uri>().ok());
            if let Some(url) = url.filter(|url| origin(url) == origin(&self.url)) {
                signer = get(&url).context("cannot fetch the certificate of its signer")?;
                list.attach(&signer);
            }
            list.verify(signers, authorities, Some(now)).map_err(rejected)?;
        }
        list.may_replace(current, now).map_err(rejected)?;
        let due = list.next_update().unwrap_or(Wall(now.0 + DEFAULT_STIR_LIST_LIFETIME_MS));
        let saved = SavedStirList { due, list: BASE64_STANDARD.encode(body), signer: BASE64_STANDARD.encode(signer) };
        if let Err(error) = self.save(&saved) {
            tracing::warn!(list = %self.name, %error, "stir: failed to save a list; it is in use until the node stops");
        }
        Ok(DownloadedStirList { list, due })
    }

    fn save(&self, saved: &SavedStirList) -> anyhow::Result<()> {
        std::fs::create_dir_all(self.copy.with_file_name(""))?;
        Ok(state_file::save(&self.copy, saved)?)
    }

    /// Reads the saved copy, if there is one. It is verified again, because the operator may have changed the signers.
    pub(super) fn restore(
        &self,
        signers: Option<&TrustList>,
        authorities: Option<&TrustList>,
    ) -> anyhow::Result<Option<DownloadedStirList>> {
        let saved: SavedStirList = match std::fs::read(&self.copy) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => serde_json::from_slice(&read?)?,
        };
        let mut list = TrustList::parse(self.kind, &BASE64_STANDARD.decode(saved.list)?).map_err(rejected)?;
        list.attach(&BASE64_STANDARD.decode(saved.signer)?);
        list.verify(signers, authorities, None).map_err(rejected)?;
        Ok(Some(DownloadedStirList { list, due: saved.due }))
    }
}

fn rejected(fault: LoadError) -> anyhow::Error {
    anyhow!("the list {fault}")
}

fn origin(url: &Uri) -> String {
    let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", url.scheme_str().unwrap_or_default(), url.host().unwrap_or_default())
}

fn get(url: &Uri) -> anyhow::Result<Vec<u8>> {
    let url = url.to_string();
    let mut request = net::http::client(net::http::config(STIR_LIST_DOWNLOAD_TIMEOUT), None).get(&url);
    if let Some(credentials) = net::http::basic_credentials(&url) {
        request = request.header("authorization", credentials);
    }
    let mut response = request.call()?;
    ensure!(response.status().is_success(), "the server responded with {}", response.status());
    Ok(response.body_mut().with_config().limit(MAX_STIR_LIST_BYTES).read_to_vec()?)
}
