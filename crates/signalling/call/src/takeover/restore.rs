//! Restores a call from its checkpoint: on the same node after its actor failed, or on the node that takes over.

use crate::context::{NodeContextWithTime, past};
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
use crate::takeover::ago;
use crate::takeover::extension::{Extension, LegCharges, StoredGuest, StoredLegPayers};
use crate::takeover::format::{CallerSnapshot, EstablishedSnapshot, LegSnapshot, PhaseSnapshot, Snapshot};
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

/// Restores a call from a checkpoint that is `age` old, with the operations that it must roll back.
pub(crate) fn restore(
    mut snapshot: Snapshot,
    age: Duration,
    env: &NodeContextWithTime<'_>,
) -> (CommonState, State, Option<Box<InterruptedOperations>>) {
    let mut core = CommonState::new(snapshot.id, 0);
    core.rng = snapshot.rng;
    core.last_number = snapshot.last_number;
    core.takeover.count = snapshot.takeovers;
    core.note_age(age);
    core.attempts = snapshot.attempts;
    core.actions = snapshot.extension.actions.as_deref().map(ApiActionQueue::restored);
    core.rules = TrunkRuleState::restored(env, &mut snapshot.extension);
    core.siprec = snapshot.extension.siprec.take().and_then(|stored| stored.restore_all(env));
    let has_channel = snapshot.caller.has_channel;
    let mut caller = restore_caller(snapshot.caller, env);
    complete_caller(&mut caller, &mut snapshot.extension, env);
    let admitted = caller.source.trunk().filter(|_| has_channel).cloned();
    let (targets, anchored) = match &snapshot.progress {
        PhaseSnapshot::Setup(setup) => (&setup.targets, setup.anchored),
        PhaseSnapshot::Established(held) => (&held.targets, held.anchored),
    };
    let targets = targets.iter().map(|(attempt, target)| (*attempt, restore_target(target, env)));
    let payers = snapshot.extension.leg_payers.iter().filter_map(StoredLegPayers::restore).collect();
    core.resources = HeldResources::restored(admitted, targets, payers, anchored);
    core.resources.pools = HeldPools::from_stored(snapshot.extension.pools.take());
    let mut undone = InterruptedOperations { invites: snapshot.invites, ..InterruptedOperations::default() };
    let state = match snapshot.progress {
        PhaseSnapshot::Setup(mut setup) => {
            setup.grow_older(age);
            core.media = Media::new([core.rng.next(), core.rng.next()]);
            restore_invite(&mut core, env, &mut caller, &setup.invite, snapshot.extension.isup_acm);
            setup.complete(&snapshot.extension);
            let waited = caller_wait(&snapshot.extension, age, caller.started, env.now.wall);
            undone.setup = Some(Box::new((*setup, snapshot.signatures, snapshot.extension.clone())));
            State::Admitting(AdmittingState::new(env, past(env.now.mono, waited)))
        }
        PhaseSnapshot::Established(mut held) => {
            undone.transfer = held.transfer.take();
            restore_rows(&mut held, &mut snapshot.extension);
            (undone.answers[0], undone.owed) = held.answer.take().map(|it| (it.bytes, (it.invite, it.late))).unzip();
            undone.waiting = snapshot.extension.waiting.or(snapshot.extension.waiting_phone);
            restore_deals(&mut held, snapshot.deals, &caller, env);
            let mut call = restore_held(&mut core, env, *held, age);
            undone.heard = snapshot.extension.confirmed_ms.map(|ms| call.answered + Duration::from_millis(ms));
            let legs = &snapshot.extension.leg_charges;
            call.resume_paying(env, &caller, |leg, account| reserved(&snapshot.reserved, legs, leg, account));
            for StoredGuest { is_leg_b, name, is_user, answer } in snapshot.extension.guests {
                let at = usize::from(is_leg_b);
                core.paths[0].legs[at].guest = Some(Box::new(TrunkOrUser::named(env.view, &name, is_user)));
                undone.answers[at] = answer.map(Into::into);
            }
            undone.exchanges = snapshot.extension.exchanges;
            let passed = [snapshot.extension.passed_to_a, snapshot.extension.passed_to_b];
            restore_negotiation(&mut core, &undone.exchanges, passed);
            core.media.security = snapshot.security;
            core.audio = snapshot.extension.gaps.map(|gaps| AudioGapLog::restored(gaps, past(env.now.mono, age)));
            let services =
                snapshot.extension.services.map(|it| MediaServices::restored(*it, core.id, env.now.mono, age));
            restore_media(&mut core.media, env, services, snapshot.extension.dropped_codecs as u16);
            core.change.reinvite.iter_mut().for_each(|reinvite| reinvite.vital = !snapshot.is_reinvite_news);
            let gone = SIDES.into_iter().find(|side| undone.waiting.is_some() && core.paths[0].leg(*side).gone);
            call.left = gone.map(|side| (side, ago(env.now, age)));
            core.change.transfer =
                snapshot.extension.transfer.and_then(|stored| stored.restore(&mut call, ago(env.now, age)));
            State::Connected(Box::new(call))
        }
    };
    snapshot.extension.onward.and_then(|stored| stored.restore(&mut core, env));
    core.caller = Some(Box::new(caller));
    restore_permitted_media(&mut core, env);
    // This also gives a program its first turn, in which it sets its timer.
    let undone =
        Some(Box::new(undone)).filter(|undone| !undone.is_empty() || core.programs.is_some() || core.actions.is_some());
    (core, state, undone)
}

