//! Runtime reload: certificates when their files change, and node.toml on SIGHUP.
//!
//! An invalid file is ignored entirely, and a valid one interrupts nothing. Changes that need a restart are logged.

use crate::config::{self, Config, ConfigFileError};
use crate::limits;
use crate::node_command::tokens;
use crate::stir_lists::StirTrustLists;
use control::HostMonitor;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use supervise::{ServiceSpec, ServiceStateGuard};
use tokio::signal::unix::{Signal, SignalKind, signal};
use toml::{Table, Value};

/// Certificate polling interval. New files are loaded once unchanged for two polls, because a key is written after its
/// certificate.
const CERTIFICATE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay after SIGHUP until a closed terminal can be detected.
const TERMINAL_CLOSE_DELAY: Duration = Duration::from_millis(200);
/// Keys of node.toml that can be reloaded.
const RELOADABLE_CONFIG_KEYS: [&str; 2] = ["http.tokens", "node.drain_seconds"];

/// Reloads certificates and node.toml.
pub(crate) struct Reloader {
    path: PathBuf,
    /// The node.toml values in effect.
    table: Table,
    access: http_server::ReloadHandle,
    certificates: Vec<WatchedCertificates>,
    /// The certificate that the node issues itself, and whether that failed the last time.
    issued: Option<(enrolment::NodeCertificate, bool)>,
    machine: Arc<HostMonitor>,
    drain_seconds: Arc<AtomicU32>,
}

/// A set of related certificate files, and the function that reloads them.
struct WatchedCertificates {
    /// Certificate files first, the key file last.
    files: Vec<PathBuf>,
    /// The files with peers' CAs, which are reloaded together with the certificates. Their expiry is not reported:
    /// bundles always contain expired CAs, which the operator cannot renew.
    partners: Vec<PathBuf>,
    renew: Box<dyn Fn() -> anyhow::Result<()> + Send>,
    /// The files' modification time, size and inode at the last load. The next field has them at the last poll.
    taken: FileStamps,
    seen: FileStamps,
    /// The last error logged.
    logged: Option<String>,
}

/// Per-file stamps for change detection: modification time, size and inode.
type FileStamps = Vec<Option<(i64, i64, u64, u64)>>;

impl WatchedCertificates {
    /// Tracks files that the node has just loaded.
    fn new(
        files: Vec<PathBuf>,
        partners: Vec<PathBuf>,
        renew: impl Fn() -> anyhow::Result<()> + Send + 'static,
    ) -> Self {
        let seen = marks(files.iter().chain(&partners));
        Self { files, partners, renew: Box::new(renew), taken: seen.clone(), seen, logged: None }
    }

    /// Updates the metrics for the certificates' expiry times.
    fn update_metrics(&self, machine: &HostMonitor) {
        machine.has_read(&self.files);
    }

    /// Reloads the files if they have changed, and returns whether it did. `whole` means that the operator has
    /// signalled that they are complete.
    fn look(&mut self, whole: bool) -> bool {
        let now = marks(self.files.iter().chain(&self.partners));
        let rests = std::mem::replace(&mut self.seen, now.clone()) == now;
        if now == self.taken || !(rests || whole) {
            return false;
        }
        if let Err(error) = (self.renew)() {
            let wrong = format!("{error:#}");
            if whole || self.logged.as_ref() != Some(&wrong) {
                tracing::error!("{wrong}; the node keeps its current certificate");
            }
            self.logged = Some(wrong);
            return false;
        }
        tracing::info!(files = ?self.files, "new certificates are in use");
        (self.taken, self.logged) = (now, None);
        true
    }
}

fn marks<'p>(files: impl Iterator<Item = &'p PathBuf>) -> FileStamps {
    let mark = |path: &PathBuf| fs::metadata(path).ok().map(|of| (of.mtime(), of.mtime_nsec(), of.size(), of.ino()));
    files.map(mark).collect()
}

