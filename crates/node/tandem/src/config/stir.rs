//! `[stir]`: the keys that sign calls, and the CAs that signers must have their certificates from.

use super::networks::CidrBlock;
use net::certificates::{ConfiguredFile, PemFileError};
use primitives::clock::Wall;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stir::{LoadError, PassportSigningKey, TrustList, TrustListKind};
use ureq::http::Uri;

/// The `[stir]` section.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct StirConfig {
    /// Signing keys. Each has a `name` for the trunks' `sign`, the PEM files `cert` and `key` (ECDSA P-256), and the
    /// `url` at which the certificate is published.
    /// Type: list of tables. Default: `[]`.
    pub keys: Vec<StirSigningKeyConfig>,
    /// The [list of trusted STI-CAs](../routing/stir-shaken.md#lists-of-cas-and-revocations), in PEM or as a signed
    /// JWT. Without it, no signature passes verification.
    /// Type: path or URL. Default: none.
    pub ca: Option<StirListLocation>,
    /// Certificate revocation lists (CRLs), in PEM or DER.
    /// Type: list of paths or URLs. Default: `[]`.
    pub crl: Vec<StirListLocation>,
    /// PEM file with the certificates that sign those lists, or with their root.
    /// Type: path. Default: none.
    pub list_signers: Option<PathBuf>,
    /// The longest time between two downloads of a list.
    /// Type: seconds, 1 to 86400. Default: `3600`.
    pub refresh_seconds: u32,
    /// How long signatures still pass after a CRL has expired.
    /// Type: seconds. Default: unlimited.
    pub crl_grace_seconds: Option<u32>,
    /// Networks from which signers' certificates are fetched on any port, also by plain HTTP. Otherwise only public
    /// addresses are used, by HTTPS on port 443 or 8443.
    /// Type: list of address blocks. Default: `[]`.
    pub private_networks: Vec<CidrBlock>,
}

impl Default for StirConfig {
    fn default() -> Self {
        let (keys, crl, private_networks) = Default::default();
        Self {
            keys,
            ca: None,
            crl,
            list_signers: None,
            refresh_seconds: 3600,
            crl_grace_seconds: None,
            private_networks,
        }
    }
}

/// Where a list is.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum StirListLocation {
    File(PathBuf),
    Url(Uri),
}

impl TryFrom<String> for StirListLocation {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if !text.contains("://") {
            return Ok(Self::File(text.into()));
        }
        let url = text.parse::<Uri>().ok().filter(|url| matches!(url.scheme_str(), Some("http" | "https")));
        url.map(Self::Url).ok_or("not an HTTP or HTTPS URL; write one, or the path of a file")
    }
}

/// The contents of the files that `[stir]` names.
#[derive(Default)]
pub(crate) struct StirFiles {
    pub keys: BTreeMap<String, Arc<PassportSigningKey>>,
    pub signers: Option<TrustList>,
    /// Each list with its path.
    pub lists: Vec<(TrustListKind, String, TrustList)>,
    /// What has expired or cannot be verified. That is no error, because the node must still start and carry calls.
    pub warnings: Vec<String>,
}

impl StirFiles {
    /// The trusted CAs, if they are in a file.
    pub(crate) fn authorities(&self) -> Option<&TrustList> {
        self.lists.iter().find(|(kind, ..)| *kind == TrustListKind::Authorities).map(|(.., list)| list)
    }

    /// A warning for each signing key that the list from `source` revokes.
    pub(crate) fn revoked_keys(&self, source: &str, list: &TrustList) -> Vec<String> {
        let hint = "verifiers reject the calls that it signs; replace it";
        let revoked = self.keys.iter().filter(|(_, key)| key.is_revoked_by(list));
        revoked
            .map(|(name, _)| format!("{source}: the certificate of [stir] key `{name}` is revoked, so {hint}"))
            .collect()
    }