/// Adds the caller's fields that are stored in the extension block.
fn complete_caller(caller: &mut Caller, extension: &mut Extension, env: &NodeContextWithTime<'_>) {
    caller.has_dialog = !extension.caller_lacks_dialog;
    caller.stir = extension.received_stir.take();
    caller.findings = extension.findings.take();
    caller.did_owner = env.view.account(&extension.did_account).cloned();
}

/// Restores what each party knows of the session. `passed` is the bypassed SDP last sent to legs A and B.
fn restore_negotiation(core: &mut CommonState, exchanges: &[StoredExchange], passed: [Option<Vec<u8>>; 2]) {
    for exchange in exchanges {
        core.paths[0].leg_mut(exchange.side()).is_outdated = exchange.is_outdated;
    }
    for (leg, sdp) in core.media.legs.iter_mut().zip(passed) {
        leg.passed = sdp.map(|sdp| Box::new(sdp.into()));
    }
}

/// Reads the parties' codec lists and video settings from the tables.
fn restore_permitted_media(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    let (parties, is_emergency) = (SIDES.map(|side| core.party(side)), core.is_emergency());
    let parties = parties.each_ref().map(Option::as_ref);
    core.media.allow(if is_emergency { [None, None] } else { codecs_between(parties) });
    core.media.hides_peers = !is_emergency && parties.iter().flatten().any(|it| env.view.is_carrier(it.origin()));
    core.media.allow_webrtc_video(parties.map(has_webrtc_video));
}

/// Restores the INVITE of an unanswered call, with its transaction unless the API has placed the call.
fn restore_invite(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    caller: &mut Caller,
    bytes: &bytes::Bytes,
    isup_acm: u32,
) {
    let Ok(invite) = Message::parse(bytes.clone()) else { return };
    let invite = Arc::new(invite.from_source(caller.flow.remote));
    if caller.flow != ANNOUNCEMENT_PSEUDO_FLOW {
        caller.server = core.serve(env, MediaSide::A, &caller.flow, &invite);
    }
    core.isup = crate::core::sip_i::IsupState::restored(&invite, isup_acm);
    core.setup.invite = Some(invite);
}

/// Adds the media state that is in the extension block, or is derived from the rest.
fn restore_media(
    media: &mut Media,
    env: &NodeContextWithTime<'_>,
    services: Option<MediaServices>,
    dropped_codecs: u16,
) {
    media.set_services(services);
    [media.legs[0].dropped_codecs, media.legs[1].dropped_codecs] = dropped_codecs.to_le_bytes();
    media.restore_playback();
    media.restore_preconditions();
    media.identify(env.settings.fingerprint.clone());
}

