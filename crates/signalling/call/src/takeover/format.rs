//! The serialised format of a call checkpoint: enough to keep an answered call up, or to end an unanswered one.
//!
//! Times are stored as durations and trunks by name, because the node that takes over has its own clock but the same
//! tables.

use crate::Error;
use crate::core::attempt::SignedIdentityHeader;
use crate::core::pending::ReferSubscription;
use crate::core::rng::CallRng;
use crate::effect::MediaSide;
use crate::id::CallId;
use crate::input::NextHop;
use crate::media::{Media, MediaSecurity};
use crate::note::SourceOrDestination;
use crate::record::DealTerms;
use crate::records::charging::CdrCalleeFields;
use crate::tail::{AppendedFieldsReader, write_block};
use crate::takeover::extension::{AttemptMember, AttemptPayer, Extension};
use bytes::Bytes;
use ledger::credit::Money;
use primitives::clock::Wall;
use rating::LegRating;
use routing::{BillTo, RingGroupMember};
use schema::{E164, Prefix, Ring};
use serde::{Deserialize, Serialize};
use sip::Flow;
use sip::dialog::Dialog;
use std::sync::Arc;
use std::time::Duration;

/// Version of the format.
pub(crate) const CHECKPOINT_FORMAT_VERSION: u16 = 3;

#[derive(Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) version: u16,
    pub(crate) id: CallId,
    pub(crate) rng: CallRng,
    pub(crate) last_number: u32,
    pub(crate) takeovers: u32,
    pub(crate) attempts: u32,
    pub(crate) caller: CallerSnapshot,
    /// INVITEs without a final response: the current attempt's and abandoned ones.
    pub(crate) invites: Vec<InviteSnapshot>,
    pub(crate) progress: PhaseSnapshot,
    // The remaining fields were appended to version 3 one by one. A checkpoint of an older release ends before any of
    // them, which serde cannot tell from corruption, so `Snapshot::decode` decodes them.
    /// The Identity headers (RFC 8224) obtained from signing services for the call's attempts.
    #[serde(skip_deserializing)]
    pub(crate) signatures: Vec<SignedIdentityHeader>,
    /// The pending re-INVITE ([`EstablishedSnapshot::reinvite`]) is optional: the call can continue without it.
    #[serde(skip_deserializing)]
    pub(crate) is_reinvite_news: bool,
    /// Prices of an answered call, one entry per open CDR. Empty in a checkpoint of an older release.
    #[serde(skip_deserializing)]
    pub(crate) ratings: Vec<Option<Arc<LegRating>>>,
    /// SRTP state of an answered call; absent if keys pass end to end.
    #[serde(skip_deserializing)]
    pub(crate) security: Option<Box<MediaSecurity>>,
    /// The credit reserved from the `payer` of each open CDR, in the order of `deals`; empty if none is reserved.
    #[serde(skip_deserializing)]
    pub(crate) reserved: Vec<Money>,
    /// The protobuf extension block. It must stay the last field, and new fields go inside it.
    #[serde(skip_deserializing, serialize_with = "write_block")]
    pub(crate) extension: Extension,
}

