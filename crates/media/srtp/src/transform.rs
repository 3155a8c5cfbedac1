//! The layout of a protected packet: tag, index and MKI (RFC 3711 §3.1 and §3.4, RFC 7714 §8 and §9).

use crate::cipher::{Cipher, GCM_TAG, PacketId};
use crate::header::{Header, RTCP, four};
use crate::keys::MAX_IDENTIFIER;
use crate::window::rollover;
use crate::{Keys, Refused};

/// The maximum bytes that protection adds to a packet, and so the spare room that a buffer needs.
pub const TRAILER: usize = INDEX + GCM_TAG + MAX_IDENTIFIER;

/// The size of the SRTCP index with its E flag.
const INDEX: usize = 4;
/// The E flag: the SRTCP payload is encrypted.
const ENCRYPTED: u32 = 1 << 31;
/// The highest index of SRTCP.
pub(crate) const LAST_REPORT: u32 = ENCRYPTED - 1;

/// The SRTP and SRTCP transforms for one direction and one key.
pub(crate) struct Transform {
    rtp: Cipher,
    rtcp: Cipher,
    identifier: [u8; MAX_IDENTIFIER],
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
        &self.identifier[MAX_IDENTIFIER - self.identifier_len..]
    }

    /// Protects the RTP packet in the first `length` bytes and returns its new length.
    pub(crate) fn seal_rtp(
        &self,
        buffer: &mut [u8],
        length: usize,
        header: Header,
        index: u64,
    ) -> Result<usize, Refused> {
        let end = length + self.rtp.tag() + self.identifier_len;
        let (packet, trailer) = buffer.get_mut(..end).ok_or(Refused::Full)?.split_at_mut(length);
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
                let (tag, identifier) = trailer.split_at_mut(GCM_TAG);
                tag.copy_from_slice(&cipher.seal(place, readable, data).ok_or(Refused::Full)?);
                identifier.copy_from_slice(self.identifier());
            }
        }
        Ok(end)
    }

    /// Unprotects an RTP packet and returns its new length. With GCM, a rejected packet is destroyed.
    pub(crate) fn open_rtp(&self, packet: &mut [u8], header: Header, index: u64) -> Result<usize, Refused> {
        let sealed = packet.len().checked_sub(self.rtp.tag() + self.identifier_len);
        let length = sealed.filter(|length| *length >= header.length).ok_or(Refused::Malformed)?;
        let place = PacketId { ssrc: header.ssrc, index };
        match &self.rtp {
            Cipher::Counter(cipher) => {
                let (packet, trailer) = packet.split_at_mut(length);
                let (identifier, tag) = trailer.split_at(self.identifier_len);
                let beside = rollover(index).to_be_bytes();
                if identifier != self.identifier() || !cipher.is_signed(packet, &beside, tag) {
                    return Err(Refused::Forged);
                }
                cipher.turn(place, &mut packet[header.length..]);
            }
            Cipher::Gcm(cipher) => {
                let (sealed, identifier) = packet.split_at_mut(length + GCM_TAG);
                let (readable, data) = sealed.split_at_mut(header.length);
                if *identifier != *self.identifier() || !cipher.open(place, readable, data) {
                    return Err(Refused::Forged);
                }
            }
        }
        Ok(length)
    }

    /// Protects the RTCP packet in the first `length` bytes and returns its new length.
    pub(crate) fn seal_rtcp(&self, buffer: &mut [u8], length: usize, ssrc: u32, index: u32) -> Result<usize, Refused> {
        let end = length + INDEX + self.rtcp.tag() + self.identifier_len;
        let (packet, trailer) = buffer.get_mut(..end).ok_or(Refused::Full)?.split_at_mut(length);
        let (place, word) = (PacketId { ssrc, index: index.into() }, (ENCRYPTED | index).to_be_bytes());
        match &self.rtcp {
            Cipher::Counter(cipher) => {
                cipher.turn(place, &mut packet[RTCP..]);
                let (index_bytes, tag) = trailer.split_at_mut(INDEX + self.identifier_len);
                index_bytes[..INDEX].copy_from_slice(&word);
                index_bytes[INDEX..].copy_from_slice(self.identifier());
                cipher.sign(packet, &word, tag);
            }
            Cipher::Gcm(cipher) => {
                let (readable, data) = packet.split_at_mut(RTCP);
                let (tag, index_bytes) = trailer.split_at_mut(GCM_TAG);
                tag.copy_from_slice(&cipher.seal(place, &beside(readable, word), data).ok_or(Refused::Full)?);
                index_bytes[..INDEX].copy_from_slice(&word);
                index_bytes[INDEX..].copy_from_slice(self.identifier());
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
        let word = four(packet, packet.len().checked_sub(INDEX + behind)?)?;
        let is_whole = packet.len() >= RTCP + INDEX + self.rtcp.tag() + self.identifier_len;
        (is_whole && word & ENCRYPTED != 0).then_some(word & !ENCRYPTED)
    }

    /// Unprotects an SRTCP packet with the index from [`Self::index_of`], and returns its new length.
    pub(crate) fn open_rtcp(&self, packet: &mut [u8], ssrc: u32, index: u32) -> Result<usize, Refused> {
        let length = packet.len() - INDEX - self.rtcp.tag() - self.identifier_len;
        let (place, word) = (PacketId { ssrc, index: index.into() }, (ENCRYPTED | index).to_be_bytes());
        match &self.rtcp {
            Cipher::Counter(cipher) => {
                let (packet, trailer) = packet.split_at_mut(length);
                let (index_bytes, tag) = trailer.split_at(INDEX + self.identifier_len);
                if index_bytes[INDEX..] != *self.identifier() || !cipher.is_signed(packet, &word, tag) {
                    return Err(Refused::Forged);
                }
                cipher.turn(place, &mut packet[RTCP..]);
            }
            Cipher::Gcm(cipher) => {
                let (sealed, index_bytes) = packet.split_at_mut(length + GCM_TAG);
                let (readable, data) = sealed.split_at_mut(RTCP);
                if index_bytes[INDEX..] != *self.identifier() || !cipher.open(place, &beside(readable, word), data) {
                    return Err(Refused::Forged);
                }
            }
        }
        Ok(length)
    }
}

/// The associated data for SRTCP with GCM (RFC 7714 §9.2).
fn beside(readable: &[u8], word: [u8; INDEX]) -> [u8; RTCP + INDEX] {
    let mut beside = [0; RTCP + INDEX];
    beside[..RTCP].copy_from_slice(readable);
    beside[RTCP..].copy_from_slice(&word);
    beside
}
