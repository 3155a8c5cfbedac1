//! One DTLS association, handled by the library that supports the peer's DTLS version.
//!
//! DTLS 1.2 is used with every peer that offers it, which includes all browsers (RFC 8827 §6.5). The version has to be
//! chosen before the peer's certificate is known, and the library for DTLS 1.3 cannot verify RSA certificates.

use crate::action::HandshakeAction;
use crate::dtls12::Dtls12Handshake;
use crate::dtls13::Dtls13Handshake;
use crate::{Identity, KeyExchangeError, SdpParameters, hello};
use primitives::clock::Instant;

/// Longer datagrams are not part of a genuine handshake and are dropped.
pub(crate) const MAX_DATAGRAM_BYTES: usize = 2048;

pub(crate) enum Association {
    /// DTLS 1.3, with ECDSA certificates only.
    Modern(Box<Dtls13Handshake>),
    /// DTLS 1.2, with any certificate type.
    Classic(Box<Dtls12Handshake>),
}

impl Association {
    /// Creates a DTLS association. `begun` is the peer's first datagram if the peer started the handshake; otherwise it
    /// waits for our ClientHello. Sends nothing yet.
    pub(crate) fn new(now: Instant, identity: &Identity, terms: &SdpParameters, begun: Option<&[u8]>) -> Self {
        if begun.is_some_and(hello::requires_dtls_1_3) {
            Self::Modern(Box::new(Dtls13Handshake::new(now, identity, terms)))
        } else {
            Self::Classic(Box::new(Dtls12Handshake::new(identity, terms)))
        }
    }

    /// When [`Self::drive`] is due without a datagram.
    pub(crate) const fn timer(&self) -> Option<Instant> {
        match self {
            Self::Modern(modern) => modern.timer(),
            Self::Classic(classic) => classic.timer(),
        }
    }

    /// Advances to `now`, then processes the datagram, if any. Appends actions to `steps`, even on failure.
    pub(crate) fn drive(
        &mut self,
        now: Instant,
        datagram: Option<&[u8]>,
        of: (&Identity, &SdpParameters),
        steps: &mut Vec<HandshakeAction>,
    ) -> Result<(), KeyExchangeError> {
        match self {
            Self::Modern(modern) => modern.drive(now, datagram, of, steps),
            Self::Classic(classic) => classic.drive(now, datagram, of, steps),
        }
    }
}