    fn add_list(&mut self, kind: TrustListKind, path: &Path, now: Wall) -> Result<(), PemFileError> {
        let file = named(if kind == TrustListKind::Authorities { "ca" } else { "crl" }, path);
        let (list, name) = (read_list(kind, file)?, path.display().to_string());
        match list.verify(self.signers.as_ref(), self.authorities(), None) {
            Ok(()) => {}
            // The operator has supplied this file, and ignoring it would accept the certificates that it revokes.
            Err(fault @ LoadError::UnknownSigner) if kind == TrustListKind::Revocations && self.signers.is_none() => {
                self.warnings.push(format!("{name}: the CRL is used unverified, because it {fault}"));
            }
            Err(fault) => return Err(file.unfit(fault.to_string())),
        }
        if list.next_update().is_some_and(|due| due < now) {
            self.warnings
                .push(format!("{name}: the list has expired; replace it, or name its URL in [stir] {}", file.key));
        }
        self.warnings.extend(self.revoked_keys(&name, &list));
        self.lists.push((kind, name, list));
        Ok(())
    }
}

/// A signing key with its certificate.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StirSigningKeyConfig {
    pub name: String,
    pub cert: PathBuf,
    pub key: PathBuf,
    /// Where verifiers fetch the certificate.
    pub url: String,
}

impl StirConfig {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        for (at, StirSigningKeyConfig { name, url, .. }) in self.keys.iter().enumerate() {
            if self.keys[..at].iter().any(|earlier| earlier.name == *name) {
                return Err(("stir.keys", format!("two keys are named `{name}`; rename one")));
            }
            if !stir::is_x5u(url) {
                let hint = "write where the certificate is published, such as \"https://cr.example/1.pem\"";
                return Err(("stir.keys", format!("the `url` of `{name}` is not a URL of at most 256 bytes; {hint}")));
            }
        }
        if self.ca.is_none() && !self.crl.is_empty() {
            return Err(("stir.crl", "no certificate is trusted without `ca`; name the file of STI-CAs".into()));
        }
        if !(1..=86_400).contains(&self.refresh_seconds) {
            return Err(("stir.refresh_seconds", "the interval is out of range; write 1 to 86400".into()));
        }
        if self.crl.is_empty() && self.crl_grace_seconds.is_some() {
            return Err(("stir.crl_grace_seconds", "it has no effect without `crl`; name a CRL, or remove it".into()));
        }
        Ok(())
    }

    /// All lists, beginning with the CAs.
    fn lists(&self) -> impl Iterator<Item = (TrustListKind, &StirListLocation)> {
        let authorities = self.ca.iter().map(|location| (TrustListKind::Authorities, location));
        authorities.chain(self.crl.iter().map(|location| (TrustListKind::Revocations, location)))
    }

    /// The lists to download, beginning with the CAs.
    pub(crate) fn urls(&self) -> impl Iterator<Item = (TrustListKind, &Uri)> {
        self.lists().filter_map(|(kind, at)| if let StirListLocation::Url(url) = at { Some((kind, url)) } else { None })
    }

    fn paths(&self) -> impl Iterator<Item = (TrustListKind, &PathBuf)> {
        self.lists()
            .filter_map(|(kind, at)| if let StirListLocation::File(path) = at { Some((kind, path)) } else { None })
    }

    /// The files with lists and their signers.
    pub(crate) fn list_files(&self) -> Vec<PathBuf> {
        self.paths().map(|(_, path)| path).chain(&self.list_signers).cloned().collect()
    }

    /// Reads and checks all files.
    pub(crate) fn read(&self) -> Result<StirFiles, PemFileError> {
        let (mut files, now) = (StirFiles::default(), supervise::now().wall);
        for StirSigningKeyConfig { name, cert, key, url } in &self.keys {
            let (cert, key) = (named("keys", cert), named("keys", key));
            let blame = |fault: LoadError| (if fault == LoadError::Key { key } else { cert }).unfit(fault.to_string());
            let signer = PassportSigningKey::from_pem(&key.read()?, &cert.read()?, url).map_err(blame)?;
            if signer.expires() < now {
                let hint = "verifiers reject the calls that it signs; renew it";
                files.warnings.push(format!(
                    "{}: the certificate of [stir] key `{name}` has expired, so {hint}",
                    cert.path.display()
                ));
            }
            files.keys.insert(name.clone(), Arc::new(signer));
        }
        if let Some(path) = &self.list_signers {
            files.signers = Some(read_list(TrustListKind::Authorities, named("list_signers", path))?);
        }
        for (kind, path) in self.paths() {
            files.add_list(kind, path, now)?;
        }
        Ok(files)
    }

    /// The warnings of [`read`](Self::read); none if a file is unusable.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.read().unwrap_or_default().warnings
    }

    /// Converts the section to the switch's options. [`crate::stir_lists::StirTrustLists`] supplies their keys and lists.
    pub(crate) fn options(&self) -> switch::StirOptions {
        let private_networks = self.private_networks.iter().map(|block| block.0).collect();
        switch::StirOptions { service: Arc::default(), private_networks }
    }
}