impl Reloader {
    /// Creates the reloader for a node that is about to start with this file.
    ///
    /// # Errors
    /// Fails if the file has disappeared since it was validated.
    pub(crate) fn new(
        path: &Path,
        config: &Config,
        access: http_server::ReloadHandle,
        options: &switch::NodeOptions,
        lists: Arc<StirTrustLists>,
        machine: Arc<HostMonitor>,
    ) -> Result<Self, ConfigFileError> {
        let mut certificates = Vec::new();
        let cluster = options.mesh.as_ref().and_then(|mesh| mesh.tls.clone());
        if let (Some(files), Some(cluster)) = (&config.cluster.tls, cluster) {
            let renew = move || Ok(cluster.renew()?);
            let files = vec![files.ca.clone(), files.cert.clone(), files.key.clone()];
            certificates.push(WatchedCertificates::new(files, Vec::new(), renew));
        }
        if let Some(files) = &config.http.tls {
            let access = access.clone();
            let renew = move || Ok(access.renew_certificate()?);
            let for_joining = config.own_certificate().map(|own| own.files.cert).into_iter().collect();
            certificates.push(WatchedCertificates::new(
                vec![files.cert.clone(), files.key.clone()],
                for_joining,
                renew,
            ));
        }
        if let Some(files) = config.http.portal_tls() {
            let access = access.clone();
            let renew = move || Ok(access.renew_portal_certificate()?);
            certificates.push(WatchedCertificates::new(vec![files.cert.clone(), files.key.clone()], Vec::new(), renew));
        }
        if let (Some(files), Some(sip)) = (config.sip.tls.table(), options.sip.certificates.clone()) {
            let renew = move || Ok(sip.renew()?);
            let own = vec![files.cert.clone(), files.key.clone()];
            certificates.push(WatchedCertificates::new(
                own,
                files.trusted_files().map(|(_, path)| path.clone()).collect(),
                renew,
            ));
        }
        let own = config.stir.keys.iter().flat_map(|key| [key.cert.clone(), key.key.clone()]).collect();
        certificates.push(WatchedCertificates::new(own, config.stir.list_files(), move || Ok(lists.reload()?)));
        certificates.iter().for_each(|one| one.update_metrics(&machine));
        let table = config::read(path)?.parse().unwrap_or_default();
        let drain_seconds = Arc::new(AtomicU32::new(config.node.drain_seconds));
        let issued = config.own_certificate().map(|certificate| (certificate, false));
        Ok(Self { path: path.to_owned(), table, access, certificates, issued, machine, drain_seconds })
    }

    /// The current `[node] drain_seconds`.
    pub(crate) fn drain_seconds(&self) -> Arc<AtomicU32> {
        Arc::clone(&self.drain_seconds)
    }

    /// The service that reloads for the lifetime of the node.
    pub(crate) fn service(self, hangup: ReloadSignal) -> ServiceSpec {
        ServiceSpec::new("reload", (self, hangup), Self::run)
    }

    async fn run(mut state: ServiceStateGuard<(Self, ReloadSignal)>) {
        let mut looks = tokio::time::interval(CERTIFICATE_POLL_INTERVAL);
        loop {
            let (_, ReloadSignal { signal, had_terminal }) = &mut *state;
            let is_signalled = tokio::select! {
                _ = looks.tick() => false,
                _ = signal.recv() => true,
            };
            if is_signalled && *had_terminal {
                tokio::time::sleep(TERMINAL_CLOSE_DELAY).await;
                if !has_terminal() {
                    tracing::info!("shutdown: stopping because the controlling terminal was closed");
                    return limits::terminate(std::process::id());
                }
            }
            // Reading files may block on a stalled disk.
            let look = move || {
                let (renewal, _) = &mut *state;
                if is_signalled {
                    renewal.read_again();
                }
                renewal.look(is_signalled);
                state
            };
            state = supervise::blocking(look).await;
        }
    }

