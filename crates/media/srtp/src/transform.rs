//! The layout of a protected packet: tag, index and MKI (RFC 3711 §3.1 and §3.4, RFC 7714 §8 and §9).

use crate::cipher::{Cipher, GCM_TAG_BYTES, PacketId};
use crate::header::{RTCP_HEADER_BYTES, RtpHeader, four};
use crate::keys::MAX_MKI_BYTES;
use crate::window::rollover;
use crate::{Keys, PacketError};

/// The maximum bytes that protection adds to a packet, and so the spare room that a buffer needs.
pub const MAX_TRAILER_BYTES: usize = SRTCP_INDEX_BYTES + GCM_TAG_BYTES + MAX_MKI_BYTES;

/// The size of the SRTCP index with its E flag.
const SRTCP_INDEX_BYTES: usize = 4;
/// The E flag: the SRTCP payload is encrypted.
const ENCRYPTED_FLAG: u32 = 1 << 31;
/// The highest index of SRTCP.
pub(crate) const MAX_SRTCP_INDEX: u32 = ENCRYPTED_FLAG - 1;

/// The SRTP and SRTCP transforms for one direction and one key.
pub(crate) struct Transform {
    rtp: Cipher,
    rtcp: Cipher,
    identifier: [u8; MAX_MKI_BYTES],
    /// The number of trailing bytes of `identifier` that go in each packet.
    identifier_len: usize,
}

impl Transform {
    pub(crate) fn new(keys: &Keys) -> Self {
        let [rtp, rtcp] = Cipher::both(keys);
        let (identifier, identifier_len) = keys.identifier();
        Self { rtp, rtcp, identifier, identifier_len }
    }

    fn identifier(&self) -> &[u8] {
        &self.identifier[MAX_MKI_BYTES - self.identifier_len..]
    }

    /// Protects the RTP packet in the first `length` bytes and returns its new length.
    pub(crate) fn seal_rtp(
        &self,
        buffer: &mut [u8],
        length: usize,
        header: RtpHeader,
        index: u64,
    ) -> Result<usize, PacketError> {
        let end = length + self.rtp.tag() + self.identifier_len;
        let (packet, trailer) = buffer.get_mut(..end).ok_or(PacketError::Full)?.split_at_mut(length);
        let place = PacketId { ssrc: header.ssrc, index };
        match &self.rtp {
            Cipher::Counter(cipher) => {
                cipher.turn(place, &mut packet[header.length..]);
                let (identifier, tag) = trailer.split_at_mut(self.identifier_len);
                identifier.copy_from_slice(self.identifier());
                cipher.sign(packet, &rollover(index).to_be_bytes(), tag);
            }
            Cipher::Gcm(cipher) => {
                let (readable, data) = packet.split_at_mut(header.length);
                let (tag, identifier) = trailer.split_at_mut(GCM_TAG_BYTES);
                tag.copy_from_slice(&cipher.seal(place, readable, data).ok_or(PacketError::Full)?);
                identifier.copy_from_slice(self.identifier());
            }
        }
        Ok(end)
    }

    /// Unprotects an RTP packet and returns its new length. With GCM, a rejected packet is destroyed.
    pub(crate) fn open_rtp(&self, packet: &mut [u8], header: RtpHeader, index: u64) -> Result<usize, PacketError> {
        let sealed = packet.len().checked_sub(self.rtp.tag() + self.identifier_len);
        let length = sealed.filter(|length| *length >= header.length).ok_or(PacketError::Malformed)?;
        let place = PacketId { ssrc: header.ssrc, index };
        match &self.rtp {
            Cipher::Counter(cipher) => {
                let (packet, trailer) = packet.split_at_mut(length);
                let (identifier, tag) = trailer.split_at(self.identifier_len);
                let beside = rollover(index).to_be_bytes();
                if identifier != self.identifier() || !cipher.is_signed(packet, &beside, tag) {
                    return Err(PacketError::Forged);
                }
                cipher.turn(place, &mut packet[header.length..]);
            }
            Cipher::Gcm(cipher) => {
                let (sealed, identifier) = packet.split_at_mut(length + GCM_TAG_BYTES);
                let (readable, data) = sealed.split_at_mut(header.length);
                if *identifier != *self.identifier() || !cipher.open(place, readable, data) {
                    return Err(PacketError::Forged);
                }
            }
        }
        Ok(length)
    }

