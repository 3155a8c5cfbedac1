//! Creates checkpoints of a call, for the node that may have to take it over.

use crate::Error;
use crate::core::CommonState;
use crate::core::attempt::{CallAttempt, RouteProgress, diversion_reason};
use crate::core::caller::Caller;
use crate::core::leg::Leg;
use crate::core::transactions::RequestPurpose;
use crate::effect::{MediaSide, SIDES};
use crate::input::NextHop;
use crate::note::SourceOrDestination;
use crate::record::address;
use crate::record::{DealTerms, StoredCharge};
use crate::records::answered::ConnectedCall;
use crate::records::charging::{CdrCalleeFields, millis};
use crate::records::meter::CreditMeter;
use crate::setup::fork;
use crate::siprec::StoredSiprec;
use crate::state::State;
use crate::stored::{StoredExchange, StoredOnward, StoredOnwardDialog, StoredTransfer, WaitingCall};
use crate::takeover::answered_call::TakeoverProgress;
use crate::takeover::extension::{Extension, LegCharges, ReservedCredit, StoredGuest, StoredLegPayers};
use crate::takeover::format::{
    CHECKPOINT_FORMAT_VERSION, CallAttemptSnapshot, CallerSnapshot, EstablishedSnapshot, InviteSnapshot, LegSnapshot,
    PhaseSnapshot, PlannedAttemptSnapshot, RouteSnapshot, SetupSnapshot, Snapshot, TransferSnapshot,
    UnackedAnswerSnapshot,
};
use ledger::credit::Money;
use postcard::ser_flavors::Flavor;
use primitives::clock::{Instant, Now};
use routing::Attempt;
use std::cell::RefCell;

/// A snapshot of a call, not yet serialised, because most are superseded before they are read.
pub struct Checkpoint(Snapshot);

impl Checkpoint {
    /// Serialises the checkpoint for [`crate::Call::restore`]. Empty if that fails, which is not known to happen.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serialise(&self.0).unwrap_or_default()
    }

    /// Updates a serialised checkpoint for the caller's ACK of the answer, as [`Acknowledged`] specifies.
    ///
    /// # Errors
    /// As [`crate::Call::restore`].
    ///
    /// [`Acknowledged`]: crate::effect::CheckpointKind::Acknowledged
    pub fn with_caller_ack(bytes: &[u8]) -> Result<Vec<u8>, Error> {
        let mut snapshot = Snapshot::decode(bytes)?;
        if let PhaseSnapshot::Established(held) = &mut snapshot.progress {
            held.answer = None;
        }
        Ok(Self(snapshot).encode())
    }

    /// Notes in a serialised checkpoint which node may still carry the call, and its incarnation; 0 for none.
    ///
    /// # Errors
    /// As [`crate::Call::restore`].
    pub fn with_former_node(bytes: &[u8], node: u64, incarnation: u64) -> Result<Vec<u8>, Error> {
        let mut snapshot = Snapshot::decode(bytes)?;
        snapshot.extension.former_node = node;
        snapshot.extension.former_incarnation = incarnation;
        Ok(Self(snapshot).encode())
    }

    /// The node and incarnation from [`Self::with_former_node`].
    #[must_use]
    pub fn former_node(bytes: &[u8]) -> Option<(u64, u64)> {
        let extension = Snapshot::decode(bytes).ok()?.extension;
        (extension.former_node != 0).then_some((extension.former_node, extension.former_incarnation))
    }

    /// Notes in a serialised checkpoint, taken at `written`, that the call is not known to have been up after `alive`.
    /// A further takeover then bills no later time unless the parties confirm the call.
    ///
    /// # Errors
    /// As [`crate::Call::restore`].
    pub fn with_last_known_alive(bytes: &[u8], written: Instant, alive: Instant) -> Result<Vec<u8>, Error> {
        let mut snapshot = Snapshot::decode(bytes)?;
        let PhaseSnapshot::Established(held) = &snapshot.progress else { return Ok(bytes.to_vec()) };
        let [.., in_all] = held.talked;
        snapshot.extension.confirmed_ms.get_or_insert(millis((alive + in_all).since(written)));
        Ok(Self(snapshot).encode())
    }
}

thread_local! {
    /// A reusable buffer for serialising checkpoints of unknown size. Reuse keeps it in the CPU cache and avoids
    /// reallocation.
    static CHECKPOINT_ENCODE_BUFFER: RefCell<Vec<u8>> = RefCell::default();
}

