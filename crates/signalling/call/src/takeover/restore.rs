//! Restores a call from its checkpoint: on the same node after its actor failed, or on the node that takes over.

use super::undo::OwedCalleeAck;
use crate::context::{NodeContextWithTime, instant_before};
use crate::core::CommonState;
use crate::core::actions::ApiActionQueue;
use crate::core::audio_log::AudioGapLog;
use crate::core::caller::Caller;
use crate::core::leg::{Leg, LegPair};
use crate::core::pairing::{codecs_between, has_webrtc_video};
use crate::core::pending::{TransferReinvite, Transferor};
use crate::core::pools::HeldPools;
use crate::core::resources::HeldResources;
use crate::core::trunk_rules::TrunkRuleState;
use crate::effect::{MediaSide, SIDES};
use crate::identity::numbers;
use crate::identity::source::{TrunkOrUser, trunk_named};
use crate::input::ANNOUNCEMENT_PSEUDO_FLOW;
use crate::media::{Media, MediaServices};
use crate::note::SourceOrDestination;
use crate::record::address;
use crate::records::answered::ConnectedCall;
use crate::records::charging::CdrCalleeFields;
use crate::state::{AdmittingState, State};
use crate::stored::StoredExchange;
use crate::takeover::extension::{Extension, LegCharges, StoredGuest, StoredLegPayers};
use crate::takeover::format::{CallerSnapshot, EstablishedSnapshot, LegSnapshot, PhaseSnapshot, Snapshot};
use crate::takeover::time_before;
use crate::takeover::undo::InterruptedOperations;
use ledger::credit::Money;
use primitives::clock::{Instant, Wall};
use rating::LegRating;
use routing::AttemptTarget;
use sip::Message;
use sip::session_timer::SessionTimer;
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// For how long the caller has waited, by a checkpoint that is `age` old. One of an older release has only the time at
/// which the call `started`, on another node's clock.
fn caller_wait(extension: &Extension, age: Duration, started: Wall, now: Wall) -> Duration {
    match extension.waited_ms {
        Some(ms) => Duration::from_millis(ms) + age,
        None => Duration::from_millis(now.0.saturating_sub(started.0)),
    }
}

/// Restores the counters, queued actions, trunk rules and SIPREC sessions, which a call has in every phase.
fn restore_common_state(snapshot: &mut Snapshot, age: Duration, context: &NodeContextWithTime<'_>) -> CommonState {
    let mut core = CommonState::new(snapshot.id, 0);
    core.rng = snapshot.rng.clone();
    core.last_number = snapshot.last_number;
    core.takeover.count = snapshot.takeovers;
    core.note_checkpoint_age(age);
    core.attempt_count = snapshot.attempts;
    core.actions = snapshot.extension.actions.as_deref().map(ApiActionQueue::from_stored);
    core.rules = TrunkRuleState::from_stored(context, &mut snapshot.extension);
    core.siprec = snapshot.extension.siprec.take().and_then(|stored| stored.restore_all(context));
    core
}

/// Restores the channels and relay ports that the call held. `admitted` is the trunk of its incoming channel.
fn restore_resources(
    phase: &PhaseSnapshot,
    extension: &Extension,
    admitted: Option<Arc<schema::Trunk>>,
    context: &NodeContextWithTime<'_>,
) -> HeldResources {
    let (targets, anchored) = match phase {
        PhaseSnapshot::Setup(setup) => (&setup.targets, setup.has_relay_ports),
        PhaseSnapshot::Established(held) => (&held.targets, held.has_relay_ports),
    };
    let targets = targets.iter().map(|(attempt, target)| (*attempt, restore_target(target, context)));
    let payers = extension.leg_payers.iter().filter_map(StoredLegPayers::to_leg_payers).collect();
    HeldResources::from_checkpoint(admitted, targets, payers, anchored)
}

/// Restores the parties that joined the call, and the 200 responses that they have not acknowledged.
fn restore_guests(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    guests: Vec<StoredGuest>,
    interrupted: &mut InterruptedOperations,
) {
    for StoredGuest { is_leg_b, name, is_user, answer } in guests {
        let at = usize::from(is_leg_b);
        core.leg_pairs[0].legs[at].joined_party =
            Some(Box::new(TrunkOrUser::from_stored_name(context.view, &name, is_user)));
        interrupted.answers[at] = answer.map(Into::into);
    }
}

