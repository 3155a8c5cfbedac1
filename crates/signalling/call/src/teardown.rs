//! The part of a call that its node keeps on disk, so that it can end the call after a crash. Unlike a
//! checkpoint it has no SDP, and so no SRTP keys.

use crate::Error;
use crate::call::Call;
use crate::context::{NodeContext, NodeContextWithTime};
use crate::core::CommonState;
use crate::core::bye::ByeReason;
use crate::core::leg::LegPair;
use crate::core::reroute::response_flow_after_takeover;
use crate::core::resources::HeldResources;
use crate::core::trunk_rules::TrunkRuleState;
use crate::dialog::checked_bye;
use crate::effect::{MediaSide, SIDES};
use crate::id::CallId;
use crate::note::SourceOrDestination;
use crate::record::{CdrRow, EndedBy};
use crate::records::charging::{self, CdrCalleeFields, EndCause};
use crate::setup::final_response;
use crate::state::ClearingState;
use crate::tail::{AppendedFieldsReader, write_block};
use crate::takeover::checkpoint::{serialise, snapshot_caller, snapshot_leg, snapshot_pending_invites};
use crate::takeover::extension::Extension;
use crate::takeover::format::{CHECKPOINT_FORMAT_VERSION, CallerSnapshot, InviteSnapshot, LegSnapshot};
use crate::takeover::restore::{restore_caller, restore_leg, restore_target};
use crate::takeover::undo::{RestoreLocation, cancel_outstanding_invite};
use bytes::Bytes;
use primitives::clock::Now;
use serde::{Deserialize, Serialize};
use sip::{Message, MessageBuilder, Method, Name, q850, status};
use std::sync::Arc;
use std::time::Duration;

/// The headers of an INVITE that its responses and its CANCEL repeat (RFC 3261 §8.2.6.2, §9.1).
const ECHOED_HEADERS: [Name; 6] = [Name::Via, Name::Route, Name::From, Name::To, Name::CallId, Name::CSeq];

#[derive(Serialize, Deserialize)]
struct CrashTeardownRecord {
    version: u16,
    id: CallId,
    last_number: u32,
    caller: CallerSnapshot,
    /// The caller's INVITE, until it is answered.
    invite: Option<Bytes>,
    invites: Vec<InviteSnapshot>,
    legs: Option<[LegSnapshot; 2]>,
    targets: Vec<(u32, SourceOrDestination)>,
    #[serde(skip_deserializing, serialize_with = "write_block")]
    extension: Extension,
}

impl Call {
    /// Serialises what [`Self::from_teardown_record`] needs; `None` if the call has not begun or has ended.
    #[must_use]
    pub fn serialise_teardown(&self, now: Now) -> Option<Vec<u8>> {
        let core = &self.core;
        let is_answered = self.is_answered();
        if self.has_ended() {
            return None;
        }
        let caller = core.caller.as_deref()?;
        let shortened = |effects: InviteSnapshot| InviteSnapshot { bytes: own_head(&effects.bytes), ..effects };
        let path = if is_answered { core.leg_pairs.first() } else { None };
        let teardown = CrashTeardownRecord {
            version: CHECKPOINT_FORMAT_VERSION,
            id: core.id,
            last_number: core.last_number,
            caller: snapshot_caller(core, caller),
            invite: if is_answered { None } else { core.setup.invite.as_deref().map(invite_with_echoed_headers) },
            invites: snapshot_pending_invites(core).into_iter().map(shortened).collect(),
            legs: path.map(|path| SIDES.map(|side| LegSnapshot { timer: None, ..snapshot_leg(path.leg(side), now) })),
            targets: core
                .resources
                .held_egress_channels()
                .iter()
                .map(|channel| (channel.attempt, SourceOrDestination::from_attempt_target(&channel.target)))
                .collect(),
            extension: Extension { ruled_legs: core.stored_leg_rules(), ..Extension::default() },
        };
        serialise(&teardown)
    }

    /// The open CDR row of an unanswered call. It has no end and no status, which marks it as provisional.
    #[must_use]
    pub fn provisional_unanswered_cdr_row(&self, cx: &NodeContext<'_>, now: Now) -> Option<CdrRow> {
        if self.is_answered_or_ended() {
            return None;
        }
        let caller = self.core.caller.as_deref()?;
        let row = self.cdr_row_of_sent_attempt(cx, now).unwrap_or_else(|| {
            let ending = EndCause::new(0, 0, EndedBy::Switch, "");
            charging::build_cdr_row(
                &self.core,
                &NodeContextWithTime::new(cx, now),
                caller,
                &CdrCalleeFields::default(),
                &ending,
                true,
            )
        });
        Some(CdrRow { ended: row.started, ..row })
    }

