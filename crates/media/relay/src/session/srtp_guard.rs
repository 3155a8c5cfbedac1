//! SRTP state for one side of a stream. Blocks packets while keys are pending.

use crate::{DropReason, SrtpProtection};
use primitives::clock::{Instant, Wall};
use smallvec::SmallVec;
use srtp::{IndexSnapshot, Keys, PacketError, Protector, Unprotector};
use std::sync::Arc;
use std::time::Duration;

/// How long the previous keys are still accepted after a rekey.
const REKEY_GRACE: Duration = Duration::from_secs(3);
/// The delay after new SRTP keys are installed until the packet indices are first reported to the call for replication.
/// By then the stream's sequence numbers are known.
const FIRST_SRTP_INDEX_REPORT_DELAY: Duration = Duration::from_secs(3);
/// The interval between reports of the SRTP packet indices to the call, after the first. A reported [`IndexSnapshot`] can be
/// used for a takeover for ten minutes.
const SRTP_INDEX_REPORT_INTERVAL: Duration = Duration::from_secs(300);

/// The SRTP state of one side.
#[derive(Default)]
pub(super) struct SideSrtpState {
    state: SrtpKeyingState,
    /// How many SRTP sending contexts this side has had.
    sealers: u64,
    /// The next keys may already have encrypted packets, so their streams need new SSRCs.
    may_reuse_keys: bool,
    /// The parties encrypt from end to end. A bridge continues with their keys, in the middle of their streams.
    is_passed: bool,
}

#[derive(Default)]
enum SrtpKeyingState {
    /// We do not encrypt; packets pass unchanged.
    #[default]
    Open,
    /// Encryption is negotiated but there are no keys yet; all packets are dropped.
    Shut,
    /// Incoming packets are decrypted and outgoing ones encrypted.
    Keyed(Box<SrtpContexts>),
}

/// The active SRTP contexts of one side.
struct SrtpContexts {
    ours: Keys,
    theirs: Keys,
    protector: Protector,
    unprotector: Unprotector,
    /// The packet indices that the SRTP sending context had reached on the call's previous node. They are passed on
    /// unchanged, because a node of protocol 7 or older that takes the call over continues the original SSRCs from
    /// them.
    inherited: Option<IndexSnapshot>,
    /// The context for packets under the previous keys, and the time of the rekey.
    former: Option<(Unprotector, Instant)>,
    /// Whether the last packet was decrypted with the current keys.
    is_current: bool,
    /// When the next report of the SRTP packet indices is due.
    next_report: Instant,
}

impl SideSrtpState {
    /// Records that the next SRTP keys may already have been used on another node or stream, so that sending with them
    /// must use new SSRCs.
    pub(super) const fn expect_used_keys(&mut self) {
        self.may_reuse_keys = true;
    }

    /// Applies the negotiated encryption. If the keys are unchanged, their SRTP packet indices are kept.
    pub(super) fn set(
        &mut self,
        now: Instant,
        wall: Wall,
        protection: SrtpProtection,
        progress: Option<Arc<[IndexSnapshot; 2]>>,
    ) {
        let former = std::mem::take(&mut self.state);
        // A key can come back: after T.38, after a failed transfer, or when an earlier fork answers.
        self.may_reuse_keys |= matches!(&former, SrtpKeyingState::Keyed(keyed) if keyed.protector.is_used());
        let was_passed = std::mem::replace(&mut self.is_passed, matches!(protection, SrtpProtection::Passed));
        self.may_reuse_keys |= was_passed;
        self.state = match (protection, former) {
            (SrtpProtection::Clear | SrtpProtection::Passed, _) => SrtpKeyingState::Open,
            (SrtpProtection::Awaited, _) => SrtpKeyingState::Shut,
            (SrtpProtection::Keys { ours, theirs }, SrtpKeyingState::Keyed(mut keyed)) => {
                // A peer with a new key may have reset its receiving context too. A new SSRC works either way.
                if ours != keyed.ours || (theirs != keyed.theirs && keyed.protector.has_rolled_over()) {
                    keyed.protector = self.protector(now, wall, &ours);
                    keyed.inherited.take_if(|_| ours != keyed.ours);
                    (keyed.ours, keyed.next_report) = (ours, now + FIRST_SRTP_INDEX_REPORT_DELAY);
                }
                keyed.expect(now, theirs);
                SrtpKeyingState::Keyed(keyed)
            }
            (SrtpProtection::Keys { ours, theirs }, SrtpKeyingState::Open | SrtpKeyingState::Shut) => {
                let [sealed, opened] = progress.map_or_else(Default::default, |progress| (*progress).clone());
                let mut unprotector = Unprotector::new(&theirs, &opened, wall);
                if was_passed {
                    unprotector.search_rollover();
                }
                SrtpKeyingState::Keyed(Box::new(SrtpContexts {
                    protector: self.protector(now, wall, &ours),
                    unprotector,
                    inherited: Some(sealed).filter(|sealed| !sealed.is_empty()),
                    ours,
                    theirs,
                    former: None,
                    is_current: false,
                    next_report: now + FIRST_SRTP_INDEX_REPORT_DELAY,
                }))
            }
        };
    }

