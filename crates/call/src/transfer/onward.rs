//! Sends an answered call onward from a local party, such as a menu, to another destination.
//!
//! The local party is replaced as in a blind transfer. The new leg is routed and charged as if the DID that led to the
//! local party had forwarded the call.

mod stored;

pub(crate) use stored::StoredOnward;

use crate::call::Call;
use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try};
use crate::core::caller::Caller;
use crate::core::event::Event;
use crate::effect::{Effect, MediaSide, Point};
use crate::identity::asserted::Said;
use crate::identity::numbers;
use crate::identity::source::Source;
use crate::media::codecs_of;
use crate::menu::{self, Position};
use crate::records::answered::Connected;
use crate::records::charging::Payer;
use crate::setup::{gate, lookups};
use crate::state::{State, Transferring};
use crate::transfer::blind::Transfer;
use crate::transfer::refer;
use clock::Instant;
use model::{Destination, Name};
use routing::{Answered, BillTo};
use sip::Message;
use trunk::Identity;

/// The built-in announcement that the caller hears while the destination rings, unless the DID's account has its own.
const RINGBACK: &str = "ringback";

/// What a call with a local party needs in order to go onward.
#[derive(Clone, Debug)]
pub(crate) struct Onward {
    /// The local party's side.
    pub(crate) side: MediaSide,
    /// The number of the attempt that the local party answered.
    attempt: u32,
    pub(crate) origin: Origin,
    answered: Answered,
    /// The destination, from its choice until it answers or fails. A restored call dials it again.
    next: Option<Destination>,
    /// The caller's position, if the local party is a menu.
    pub(crate) menu: Option<Position>,
}

/// The party that called the local party: the caller, or a transferor.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    source: Source,
    identity: Identity,
    is_hidden: bool,
    /// The display name, as written in From.
    pub(super) name: Box<str>,
    /// The Max-Forwards of onward legs.
    pub(super) forwards: u8,
    /// How many menus the call has entered.
    pub(crate) menus: u32,
}

/// What an onward leg takes over from the leg to the local party.
#[derive(Clone, Debug)]
pub(crate) struct Continued {
    pub(super) origin: Origin,
    /// The ingress fields of its CDR rows; `None` for those of the caller.
    pub(super) payer: Option<Payer>,
    /// The accounts that are being charged already.
    pub(super) charged: BillTo,
}

impl Origin {
    /// `invite` is the party's INVITE; `None` for a transferor.
    pub(crate) fn of(env: &Env<'_>, party: &Caller, invite: Option<&Message>) -> Self {
        let received = invite.map_or("", |invite| Said::of(invite).from);
        let forwards = invite.and_then(Message::max_forwards).map(|forwards| forwards.saturating_sub(1));
        Self {
            source: party.source.clone(),
            identity: party.identity.clone(),
            is_hidden: party.hidden,
            name: lookups::display_name(party).as_deref().unwrap_or(received).into(),
            forwards: forwards.unwrap_or(env.settings.max_forwards),
            menus: 0,
        }
    }
}

impl Onward {
    /// Whether a destination has been chosen.
    pub(crate) const fn is_under_way(&self) -> bool {
        self.next.is_some()
    }

    /// Chooses the destination. It is called once the call is ready for a transfer.
    pub(crate) fn send(&mut self, core: &mut Core, env: &Env<'_>, to: Destination) {
        let tables = env.view.tables();
        let owner =
            env.view.number(self.answered.number).and_then(|did| did.account.as_ref().or(tables.owner_of(&did.to)));
        let own = owner.and_then(|owner| env.view.account(owner)?.announcements.as_ref()?.ringback.clone());
        core.media.set_prompt(&mut core.out, self.side, Some(own.unwrap_or_else(|| Name::from(RINGBACK))), true);
        self.next = Some(to);
        core.out.push_back(Effect::Checkpoint(Point::C4));
    }
}