    /// Creates a call that only sends BYE to both parties of a crashed one, or 500 and CANCEL if that was unanswered.
    /// It writes no CDR. Also returns the caller's unanswered INVITE, whose retransmissions belong to this call.
    ///
    /// If the call `may_have_ended` on another node, each party is first asked whether it has had its BYE.
    ///
    /// # Errors
    /// Fails if the bytes are not the output of [`Self::serialise_teardown`].
    pub fn from_teardown_record(
        bytes: &[u8],
        may_have_ended: bool,
        cx: &NodeContext<'_>,
        now: Now,
    ) -> Result<(Self, Option<Bytes>), Error> {
        let context = &NodeContextWithTime::new(cx, now);
        let (stored, tail) = AppendedFieldsReader::after::<CrashTeardownRecord>(bytes)?;
        if stored.version != CHECKPOINT_FORMAT_VERSION {
            return Err(Error::Version(stored.version));
        }
        let mut call = Self::new(stored.id, 0, now);
        let core = &mut call.core;
        // As after a takeover, a BYE waits for its party to reconnect.
        core.last_number = stored.last_number;
        core.takeover.count = 1;
        core.skip_values_of_previous_owner(context);
        core.rules = TrunkRuleState::from_stored(context, &mut tail.block::<Extension>()?);
        let targets = stored.targets.iter().map(|(attempt, target)| (*attempt, restore_target(target, context)));
        core.resources = HeldResources::from_checkpoint(None, targets, Vec::new(), false);
        let mut caller = restore_caller(stored.caller, context);
        if let Some(invite) = stored.invite.clone().and_then(|bytes| Message::parse(bytes).ok()) {
            let invite = Arc::new(invite.from_source(caller.flow.remote));
            caller.server = core.create_server_transaction(
                context,
                MediaSide::A,
                &response_flow_after_takeover(context, caller.flow, &invite),
                &invite,
            );
        }
        core.caller = Some(Box::new(caller));
        match stored.legs {
            Some(legs) => hang_up(core, context, legs, may_have_ended),
            None => {
                final_response::reject_invite(core, context, status::SERVER_INTERNAL_ERROR, q850::TEMPORARY_FAILURE)
            }
        }
        stored
            .invites
            .into_iter()
            .for_each(|effects| cancel_outstanding_invite(core, context, effects, RestoreLocation::Elsewhere, false));
        call.state = ClearingState::without_response_or_cdr(core, context);
        Ok((call, stored.invite))
    }
}

fn hang_up(core: &mut CommonState, context: &NodeContextWithTime<'_>, legs: [LegSnapshot; 2], asks_first: bool) {
    let why = ByeReason::from_q850_cause(q850::TEMPORARY_FAILURE);
    let legs = legs.map(|part| restore_leg(part, Duration::ZERO, context.now.mono));
    core.leg_pairs.push(Box::new(LegPair { is_announced: true, ..LegPair::new(legs, 0, 0) }));
    for side in SIDES {
        let returns = core.registered_party(0, side).is_some_and(|party| !party.has_certificate_name());
        let leg = core.leg_pairs[0].leg_mut(side);
        let former = leg.flow;
        leg.adapt_after_takeover(context.locals, 0, returns);
        if !former.transport.is_reliable() {
            // A NAT admits only the listener that the party knows.
            leg.flow = former;
        }
        if former.is_between_calls() {
            continue;
        }
        if asks_first {
            checked_bye::end_leg(core, context, side, &why);
        } else {
            core.send_bye(context, side, &why);
        }
    }
}

fn invite_with_echoed_headers(invite: &Message) -> Bytes {
    MessageBuilder::request(Method::Invite, invite.uri()).copy(invite, &ECHOED_HEADERS).finish()
}

/// Like [`invite_with_echoed_headers`] without parsing, for an INVITE of ours, in which these headers are not folded.
fn own_head(invite: &[u8]) -> Bytes {
    let mut lines = invite.split_inclusive(|byte| *byte == b'\n').take_while(|line| *line != b"\r\n");
    let mut head = Vec::with_capacity(invite.len());
    head.extend_from_slice(lines.next().unwrap_or_default());
    for line in lines {
        if line.split(|byte| *byte == b':').next().is_some_and(|name| ECHOED_HEADERS.contains(&Name::of(name))) {
            head.extend_from_slice(line);
        }
    }
    head.extend_from_slice(b"Content-Length: 0\r\n\r\n");
    head.into()
}
