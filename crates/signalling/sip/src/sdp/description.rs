//! Our SDP on one leg: its `o=` line and version numbering (RFC 3264 §8).

use super::SdpError;
use super::direction::MediaDirection;
use super::hold::with_directions;
use super::origin::LocalSdpOrigin;
use super::plan::SdpRewritePlan;
use super::rewrite::rewrite;
use super::session::SessionDescription;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The number of SDP versions that a call's previous node may have sent on a leg after its last checkpoint.
const RESERVED_SDP_VERSION_COUNT: u64 = 16;

/// The last SDP we sent on a leg, kept to detect whether the next one differs. It is stored in the call's checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LocalDescription {
    id: u64,
    version: u64,
    last: Option<Bytes>,
}

impl LocalDescription {
    /// Creates the state for a new leg, with a session identifier derived from `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        // 31 bits: some user agents read the identifier into a signed 32-bit integer.
        Self { id: (seed >> 33) | 1, version: 1, last: None }
    }

    /// The session identifier of this leg.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// The `o=` version of the last SDP sent. It is 1 until a second SDP is sent.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The description that was last written, if any.
    #[must_use]
    pub const fn last(&self) -> Option<&Bytes> {
        self.last.as_ref()
    }

    /// Writes `session` for this leg. The version increases only if the SDP differs from the last one, so a refresh is
    /// byte-identical.
    ///
    /// # Errors
    /// [`SdpError::NoCommonCodec`]; nothing changes then.
    pub fn write(
        &mut self,
        session: &SessionDescription,
        address: IpAddr,
        plan: &SdpRewritePlan<'_>,
    ) -> Result<Bytes, SdpError> {
        let same = rewrite(session, &LocalSdpOrigin { id: self.id, version: self.version, address }, plan)?;
        let body = match &self.last {
            Some(last) if *last == same => return Ok(last.clone()),
            Some(_) => {
                self.version += 1;
                self.numbered(&same).unwrap_or(same)
            }
            None => same,
        };
        self.last = Some(body.clone());
        Ok(body)
    }

    /// Records `declared` as our last SDP. Used when several SDPs were sent and the peer answered this one.
    pub fn recall(&mut self, declared: Bytes) {
        self.last = Some(declared);
    }

    /// Rolls back to `former` under a new version, after the last SDP was rejected (RFC 6337 §3.4).
    pub fn take_back(&mut self, former: &Bytes) {
        self.version += 1;
        match self.numbered(former) {
            Some(sent) => self.last = Some(sent),
            None => self.version -= 1,
        }
    }

    /// Our last SDP under the next version, with all streams inactive (RFC 3264 §8.4). The last SDP stays as it is,
    /// under the version after that. `None` if there is none yet.
    pub fn interpose_inactive(&mut self) -> Option<Bytes> {
        let last = self.last.clone()?;
        let session = SessionDescription::from_bytes(last.clone()).ok()?;
        let inactive = with_directions(&session, &vec![MediaDirection::Inactive; session.media_count()]).ok()?;
        self.version += 1;
        let body = self.numbered(inactive.body());
        self.take_back(&last);
        body
    }

    /// One of our SDPs with its version set to the current one; `None` if it is not from this leg.
    fn numbered(&self, body: &[u8]) -> Option<Bytes> {
        let origin = format!("o={} {} ", LocalSdpOrigin::USERNAME, self.id);
        let (head, rest) = body.split_at(memchr::memmem::find(body, origin.as_bytes())? + origin.len());
        let end = rest.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(rest.len());
        Some([head, self.version.to_string().as_bytes(), &rest[end..]].concat().into())
    }

    /// Skips every SDP version that the call's previous node may have sent, after this node restored the call from a
    /// checkpoint, so the next SDP counts as changed. `spare` more are skipped in case another node had the call in
    /// between and failed before its checkpoint was replicated.
    pub fn take_over(&mut self, spare: u32) {
        self.version = self.version.saturating_add(RESERVED_SDP_VERSION_COUNT).saturating_add(spare.into());
    }

    /// Rewrites our last SDP with other media addresses or directions, for a takeover, hold or resume. `None` if there
    /// is none yet.
    ///
    /// # Errors
    /// As [`LocalDescription::write`].
    pub fn rewrite_last(&mut self, address: IpAddr, plan: &SdpRewritePlan<'_>) -> Option<Result<Bytes, SdpError>> {
        let last = self.last.clone()?;
        Some(SessionDescription::from_bytes(last).and_then(|session| self.write(&session, address, plan)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::{MediaSectionHandling, RelayMediaAddress};
    use super::super::samples::{BARESIP_SDP, PJSIP_SDP};
    use super::*;

    const RELAY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, 1));

    fn relay(port: u16) -> [MediaSectionHandling; 1] {
        [MediaSectionHandling::Relay(RelayMediaAddress { rtp: (RELAY, port).into(), rtcp: None })]
    }

    fn version(body: &Bytes) -> u64 {
        SessionDescription::parse(body).unwrap().origin().unwrap().version.parse().unwrap()
    }

    #[test]
    fn the_version_moves_only_with_the_body() {
        let mut local = LocalDescription::new(u64::MAX);
        let session = SessionDescription::parse(PJSIP_SDP.as_bytes()).unwrap();
        let mut write = |body: &SessionDescription, port| {
            local.write(body, RELAY, &SdpRewritePlan { media: &relay(port), ..SdpRewritePlan::default() }).unwrap()
        };
        let first = write(&session, 20000);
        assert_eq!((version(&first), &write(&session, 20000)), (1, &first));
        assert_eq!(version(&write(&session, 20002)), 2);
        assert_eq!(version(&write(&SessionDescription::parse(BARESIP_SDP.as_bytes()).unwrap(), 20002)), 3);
        assert_eq!((local.version(), local.id()), (3, 0x7FFF_FFFF));
    }

    #[test]
    fn the_other_legs_origin_is_hidden_and_its_version_ignored() {
        let mut local = LocalDescription::new(1 << 40);
        let plan = SdpRewritePlan { media: &relay(20000), ..SdpRewritePlan::default() };
        let first = local.write(&SessionDescription::parse(PJSIP_SDP.as_bytes()).unwrap(), RELAY, &plan).unwrap();
        let later = PJSIP_SDP.replace("3973500000 IN", "3973500001 IN");
        assert_eq!(local.write(&SessionDescription::parse(later.as_bytes()).unwrap(), RELAY, &plan), Ok(first.clone()));
        assert!(first.starts_with(b"v=0\r\no=tandem 129 1 IN IP4 203.0.113.1\r\ns=pjmedia\r\n"), "{first:?}");
    }

    #[test]
    fn after_a_refusal_the_previous_sdp_is_sent_with_a_new_version() {
        let mut local = LocalDescription::new(9);
        let mut write = |body: &str, port| {
            let plan = SdpRewritePlan { media: &relay(port), ..SdpRewritePlan::default() };
            let declared = local.write(&SessionDescription::parse(body.as_bytes()).unwrap(), RELAY, &plan).unwrap();
            (declared, local.clone())
        };
        let (first, _) = write(BARESIP_SDP, 20000);
        let (refused, mut local) = write(PJSIP_SDP, 20000);
        local.take_back(&first);
        let sent = local.last().unwrap().clone();
        assert_eq!((version(&first), version(&refused), version(&sent), local.version()), (1, 2, 3, 3));
        assert_eq!(String::from_utf8_lossy(&sent).replace(" 3 IN", " 1 IN"), String::from_utf8_lossy(&first));
    }

    #[test]
    fn a_takeover_writes_the_last_description_with_a_new_address() {
        let mut local = LocalDescription::new(9);
        let plan = SdpRewritePlan { media: &relay(20000), ..SdpRewritePlan::default() };
        assert!(local.rewrite_last(RELAY, &plan).is_none());
        local.write(&SessionDescription::parse(BARESIP_SDP.as_bytes()).unwrap(), RELAY, &plan).unwrap();
        let elsewhere: IpAddr = "198.51.100.1".parse().unwrap();
        let media = [MediaSectionHandling::Relay(RelayMediaAddress { rtp: (elsewhere, 30000).into(), rtcp: None })];
        let moved = local
            .rewrite_last(elsewhere, &SdpRewritePlan { media: &media, ..SdpRewritePlan::default() })
            .unwrap()
            .unwrap();
        let session = SessionDescription::parse(&moved).unwrap();
        assert_eq!((version(&moved), session.media(0).unwrap().rtp_address()), (2, Some((elsewhere, 30000).into())));
        local.take_over(0);
        let repeated = local
            .rewrite_last(elsewhere, &SdpRewritePlan { media: &media, ..SdpRewritePlan::default() })
            .unwrap()
            .unwrap();
        assert!(version(&repeated) > 2 + RESERVED_SDP_VERSION_COUNT, "an unchanged SDP gets a new version");
    }
}
