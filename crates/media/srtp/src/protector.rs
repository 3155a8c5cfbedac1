//! Protects outgoing packets.

use crate::header::{RTCP_HEADER_BYTES, RtpHeader, sender};
use crate::streams::{Stream, Streams};
use crate::transform::{MAX_SRTCP_INDEX, Transform};
use crate::window::{ROLLOVER_PACKETS, low, nearest};
use crate::{IndexSnapshot, Keys, PacketError, rtcp};
use primitives::clock::Wall;
use ring::digest;

/// Protects (encrypts and authenticates) the packets of one direction.
///
/// Two packets must never share key, SSRC and index (RFC 3711 §9.1, RFC 7714 §6). For a stream that the sealer
/// remembers, it refuses a repeated index and renumbers a sender that restarts its sequence. Where it cannot know
/// which indexes were used, because another sealer had the key or the stream was evicted, it does not estimate them:
/// the stream is sent under a new SSRC.
pub struct Protector {
    transform: Transform,
    streams: Streams,
    /// The SRTCP packet index. All senders under this key share it, so it also increases for each sender.
    reports: u32,
    /// Whether new streams get a new SSRC, because a stream that is not in `streams` may have been encrypted under this
    /// key before.
    replaces_ssrcs: bool,
    next_ssrc: u32,
}

impl Protector {
    /// Creates a context for keys that have never been used. Streams keep their SSRC and sequence numbers.
    #[must_use]
    pub fn new(keys: &Keys) -> Self {
        Self { replaces_ssrcs: false, ..Self::with_new_ssrcs(keys, &[]) }
    }

    /// Creates a context for keys that may have been used before, on this node or another. Every stream gets a new
    /// SSRC, derived from the key and `nonce`, which must differ for each context with that key.
    #[must_use]
    pub fn with_new_ssrcs(keys: &Keys, nonce: &[u64]) -> Self {
        // Hashed with the key, so that the other leg cannot predict the SSRCs and use them first.
        let mut hash = digest::Context::new(&digest::SHA256);
        hash.update(keys.key_and_salt().0);
        nonce.iter().for_each(|part| hash.update(&part.to_be_bytes()));
        let next_ssrc = u32::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("a hash has 32 bytes"));
        let (transform, streams) = (Transform::new(keys), Streams::default());
        Self { transform, streams, reports: 0, replaces_ssrcs: true, next_ssrc }
    }

    /// Protects the RTP packet in the first `length` bytes of `buffer` and returns its new length. The buffer needs
    /// [`crate::MAX_TRAILER_BYTES`] spare bytes.
    ///
    /// # Errors
    ///
    /// [`PacketError`]; the buffer must then not be sent.
    pub fn seal_rtp(&mut self, buffer: &mut [u8], length: usize) -> Result<usize, PacketError> {
        let header = buffer.get(..length).and_then(RtpHeader::parse).ok_or(PacketError::Malformed)?;
        let stream = self.stream(header.ssrc);
        let index = stream.number(header.sequence)?;
        let header = RtpHeader { ssrc: stream.sent_as, sequence: low(index), ..header };
        buffer[2..4].copy_from_slice(&header.sequence.to_be_bytes());
        buffer[8..12].copy_from_slice(&header.ssrc.to_be_bytes());
        self.transform.seal_rtp(buffer, length, header, index)
    }

    /// Like `seal_rtp`, for an RTCP packet.
    ///
    /// # Errors
    ///
    /// [`PacketError`]; the buffer must then not be sent.
    pub fn seal_rtcp(&mut self, buffer: &mut [u8], length: usize) -> Result<usize, PacketError> {
        let packet = buffer.get(..length).filter(|packet| packet.len() >= RTCP_HEADER_BYTES);
        let ssrc = packet.and_then(sender).ok_or(PacketError::Malformed)?;
        if self.reports >= MAX_SRTCP_INDEX {
            return Err(PacketError::Full);
        }
        self.reports += 1;
        let sent_as = self.stream(ssrc).sent_as;
        if sent_as != ssrc {
            rtcp::replace_sender(&mut buffer[..length], ssrc, sent_as);
        }
        self.transform.seal_rtcp(buffer, length, sent_as, self.reports)
    }

    /// Takes decrypted RTCP from the receiver of this sealer's packets, and restores the original SSRC of each stream
    /// that it reports on, so that the sender recognises the report.
    pub fn restore_ssrcs(&self, report: &mut [u8]) {
        if self.replaces_ssrcs {
            let original = |sent_as| self.streams.iter().find(|stream| stream.sent_as == sent_as);
            rtcp::replace_sources(report, |sent_as| original(sent_as).map(|stream| stream.ssrc));
        }
    }

    /// Whether this context has protected any packet.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.streams.iter().next().is_some()
    }

    /// Whether the roll-over counter of some stream is above 0. A receiver that resets its context loses that stream.
    #[must_use]
    pub fn has_rolled_over(&self) -> bool {
        self.streams.iter().any(|stream| stream.rtp.highest() >= ROLLOVER_PACKETS)
    }

    /// Whether a stream has started that no [`Self::progress`] report has included.
    #[must_use]
    pub fn has_news(&self) -> bool {
        IndexSnapshot::lacks_one(&self.streams)
    }

    /// The packet indexes of the streams that kept their SSRC. Only a node with inter-node protocol version 7 or older
    /// continues from them after a takeover.
    pub fn progress(&mut self, now: Wall) -> IndexSnapshot {
        IndexSnapshot::of(now, self.reports, &mut self.streams)
    }

    /// The state of the stream that arrives with this SSRC; created on first use.
    fn stream(&mut self, ssrc: u32) -> &mut Stream {
        self.streams.get_or_add(ssrc, |evicts| {
            self.replaces_ssrcs |= evicts;
            let mut stream = Stream::new(ssrc);
            if self.replaces_ssrcs {
                stream.sent_as = self.next_ssrc;
                self.next_ssrc = self.next_ssrc.wrapping_add(1);
            }
            stream
        })
    }
}

impl Stream {
    /// Assigns the index under which a packet is encrypted.
    fn number(&mut self, sequence: u16) -> Result<u64, PacketError> {
        let found = if self.rtp.is_empty() {
            if self.sent_as != self.ssrc {
                // Start below 2^15 (RFC 4568 §6.4): a receiver that misses the first packets must not miss a roll-over.
                self.shift = sequence & 0x8000;
            }
            Some(sequence.wrapping_add(self.shift).into())
        } else {
            nearest(self.rtp.highest(), sequence.wrapping_add(self.shift)).filter(|index| self.rtp.is_new(*index))
        };
        let index = match found {
            Some(index) => index,
            // Two consecutive already-used numbers mean that the sender restarted its sequence.
            None if self.restart == Some(sequence) => {
                let next = self.rtp.highest() + 1;
                (self.shift, self.is_reported) = (low(next).wrapping_sub(sequence), false);
                next
            }
            None => {
                self.restart = Some(sequence.wrapping_add(1));
                return Err(PacketError::Repeated);
            }
        };
        self.restart = None;
        self.rtp.take(index);
        Ok(index)
    }
}