    fn look(&mut self, whole: bool) {
        if let Some((certificate, had_failed)) = &mut self.issued {
            let renewed = certificate.renew(api::now());
            match &renewed {
                Ok(true) => tracing::info!("tls: renewed this node's certificate"),
                Err(error) if !*had_failed => tracing::error!(%error, "tls: failed to renew this node's certificate"),
                Ok(false) | Err(_) => {}
            }
            *had_failed = renewed.is_err();
        }
        for one in &mut self.certificates {
            if one.look(whole) {
                one.update_metrics(&self.machine);
            }
        }
    }

    /// Reloads node.toml, or logs its errors.
    fn read_again(&mut self) {
        let read = config::read(&self.path).and_then(|text| Ok((Config::parse(&self.path, &text)?, text)));
        let (config, text) = match read {
            Ok(read) => read,
            Err(problem) => return tracing::error!("{problem}; the node keeps its current configuration"),
        };
        if let Err(error) = self.access.renew_tokens(&tokens(&config)) {
            return tracing::error!("{}: {error}; the node keeps its current configuration", self.path.display());
        }
        self.drain_seconds.store(config.node.drain_seconds, Ordering::Relaxed);
        let new = text.parse().unwrap_or_default();
        let (taken, left) = take(&mut self.table, &new);
        tracing::info!(file = %self.path.display(), taken = %taken.join(", "), "node.toml was read again");
        if !left.is_empty() {
            tracing::warn!(keys = %left.join(", "), "these keys of node.toml have changed and need a restart of the node");
        }
    }
}

/// Applies the reloadable keys of a new node.toml. Returns the keys applied and those that need a restart.
fn take(table: &mut Table, new: &Table) -> (Vec<String>, Vec<String>) {
    let (mut taken, mut left) = (Vec::new(), Vec::new());
    let sections = table.keys().chain(new.keys().filter(|name| !table.contains_key(*name)));
    let sections: Vec<String> = sections.cloned().collect();
    for section in sections {
        let keys = |table: &Table| table.get(&section).and_then(Value::as_table).cloned().unwrap_or_default();
        let (before, after) = (keys(table), keys(new));
        let all = before.keys().chain(after.keys().filter(|key| !before.contains_key(*key)));
        for key in all.filter(|key| before.get(*key) != after.get(*key)) {
            let name = format!("{section}.{key}");
            if !RELOADABLE_CONFIG_KEYS.contains(&name.as_str()) {
                left.push(name);
                continue;
            }
            if let Some(known) = table.entry(&section).or_insert_with(|| Table::new().into()).as_table_mut() {
                match after.get(key) {
                    Some(value) => drop(known.insert(key.clone(), value.clone())),
                    None => drop(known.remove(key)),
                }
            }
            taken.push(name);
        }
    }
    (taken, left)
}

/// The reload signal, SIGHUP.
pub(crate) struct ReloadSignal {
    signal: Signal,
    /// Whether the process started with a terminal. Closing that terminal also sends SIGHUP, and the node then exits
    /// unless it was started with nohup(1).
    had_terminal: bool,
}

impl ReloadSignal {
    /// Installs the handler, so that SIGHUP no longer terminates the process.
    ///
    /// # Errors
    /// Fails if the handler cannot be installed.
    pub(crate) fn new() -> std::io::Result<Self> {
        let had_terminal = has_terminal() && !is_ignored(&fs::read_to_string("/proc/self/status").unwrap_or_default());
        Ok(Self { signal: signal(SignalKind::hangup())?, had_terminal })
    }
}