/// Serialises `value` into a vector without spare capacity.
pub(crate) fn serialise(value: &impl serde::Serialize) -> Option<Vec<u8>> {
    CHECKPOINT_ENCODE_BUFFER.with_borrow_mut(|room| {
        room.clear();
        postcard::serialize_with_flavor(value, CheckpointWriter(room)).ok()?;
        Some(room.as_slice().to_vec())
    })
}

/// Writes a serialised checkpoint into a reusable buffer. Optimised for a checkpoint's hundred or so numbers of one or
/// two bytes.
struct CheckpointWriter<'a>(&'a mut Vec<u8>);

impl Flavor for CheckpointWriter<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        /// Up to this length, pushing bytes one by one is cheaper than `memcpy`.
        const MAX_BYTEWISE_COPY_BYTES: usize = 4;
        if bytes.len() <= MAX_BYTEWISE_COPY_BYTES {
            bytes.iter().for_each(|byte| self.0.push(*byte));
        } else {
            self.0.extend_from_slice(bytes);
        }
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

/// Creates the checkpoint of a call, including one that is still `moving` to this node. `None` if the call has no state
/// to replicate yet, or is clearing.
pub(crate) fn build_checkpoint(
    core: &CommonState,
    state: &State,
    moving: Option<&TakeoverProgress>,
    now: Now,
) -> Option<Checkpoint> {
    let caller = core.caller.as_deref()?;
    let progress = snapshot_phase(core, state, moving, now)?;
    let media = if let PhaseSnapshot::Established(held) = &progress { Some(&held.media) } else { None };
    let security = media.and_then(|media| media.security.clone());
    let [passed_to_a, passed_to_b] = SIDES.map(|side| media?.bypass_sdp_for_checkpoint(side));
    let services = media.unwrap_or(&core.media).services.as_ref().map(|it| Box::new(it.to_stored(now.mono)));
    let callees = state.answered_call().into_iter().flat_map(ConnectedCall::called_leg_rows);
    let setup = if let PhaseSnapshot::Setup(setup) = &progress { Some(setup) } else { None };
    let (payers, members) = setup.map(|setup| setup.list_payers_and_group_members()).unwrap_or_default();
    let forwarding_users = setup.map(|setup| setup.forwarding_users()).unwrap_or_default();
    let waited_ms = setup.and_then(|_| waiting_since(core, state)).map(|since| millis(now.mono.since(since)));
    let (callee, other) =
        state.answered_call().map_or((None, None), |call| (Some(&call.callee), call.other_leg_row.as_deref()));
    Some(Checkpoint(Snapshot {
        version: CHECKPOINT_FORMAT_VERSION,
        id: core.id,
        rng: core.rng.clone(),
        last_number: core.last_number,
        takeovers: core.takeover.count,
        attempts: core.attempt_count,
        caller: snapshot_caller(core, caller),
        invites: snapshot_pending_invites(core),
        progress,
        signatures: core.setup.route.as_ref().map_or_else(Vec::new, |route| route.signatures.clone()),
        is_reinvite_news: core.change.reinvite.is_some_and(|reinvite| !reinvite.is_required),
        ratings: callees.clone().map(|callee| callee.rating.clone()).collect(),
        security,
        reserved: reserved_credit(callees.clone()),
        extension: Extension {
            recorded: core.headers_recorded_for_cdr().to_vec(),
            ruled_legs: core.stored_leg_rules(),
            gaps: core.audio.as_ref().map(|log| log.to_stored(now.mono)),
            isup_acm: core.isup.acm.into(),
            services,
            dropped_codecs: u16::from_le_bytes(core.media.legs.each_ref().map(|leg| leg.dropped_codecs)).into(),
            attempt_payers: payers,
            leg_payers: core.resources.leg_payers().iter().map(StoredLegPayers::from_leg_payers).collect(),
            pools: core.resources.pools.to_stored(),
            attempt_members: members,
            forwarding_users,
            missed: core.setup.route.as_ref().and_then(|route| Some(diversion_reason(route.missed?).to_owned())),
            is_group_ringing: matches!(state, State::Calling(state) if !state.dialler.group.is_empty()),
            onward: StoredOnward::from_call(core),
            leg_charges: (0..).zip(callees).filter_map(leg_charges).collect(),
            destination: callee.map(|callee| callee.destination),
            callee_address: address::pack(callee.and_then(|callee| callee.address)),
            other_address: address::pack(other.and_then(|other| other.address)),
            other_destination: other.map(|other| other.destination),
            callee_user: callee.and_then(|callee| callee.user.as_deref()).map(str::to_owned),
            received_stir: caller.stir.clone(),
            signed: callee.and_then(|callee| callee.stir_record.clone()),
            other_signed: other.and_then(|other| other.stir_record.clone()),
            transfer: state.answered_call().and_then(|call| StoredTransfer::from_call(core, call, now)),
            actions: core.actions.as_ref().map(|actions| actions.to_stored()),
            waiting: WaitingCall::from_call(core, false),
            waiting_phone: WaitingCall::from_call(core, true),
            guests: SIDES.iter().filter_map(|side| StoredGuest::from_leg(core, *side, core.leg(*side)?)).collect(),
            findings: caller.findings.clone(),
            did_account: caller.did_owner.as_ref().map(|owner| owner.name.to_string()).unwrap_or_default(),
            siprec: StoredSiprec::of_call(core),
            caller_lacks_dialog: state.answered_call().is_none() && !caller.has_dialog,
            confirmed_ms: state.answered_call().and_then(|call| confirmed_ms(call, moving)),
            waited_ms,
            passed_to_a,
            passed_to_b,
            exchanges: StoredExchange::of_call(core),
            onward_dialogs: StoredOnwardDialog::list_for_call(core, state, now),
            ..Extension::default()
        },
    }))
}

