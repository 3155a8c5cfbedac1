//! SDES keys in SDP, one per `a=crypto` line (RFC 4568).

use crate::media::handshake;
use sip::sdp::{MediaDescription as Stream, SdpCryptoAttribute, SrtpKeying};
use srtp::Keys;

/// An `a=crypto` line that can be used.
pub(super) struct CryptoLine {
    pub(super) tag: u32,
    pub(super) keys: Keys,
    /// The key has a master key identifier (MKI), which each packet then carries.
    is_named: bool,
}

impl CryptoLine {
    /// Creates a line for our own key.
    pub(super) const fn new(tag: u32, keys: Keys) -> Self {
        Self { tag, keys, is_named: false }
    }
}

/// The usable `a=crypto` lines of a stream, in order.
pub(super) fn usable_crypto_lines<'a>(stream: &Stream<'a>) -> impl Iterator<Item = CryptoLine> + use<'a> {
    stream.cryptos().filter(SdpCryptoAttribute::is_plain).filter_map(|crypto| {
        let suite = crypto.suite.parse().ok()?;
        let key = crypto.keys().next()?;
        let is_named = key.split('|').skip(1).any(|part| part.contains(':'));
        Some(CryptoLine { tag: crypto.tag, keys: Keys::from_sdes(suite, key).ok()?, is_named })
    })
}

/// Returns the negotiated SDES keys, ours and then the peer's, from a leg's local and remote SDP. The answer should
/// repeat the tag of the accepted line (RFC 4568 §5.1.2), but many peers renumber it; the suite then decides. If a peer
/// answers both with and without an MKI, the line without is preferred.
pub(super) fn negotiated_keys(ours: &Stream<'_>, theirs: &Stream<'_>) -> Option<[Keys; 2]> {
    if ours.is_rejected() || theirs.is_rejected() {
        return None;
    }
    let ours: Vec<CryptoLine> = usable_crypto_lines(ours).collect();
    let mut theirs: Vec<CryptoLine> = usable_crypto_lines(theirs).collect();
    theirs.sort_by_key(|line| line.is_named);
    let pair = |their: &CryptoLine, by_tag: bool| {
        let fits = |own: &&CryptoLine| own.keys.suite() == their.keys.suite() && (!by_tag || own.tag == their.tag);
        ours.iter().find(fits).map(|own| [own.keys.clone(), their.keys.clone()])
    };
    theirs.iter().find_map(|their| pair(their, true)).or_else(|| theirs.iter().find_map(|their| pair(their, false)))
}

/// Builds the protocol and `a=crypto` attributes that carry our key `lines` in an outgoing stream. `received` is the
/// other party's stream, which is being rewritten.
pub(super) fn build_keying(
    proto: &str,
    lines: impl IntoIterator<Item = CryptoLine>,
    received: &Stream<'_>,
) -> SrtpKeying {
    let attribute = |line: CryptoLine| format!("crypto:{} {} {}", line.tag, line.keys.suite(), line.keys.to_sdes());
    // The relay may send a stream under another SSRC than its sender announces.
    let strips: &[&str] =
        if handshake::uses_dtls_srtp(received) { handshake::WEBRTC_ATTRIBUTES } else { &["ssrc", "ssrc-group"] };
    // A browser sends a key frame only on request, and needs one after each loss.
    let is_browsers_video = handshake::uses_dtls_srtp(received) && received.is_video();
    let feedback: &[&str] = if is_browsers_video { &["rtcp-fb:* nack pli", "rtcp-fb:* ccm fir"] } else { &[] };
    let attributes = lines.into_iter().map(attribute).chain(feedback.iter().copied().map(str::to_owned)).collect();
    SrtpKeying { proto: proto.to_owned(), attributes, strips }
}