/// Whether the process was started with the signal ignored (proc(5), `SigIgn`).
fn is_ignored(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).map(str::trim);
    mask.and_then(|mask| u64::from_str_radix(mask, 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

/// Whether the process has a controlling terminal.
fn has_terminal() -> bool {
    fs::File::open("/dev/tty").is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;
    use std::sync::atomic::{AtomicBool, AtomicUsize};

    fn table(text: &str) -> Table {
        text.parse().expect("TOML")
    }

    #[test]
    fn keys_that_need_a_restart_are_reported_until_the_restart() {
        let old = "[node]\nname = 'a'\n[sip]\nudp = ['a']\ntcp = ['a']\n[http]\ntokens = [{ token = 'x' }]\n";
        let new = "[node]\nname = 'a'\ndrain_seconds = 9\n[sip]\nudp = ['b']\n[http]\ntokens = [{ token = 'y' }]\n[hep]\nid = 1\n";
        let mut now = table(old);
        let (taken, left) = take(&mut now, &table(new));
        assert_eq!(taken, ["http.tokens", "node.drain_seconds"]);
        assert_eq!(left, ["sip.tcp", "sip.udp", "hep.id"]);
        assert_eq!(take(&mut now, &table(new)), (Vec::new(), left), "the rest waits");
        assert_eq!(take(&mut now, &table(old)).0, taken, "and back");
        assert_eq!(take(&mut now, &table(old)), (Vec::new(), Vec::new()));
    }

    #[test]
    fn ignored_sighup_is_detected() {
        assert!(is_ignored("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\nSigCgt:\t0\n"));
        assert!(!is_ignored("SigIgn:\t0000000000001000\n") && !is_ignored(""));
    }

    #[test]
    fn certificates_are_reloaded_once_when_their_files_are_complete() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = vec![folder.path().join("a.pem"), folder.path().join("a.key")];
        let write = |text: &str| files.iter().for_each(|file| fs::write(file, text).expect("written"));
        write("one");
        let (times, is_good) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(true)));
        let (counted, good) = (Arc::clone(&times), Arc::clone(&is_good));
        let mut certificates = WatchedCertificates::new(files.clone(), Vec::new(), move || {
            counted.fetch_add(1, Ordering::Relaxed);
            if good.load(Ordering::Relaxed) { Ok(()) } else { Err(anyhow!("a.pem: is for another node")) }
        });
        assert!(!certificates.look(false) && !certificates.look(true), "nothing is new");
        write("longer");
        assert!(!certificates.look(false), "somebody may still write");
        assert!(certificates.look(false) && !certificates.look(false));
        write("a third one");
        assert!(certificates.look(true), "he says that he is done");
        assert_eq!(times.load(Ordering::Relaxed), 2);
        is_good.store(false, Ordering::Relaxed);
        write("wrong");
        assert!(!certificates.look(true) && !certificates.look(false));
        // The failure may have been due to a wrong clock rather than to the file.
        is_good.store(true, Ordering::Relaxed);
        assert!(certificates.look(false));
        fs::remove_file(&files[1]).expect("removed");
        is_good.store(false, Ordering::Relaxed);
        assert!(!certificates.look(true), "what is gone is no new one");
    }

    #[test]
    fn partner_cas_are_reloaded_and_their_expiry_is_not_reported() {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name: &str| {
            let key = rcgen::KeyPair::generate().expect("a key");
            let params = rcgen::CertificateParams::new(Vec::new()).expect("no names");
            let path = folder.path().join(name);
            fs::write(&path, params.self_signed(&key).expect("signed").pem()).expect("written");
            path
        };
        let (own, partners) = (write("sip.pem"), write("partners.pem"));
        let mut certificates = WatchedCertificates::new(vec![own], vec![partners.clone()], || Ok(()));
        let bundle = fs::read_to_string(&partners).expect("written");
        fs::write(&partners, bundle.repeat(2)).expect("written");
        assert!(certificates.look(true), "one more is there");
        let machine = HostMonitor::new(folder.path());
        certificates.update_metrics(&machine);
        let logged = format!("{:?}", machine.samples());
        assert!(logged.contains("sip.pem") && !logged.contains("partners.pem"), "{logged}");
    }
}