fn snapshot_phase(
    core: &CommonState,
    state: &State,
    moving: Option<&TakeoverProgress>,
    now: Now,
) -> Option<PhaseSnapshot> {
    Some(match state {
        State::Arriving | State::PagerMessage(_) | State::Clearing(_) | State::Over => return None,
        State::Admitting(_) | State::Calling(_) | State::Announcing(_) => {
            PhaseSnapshot::Setup(Box::new(snapshot_setup(core, state, now)?))
        }
        State::Answering(state) => PhaseSnapshot::Established(
            snapshot_established(core, &state.call, unacknowledged_answer(core), now)?.into(),
        ),
        State::Connected(_) | State::Transferring(_) => PhaseSnapshot::Established(
            snapshot_established(core, state.connected_call()?, moving.and_then(|it| answer_of(core, it)), now)?.into(),
        ),
    })
}

/// When the caller of an unanswered call began to wait.
fn waiting_since(core: &CommonState, state: &State) -> Option<Instant> {
    if let State::Admitting(state) = state { Some(state.since) } else { Some(core.setup.route.as_ref()?.since) }
}

/// The milliseconds from the answer to the last sign of both parties. `None` if the call is not in doubt.
fn confirmed_ms(call: &ConnectedCall, moving: Option<&TakeoverProgress>) -> Option<u64> {
    let interrupted = || Some(call.audio_watch()?.interrupted_at()?.mono);
    Some(millis(
        moving.and_then(TakeoverProgress::last_known_up_unless_restart).or_else(interrupted)?.since(call.answered),
    ))
}

pub(crate) fn snapshot_caller(core: &CommonState, caller: &Caller) -> CallerSnapshot {
    CallerSnapshot {
        is_user: caller.source.trunk().is_none(),
        name: caller.source.name().clone(),
        flow: caller.flow,
        is_behind_nat: caller.may_use_any_address,
        started: caller.started,
        caller_in: caller.caller_in.clone(),
        called_in: caller.called_in.clone(),
        lrn: caller.lrn.clone(),
        call_id: caller.call_id.clone(),
        tag: caller.tag.clone(),
        has_channel: core.resources.ingress_trunk_with_channel().is_some(),
        requests_privacy: caller.requests_privacy,
        is_emergency: caller.is_emergency,
    }
}

fn reserved_credit<'a>(callees: impl Iterator<Item = &'a CdrCalleeFields> + Clone) -> Vec<Money> {
    let is_held = callees.clone().any(|callee| !callee.meters.is_empty());
    let reserved = |callee: &CdrCalleeFields| {
        let payer = &callee.rating.as_ref()?.payer;
        callee.meters.iter().find(|meter| meter.account() == payer).map(CreditMeter::reserved_credit)
    };
    if !is_held {
        return Vec::new();
    }
    callees.map(|callee| reserved(callee).unwrap_or_default()).collect()
}