/// Restores a call from a checkpoint that is `age` old, with the operations that it must roll back.
pub(crate) fn restore_call(
    mut snapshot: Snapshot,
    age: Duration,
    context: &NodeContextWithTime<'_>,
) -> (CommonState, State, Option<Box<InterruptedOperations>>) {
    let mut core = restore_common_state(&mut snapshot, age, context);
    let has_channel = snapshot.caller.has_channel;
    let mut caller = restore_caller(snapshot.caller, context);
    complete_caller(&mut caller, &mut snapshot.extension, context);
    let admitted = if has_channel { caller.source.trunk().cloned() } else { None };
    core.resources = restore_resources(&snapshot.progress, &snapshot.extension, admitted, context);
    core.resources.pools = HeldPools::from_stored(snapshot.extension.pools.take());
    let mut interrupted = InterruptedOperations { invites: snapshot.invites, ..InterruptedOperations::default() };
    let state = match snapshot.progress {
        PhaseSnapshot::Setup(mut setup) => {
            setup.add_checkpoint_age(age);
            core.media = Media::new([core.rng.next_u64(), core.rng.next_u64()]);
            restore_invite(&mut core, context, &mut caller, &setup.invite, snapshot.extension.isup_acm);
            setup.apply_extension(&snapshot.extension);
            let waited = caller_wait(&snapshot.extension, age, caller.started, context.now.wall);
            interrupted.setup = Some(Box::new((*setup, snapshot.signatures, snapshot.extension.clone())));
            State::Admitting(AdmittingState::new(context, instant_before(context.now.mono, waited)))
        }
        PhaseSnapshot::Established(mut held) => {
            interrupted.transfer = held.transfer.take();
            restore_rows(&mut held, &mut snapshot.extension);
            if let Some(answer) = held.answer.take() {
                interrupted.answers[0] = Some(answer.bytes);
                interrupted.owed_ack = Some(OwedCalleeAck { invite_cseq: answer.invite, awaits_answer: answer.late });
            }
            interrupted.waiting = snapshot.extension.waiting.or(snapshot.extension.waiting_phone);
            restore_ratings(&mut held, snapshot.ratings, &caller, context);
            let mut call = restore_established(&mut core, context, *held, age);
            interrupted.last_known_up =
                snapshot.extension.confirmed_ms.map(|ms| call.answered + Duration::from_millis(ms));
            let legs = &snapshot.extension.leg_charges;
            call.resume_credit_meters(context, &caller, |leg, account| {
                find_reserved_credit(&snapshot.reserved, legs, leg, account)
            });
            restore_guests(&mut core, context, snapshot.extension.guests, &mut interrupted);
            interrupted.exchanges = snapshot.extension.exchanges;
            interrupted.onward_dialogs = snapshot.extension.onward_dialogs;
            let passed = [snapshot.extension.passed_to_a, snapshot.extension.passed_to_b];
            restore_negotiation(&mut core, &interrupted.exchanges, passed);
            core.media.security = snapshot.security;
            core.audio = snapshot
                .extension
                .gaps
                .map(|gaps| AudioGapLog::from_stored(gaps, instant_before(context.now.mono, age)));
            let services =
                snapshot.extension.services.map(|it| MediaServices::from_stored(*it, core.id, context.now.mono, age));
            restore_media(&mut core.media, context, services, snapshot.extension.dropped_codecs as u16);
            core.change.reinvite.iter_mut().for_each(|reinvite| reinvite.is_required = !snapshot.is_reinvite_news);
            let gone = SIDES
                .into_iter()
                .find(|side| interrupted.waiting.is_some() && core.leg_pairs[0].leg(*side).has_hung_up);
            call.departed_party = gone.map(|side| (side, time_before(context.now, age)));
            core.change.transfer = snapshot
                .extension
                .transfer
                .and_then(|stored| stored.into_transfer(&mut call, time_before(context.now, age)));
            State::Connected(Box::new(call))
        }
    };
    snapshot.extension.onward.and_then(|stored| stored.restore_programs(&mut core, context));
    core.caller = Some(Box::new(caller));
    restore_permitted_media(&mut core, context);
    // This also gives a program its first turn, in which it sets its timer.
    let has_work = !interrupted.is_empty() || core.programs.is_some() || core.actions.is_some();
    (core, state, has_work.then(|| Box::new(interrupted)))
}

