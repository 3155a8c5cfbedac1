//! The DTLS configuration for handshakes with phones: our certificate and the accepted profiles.

use rtc_dtls::config::{ClientAuthType, ConfigBuilder, HandshakeConfig};
use rtc_dtls::crypto::{Certificate, CryptoPrivateKey};
use rtc_dtls::crypto_provider;
use rtc_dtls::extension::extension_use_srtp::SrtpProtectionProfile;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// The retransmission interval of an unanswered flight, which is resent seven times.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);

/// The handshake configurations for the server (`waits`) and client (`begins`) roles.
pub(crate) struct HandshakeConfigs {
    pub(crate) waits: Arc<HandshakeConfig>,
    pub(crate) begins: Arc<HandshakeConfig>,
}

impl HandshakeConfigs {
    /// Builds the DTLS configurations for both roles from our certificate and key.
    ///
    /// # Errors
    ///
    /// Returns the library's error about the certificate or the system.
    pub(crate) fn new(certificate: &[u8], key: &rcgen::KeyPair) -> Result<Self, String> {
        let provider = crypto_provider::default_provider().map_err(|error| error.to_string())?;
        let private_key = CryptoPrivateKey::from_key_pair(key, provider.crypto()).map_err(|error| error.to_string())?;
        let certificate = Certificate { certificate: vec![certificate.to_vec().into()], private_key };
        let config = |is_client| {
            let config = ConfigBuilder::default()
                .with_crypto_provider(Arc::clone(&provider))
                .with_certificates(vec![certificate.clone()])
                .with_srtp_protection_profiles(vec![
                    SrtpProtectionProfile::Srtp_Aead_Aes_256_Gcm,
                    SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm,
                    SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_80,
                ])
                // The certificate is self-signed. It is checked against the SDP fingerprint once the handshake
                // completes.
                .with_client_auth(ClientAuthType::RequireAnyClientCert)
                .with_insecure_skip_verify(true)
                .with_flight_interval(RETRANSMIT_INTERVAL);
            config.build(is_client, Some(party())).map(Arc::new).map_err(|error| error.to_string())
        };
        Ok(Self { waits: config(false)?, begins: config(true)? })
    }
}

/// A dummy peer address. The library identifies peers by address, but each instance here has only one.
pub(crate) const fn party() -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9)
}