impl Snapshot {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        // The version comes first: a later format need not be readable beyond it.
        let (version, _) = postcard::take_from_bytes::<u16>(bytes)?;
        if version != CHECKPOINT_FORMAT_VERSION {
            return Err(Error::Version(version));
        }
        let (fixed, mut tail) = AppendedFieldsReader::after::<Self>(bytes)?;
        let mut snapshot = Self {
            signatures: tail.field()?.unwrap_or_default(),
            is_reinvite_news: tail.field()?.unwrap_or_default(),
            ratings: tail.field()?.unwrap_or_default(),
            security: tail.field()?.unwrap_or_default(),
            reserved: tail.field()?.unwrap_or_default(),
            extension: tail.block()?,
            ..fixed
        };
        for leg in &snapshot.extension.leg_charges {
            if let Some(Some(rating)) = snapshot.ratings.get_mut(leg.index as usize) {
                DealTerms::restore(Arc::make_mut(rating), leg.terms.as_deref(), &leg.charges)?;
            }
        }
        Ok(snapshot)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CallerSnapshot {
    pub(crate) is_user: bool,
    pub(crate) name: Arc<str>,
    pub(crate) flow: Flow,
    pub(crate) is_behind_nat: bool,
    pub(crate) started: Wall,
    pub(crate) caller_in: Arc<str>,
    pub(crate) called_in: Arc<str>,
    pub(crate) lrn: Arc<str>,
    pub(crate) call_id: Arc<str>,
    pub(crate) tag: Arc<str>,
    pub(crate) has_channel: bool,
    pub(crate) requests_privacy: bool,
    pub(crate) is_emergency: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum PhaseSnapshot {
    /// An unanswered call, with enough state to reject the caller, cancel the callee's INVITE and route the call again.
    Setup(Box<SetupSnapshot>),
    /// An answered call.
    Established(Box<EstablishedSnapshot>),
}

/// An outgoing INVITE without a final response, as stored in a checkpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InviteSnapshot {
    /// The number at the end of the INVITE's Via branch.
    pub(crate) branch: u32,
    /// The INVITE was abandoned.
    pub(crate) given_up: bool,
    pub(crate) bytes: Bytes,
    pub(crate) flow: Flow,
    pub(crate) side: MediaSide,
    pub(crate) attempt: u32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct EstablishedSnapshot {
    pub(crate) legs: [LegSnapshot; 2],
    pub(crate) attempt: u32,
    pub(crate) media: Media,
    pub(crate) has_relay_ports: bool,
    pub(crate) callee: CdrCalleeFields,
    /// The side of the call that `callee` describes. `other` is the other leg's CDR row.
    pub(crate) side: MediaSide,
    pub(crate) other_leg_row: Option<Box<CdrCalleeFields>>,
    /// Three elapsed times: since the leg in `callee` was answered, since the leg in `other` was answered, and since
    /// the call was first answered.
    pub(crate) talked: [Duration; 3],
    /// The time left until the call reaches its maximum duration.
    pub(crate) remaining_duration: Duration,
    /// The trunks and SIP users on which the call holds egress channels, each with its attempt number.
    pub(crate) targets: Vec<(u32, SourceOrDestination)>,
    /// The transferor's leg, if it has not been ended yet.
    pub(crate) transferor: Option<(MediaSide, LegSnapshot)>,
    /// The side that still needs a re-INVITE with its new peer's SDP.
    pub(crate) reinvite: Option<MediaSide>,
    pub(crate) transfer: Option<TransferSnapshot>,
    /// The 2xx to the caller that was not acknowledged yet.
    pub(crate) answer: Option<UnackedAnswerSnapshot>,
}

/// A 2xx that waits for its ACK.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UnackedAnswerSnapshot {
    pub(crate) bytes: Bytes,
    /// The CSeq number of the INVITE to the callee, whose 2xx may be unacknowledged too.
    pub(crate) invite: u32,
    /// The caller's ACK must carry the SDP answer to the callee's offer.
    pub(crate) late: bool,
}

/// A transfer in progress: enough to roll it back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TransferSnapshot {
    pub(crate) subscription: Option<ReferSubscription>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LegSnapshot {
    pub(crate) dialog: Dialog,
    pub(crate) flow: Flow,
    pub(crate) is_behind_nat: bool,
    pub(crate) allows_update: bool,
    pub(crate) attempt: u32,
    pub(crate) has_hung_up: bool,
    /// The session timer: its interval in seconds, whether we refresh, and the time since the last refresh.
    pub(crate) timer: Option<(u32, bool, Duration)>,
}

/// The state of an unanswered call, as stored in a checkpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SetupSnapshot {
    /// The caller's INVITE, with its Via stack.
    pub(crate) invite: Bytes,
    pub(crate) has_relay_ports: bool,
    /// The trunks and SIP users on which the call holds egress channels, each with its attempt number.
    pub(crate) targets: Vec<(u32, SourceOrDestination)>,
    /// The current attempt; `None` while waiting for the ingress channel.
    pub(crate) attempt: Option<CallAttemptSnapshot>,
    pub(crate) route: RouteSnapshot,
    /// Our tags of the early dialogs with the caller.
    pub(crate) early_tags: Vec<Box<str>>,
    /// The early dialogs with the caller carried SDP or reliable responses, so another node cannot continue them.
    pub(crate) bound: bool,
    /// The early dialogs with the callee that correspond to those with the caller.
    pub(crate) early_dialogs: Vec<LegSnapshot>,
}

