//! A handshake with a peer that offers only DTLS 1.3. Wraps the library's state machine, verifies the certificate and
//! splits the exported keys.

use crate::action::HandshakeAction;
use crate::{Identity, KeyExchangeError, SdpParameters, SrtpMasterKeys, SrtpSuite};
use dimpl::{Dtls, Error, Output, SrtpProfile};
use primitives::clock::Instant;
use std::time::Duration;

/// The buffer size for the library's largest output, the peer's certificate. The library buffers 30 datagrams of at
/// most [`crate::association::MAX_DATAGRAM_BYTES`].
const OUTPUT_BUFFER_BYTES: usize = 64 << 10;
/// Timeouts beyond this mean never. The library uses ten years for that.
const MAX_FINITE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub(crate) struct Dtls13Handshake {
    dtls: Dtls,
    active: bool,
    /// The peer's certificate matches its fingerprint.
    is_known: bool,
    is_secured: bool,
    timer: Option<Instant>,
}

impl Dtls13Handshake {
    /// Creates a DTLS 1.3 handshake without sending anything. In the active role, it starts on the first `drive`.
    pub(crate) fn new(now: Instant, identity: &Identity, terms: &SdpParameters) -> Self {
        let dtls = identity.begin(now, terms.active, terms.ice.is_some());
        Self { dtls, active: terms.active, is_known: false, is_secured: false, timer: None }
    }

    /// When [`Self::drive`] is due without a datagram.
    pub(crate) const fn timer(&self) -> Option<Instant> {
        self.timer
    }

    /// Advances to `now`, then processes the datagram, if any. Appends actions to `steps`, even on failure.
    pub(crate) fn drive(
        &mut self,
        now: Instant,
        datagram: Option<&[u8]>,
        (identity, terms): (&Identity, &SdpParameters),
        steps: &mut Vec<HandshakeAction>,
    ) -> Result<(), KeyExchangeError> {
        let mut buffer = vec![0; OUTPUT_BUFFER_BYTES];
        self.dtls.handle_timeout(identity.std_time(now)).map_err(|error| refused(&error))?;
        self.drain(now, (identity, terms), &mut buffer, steps)?;
        let Some(datagram) = datagram else { return Ok(()) };
        self.dtls.handle_packet(datagram).map_err(|error| refused(&error))?;
        self.drain(now, (identity, terms), &mut buffer, steps)
    }

    fn drain(
        &mut self,
        now: Instant,
        (identity, terms): (&Identity, &SdpParameters),
        buffer: &mut Vec<u8>,
        steps: &mut Vec<HandshakeAction>,
    ) -> Result<(), KeyExchangeError> {
        let mut is_connected = false;
        loop {
            match self.dtls.poll_output(buffer) {
                Output::Packet(packet) => steps.push(HandshakeAction::Send(packet.to_vec())),
                Output::BufferTooSmall { needed } => buffer.resize(needed, 0),
                Output::PeerCert(certificate) if terms.allow(certificate) => self.is_known = true,
                Output::PeerCert(_) => return Err(KeyExchangeError::WrongCertificate),
                Output::Connected => is_connected = true,
                Output::KeyingMaterial(export, profile) if self.is_known => {
                    let keys = suite(profile).and_then(|suite| SrtpMasterKeys::of_export(suite, &export, self.active));
                    steps.push(HandshakeAction::Secured(keys.ok_or(KeyExchangeError::NoSuite)?));
                    self.is_secured = true;
                }
                Output::KeyingMaterial(..) => return Err(KeyExchangeError::WrongCertificate),
                // A close before the keys are established is unauthenticated.
                Output::CloseNotify if !self.is_secured => return Err(KeyExchangeError::Stalled),
                Output::CloseNotify => steps.push(HandshakeAction::Closed),
                Output::Timeout(at) => {
                    self.timer = Some(identity.our_time(at)).filter(|at| at.since(now) < MAX_FINITE_TIMEOUT);
                    break;
                }
                // We do not use DTLS application data.
                Output::ApplicationData(_) => {}
                _ => {}
            }
        }
        if is_connected && !self.is_secured { Err(KeyExchangeError::NoSuite) } else { Ok(()) }
    }
}

const fn suite(profile: SrtpProfile) -> Option<SrtpSuite> {
    match profile {
        SrtpProfile::AES128_CM_SHA1_80 => Some(SrtpSuite::AesCm128HmacSha1_80),
        SrtpProfile::AEAD_AES_128_GCM => Some(SrtpSuite::AeadAes128Gcm),
        SrtpProfile::AEAD_AES_256_GCM => Some(SrtpSuite::AeadAes256Gcm),
        _ => None,
    }
}

fn refused(error: &Error) -> KeyExchangeError {
    if matches!(error, Error::Timeout(_)) {
        KeyExchangeError::Stalled
    } else {
        KeyExchangeError::Refused(error.to_string())
    }
}