fn leg_charges((index, callee): (u32, &CdrCalleeFields)) -> Option<LegCharges> {
    let rating = callee.rating.as_deref()?;
    let terms = DealTerms::of(rating);
    if terms.is_none() && rating.other_charges.is_empty() {
        return None;
    }
    let reserved = callee.meters.iter().flat_map(|meter| {
        let talked_seconds = meter.talk_seconds_at_reservation();
        meter.reservations().map(move |(book, Money(amount))| ReservedCredit {
            account: book.to_string(),
            amount,
            talked_seconds,
        })
    });
    Some(LegCharges { index, charges: StoredCharge::of(rating), reserved: reserved.collect(), terms })
}

/// Collects the call's INVITEs to callees that have no final response yet, both current and abandoned, for a
/// checkpoint.
pub(crate) fn snapshot_pending_invites(core: &CommonState) -> Vec<InviteSnapshot> {
    let out = core.transactions.clients.iter().filter_map(|client| {
        let given_up = client.purpose == RequestPurpose::Abandoned;
        let is_initial = given_up || client.purpose == RequestPurpose::Setup;
        if !is_initial || !client.awaits_final_response() {
            return None;
        }
        let bytes = client.request.as_ref()?.bytes().clone();
        let branch = client.branch;
        let flow = client.to;
        let side = client.side;
        let attempt = client.attempt;
        Some(InviteSnapshot { branch, given_up, bytes, flow, side, attempt })
    });
    out.collect()
}

/// The unacknowledged 2xx to checkpoint during a takeover: the one that the call's previous node sent to the caller,
/// whether or not this node has resent it yet. Outside a takeover, see [`unacknowledged_answer`].
fn answer_of(core: &CommonState, moving: &TakeoverProgress) -> Option<UnackedAnswerSnapshot> {
    let owed = moving.owed_ack?;
    let bytes = unacknowledged_answer(core).map(|answer| answer.bytes).or_else(|| moving.answers[0].clone())?;
    Some(UnackedAnswerSnapshot { bytes, invite: owed.invite_cseq, late: owed.awaits_answer })
}

/// The 2xx sent to the caller, while it waits for its ACK.
fn unacknowledged_answer(core: &CommonState) -> Option<UnackedAnswerSnapshot> {
    let answer = core.transactions.unacknowledged_answer(MediaSide::A)?;
    let callee = core
        .transactions
        .clients
        .iter()
        .find(|client| client.purpose == RequestPurpose::Setup && client.accepted_to_tag.is_some());
    let invite = callee.and_then(|client| Some(client.request.as_ref()?.number())).unwrap_or(1);
    Some(UnackedAnswerSnapshot {
        bytes: answer.machine.response()?.clone(),
        invite,
        late: answer.late_offer_transaction.is_some(),
    })
}

pub(crate) fn snapshot_leg(leg: &Leg, now: Now) -> LegSnapshot {
    let Leg { flow, is_behind_nat, allows_update, attempt, has_hung_up, .. } = *leg;
    let timer = leg.timer.map(|timer| (timer.seconds(), timer.we_refresh(), now.mono.since(leg.timer_since)));
    LegSnapshot { dialog: leg.dialog.clone(), flow, is_behind_nat, allows_update, attempt, has_hung_up, timer }
}

fn snapshot_established(
    core: &CommonState,
    call: &ConnectedCall,
    answer: Option<UnackedAnswerSnapshot>,
    now: Now,
) -> Option<EstablishedSnapshot> {
    let path = core.leg_pairs.first()?;
    let talked = |callee: Option<&CdrCalleeFields>| {
        callee.and_then(|callee| callee.time_since_answer(now.mono)).unwrap_or_default()
    };
    let timeless = |callee: &CdrCalleeFields| CdrCalleeFields { answered_mono: None, ..callee.clone() };
    // A takeover moves the present parties, with their own settings, before it repeats a Replaces.
    let mut media = core.media.clone();
    core.change
        .replacement
        .iter()
        .for_each(|it| it.former_media.iter().for_each(|former| media.revert_settings(it.side, former)));
    // 1.0.0 does not read which party is outdated, and would take its answer to a former hold for a hold.
    for side in SIDES.into_iter().filter(|side| path.leg(*side).is_outdated) {
        media.assume_hold_released(side);
    }
    Some(EstablishedSnapshot {
        legs: [snapshot_leg(path.leg(MediaSide::A), now), snapshot_leg(path.leg(MediaSide::B), now)],
        attempt: path.attempt,
        media,
        has_relay_ports: core.resources.has_relay_ports(),
        callee: timeless(&call.callee),
        side: call.side,
        other_leg_row: call.other_leg_row.as_deref().map(|other| Box::new(timeless(other))),
        talked: [talked(Some(&call.callee)), talked(call.other_leg_row.as_deref()), now.mono.since(call.answered)],
        remaining_duration: call.until.since(now.mono),
        targets: core
            .resources
            .held_egress_channels()
            .iter()
            .map(|channel| (channel.attempt, SourceOrDestination::from_attempt_target(&channel.target)))
            .collect(),
        transferor: core
            .change
            .transferor
            .as_ref()
            .map(|transferor| (transferor.side, snapshot_leg(&transferor.leg, now))),
        reinvite: core.change.reinvite.map(|reinvite| reinvite.side),
        transfer: core
            .change
            .transfer
            .as_ref()
            .map(|transfer| TransferSnapshot { subscription: transfer.subscription }),
        answer,
    })
}