/// Records that `attempt` has been answered on `side`, and starts its menu if it is one.
pub(crate) fn begin(core: &mut Core, env: &Env<'_>, side: MediaSide, attempt: &Try, origin: Origin) {
    core.onward = None;
    let target = &attempt.plan.target;
    // An announcement ends the call.
    if !target.is_local_party() || target.announcement().is_some() {
        return;
    }
    let Some(answered) = attempt.plan.answered(&origin.source.account()) else { return };
    let mut onward = Box::new(Onward { side, attempt: attempt.number, origin, answered, next: None, menu: None });
    if let Some(name) = target.menu() {
        menu::enter(core, env, &mut onward, name);
    }
    core.onward = Some(onward);
}

/// Routes the leg to the chosen destination, and returns its transfer; `None` if it cannot be called.
pub(crate) fn plan(core: &mut Core, env: &Env<'_>, call: &Connected) -> Option<Transfer> {
    let seed = core.chance.next();
    let Onward { side, origin, answered, next, .. } = core.onward.as_deref()?;
    let did = answered.number.to_string();
    let query = gate::query(env, numbers::origin(&origin.source), &did, seed);
    let plan = env.view.plan_onward(origin.identity.caller_id(), &query, answered, next.as_ref()?).ok()?;
    let stays = core.party(side.other());
    let payer = Caller {
        source: origin.source.clone(),
        identity: origin.identity.clone(),
        hidden: origin.is_hidden,
        // The fallbacks of the attempts are found from the first DID on the way to them.
        called: plan.number.map_or(did, |first| first.number.to_string()).into(),
        codecs: codecs_of(stays.as_ref().and_then(Source::trunk).map(|trunk| &**trunk)),
        stir: None,
        findings: None,
        ..Caller::clone(core.caller.as_ref()?)
    };
    let continued = Continued {
        origin: origin.clone(),
        payer: call.callee_of(*side)?.payer.as_deref().cloned(),
        charged: answered.payer.clone(),
    };
    let (side, transferor) = (*side, Some(origin.source.clone()));
    let transfer = Transfer::onward(core, side, payer, continued)?;
    core.route = Some(Box::new(Route { transferor, ..Route::new(plan.attempts, env.now.mono) }));
    Some(transfer)
}

/// Handles a destination that cannot be called or has not answered.
pub(crate) fn on_failure(core: &mut Core, env: &Env<'_>) {
    let Some(mut onward) = core.onward.take() else { return };
    onward.next = None;
    menu::fall_back(core, env, &mut onward, "onward leg failed");
    core.onward = Some(onward);
}

impl Call {
    /// Whether the local party could be replaced now.
    fn may_go_onward(&self) -> bool {
        matches!(&self.state, State::Connected(call) if call.left.is_none())
            && self.moving.is_none()
            && !refer::is_busy(&self.core)
    }

    /// Calls the chosen destination, or lets the menu take its next step. Returns an event if anything has changed.
    pub(crate) fn go_onward(&mut self, env: &Env<'_>) -> Option<Event> {
        let onward = self.core.onward.as_deref()?;
        if self.core.paths.first().is_none_or(|path| path.leg(onward.side).attempt != onward.attempt) {
            self.core.onward = None;
            return None;
        }
        if !self.may_go_onward() {
            return None;
        }
        if !onward.is_under_way() {
            return menu::advance(&mut self.core, env).then_some(Event::Alarm);
        }
        if let State::Connected(call) = std::mem::replace(&mut self.state, State::Over) {
            self.state = Transferring::begin_onward(call, &mut self.core, env);
        }
        Some(Event::Alarm)
    }

    /// When [`Self::go_onward`] is due.
    pub(crate) fn onward_timeout(&self) -> Option<Instant> {
        let onward = self.core.onward.as_deref().filter(|_| self.may_go_onward())?;
        if onward.is_under_way() { Some(Instant::ORIGIN) } else { onward.menu.as_ref()?.poll_timeout() }
    }
}