impl SetupSnapshot {
    /// Adds `age`, the age of the checkpoint, to the stored times since the attempt started and began ringing.
    pub(crate) fn add_checkpoint_age(&mut self, age: Duration) {
        if let Some(attempt) = &mut self.attempt {
            attempt.started.1 += age;
            attempt.ringing.iter_mut().for_each(|(_, ago)| *ago += age);
        }
    }

    /// Lists the paying accounts of the forwarded and redirected attempts, and the attempts that are for members of
    /// ring groups, for the checkpoint's extension block.
    pub(crate) fn list_payers_and_group_members(&self) -> (Vec<AttemptPayer>, Vec<AttemptMember>) {
        let mut payers = Vec::new();
        let mut members = Vec::new();
        for (index, attempt) in (0..).zip(self.attempt.iter().map(|it| &it.plan).chain(&self.route.attempts)) {
            payers.extend(
                attempt.bill_to.iter().flat_map(|it| it.chain()).map(|payer| AttemptPayer::from_payer(index, payer)),
            );
            if let Some(&RingGroupMember { ref group, index: position, ring }) = attempt.member.as_deref() {
                members.push(AttemptMember { index, group: group.to_string(), position, ring: ring.to_string() });
            }
        }
        (payers, members)
    }

    /// The SIP user that forwarded each attempt; empty if there is none at all.
    pub(crate) fn forwarding_users(&self) -> Vec<String> {
        let users = || self.attempt.iter().map(|it| &it.plan).chain(&self.route.attempts).map(|it| &it.forwarding_user);
        let has_any = users().any(Option::is_some);
        if !has_any {
            return Vec::new();
        }
        users().map(|user| user.as_deref().unwrap_or_default().to_owned()).collect()
    }

    /// The reverse of [`Self::list_payers_and_group_members`] and [`Self::forwarding_users`].
    pub(crate) fn apply_extension(
        &mut self,
        Extension { attempt_payers, attempt_members: members, forwarding_users, .. }: &Extension,
    ) {
        let attempts = self.attempt.iter_mut().map(|attempt| &mut attempt.plan).chain(&mut self.route.attempts);
        for (index, attempt) in (0..).zip(attempts) {
            attempt.bill_to = AttemptPayer::restore_payer_chain(attempt_payers, index);
            let user = forwarding_users.get(index as usize).filter(|user| !user.is_empty());
            attempt.forwarding_user = user.map(|user| user.as_str().into());
            attempt.member = members.iter().find(|member| member.index == index).map(|member| {
                let ring = Ring::of_word(&member.ring).unwrap_or_default();
                Arc::new(RingGroupMember { group: member.group.as_str().into(), index: member.position, ring })
            });
        }
    }

    /// The number of the current attempt.
    pub(crate) fn current_attempt_number(&self) -> Option<u32> {
        self.attempt.as_ref().map(|attempt| attempt.number)
    }
}

/// The routes left to try, as stored in a checkpoint.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RouteSnapshot {
    pub(crate) attempts: Vec<PlannedAttemptSnapshot>,
    pub(crate) started_attempts: u32,
    pub(crate) redirects: u32,
}

/// The current attempt, as stored in a checkpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CallAttemptSnapshot {
    pub(crate) number: u32,
    pub(crate) plan: PlannedAttemptSnapshot,
    pub(crate) hops: Vec<NextHop>,
    /// When the attempt started: the wall-clock time, and the monotonic time elapsed since.
    pub(crate) started: (Wall, Duration),
    pub(crate) ringing: Option<(Wall, Duration)>,
}

/// A planned attempt, with its target by name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PlannedAttemptSnapshot {
    pub(crate) target: SourceOrDestination,
    pub(crate) called: Arc<str>,
    pub(crate) plan: Option<Arc<str>>,
    pub(crate) prefix: Prefix,
    pub(crate) ring_seconds: Option<u32>,
    pub(crate) forwarded_by: Option<E164>,
    /// The SIP user that `forwarded_by` stands in for. Stored in the extension block.
    #[serde(skip)]
    pub(crate) forwarding_user: Option<Arc<str>>,
    /// The paying account and billed number. Stored in the extension block.
    #[serde(skip)]
    pub(crate) bill_to: Option<Arc<BillTo>>,
    /// The member of a ring group. Stored in the extension block.
    #[serde(skip)]
    pub(crate) member: Option<Arc<RingGroupMember>>,
}
