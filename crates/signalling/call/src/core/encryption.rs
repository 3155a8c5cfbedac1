//! Applies the parties' configured SRTP policies, and reports unacceptable SDP to its sender.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::rng::CallRng;
use crate::id::CallId;
use crate::identity::source::TrunkOrUser;
use crate::media::{KeyExchangeProperties, MediaKeyGenerator, is_shaken};
use bytes::Bytes;
use schema::Srtp;
use sip::sdp::{SdpError, SessionDescription};
use sip::{Flow, MessageBuilder, Name, SentRequest, Transport};

/// Why the media of two parties is incompatible.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MediaMismatch {
    /// A party's SDP cannot be forwarded, because of this error.
    BadSdp(SdpError),
    /// The callee rejects SRTP although it is required.
    Called,
    /// The callee requires SRTP, but its signalling is unencrypted, so SDES keys must not be sent to it.
    Read,
    /// The parties share no codec, and the media engine has no CPU time left to transcode.
    NoBudget,
}

impl MediaMismatch {
    /// The text for the CDR's `reason` column.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::BadSdp(SdpError::NoKeys) => "no keys for encrypted media",
            Self::BadSdp(_) => "offer cannot be passed on",
            Self::Called => "encrypted media refused",
            Self::Read => "keys only over TLS",
            Self::NoBudget => "no capacity to transcode",
        }
    }

    /// Adds a Warning header for the peer's operator (RFC 3261 §20.43).
    pub(crate) fn warn(self, env: &NodeContextWithTime<'_>, builder: &mut MessageBuilder, to: &Flow) {
        let (code, text) = match self {
            Self::BadSdp(error) => (if error == SdpError::NoKeys { 302 } else { 399 }, format!("\"{error}\"")),
            Self::NoBudget => (399, format!("\"{}\"", self.reason())),
            Self::Called => (302, "\"the called side takes no encrypted media\"".into()),
            Self::Read => (302, "\"the called side is not reached over TLS, and keys need that\"".into()),
        };
        builder.add(Name::Warning, format_args!("{code} {} {text}", env.locals.advertised(to)));
    }
}

/// A party's configured SRTP policy. SRTP is never mandatory for an emergency call.
pub(crate) fn srtp_policy_of(party: &TrunkOrUser, is_emergency: bool) -> Srtp {
    if is_emergency { party.srtp().min(Srtp::Optional) } else { party.srtp() }
}

/// Whether SDES keys sent over `transport` could be read by an eavesdropper and must be withheld: the transport is
/// unencrypted, and the `clear_keys` setting does not allow keys in clear text.
pub(crate) const fn is_read(env: &NodeContextWithTime<'_>, transport: Transport) -> bool {
    !env.settings.clear_keys && !transport.is_secure()
}

/// The connection properties of a party that has sent an INVITE with `offer` on `flow`.
pub(crate) fn link_of(
    env: &NodeContextWithTime<'_>,
    offer: Option<&SessionDescription>,
    flow: &Flow,
) -> KeyExchangeProperties {
    let is_web = flow.transport.is_web();
    let is_read = !flow.is_between_calls() && is_read(env, flow.transport);
    KeyExchangeProperties { shakes: offer.map_or(is_web, is_shaken), is_read, is_web, refuses_feedback: false }
}

/// Creates the generator of our SRTP keys, if this node has a key secret.
pub(super) fn key_maker(env: &NodeContextWithTime<'_>, call: CallId, rng: &mut CallRng) -> Option<MediaKeyGenerator> {
    let maker = MediaKeyGenerator::new(env.settings.key_secret.as_ref()?, call, rng.next(), env.now.wall);
    Some(maker.known_by(env.settings.fingerprint.clone()))
}

impl CommonState {
    /// [`key_maker`] for this call.
    pub(crate) fn key_maker(&mut self, env: &NodeContextWithTime<'_>) -> Option<MediaKeyGenerator> {
        key_maker(env, self.id, &mut self.rng)
    }

    /// The SDP offer in a pending request of ours.
    pub(crate) fn offered(&mut self, client: u32) -> Option<Bytes> {
        self.tx.client(client)?.request.as_ref().and_then(SentRequest::message)?.sdp()
    }

    /// Rejects a request with unacceptable SDP, giving the reason in a Warning.
    pub(crate) fn refuse_description(&mut self, env: &NodeContextWithTime<'_>, server: u32, error: SdpError) {
        let Some(to) = self.tx.server(server).map(|server| server.to) else { return };
        self.refuse_with(env, server, 488, |reply| MediaMismatch::BadSdp(error).warn(env, reply, &to));
    }
}
