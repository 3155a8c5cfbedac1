//! Checks the files and directories named in node.toml before startup.

use super::{Config, ConfigFileError, read};
use net::certificates::{ConfiguredFile, PemFileError, pair};
use std::path::Path;

impl Config {
    /// Checks that the paths are usable for their purpose.
    ///
    /// # Errors
    /// Returns the unusable paths, each with its line.
    pub(crate) fn find_files(&self, path: &Path) -> Result<(), ConfigFileError> {
        let folder = no_folder(&self.node.data_dir).map(|what| ("node.data_dir".to_owned(), what));
        let unfit = self.unfit().into_iter().map(|PemFileError { section, key, path, what }| {
            let what = format!("{} {what}", path.display());
            (format!("{section}.{key}"), what)
        });
        let keys = self.node.keys().err().map(|what| ("node.key_file".to_owned(), what));
        let wrong: Vec<_> = folder.into_iter().chain(keys).chain(unfit).collect();
        if wrong.is_empty() {
            return Ok(());
        }
        let text = read(path).unwrap_or_default();
        let problem = |(key, what): (String, String)| ConfigFileError::of_key(path, &text, &key, &what);
        ConfigFileError::first(wrong.into_iter().map(problem).collect()).map_or(Ok(()), Err)
    }

    /// Finds unusable certificate and key files. The names in a certificate are checked by the component that uses it.
    fn unfit(&self) -> Vec<PemFileError> {
        let (cluster, http, sip) = (self.cluster.tls.as_ref(), self.http.tls.as_ref(), self.sip.tls.table());
        let named = |section, key, path| ConfiguredFile { section, key, path };
        let trusted =
            sip.into_iter().flat_map(|tls| tls.trusted_files()).map(|(key, path)| named("sip.tls", key, path));
        let authorities = cluster.map(|tls| named("cluster.tls", "ca", &tls.ca)).into_iter().chain(trusted);
        let own = [
            cluster.map(|tls| ("cluster.tls", &tls.cert, &tls.key)),
            http.map(|tls| ("http.tls", &tls.cert, &tls.key)),
            self.http.portal_tls().map(|tls| ("http.portal.tls", &tls.cert, &tls.key)),
            sip.map(|tls| ("sip.tls", &tls.cert, &tls.key)),
        ];
        let mut unfit: Vec<PemFileError> = authorities.filter_map(|file| file.authorities().err()).collect();
        for (section, cert, key) in own.into_iter().flatten() {
            let [cert, key] = [named(section, "cert", cert), named(section, "key", key)];
            let unread: Vec<PemFileError> = [cert, key].into_iter().filter_map(|file| file.read().err()).collect();
            let wrong = if unread.is_empty() { pair(cert, key).err().into_iter().collect() } else { unread };
            unfit.extend(wrong);
        }
        unfit.extend(self.node.ca_file().and_then(|file| file.authorities().err()));
        unfit.extend(self.stir.read().err());
        unfit
    }
}

/// Why a directory cannot be created or used. Write access is not checked, since the check may run as another user.
fn no_folder(path: &Path) -> Option<String> {
    let there = path.ancestors().find(|part| part.exists())?;
    let what = || format!("{}: {} is a file, but a directory is needed; name another", path.display(), there.display());
    (!there.is_dir()).then(what)
}