fn read_list(kind: TrustListKind, file: ConfiguredFile<'_>) -> Result<TrustList, PemFileError> {
    TrustList::parse(kind, &file.read()?).map_err(|fault| file.unfit(fault.to_string()))
}

const fn named<'p>(key: &'static str, path: &'p Path) -> ConfiguredFile<'p> {
    ConfiguredFile { section: "stir", key, path }
}

#[cfg(test)]
mod tests {
    use super::{StirConfig, StirSigningKeyConfig};

    #[test]
    fn crl_file_is_checked_for_its_signature_and_age() {
        let folder = tempfile::tempdir().expect("a folder");
        let authority = |name: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            rcgen::CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate().expect("a key")).expect("signed")
        };
        let (root, ca, crl) = (authority("root"), folder.path().join("ca.pem"), folder.path().join("sti.crl"));
        std::fs::write(&ca, root.pem()).expect("written");
        let read = |issuer: &rcgen::Issuer<'_, rcgen::KeyPair>, due_year: i32, more: &str| {
            let list = rcgen::CertificateRevocationListParams {
                this_update: rcgen::date_time_ymd(2020, 1, 1),
                next_update: rcgen::date_time_ymd(due_year, 1, 1),
                crl_number: 1_u64.into(),
                issuing_distribution_point: None,
                revoked_certs: Vec::new(),
                key_identifier_method: rcgen::KeyIdMethod::Sha256,
            };
            std::fs::write(&crl, list.signed_by(issuer).expect("signed").der()).expect("written");
            let stir: StirConfig = toml::from_str(&format!("ca = {ca:?}\ncrl = [{crl:?}]\n{more}")).expect("valid");
            stir.read().map(|files| files.warnings.concat()).map_err(|unfit| unfit.what)
        };
        assert_eq!(read(&root, 2200, ""), Ok(String::new()));
        assert!(read(&root, 2021, "").unwrap().contains("sti.crl: the list has expired"));
        assert!(read(&authority("root"), 2200, "").unwrap_err().contains("wrong signature"));
        assert!(read(&authority("other"), 2200, "").unwrap().contains("used unverified"));
        assert!(read(&authority("other"), 2200, &format!("list_signers = {ca:?}")).is_err());
    }

    #[test]
    fn expired_certificate_is_loaded_with_a_warning() {
        let folder = tempfile::tempdir().expect("a folder");
        let warnings = |expiry_year: i32| {
            let (mut params, pair) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().expect("a key"));
            params.not_after = rcgen::date_time_ymd(expiry_year, 1, 1);
            let list = b"\x30\x08\xa0\x06\x16\x041234".to_vec();
            params
                .custom_extensions
                .push(rcgen::CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 26], list));
            let (cert, key) = (folder.path().join("stir.pem"), folder.path().join("stir.key"));
            std::fs::write(&cert, params.self_signed(&pair).expect("signed").pem()).expect("written");
            std::fs::write(&key, pair.serialize_pem()).expect("written");
            let keys =
                vec![StirSigningKeyConfig { name: "main".into(), cert, key, url: "https://cr.example/1".into() }];
            StirConfig { keys, ..StirConfig::default() }.warnings().concat()
        };
        assert!(warnings(2020).contains("stir.pem: the certificate of [stir] key `main` has expired"));
        assert_eq!(warnings(2200), "");
    }
}