    /// Protects the RTCP packet in the first `length` bytes and returns its new length.
    pub(crate) fn seal_rtcp(
        &self,
        buffer: &mut [u8],
        length: usize,
        ssrc: u32,
        index: u32,
    ) -> Result<usize, PacketError> {
        let end = length + SRTCP_INDEX_BYTES + self.rtcp.tag() + self.identifier_len;
        let (packet, trailer) = buffer.get_mut(..end).ok_or(PacketError::Full)?.split_at_mut(length);
        let (place, word) = (PacketId { ssrc, index: index.into() }, (ENCRYPTED_FLAG | index).to_be_bytes());
        match &self.rtcp {
            Cipher::Counter(cipher) => {
                cipher.turn(place, &mut packet[RTCP_HEADER_BYTES..]);
                let (index_bytes, tag) = trailer.split_at_mut(SRTCP_INDEX_BYTES + self.identifier_len);
                index_bytes[..SRTCP_INDEX_BYTES].copy_from_slice(&word);
                index_bytes[SRTCP_INDEX_BYTES..].copy_from_slice(self.identifier());
                cipher.sign(packet, &word, tag);
            }
            Cipher::Gcm(cipher) => {
                let (readable, data) = packet.split_at_mut(RTCP_HEADER_BYTES);
                let (tag, index_bytes) = trailer.split_at_mut(GCM_TAG_BYTES);
                tag.copy_from_slice(&cipher.seal(place, &beside(readable, word), data).ok_or(PacketError::Full)?);
                index_bytes[..SRTCP_INDEX_BYTES].copy_from_slice(&word);
                index_bytes[SRTCP_INDEX_BYTES..].copy_from_slice(self.identifier());
            }
        }
        Ok(end)
    }

    /// The index in an SRTCP packet; `None` if it is too short. Authenticated but unencrypted packets are rejected,
    /// because we never negotiate `UNENCRYPTED_SRTCP`.
    pub(crate) fn index_of(&self, packet: &[u8]) -> Option<u32> {
        let behind = match &self.rtcp {
            Cipher::Counter(_) => self.rtcp.tag() + self.identifier_len,
            Cipher::Gcm(_) => self.identifier_len,
        };
        let word = four(packet, packet.len().checked_sub(SRTCP_INDEX_BYTES + behind)?)?;
        let is_whole = packet.len() >= RTCP_HEADER_BYTES + SRTCP_INDEX_BYTES + self.rtcp.tag() + self.identifier_len;
        (is_whole && word & ENCRYPTED_FLAG != 0).then_some(word & !ENCRYPTED_FLAG)
    }

    /// Unprotects an SRTCP packet with the index from [`Self::index_of`], and returns its new length.
    pub(crate) fn open_rtcp(&self, packet: &mut [u8], ssrc: u32, index: u32) -> Result<usize, PacketError> {
        let length = packet.len() - SRTCP_INDEX_BYTES - self.rtcp.tag() - self.identifier_len;
        let (place, word) = (PacketId { ssrc, index: index.into() }, (ENCRYPTED_FLAG | index).to_be_bytes());
        match &self.rtcp {
            Cipher::Counter(cipher) => {
                let (packet, trailer) = packet.split_at_mut(length);
                let (index_bytes, tag) = trailer.split_at(SRTCP_INDEX_BYTES + self.identifier_len);
                if index_bytes[SRTCP_INDEX_BYTES..] != *self.identifier() || !cipher.is_signed(packet, &word, tag) {
                    return Err(PacketError::Forged);
                }
                cipher.turn(place, &mut packet[RTCP_HEADER_BYTES..]);
            }
            Cipher::Gcm(cipher) => {
                let (sealed, index_bytes) = packet.split_at_mut(length + GCM_TAG_BYTES);
                let (readable, data) = sealed.split_at_mut(RTCP_HEADER_BYTES);
                if index_bytes[SRTCP_INDEX_BYTES..] != *self.identifier()
                    || !cipher.open(place, &beside(readable, word), data)
                {
                    return Err(PacketError::Forged);
                }
            }
        }
        Ok(length)
    }
}

/// The associated data for SRTCP with GCM (RFC 7714 §9.2).
fn beside(readable: &[u8], word: [u8; SRTCP_INDEX_BYTES]) -> [u8; RTCP_HEADER_BYTES + SRTCP_INDEX_BYTES] {
    let mut beside = [0; RTCP_HEADER_BYTES + SRTCP_INDEX_BYTES];
    beside[..RTCP_HEADER_BYTES].copy_from_slice(readable);
    beside[RTCP_HEADER_BYTES..].copy_from_slice(&word);
    beside
}
