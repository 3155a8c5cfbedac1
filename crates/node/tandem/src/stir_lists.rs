//! Keeps the STIR/SHAKEN lists of CAs and revocations current: combines files with downloads, and repeats those.

mod download;

use crate::config::{Config, StirConfig, StirFiles};
use download::{DownloadedStirList, StirListSource};
use net::certificates::PemFileError;
use parking_lot::Mutex;
use primitives::backoff::Backoff;
use primitives::clock::Wall;
use std::sync::Arc;
use std::time::Duration;
use stir::{TrustList, TrustListKind, TrustStore};
use supervise::ServiceSpec;

/// The delays while a download fails or a list is overdue.
const STIR_LIST_RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(600));

/// The lists of a node.
pub(crate) struct StirTrustLists {
    settings: StirConfig,
    verifier: Arc<stir::SignerVerifier>,
    /// The list of CAs comes first, because they may sign the others.
    sources: Vec<StirListSource>,
    loaded: Mutex<LoadedStirLists>,
}

#[derive(Clone)]
struct LoadedStirLists {
    files: Arc<StirFiles>,
    /// The last accepted download of each source.
    downloads: Vec<Option<Arc<DownloadedStirList>>>,
}

impl StirTrustLists {
    /// Configures `verifier` with the files, and with the downloads that were saved before the node stopped.
    ///
    /// # Errors
    /// Fails if a file is unusable.
    pub(crate) fn open(config: &Config, verifier: Arc<stir::SignerVerifier>) -> Result<Arc<Self>, PemFileError> {
        let settings = config.stir.clone();
        let sources: Vec<_> = settings.urls().map(|(kind, url)| StirListSource::new(config, kind, url)).collect();
        let loaded = LoadedStirLists { files: Arc::new(settings.read()?), downloads: vec![None; sources.len()] };
        let lists = Arc::new(Self { settings, verifier, sources, loaded: Mutex::new(loaded) });
        lists.update(|loaded| {
            for (index, source) in lists.sources.iter().enumerate() {
                match source.restore(loaded.files.signers.as_ref(), lists.authorities(loaded)) {
                    Ok(saved) => loaded.downloads[index] = saved.map(Arc::new),
                    Err(error) => {
                        tracing::warn!(list = %source.name, "stir: ignored the saved copy of a list: {error:#}")
                    }
                }
            }
        });
        Ok(lists)
    }

    /// Reads the keys and the lists in files again.
    ///
    /// # Errors
    /// Fails without any change if a file is unusable.
    pub(crate) fn reload(&self) -> Result<(), PemFileError> {
        let files = self.settings.read()?;
        files.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        self.update(|loaded| loaded.files = Arc::new(files));
        Ok(())
    }

    /// The service that downloads the lists; `None` if all are files.
    pub(crate) fn service(self: Arc<Self>) -> Option<ServiceSpec> {
        if self.sources.is_empty() {
            return None;
        }
        let interval = Duration::from_secs(self.settings.refresh_seconds.into());
        let mut retry = STIR_LIST_RETRY_BACKOFF.with_jitter(supervise::now().wall.0);
        Some(ServiceSpec::repeating("stir_lists", move || {
            let delay = match self.refresh().0.checked_sub(supervise::now().wall.0) {
                Some(left_ms) => {
                    retry.reset();
                    Duration::from_millis(left_ms)
                }
                None => retry.next_delay(),
            };
            delay.min(interval)
        }))
    }

    /// Downloads every list, and returns when the first is due again. That is in the past after a failure.
    fn refresh(&self) -> Wall {
        // A copy, so that a slow server does not delay the reload of files.
        let mut loaded = self.loaded.lock().clone();
        let mut due = Wall(u64::MAX);
        for (index, source) in self.sources.iter().enumerate() {
            let current = loaded.downloads[index].as_ref().map(|download| &download.list);
            let result = match source.fetch(loaded.files.signers.as_ref(), self.authorities(&loaded), current) {
                Ok(download) => {
                    if download.due < supervise::now().wall {
                        tracing::warn!(list = %source.name, "stir: the published CRL is overdue; revocations may be missing");
                    }
                    for warning in loaded.files.revoked_keys(&source.name, &download.list) {
                        tracing::warn!("{warning}");
                    }
                    due = due.min(download.due);
                    loaded.downloads[index] = Some(Arc::new(download));
                    "accepted"
                }
                Err(error) => {
                    let effect =
                        if current.is_some() { "the previous one stays in use" } else { "the node has none yet" };
                    tracing::warn!(list = %source.name, "stir: failed to refresh a list, and {effect}: {error:#}");
                    due = Wall(0);
                    "failed"
                }
            };
            metrics::counter!("tandem_stir_list_downloads_total", "result" => result).increment(1);
        }
        self.update(|current| current.downloads = loaded.downloads);
        due
    }

    fn authorities<'a>(&self, loaded: &'a LoadedStirLists) -> Option<&'a TrustList> {
        match self.sources.first().zip(loaded.downloads.first()) {
            Some((source, download)) if source.kind == TrustListKind::Authorities => Some(&download.as_ref()?.list),
            Some(_) | None => loaded.files.authorities(),
        }
    }

    /// Makes a change, and passes the result to the verifier.
    fn update(&self, change: impl FnOnce(&mut LoadedStirLists)) {
        let mut loaded = self.loaded.lock();
        change(&mut loaded);
        let files = loaded.files.lists.iter().map(|(kind, name, list)| (*kind, name, Some(list), list.next_update()));
        let downloads = self.sources.iter().zip(&loaded.downloads).map(|(source, download)| match download {
            Some(download) => (source.kind, &source.name, Some(&download.list), Some(download.due)),
            None => (source.kind, &source.name, None, Some(Wall(0))),
        });
        let mut trust = TrustStore::default();
        for (kind, name, list, due) in files.chain(downloads) {
            if let Some(list) = list {
                trust.add(list);
            }
            let Some(due) = due else { continue };
            metrics::gauge!("tandem_stir_list_due_timestamp_seconds", "list" => name.clone())
                .set((due.0 / 1000) as f64);
            if let (TrustListKind::Revocations, Some(grace)) = (kind, self.settings.crl_grace_seconds) {
                let deadline = Wall(due.0.saturating_add(u64::from(grace) * 1000));
                trust.deadline = Some(trust.deadline.map_or(deadline, |other| other.min(deadline)));
            }
        }
        self.verifier.configure(loaded.files.keys.clone(), trust);
    }
}
