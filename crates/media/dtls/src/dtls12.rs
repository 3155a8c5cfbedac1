//! A DTLS 1.2 handshake with any certificate type (RFC 6347, RFC 5764). Many phones and gateways have RSA certificates.

use crate::action::HandshakeAction;
use crate::settings::party;
use crate::{Identity, KeyExchangeError, SdpParameters, SrtpMasterKeys, SrtpSuite};
use bytes::BytesMut;
use primitives::clock::Instant;
use rtc_dtls::endpoint::{Endpoint, EndpointEvent};
use rtc_dtls::extension::extension_use_srtp::SrtpProtectionProfile;
use std::sync::Arc;

/// The exporter label for SRTP keys (RFC 5764 §4.2).
const SRTP_EXPORTER_LABEL: &str = "EXTRACTOR-dtls_srtp";

pub(crate) struct Dtls12Handshake {
    endpoint: Endpoint,
    active: bool,
    timer: Option<Instant>,
    was_driven: bool,
    is_secured: bool,
}

impl Dtls12Handshake {
    /// Creates a DTLS 1.2 handshake without sending anything. In the active role, it starts on the first `drive`.
    pub(crate) fn new(identity: &Identity, terms: &SdpParameters) -> Self {
        let waits = (!terms.active).then(|| Arc::clone(&identity.classic().waits));
        let endpoint = Endpoint::new(party(), Default::default(), waits);
        Self { endpoint, active: terms.active, timer: None, was_driven: false, is_secured: false }
    }

    pub(crate) const fn timer(&self) -> Option<Instant> {
        self.timer
    }

    pub(crate) fn drive(
        &mut self,
        now: Instant,
        datagram: Option<&[u8]>,
        (identity, terms): (&Identity, &SdpParameters),
        steps: &mut Vec<HandshakeAction>,
    ) -> Result<(), KeyExchangeError> {
        let at = identity.std_time(now);
        let is_first = !std::mem::replace(&mut self.was_driven, true);
        let mut done = if self.active && is_first {
            let config = Arc::clone(&identity.classic().begins);
            self.endpoint
                .connect(at, party(), config, None)
                .map_err(|error| KeyExchangeError::Refused(error.to_string()))
        } else if self.endpoint.poll_timeout(&party()).is_some_and(|due| due <= at) {
            // The only possible error is that the peer does not respond.
            self.endpoint.handle_timeout(party(), at).map_err(|_| KeyExchangeError::Stalled)
        } else {
            Ok(())
        };
        if done.is_ok()
            && let Some(datagram) = datagram
        {
            done = self.take(at, datagram, terms, steps);
        }
        while let Some(sent) = self.endpoint.poll_transmit() {
            steps.push(HandshakeAction::Send(sent.message.to_vec()));
        }
        self.timer = self.endpoint.poll_timeout(&party()).filter(|_| !self.is_secured).map(|at| identity.our_time(at));
        done
    }

    fn take(
        &mut self,
        at: std::time::Instant,
        datagram: &[u8],
        terms: &SdpParameters,
        steps: &mut Vec<HandshakeAction>,
    ) -> Result<(), KeyExchangeError> {
        let events = match self.endpoint.read(at, party(), None, BytesMut::from(datagram)) {
            Ok(events) => events,
            // The handshake is still alive, so the datagram was corrupt or stray.
            Err(_) if self.is_secured || self.endpoint.poll_timeout(&party()).is_some() => return Ok(()),
            Err(error) => return Err(KeyExchangeError::Refused(error.to_string())),
        };
        for event in events {
            match event {
                EndpointEvent::HandshakeComplete => {
                    steps.push(HandshakeAction::Secured(self.keys(terms)?));
                    self.is_secured = true;
                }
                // A close before the keys are established is unauthenticated, but the handshake cannot continue after
                // it.
                EndpointEvent::PeerClosed if !self.is_secured => return Err(KeyExchangeError::Stalled),
                EndpointEvent::PeerClosed => steps.push(HandshakeAction::Closed),
                // We do not use DTLS application data.
                EndpointEvent::ApplicationData(_) => {}
                _ => {}
            }
        }
        Ok(())
    }

    /// The exported keys, if the peer's certificate matches its SDP fingerprint.
    fn keys(&self, terms: &SdpParameters) -> Result<SrtpMasterKeys, KeyExchangeError> {
        let state = self.endpoint.get_connection_state(party()).ok_or(KeyExchangeError::Stalled)?;
        if !state.peer_certificates.first().is_some_and(|certificate| terms.allow(certificate)) {
            return Err(KeyExchangeError::WrongCertificate);
        }
        let suite = suite(state.srtp_protection_profile()).ok_or(KeyExchangeError::NoSuite)?;
        let (key, salt) = suite.lengths();
        let export = state.export_keying_material(SRTP_EXPORTER_LABEL, &[], 2 * (key + salt));
        let export = export.map_err(|error| KeyExchangeError::Refused(error.to_string()))?;
        SrtpMasterKeys::of_export(suite, export.as_ref(), self.active).ok_or(KeyExchangeError::NoSuite)
    }
}

const fn suite(profile: SrtpProtectionProfile) -> Option<SrtpSuite> {
    match profile {
        SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_80 => Some(SrtpSuite::AesCm128HmacSha1_80),
        SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm => Some(SrtpSuite::AeadAes128Gcm),
        SrtpProtectionProfile::Srtp_Aead_Aes_256_Gcm => Some(SrtpSuite::AeadAes256Gcm),
        SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_32 | SrtpProtectionProfile::Unsupported => None,
        _ => None,
    }
}
