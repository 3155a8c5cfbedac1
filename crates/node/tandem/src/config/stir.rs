//! `[stir]`: the keys that sign calls, and the CAs that signers must have their certificates from.

use super::networks::Block;
use net::certificates::{Named, Unfit};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use stir::{Key, Service, Trust, Unusable};

/// The `[stir]` section.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Stir {
    /// The signing keys, which trunks refer to by name.
    pub keys: Vec<SigningKey>,
    /// The file of trusted STI-CAs.
    pub ca: Option<PathBuf>,
    /// Files of certificate revocation lists.
    pub crl: Vec<PathBuf>,
    /// Networks from which certificates are fetched although they are not public.
    pub private_networks: Vec<Block>,
}

/// A signing key with its certificate.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SigningKey {
    pub name: String,
    pub cert: PathBuf,
    pub key: PathBuf,
    /// Where verifiers fetch the certificate.
    pub url: String,
}

impl Stir {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        for (at, SigningKey { name, url, .. }) in self.keys.iter().enumerate() {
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
        Ok(())
    }

    /// Reads all files into `service`, which stays unchanged if one is unusable. Returns a warning for each expired
    /// certificate. That is no error, because the node must still start and carry calls.
    pub(crate) fn load(&self, service: &Service) -> Result<Vec<String>, Unfit> {
        let (mut keys, mut warnings) = (BTreeMap::new(), Vec::new());
        for SigningKey { name, cert, key, url } in &self.keys {
            let (cert, key) = (named("keys", cert), named("keys", key));
            let blame = |fault: Unusable| (if fault == Unusable::Key { key } else { cert }).unfit(fault.to_string());
            let signer = Key::from_pem(&key.read()?, &cert.read()?, url).map_err(blame)?;
            if UNIX_EPOCH + Duration::from_millis(signer.expires().0) < SystemTime::now() {
                let hint = "verifiers reject the calls that it signs; renew it";
                warnings.push(format!(
                    "{}: the certificate of [stir] key `{name}` has expired, so {hint}",
                    cert.path.display()
                ));
            }
            keys.insert(name.clone(), Arc::new(signer));
        }
        let mut trust = Trust::default();
        if let Some(file) = self.ca.as_deref().map(|path| named("ca", path)) {
            trust = Trust::from_pem(&file.read()?).map_err(|fault| file.unfit(fault.to_string()))?;
        }
        for file in self.crl.iter().map(|path| named("crl", path)) {
            trust.revoke(&file.read()?).map_err(|fault| file.unfit(fault.to_string()))?;
        }
        service.configure(keys, trust);
        Ok(warnings)
    }

    /// The warnings of [`load`](Self::load); none if a file is unusable.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.load(&Service::default()).unwrap_or_default()
    }

    /// Converts the section to the switch's options, reading its files.
    pub(crate) fn options(&self) -> Result<switch::StirOptions, Unfit> {
        let service = Arc::new(Service::default());
        self.load(&service)?;
        Ok(switch::StirOptions {
            service,
            private_networks: self.private_networks.iter().map(|block| block.0).collect(),
        })
    }
}

const fn named<'p>(key: &'static str, path: &'p Path) -> Named<'p> {
    Named { section: "stir", key, path }
}

#[cfg(test)]
mod tests {
    use super::{SigningKey, Stir};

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
            let keys = vec![SigningKey { name: "main".into(), cert, key, url: "https://cr.example/1".into() }];
            Stir { keys, ..Stir::default() }.warnings().concat()
        };
        assert!(warnings(2020).contains("stir.pem: the certificate of [stir] key `main` has expired"));
        assert_eq!(warnings(2200), "");
    }
}