/// Adds the caller's fields that are stored in the extension block.
fn complete_caller(caller: &mut Caller, extension: &mut Extension, context: &NodeContextWithTime<'_>) {
    caller.has_dialog = !extension.caller_lacks_dialog;
    caller.stir = extension.received_stir.take();
    caller.findings = extension.findings.take();
    caller.did_owner = context.view.account(&extension.did_account).cloned();
}

/// Restores what each party knows of the session. `passed` is the bypassed SDP last sent to legs A and B.
fn restore_negotiation(core: &mut CommonState, exchanges: &[StoredExchange], passed: [Option<Vec<u8>>; 2]) {
    for exchange in exchanges {
        core.leg_pairs[0].leg_mut(exchange.side()).is_outdated = exchange.is_outdated;
    }
    for (leg, sdp) in core.media.legs.iter_mut().zip(passed) {
        leg.last_bypass_sdp = sdp.map(|sdp| Box::new(sdp.into()));
    }
}

/// Reads the parties' codec lists and video settings from the tables.
fn restore_permitted_media(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let parties = SIDES.map(|side| core.party_on_side(side));
    let is_emergency = core.is_emergency();
    let parties = parties.each_ref().map(Option::as_ref);
    core.media.set_allowed_codecs(if is_emergency { [None, None] } else { codecs_between(parties) });
    core.media.hides_peers =
        !is_emergency && parties.iter().flatten().any(|it| context.view.is_carrier(it.to_routing_origin()));
    core.media.allow_webrtc_video(parties.map(has_webrtc_video));
}

/// Restores the INVITE of an unanswered call, with its transaction unless the API has placed the call.
fn restore_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &mut Caller,
    bytes: &bytes::Bytes,
    isup_acm: u32,
) {
    let Ok(invite) = Message::parse(bytes.clone()) else { return };
    let invite = Arc::new(invite.from_source(caller.flow.remote));
    if caller.flow != ANNOUNCEMENT_PSEUDO_FLOW {
        caller.server = core.create_server_transaction(context, MediaSide::A, &caller.flow, &invite);
    }
    core.isup = crate::core::sip_i::IsupState::from_checkpoint(&invite, isup_acm);
    core.setup.invite = Some(invite);
}

/// Adds the media state that is in the extension block, or is derived from the rest.
fn restore_media(
    media: &mut Media,
    context: &NodeContextWithTime<'_>,
    services: Option<MediaServices>,
    dropped_codecs: u16,
) {
    media.set_services(services);
    [media.legs[0].dropped_codecs, media.legs[1].dropped_codecs] = dropped_codecs.to_le_bytes();
    media.restore_playback();
    media.restore_preconditions();
    media.set_certificate_fingerprint(context.settings.fingerprint.clone());
}

/// Looks up the credit that the leg with index `leg` had reserved from `account` at the checkpoint. A leg that is not
/// in `legs` has only one payer, whose amount is in `of_payers`.
fn find_reserved_credit(of_payers: &[Money], legs: &[LegCharges], leg: usize, account: &str) -> (Money, u64) {
    let reserved = match legs.iter().find(|known| known.index as usize == leg) {
        Some(leg) => leg
            .reserved
            .iter()
            .find(|credit| credit.account == account)
            .map(|credit| (Money(credit.amount), credit.talked_seconds)),
        None => of_payers.get(leg).map(|amount| (*amount, 0)),
    };
    reserved.unwrap_or_default()
}

/// Adds the fields of the open CDR rows that are in the extension block.
fn restore_rows(held: &mut EstablishedSnapshot, extension: &mut Extension) {
    held.callee.user = extension.callee_user.as_deref().map(Arc::from);
    held.callee.address = address::unpack(&extension.callee_address);
    held.other_leg_row.iter_mut().for_each(|other| other.address = address::unpack(&extension.other_address));
    held.callee.destination = extension.destination.unwrap_or_default();
    held.callee.stir_record = extension.signed.take();
    if let Some(other) = &mut held.other_leg_row {
        other.destination = extension.other_destination.unwrap_or_default();
        other.stir_record = extension.other_signed.take();
    }
}

