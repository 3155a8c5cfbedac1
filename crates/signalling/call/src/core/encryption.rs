//! Applies the parties' configured SRTP policies, and reports unacceptable SDP to its sender.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::rng::CallRng;
use crate::id::CallId;
use crate::identity::source::TrunkOrUser;
use crate::media::{KeyExchangeProperties, MediaKeyGenerator, uses_dtls_srtp};
use bytes::Bytes;
use schema::Srtp;
use sip::sdp::{SdpError, SessionDescription};
use sip::{Flow, MessageBuilder, Name, SentRequest, Transport, status};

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
    pub(crate) const fn cdr_reason(self) -> &'static str {
        match self {
            Self::BadSdp(SdpError::NoKeys) => "no keys for encrypted media",
            Self::BadSdp(_) => "offer cannot be passed on",
            Self::Called => "encrypted media refused",
            Self::Read => "keys only over TLS",
            Self::NoBudget => "no capacity to transcode",
        }
    }

    /// Adds a Warning header for the peer's operator (RFC 3261 §20.43).
    pub(crate) fn add_warning_header(self, context: &NodeContextWithTime<'_>, builder: &mut MessageBuilder, to: &Flow) {
        let (code, text) = match self {
            Self::BadSdp(error) => {
                (if error == SdpError::NoKeys { status::MOVED_TEMPORARILY } else { 399 }, format!("\"{error}\""))
            }
            Self::NoBudget => (399, format!("\"{}\"", self.cdr_reason())),
            Self::Called => (status::MOVED_TEMPORARILY, "\"the called side takes no encrypted media\"".into()),
            Self::Read => {
                (status::MOVED_TEMPORARILY, "\"the called side is not reached over TLS, and keys need that\"".into())
            }
        };
        builder.add(Name::Warning, format_args!("{code} {} {text}", context.locals.advertised_address(to)));
    }
}

/// A party's configured SRTP policy. SRTP is never mandatory for an emergency call.
pub(crate) fn srtp_policy_of(party: &TrunkOrUser, is_emergency: bool) -> Srtp {
    if is_emergency { party.srtp_policy().min(Srtp::Optional) } else { party.srtp_policy() }
}

/// Whether SDES keys sent over `transport` could be read by an eavesdropper and must be withheld: the transport is
/// unencrypted, and the `clear_keys` setting does not allow keys in clear text.
pub(crate) const fn would_expose_sdes_keys(context: &NodeContextWithTime<'_>, transport: Transport) -> bool {
    !context.settings.clear_keys && !transport.is_secure()
}

/// The connection properties of a party that has sent an INVITE with `offer` on `flow`.
pub(crate) fn key_exchange_properties_of(
    context: &NodeContextWithTime<'_>,
    offer: Option<&SessionDescription>,
    flow: &Flow,
) -> KeyExchangeProperties {
    let is_web = flow.transport.is_web();
    let is_read = !flow.is_between_calls() && would_expose_sdes_keys(context, flow.transport);
    KeyExchangeProperties {
        uses_dtls_srtp: offer.map_or(is_web, uses_dtls_srtp),
        is_read,
        is_web,
        refuses_feedback: false,
    }
}

/// Creates the generator of our SRTP keys, if this node has a key secret.
pub(super) fn create_key_generator(
    context: &NodeContextWithTime<'_>,
    call: CallId,
    rng: &mut CallRng,
) -> Option<MediaKeyGenerator> {
    let key_generator =
        MediaKeyGenerator::new(context.settings.key_secret.as_ref()?, call, rng.next_u64(), context.now.wall);
    Some(key_generator.with_fingerprint(context.settings.fingerprint.clone()))
}

impl CommonState {
    /// [`create_key_generator`] for this call.
    pub(crate) fn create_key_generator(&mut self, context: &NodeContextWithTime<'_>) -> Option<MediaKeyGenerator> {
        create_key_generator(context, self.id, &mut self.rng)
    }

    /// The SDP offer in a pending request of ours.
    pub(crate) fn pending_sdp_offer(&mut self, client: u32) -> Option<Bytes> {
        self.transactions.client_by_id(client)?.request.as_ref().and_then(SentRequest::message)?.sdp()
    }

    /// Rejects a request with unacceptable SDP, giving the reason in a Warning.
    pub(crate) fn reject_unacceptable_sdp(&mut self, context: &NodeContextWithTime<'_>, server: u32, error: SdpError) {
        let Some(to) = self.transactions.server_by_id(server).map(|server| server.to) else { return };
        self.respond_with_headers(context, server, status::NOT_ACCEPTABLE_HERE, |reply| {
            MediaMismatch::BadSdp(error).add_warning_header(context, reply, &to)
        });
    }
}
