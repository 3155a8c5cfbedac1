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
use crate::stored::{StoredExchange, StoredOnward, StoredTransfer, WaitingCall};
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
    pub fn acknowledged(bytes: &[u8]) -> Result<Vec<u8>, Error> {
        let mut snapshot = Snapshot::read(bytes)?;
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
        let mut snapshot = Snapshot::read(bytes)?;
        (snapshot.extension.former_node, snapshot.extension.former_incarnation) = (node, incarnation);
        Ok(Self(snapshot).encode())
    }

    /// The node and incarnation from [`Self::with_former_node`].
    #[must_use]
    pub fn former_node(bytes: &[u8]) -> Option<(u64, u64)> {
        let extension = Snapshot::read(bytes).ok()?.extension;
        (extension.former_node != 0).then_some((extension.former_node, extension.former_incarnation))
    }

    /// Notes in a serialised checkpoint, taken at `written`, that the call is not known to have been up after `alive`.
    /// A further takeover then bills no later time unless the parties confirm the call.
    ///
    /// # Errors
    /// As [`crate::Call::restore`].
    pub fn unconfirmed(bytes: &[u8], written: Instant, alive: Instant) -> Result<Vec<u8>, Error> {
        let mut snapshot = Snapshot::read(bytes)?;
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
pub(crate) fn of(core: &CommonState, state: &State, moving: Option<&TakeoverProgress>, now: Now) -> Option<Checkpoint> {
    let caller = core.caller.as_deref()?;
    let progress = phase(core, state, moving, now)?;
    let media = if let PhaseSnapshot::Established(held) = &progress { Some(&held.media) } else { None };
    let security = media.and_then(|media| media.security.clone());
    let [passed_to_a, passed_to_b] = SIDES.map(|side| media?.stored_passed_sdp(side));
    let services = media.unwrap_or(&core.media).services.as_ref().map(|it| Box::new(it.stored(now.mono)));
    let callees = state.answered().into_iter().flat_map(ConnectedCall::callees);
    let setup = if let PhaseSnapshot::Setup(setup) = &progress { Some(setup) } else { None };
    let (attempt_payers, attempt_members) = setup.map(|setup| setup.details()).unwrap_or_default();
    let forwarding_users = setup.map(|setup| setup.forwarding_users()).unwrap_or_default();
    let waited_ms = setup.and_then(|_| waiting_since(core, state)).map(|since| millis(now.mono.since(since)));
    let (callee, other) = state.answered().map_or((None, None), |call| (Some(&call.callee), call.other.as_deref()));
    Some(Checkpoint(Snapshot {
        version: CHECKPOINT_FORMAT_VERSION,
        id: core.id,
        rng: core.rng.clone(),
        last_number: core.last_number,
        takeovers: core.takeover.count,
        attempts: core.attempts,
        caller: caller_part(core, caller),
        invites: invites(core),
        progress,
        signatures: core.setup.route.as_ref().map_or_else(Vec::new, |route| route.signatures.clone()),
        is_reinvite_news: core.change.reinvite.is_some_and(|reinvite| !reinvite.vital),
        deals: callees.clone().map(|callee| callee.deal.clone()).collect(),
        security,
        reserved: reserved(callees.clone()),
        extension: Extension {
            recorded: core.recorded().to_vec(),
            ruled_legs: core.ruled_legs(),
            gaps: core.audio.as_ref().map(|log| log.stored(now.mono)),
            isup_acm: core.isup.acm.into(),
            services,
            dropped_codecs: u16::from_le_bytes(core.media.legs.each_ref().map(|leg| leg.dropped_codecs)).into(),
            attempt_payers,
            leg_payers: core.resources.payers().iter().map(StoredLegPayers::of).collect(),
            pools: core.resources.pools.to_stored(),
            attempt_members,
            forwarding_users,
            missed: core.setup.route.as_ref().and_then(|route| Some(diversion_reason(route.missed?).to_owned())),
            is_group_ringing: matches!(state, State::Calling(state) if !state.dialling.group.is_empty()),
            onward: StoredOnward::of(core),
            leg_charges: (0..).zip(callees).filter_map(leg_charges).collect(),
            destination: callee.map(|callee| callee.destination),
            callee_address: address::pack(callee.and_then(|callee| callee.address)),
            other_address: address::pack(other.and_then(|other| other.address)),
            other_destination: other.map(|other| other.destination),
            callee_user: callee.and_then(|callee| callee.user.as_deref()).map(str::to_owned),
            received_stir: caller.stir.clone(),
            signed: callee.and_then(|callee| callee.signed.clone()),
            other_signed: other.and_then(|other| other.signed.clone()),
            transfer: state.answered().and_then(|call| StoredTransfer::of(core, call, now)),
            actions: core.actions.as_ref().map(|actions| actions.stored()),
            waiting: WaitingCall::of(core, false),
            waiting_phone: WaitingCall::of(core, true),
            guests: SIDES.iter().filter_map(|side| StoredGuest::of(core, *side, core.leg(*side)?)).collect(),
            findings: caller.findings.clone(),
            did_account: caller.did_owner.as_ref().map(|owner| owner.name.to_string()).unwrap_or_default(),
            siprec: StoredSiprec::of_call(core),
            caller_lacks_dialog: state.answered().is_none() && !caller.has_dialog,
            confirmed_ms: state.answered().and_then(|call| confirmed_ms(call, moving)),
            waited_ms,
            passed_to_a,
            passed_to_b,
            exchanges: StoredExchange::of_call(core),
            ..Extension::default()
        },
    }))
}

fn phase(core: &CommonState, state: &State, moving: Option<&TakeoverProgress>, now: Now) -> Option<PhaseSnapshot> {
    Some(match state {
        State::Arriving | State::PagerMessage(_) | State::Clearing(_) | State::Over => return None,
        State::Admitting(_) | State::Calling(_) | State::Announcing(_) => {
            PhaseSnapshot::Setup(Box::new(setup(core, state, now)?))
        }
        State::Answering(state) => PhaseSnapshot::Established(held(core, &state.call, answer_out(core), now)?.into()),
        State::Connected(_) | State::Transferring(_) => PhaseSnapshot::Established(
            held(core, state.connected()?, moving.and_then(|it| answer_of(core, it)), now)?.into(),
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
    Some(millis(moving.and_then(TakeoverProgress::unconfirmed_since).or_else(interrupted)?.since(call.answered)))
}

pub(crate) fn caller_part(core: &CommonState, caller: &Caller) -> CallerSnapshot {
    CallerSnapshot {
        is_user: caller.source.trunk().is_none(),
        name: caller.source.name().clone(),
        flow: caller.flow,
        pinned: caller.roams,
        started: caller.started,
        caller_in: caller.caller_in.clone(),
        called_in: caller.called_in.clone(),
        lrn: caller.lrn.clone(),
        call_id: caller.call_id.clone(),
        tag: caller.tag.clone(),
        has_channel: core.resources.admitted_trunk().is_some(),
        hidden: caller.hidden,
        emergency: caller.emergency,
    }
}

fn reserved<'a>(callees: impl Iterator<Item = &'a CdrCalleeFields> + Clone) -> Vec<Money> {
    let is_held = callees.clone().any(|callee| !callee.meters.is_empty());
    let reserved = |callee: &CdrCalleeFields| {
        let payer = &callee.deal.as_ref()?.payer;
        callee.meters.iter().find(|meter| meter.account() == payer).map(CreditMeter::reserved)
    };
    callees.filter(|_| is_held).map(|callee| reserved(callee).unwrap_or_default()).collect()
}

fn leg_charges((index, callee): (u32, &CdrCalleeFields)) -> Option<LegCharges> {
    let deal = callee.deal.as_deref()?;
    let terms = DealTerms::of(deal);
    if terms.is_none() && deal.other_charges.is_empty() {
        return None;
    }
    let reserved = callee.meters.iter().flat_map(|meter| {
        let talked_seconds = meter.talked();
        meter.reservations().map(move |(book, Money(amount))| ReservedCredit {
            account: book.to_string(),
            amount,
            talked_seconds,
        })
    });
    Some(LegCharges { index, charges: StoredCharge::of(deal), reserved: reserved.collect(), terms })
}

/// Collects the call's INVITEs to callees that have no final response yet, both current and abandoned, for a
/// checkpoint.
pub(crate) fn invites(core: &CommonState) -> Vec<InviteSnapshot> {
    let out = core.tx.clients.iter().filter_map(|client| {
        let given_up = client.purpose == RequestPurpose::Abandoned;
        let is_initial = given_up || client.purpose == RequestPurpose::Setup;
        let bytes = client.request.as_ref().filter(|_| is_initial && client.is_needed())?.bytes().clone();
        let (branch, flow, side, attempt) = (client.branch, client.to, client.side, client.attempt);
        Some(InviteSnapshot { branch, given_up, bytes, flow, side, attempt })
    });
    out.collect()
}

/// The unacknowledged 2xx to checkpoint during a takeover: the one that the call's previous node sent to the caller,
/// whether or not this node has resent it yet. Outside a takeover, see [`answer_out`].
fn answer_of(core: &CommonState, moving: &TakeoverProgress) -> Option<UnackedAnswerSnapshot> {
    let (invite, late) = moving.owed?;
    let bytes = answer_out(core).map(|answer| answer.bytes).or_else(|| moving.answers[0].clone())?;
    Some(UnackedAnswerSnapshot { bytes, invite, late })
}

/// The 2xx sent to the caller, while it waits for its ACK.
fn answer_out(core: &CommonState) -> Option<UnackedAnswerSnapshot> {
    let answer = core.tx.unacknowledged(MediaSide::A)?;
    let callee = core.tx.clients.iter().find(|client| client.purpose == RequestPurpose::Setup && client.won.is_some());
    let invite = callee.and_then(|client| Some(client.request.as_ref()?.number())).unwrap_or(1);
    Some(UnackedAnswerSnapshot { bytes: answer.machine.response()?.clone(), invite, late: answer.late.is_some() })
}

pub(crate) fn leg_part(leg: &Leg, now: Now) -> LegSnapshot {
    let Leg { flow, pinned, updates, attempt, gone, .. } = *leg;
    let timer = leg.timer.map(|timer| (timer.seconds(), timer.we_refresh(), now.mono.since(leg.timer_since)));
    LegSnapshot { dialog: leg.dialog.clone(), flow, pinned, updates, attempt, gone, timer }
}

fn held(
    core: &CommonState,
    call: &ConnectedCall,
    answer: Option<UnackedAnswerSnapshot>,
    now: Now,
) -> Option<EstablishedSnapshot> {
    let path = core.paths.first()?;
    let talked =
        |callee: Option<&CdrCalleeFields>| callee.and_then(|callee| callee.duration(now.mono)).unwrap_or_default();
    let timeless = |callee: &CdrCalleeFields| CdrCalleeFields { answered_mono: None, ..callee.clone() };
    // A takeover moves the present parties, with their own settings, before it repeats a Replaces.
    let mut media = core.media.clone();
    core.change.replacement.iter().for_each(|it| it.former.iter().for_each(|former| media.revert(it.side, former)));
    // 1.0.0 does not read which party is outdated, and would take its answer to a former hold for a hold.
    for side in SIDES.into_iter().filter(|side| path.leg(*side).is_outdated) {
        media.assume_resumed(side);
    }
    Some(EstablishedSnapshot {
        legs: [leg_part(path.leg(MediaSide::A), now), leg_part(path.leg(MediaSide::B), now)],
        attempt: path.attempt,
        media,
        anchored: core.resources.is_anchored(),
        callee: timeless(&call.callee),
        side: call.side,
        other: call.other.as_deref().map(|other| Box::new(timeless(other))),
        talked: [talked(Some(&call.callee)), talked(call.other.as_deref()), now.mono.since(call.answered)],
        left: call.until.since(now.mono),
        targets: core
            .resources
            .acquired_targets()
            .iter()
            .map(|(number, to)| (*number, SourceOrDestination::at(to)))
            .collect(),
        transferor: core.change.transferor.as_ref().map(|transferor| (transferor.side, leg_part(&transferor.leg, now))),
        reinvite: core.change.reinvite.map(|reinvite| reinvite.side),
        transfer: core
            .change
            .transfer
            .as_ref()
            .map(|transfer| TransferSnapshot { subscription: transfer.subscription }),
        answer,
    })
}

pub(super) fn setup(core: &CommonState, state: &State, now: Now) -> Option<SetupSnapshot> {
    let dialling = if let State::Calling(state) = state { Some(&state.dialling) } else { None };
    let ringing = dialling.map_or(&[][..], |dialling| &dialling.group);
    let attempt = dialling.and_then(|dialling| dialling.attempts().next()).filter(|_| ringing.is_empty());
    let rest =
        dialling.and_then(|dialling| dialling.outgoing()).into_iter().flat_map(|outgoing| outgoing.rest().iter());
    let reliable = core.caller.as_ref().is_some_and(|caller| caller.options.contains(&"100rel"));
    let former = core.caller.iter().flat_map(|caller| caller.early_tags.iter().cloned());
    let paths = core.paths.iter().map(|path| {
        Box::from(fork::reused_tag(core, path).map_or(path.leg(MediaSide::A).dialog.local_tag(), |tag| tag))
    });
    Some(SetupSnapshot {
        invite: core.setup.invite.as_ref()?.bytes().clone(),
        anchored: core.resources.is_anchored(),
        targets: core
            .resources
            .acquired_targets()
            .iter()
            .map(|(number, to)| (*number, SourceOrDestination::at(to)))
            .collect(),
        attempt: attempt.map(|attempt| try_part(attempt, rest, now)),
        route: core.setup.route.as_deref().map_or_else(RouteSnapshot::default, |route| route_part(ringing, route)),
        early_tags: former.chain(paths).collect(),
        bound: core.paths.iter().any(|path| path.early.is_some() || reliable),
        early: core.paths.iter().map(|path| leg_part(path.leg(MediaSide::B), now)).collect(),
    })
}

/// The route, with the attempts of a `ringing` group put back at its front.
fn route_part(ringing: &[Attempt], route: &RouteProgress) -> RouteSnapshot {
    let attempts = ringing.iter().chain(&route.attempts).map(attempt_part).collect();
    RouteSnapshot { attempts, made: route.made, redirects: route.redirects }
}

fn try_part<'a>(attempt: &'a CallAttempt, rest: impl Iterator<Item = &'a NextHop>, now: Now) -> CallAttemptSnapshot {
    let since = |then: Now| (then.wall, now.mono.since(then.mono));
    CallAttemptSnapshot {
        number: attempt.number,
        plan: attempt_part(&attempt.plan),
        hops: attempt.hops.iter().chain(rest).cloned().collect(),
        started: since(attempt.started),
        ringing: attempt.ringing.map(since),
    }
}

fn attempt_part(attempt: &Attempt) -> PlannedAttemptSnapshot {
    PlannedAttemptSnapshot {
        target: SourceOrDestination::at(&attempt.target),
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