pub(super) fn snapshot_setup(core: &CommonState, state: &State, now: Now) -> Option<SetupSnapshot> {
    let dialling = if let State::Calling(state) = state { Some(&state.dialler) } else { None };
    let ringing = dialling.map_or(&[][..], |dialling| &dialling.group);
    let attempt =
        if ringing.is_empty() { dialling.and_then(|dialling| dialling.current_attempts().next()) } else { None };
    let rest = dialling
        .and_then(|dialling| dialling.outgoing_invite())
        .into_iter()
        .flat_map(|outgoing| outgoing.remaining_hops().iter());
    let reliable = core.caller.as_ref().is_some_and(|caller| caller.supported_option_tags.contains(&"100rel"));
    let former = core.caller.iter().flat_map(|caller| caller.early_tags.iter().cloned());
    let paths = core.leg_pairs.iter().map(|path| {
        Box::from(fork::reused_tag(core, path).map_or(path.leg(MediaSide::A).dialog.local_tag(), |tag| tag))
    });
    Some(SetupSnapshot {
        invite: core.setup.invite.as_ref()?.bytes().clone(),
        has_relay_ports: core.resources.has_relay_ports(),
        targets: core
            .resources
            .held_egress_channels()
            .iter()
            .map(|channel| (channel.attempt, SourceOrDestination::from_attempt_target(&channel.target)))
            .collect(),
        attempt: attempt.map(|attempt| snapshot_current_attempt(attempt, rest, now)),
        route: core.setup.route.as_deref().map_or_else(RouteSnapshot::default, |route| snapshot_route(ringing, route)),
        early_tags: former.chain(paths).collect(),
        bound: core.leg_pairs.iter().any(|path| path.early_sdp.is_some() || reliable),
        early_dialogs: core.leg_pairs.iter().map(|path| snapshot_leg(path.leg(MediaSide::B), now)).collect(),
    })
}

/// The route, with the attempts of a `ringing` group put back at its front.
fn snapshot_route(ringing: &[Attempt], route: &RouteProgress) -> RouteSnapshot {
    let attempts = ringing.iter().chain(&route.attempts).map(snapshot_planned_attempt).collect();
    RouteSnapshot { attempts, started_attempts: route.started_attempts, redirects: route.redirects }
}

fn snapshot_current_attempt<'a>(
    attempt: &'a CallAttempt,
    rest: impl Iterator<Item = &'a NextHop>,
    now: Now,
) -> CallAttemptSnapshot {
    let since = |then: Now| (then.wall, now.mono.since(then.mono));
    CallAttemptSnapshot {
        number: attempt.number,
        plan: snapshot_planned_attempt(&attempt.plan),
        hops: attempt.hops.iter().chain(rest).cloned().collect(),
        started: since(attempt.started),
        ringing: attempt.ringing.map(since),
    }
}

fn snapshot_planned_attempt(attempt: &Attempt) -> PlannedAttemptSnapshot {
    PlannedAttemptSnapshot {
        target: SourceOrDestination::from_attempt_target(&attempt.target),
        called: attempt.called.clone(),
        plan: attempt.plan.clone(),
        prefix: attempt.prefix,
        ring_seconds: attempt.ring_seconds,
        forwarded_by: attempt.forwarded_by.as_ref().map(|number| number.number),
        forwarding_user: attempt.forwarded_by.as_ref().and_then(|row| row.user().cloned()),
        bill_to: attempt.bill_to.clone(),
        member: attempt.member.clone(),
    }
}