    /// Creates an SRTP sending context that never repeats an earlier one's SSRC and index. The wall and monotonic times
    /// distinguish it from those of other nodes.
    fn protector(&mut self, now: Instant, wall: Wall, keys: &Keys) -> Protector {
        self.sealers += 1;
        match self.may_reuse_keys {
            true => Protector::with_new_ssrcs(keys, &[wall.0, now.as_micros(), self.sealers]),
            false => Protector::new(keys),
        }
    }

    pub(super) const fn has_keys(&self) -> bool {
        matches!(self.state, SrtpKeyingState::Keyed(_))
    }

    pub(super) const fn is_open(&self) -> bool {
        matches!(self.state, SrtpKeyingState::Open)
    }

    /// Whether the last packet was decrypted with the current keys, which proves that it came from the party in the
    /// current SDP.
    pub(super) fn proves(&self) -> bool {
        matches!(&self.state, SrtpKeyingState::Keyed(keyed) if keyed.is_current)
    }

    /// Decrypts a packet in place and returns its new length.
    pub(super) fn open(&mut self, now: Instant, is_rtcp: bool, packet: &mut [u8]) -> Result<usize, DropReason> {
        match &mut self.state {
            SrtpKeyingState::Open => Ok(packet.len()),
            SrtpKeyingState::Shut => Err(DropReason::Keyless),
            SrtpKeyingState::Keyed(keyed) => {
                let length = keyed.open(now, is_rtcp, packet).map_err(reason)?;
                if is_rtcp {
                    keyed.protector.restore_ssrcs(&mut packet[..length]);
                }
                Ok(length)
            }
        }
    }

    /// Encrypts the first `length` bytes and returns the new length.
    pub(super) fn seal(&mut self, is_rtcp: bool, buffer: &mut [u8], length: usize) -> Result<usize, DropReason> {
        match &mut self.state {
            SrtpKeyingState::Open => Ok(length),
            SrtpKeyingState::Shut => Err(DropReason::Keyless),
            SrtpKeyingState::Keyed(keyed) if is_rtcp => keyed.protector.seal_rtcp(buffer, length).map_err(reason),
            SrtpKeyingState::Keyed(keyed) => keyed.protector.seal_rtp(buffer, length).map_err(reason),
        }
    }

    /// Restarts our stream under a new SSRC after the peer has reset its own roll-over counter, because it has then
    /// also reset the one for our stream.
    pub(super) fn follow_reset(&mut self, now: Instant, wall: Wall) {
        let SrtpKeyingState::Keyed(keyed) = &mut self.state else { return };
        if keyed.unprotector.take_reset() && keyed.protector.has_rolled_over() {
            self.sealers += 1;
            keyed.protector = Protector::with_new_ssrcs(&keyed.ours, &[wall.0, now.as_micros(), self.sealers]);
            self.may_reuse_keys = true;
        }
    }

    /// The SRTP indices for sent and received packets, if a report is due.
    pub(super) fn poll_progress(&mut self, now: Instant, wall: Wall) -> Option<Box<[IndexSnapshot; 2]>> {
        let SrtpKeyingState::Keyed(keyed) = &mut self.state else { return None };
        // A new source has appeared, which a node taking over would need to know.
        if keyed.protector.has_news() || keyed.unprotector.has_news() {
            keyed.next_report = keyed.next_report.min(now + FIRST_SRTP_INDEX_REPORT_DELAY);
        }
        if now < keyed.next_report {
            return None;
        }
        let sealed = keyed.protector.progress(wall);
        let progress = [keyed.inherited.clone().unwrap_or(sealed), keyed.unprotector.progress(wall)];
        let has_begun = !progress.iter().all(IndexSnapshot::is_empty);
        keyed.next_report = now + if has_begun { SRTP_INDEX_REPORT_INTERVAL } else { FIRST_SRTP_INDEX_REPORT_DELAY };
        has_begun.then(|| Box::new(progress))
    }
}

impl SrtpContexts {
    /// Applies the peer's keys from a new SDP. If they have changed, the previous keys are still accepted for a short
    /// while.
    fn expect(&mut self, now: Instant, theirs: Keys) {
        if theirs == self.theirs {
            self.unprotector.renew();
        } else {
            let unprotector = self.unprotector.rekeyed(&theirs);
            self.former = Some((std::mem::replace(&mut self.unprotector, unprotector), now));
            (self.theirs, self.next_report) = (theirs, now + FIRST_SRTP_INDEX_REPORT_DELAY);
        }
    }

    fn open(&mut self, now: Instant, is_rtcp: bool, packet: &mut [u8]) -> Result<usize, PacketError> {
        let open = |unprotector: &mut Unprotector, packet: &mut [u8]| match is_rtcp {
            true => unprotector.open_rtcp(packet),
            false => unprotector.open_rtp(packet),
        };
        self.is_current = true;
        let Some((former, since)) = &mut self.former else { return open(&mut self.unprotector, packet) };
        let sealed: SmallVec<[u8; 512]> = SmallVec::from_slice(packet);
        let opened = open(&mut self.unprotector, packet);
        if now.since(*since) >= REKEY_GRACE {
            self.former = None;
            return opened;
        }
        opened.or_else(|_| {
            self.is_current = false;
            packet.copy_from_slice(&sealed);
            open(former, packet)
        })
    }
}

const fn reason(refused: PacketError) -> DropReason {
    match refused {
        PacketError::Malformed => DropReason::Malformed,
        PacketError::Forged => DropReason::Forged,
        PacketError::Repeated => DropReason::Repeated,
        PacketError::Full => DropReason::Keyless,
    }
}
