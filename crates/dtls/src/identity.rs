//! Who a node is in a handshake.

use crate::settings::Settings;
use crate::{Fingerprint, Hash};
use clock::Instant;
use dimpl::{Config, DtlsCertificate};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A flight that nobody answers is sent again after this time, then after twice as long (RFC 6347 §4.2.4.1 lets those who know their
/// networks begin below a second).
const FIRST_RETRY: Duration = Duration::from_millis(300);
/// So often; [`crate::SETUP_TIME`] ends it before.
const RETRIES: usize = 8;

/// A certificate that this node has signed itself, with its key, for all handshakes. `Debug` shows the fingerprint alone.
pub struct Identity {
    certificate: DtlsCertificate,
    fingerprint: Fingerprint,
    epoch: std::time::Instant,
    reached: Arc<Config>,
    unknown: Arc<Config>,
    classic: Settings,
}

/// Why there is no identity.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No key or certificate could be made.
    #[error("cannot make a certificate for DTLS: {0}")]
    Certificate(#[from] rcgen::Error),
    /// The library of the handshake refuses to work.
    #[error("DTLS cannot be set up: {0}")]
    Setup(dimpl::Error),
    /// The library of handshakes with phones does.
    #[error("DTLS with phones cannot be set up: {0}")]
    Phones(String),
}

impl Identity {
    /// Makes a key and a certificate. `epoch` is any moment: the handshake has a clock of its own kind, which begins there.
    ///
    /// # Errors
    ///
    /// If the system has no chance to draw from, or no cryptography that works.
    pub fn generate(epoch: std::time::Instant) -> Result<Self, Error> {
        let key = rcgen::KeyPair::generate()?;
        let mut of = rcgen::CertificateParams::new(Vec::new())?;
        of.distinguished_name = rcgen::DistinguishedName::new();
        of.distinguished_name.push(rcgen::DnType::CommonName, "Tandem");
        let certificate = of.self_signed(&key)?.der().to_vec();
        let config = |cookie| {
            let config = Config::builder().flight_start_rto(FIRST_RETRY).flight_retries(RETRIES);
            config.use_server_cookie(cookie).build().map(Arc::new).map_err(Error::Setup)
        };
        let classic = Settings::new(&certificate, &key).map_err(Error::Phones)?;
        Ok(Self {
            fingerprint: Fingerprint::of(Hash::Sha256, &certificate),
            certificate: DtlsCertificate { certificate, private_key: key.serialize_der() },
            epoch,
            reached: config(false)?,
            unknown: config(true)?,
            classic,
        })
    }

    /// What our description says of the certificate, by SHA-256.
    #[must_use]
    pub const fn fingerprint(&self) -> &Fingerprint {
        &self.fingerprint
    }

    pub(crate) const fn classic(&self) -> &Settings {
        &self.classic
    }

    #[cfg(test)]
    pub(crate) fn certificate_for_tests(&self) -> Vec<u8> {
        self.certificate.certificate.clone()
    }

    /// One side of a handshake. Whoever is not known to receive at its address has to return a cookie first (RFC 6347 §4.2.1).
    pub(crate) fn begin(&self, now: Instant, active: bool, is_reached: bool) -> dimpl::Dtls {
        let config = if is_reached { &self.reached } else { &self.unknown };
        let mut dtls = dimpl::Dtls::new_13(Arc::clone(config), self.certificate.clone(), self.std_time(now));
        dtls.set_active(active);
        dtls
    }

    pub(crate) fn std_time(&self, at: Instant) -> std::time::Instant {
        self.epoch + Duration::from_micros(at.as_micros())
    }

    /// Rounded up: a timer that is asked a nanosecond too early would come again at once.
    pub(crate) fn our_time(&self, at: std::time::Instant) -> Instant {
        Instant::ORIGIN + at.saturating_duration_since(self.epoch) + Duration::from_micros(1)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.fingerprint).finish()
    }
}
