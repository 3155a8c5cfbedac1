//! A node's DTLS certificate and handshake configuration.

use crate::settings::HandshakeConfigs;
use crate::{Fingerprint, HashAlgorithm};
use dimpl::{Config, DtlsCertificate};
use primitives::clock::Instant;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The initial retransmission timeout of a flight, which then doubles. RFC 6347 §4.2.4.1 allows less than a second on
/// known networks.
const INITIAL_RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(300);
/// The most retransmissions. [`crate::SETUP_TIMEOUT`] expires first.
const MAX_RETRANSMISSIONS: usize = 8;

/// The node's self-signed certificate and key, used for all handshakes. `Debug` shows only the fingerprint.
pub struct Identity {
    certificate: DtlsCertificate,
    fingerprint: Fingerprint,
    epoch: std::time::Instant,
    reached: Arc<Config>,
    unknown: Arc<Config>,
    classic: HandshakeConfigs,
}

/// Why an identity cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Generating the key or certificate failed.
    #[error("failed to generate the DTLS certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// The DTLS library for browsers failed to initialise.
    #[error("failed to initialise DTLS 1.3: {0}")]
    Setup(dimpl::Error),
    /// The DTLS library for phones failed to initialise.
    #[error("failed to initialise DTLS 1.2: {0}")]
    Phones(String),
}

impl Identity {
    /// Generates a key and a certificate. `epoch` is an arbitrary instant that serves as the origin of the DTLS
    /// libraries' clock.
    ///
    /// # Errors
    ///
    /// Fails if the system has no random source or no working cryptography.
    pub fn generate(epoch: std::time::Instant) -> Result<Self, IdentityError> {
        let key = rcgen::KeyPair::generate()?;
        let mut of = rcgen::CertificateParams::new(Vec::new())?;
        of.distinguished_name = rcgen::DistinguishedName::new();
        of.distinguished_name.push(rcgen::DnType::CommonName, "Tandem");
        let certificate = of.self_signed(&key)?.der().to_vec();
        let config = |cookie| {
            let config =
                Config::builder().flight_start_rto(INITIAL_RETRANSMIT_TIMEOUT).flight_retries(MAX_RETRANSMISSIONS);
            config.use_server_cookie(cookie).build().map(Arc::new).map_err(IdentityError::Setup)
        };
        let classic = HandshakeConfigs::new(&certificate, &key).map_err(IdentityError::Phones)?;
        Ok(Self {
            fingerprint: Fingerprint::of(HashAlgorithm::Sha256, &certificate),
            certificate: DtlsCertificate { certificate, private_key: key.serialize_der() },
            epoch,
            reached: config(false)?,
            unknown: config(true)?,
            classic,
        })
    }

    /// The certificate's SHA-256 fingerprint, for our SDP.
    #[must_use]
    pub const fn fingerprint(&self) -> &Fingerprint {
        &self.fingerprint
    }

    pub(crate) const fn classic(&self) -> &HandshakeConfigs {
        &self.classic
    }

    #[cfg(test)]
    pub(crate) fn certificate_for_tests(&self) -> Vec<u8> {
        self.certificate.certificate.clone()
    }

    /// Creates one side of a handshake. A peer whose address is unverified must first return a cookie (RFC 6347
    /// §4.2.1).
    pub(crate) fn begin(&self, now: Instant, active: bool, is_reached: bool) -> dimpl::Dtls {
        let config = if is_reached { &self.reached } else { &self.unknown };
        let mut dtls = dimpl::Dtls::new_13(Arc::clone(config), self.certificate.clone(), self.std_time(now));
        dtls.set_active(active);
        dtls
    }

    pub(crate) fn std_time(&self, at: Instant) -> std::time::Instant {
        self.epoch + Duration::from_micros(at.as_micros())
    }

    /// Converts a DTLS library's time to our clock. Rounds up, because a timer polled a nanosecond early would fire
    /// again at once.
    pub(crate) fn our_time(&self, at: std::time::Instant) -> Instant {
        Instant::ORIGIN + at.saturating_duration_since(self.epoch) + Duration::from_micros(1)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.fingerprint).finish()
    }
}