/// Restores the rates that applied when the call began.
fn restore_ratings(
    held: &mut EstablishedSnapshot,
    ratings: Vec<Option<Arc<LegRating>>>,
    caller: &Caller,
    context: &NodeContextWithTime<'_>,
) {
    if ratings.is_empty() {
        let called = numbers::normalise_called_number(context, &caller.source, &caller.called_in).unwrap_or_default();
        held.callee.rating = held.callee.find_rating_again(context, caller, &called);
        return;
    }
    let callees = std::iter::once(&mut held.callee).chain(held.other_leg_row.as_deref_mut());
    callees.zip(ratings).for_each(|(callee, rating)| callee.rating = rating);
}

fn restore_established(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    held: EstablishedSnapshot,
    age: Duration,
) -> ConnectedCall {
    let now = context.now.mono;
    let legs = held.legs.map(|part| restore_leg(part, age, now));
    let path = LegPair { is_announced: true, ..LegPair::new(legs, held.attempt, 0) };
    core.leg_pairs = SmallVec::from_iter([Box::new(path)]);
    core.media = held.media;
    core.change.transferor = held.transferor.map(|(side, part)| {
        let leg = restore_leg(part, age, now);
        Box::new(Transferor { side, credentials: core.credentials_for(&leg), leg })
    });
    core.change.reinvite = held.reinvite.map(|side| TransferReinvite::new(side, now));
    let since = |callee: CdrCalleeFields, talked| CdrCalleeFields {
        answered_mono: Some(instant_before(now, talked)),
        ..callee
    };
    let [of_callee, of_other, in_all] = held.talked.map(|talked| talked + age);
    let until = now + held.remaining_duration.saturating_sub(age);
    let mut call = ConnectedCall::new(since(held.callee, of_callee), instant_before(now, in_all), until);
    call.side = held.side;
    call.other_leg_row = held.other_leg_row.map(|other| Box::new(since(*other, of_other)));
    call
}

pub(crate) fn restore_caller(part: CallerSnapshot, context: &NodeContextWithTime<'_>) -> Caller {
    Caller {
        source: TrunkOrUser::from_stored_name(context.view, &part.name, part.is_user),
        server: 0,
        flow: part.flow,
        may_use_any_address: part.is_behind_nat,
        started: part.started,
        caller_in: part.caller_in,
        called_in: part.called_in,
        called: Box::default(),
        identity: trunk::OutgoingCallerIdentity::default(),
        is_late_offer: false,
        stir: None,
        lrn: part.lrn,
        findings: None,
        did_owner: None,
        call_id: part.call_id,
        tag: part.tag,
        supported_option_tags: SmallVec::new(),
        required_option_tags: SmallVec::new(),
        session: None,
        is_emergency: part.is_emergency,
        requests_privacy: part.requests_privacy,
        early_tags: Box::default(),
        has_dialog: true,
        has_offered_elsewhere: false,
    }
}

pub(crate) fn restore_leg(part: LegSnapshot, age: Duration, now: Instant) -> Leg {
    let LegSnapshot { dialog, flow, is_behind_nat, allows_update, attempt, has_hung_up, timer } = part;
    let timer_since = timer.map_or(now, |(_, _, ran)| instant_before(now, ran + age));
    // An older node may run a timer towards a local party.
    let timer = if flow == ANNOUNCEMENT_PSEUDO_FLOW { None } else { timer };
    let timer = timer.map(|(seconds, we_refresh, _)| SessionTimer::new(timer_since, seconds, we_refresh));
    Leg { timer, timer_since, allows_update, attempt, has_hung_up, ..Leg::from_dialog((dialog, flow, is_behind_nat)) }
}

pub(crate) fn restore_target(part: &SourceOrDestination, context: &NodeContextWithTime<'_>) -> AttemptTarget {
    match part {
        SourceOrDestination::Trunk(name) => AttemptTarget::Trunk(trunk_named(context.view, name)),
        SourceOrDestination::Line(name) if let Some(user) = context.view.user(name) => {
            AttemptTarget::User(user.clone())
        }
        SourceOrDestination::Registered(name) | SourceOrDestination::Line(name) => {
            AttemptTarget::Registered(trunk_named(context.view, name))
        }
    }
}