/// Looks up the credit that the leg with index `leg` had reserved from `account` at the checkpoint. A leg that is not
/// in `legs` has only one payer, whose amount is in `of_payers`.
fn reserved(of_payers: &[Money], legs: &[LegCharges], leg: usize, account: &str) -> (Money, u64) {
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
    held.other.iter_mut().for_each(|other| other.address = address::unpack(&extension.other_address));
    held.callee.destination = extension.destination.unwrap_or_default();
    held.callee.signed = extension.signed.take();
    if let Some(other) = &mut held.other {
        other.destination = extension.other_destination.unwrap_or_default();
        other.signed = extension.other_signed.take();
    }
}

/// Restores the rates that applied when the call began.
fn restore_deals(
    held: &mut EstablishedSnapshot,
    deals: Vec<Option<Arc<LegRating>>>,
    caller: &Caller,
    env: &NodeContextWithTime<'_>,
) {
    if deals.is_empty() {
        let called = numbers::called(env, &caller.source, &caller.called_in).unwrap_or_default();
        held.callee.deal = held.callee.deal_again(env, caller, &called);
        return;
    }
    let callees = std::iter::once(&mut held.callee).chain(held.other.as_deref_mut());
    callees.zip(deals).for_each(|(callee, deal)| callee.deal = deal);
}

fn restore_held(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    held: EstablishedSnapshot,
    age: Duration,
) -> ConnectedCall {
    let now = env.now.mono;
    let legs = held.legs.map(|part| restore_leg(part, age, now));
    let path = LegPair { is_announced: true, ..LegPair::new(legs, held.attempt, 0) };
    core.paths = SmallVec::from_iter([Box::new(path)]);
    core.media = held.media;
    core.change.transferor = held.transferor.map(|(side, part)| {
        let leg = restore_leg(part, age, now);
        Box::new(Transferor { side, credentials: core.credentials_for(&leg), leg })
    });
    core.change.reinvite = held.reinvite.map(|side| TransferReinvite::new(side, now));
    let since = |callee: CdrCalleeFields, talked| CdrCalleeFields { answered_mono: Some(past(now, talked)), ..callee };
    let [of_callee, of_other, in_all] = held.talked.map(|talked| talked + age);
    let until = now + held.left.saturating_sub(age);
    let mut call = ConnectedCall::new(since(held.callee, of_callee), past(now, in_all), until);
    call.side = held.side;
    call.other = held.other.map(|other| Box::new(since(*other, of_other)));
    call
}

pub(crate) fn restore_caller(part: CallerSnapshot, env: &NodeContextWithTime<'_>) -> Caller {
    Caller {
        source: TrunkOrUser::named(env.view, &part.name, part.is_user),
        server: 0,
        flow: part.flow,
        roams: part.pinned,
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
        options: SmallVec::new(),
        required: SmallVec::new(),
        session: None,
        emergency: part.emergency,
        hidden: part.hidden,
        early_tags: Box::default(),
        has_dialog: true,
        has_offered_elsewhere: false,
    }
}

pub(crate) fn restore_leg(part: LegSnapshot, age: Duration, now: Instant) -> Leg {
    let LegSnapshot { dialog, flow, pinned, updates, attempt, gone, timer } = part;
    let timer_since = timer.map_or(now, |(_, _, ran)| past(now, ran + age));
    // An older node may run a timer towards a local party.
    let timer = timer.filter(|_| flow != ANNOUNCEMENT_PSEUDO_FLOW);
    let timer = timer.map(|(seconds, we_refresh, _)| SessionTimer::new(timer_since, seconds, we_refresh));
    Leg { timer, timer_since, updates, attempt, gone, ..Leg::of_dialog((dialog, flow, pinned)) }
}

pub(crate) fn restore_target(part: &SourceOrDestination, env: &NodeContextWithTime<'_>) -> AttemptTarget {
    match part {
        SourceOrDestination::Trunk(name) => AttemptTarget::Trunk(trunk_named(env.view, name)),
        SourceOrDestination::Line(name) if let Some(user) = env.view.user(name) => AttemptTarget::User(user.clone()),
        SourceOrDestination::Registered(name) | SourceOrDestination::Line(name) => {
            AttemptTarget::Registered(trunk_named(env.view, name))
        }
    }
}
