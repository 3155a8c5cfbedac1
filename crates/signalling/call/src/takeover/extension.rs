//! The extension block of a call checkpoint ([`crate::tail`]).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::leg::Leg;
use crate::core::pending::Transfer;
use crate::core::program::MenuOrStreamProgram;
use crate::core::resources::LegPayers;
use crate::core::visit::QueueOrRoomVisit;
use crate::effect::{MediaSide, SIDES};
use crate::identity::source::TrunkOrUser;
use crate::records::answered::ConnectedCall;
pub(crate) use crate::stored::{
    AttemptMember, AttemptPayer, CheckpointExtension as Extension, LegCharges, ReservedCredit, StoredGuest,
    StoredLegPayers,
};
use crate::stored::{StoredOnward, StoredTransfer, WaitingCall};
use crate::takeover::time_before;
use bytes::Bytes;
use primitives::clock::Now;
use rating::ChargeRole;
use routing::{AnsweredMenuOrStreamLeg, BillTo};
use schema::E164;
use sip::Message;
use std::sync::Arc;
use std::time::Duration;

impl AttemptPayer {
    /// The stored form of one payer of the attempt with this index.
    pub(crate) fn from_payer(index: u32, payer: &BillTo) -> Self {
        Self {
            index,
            account: payer.account.to_string(),
            number: payer.number.to_string(),
            is_caller: payer.role == ChargeRole::Caller,
            role: payer.role.name().to_owned(),
            deck: payer.deck.as_deref().map(str::to_owned),
        }
    }

    /// The payers of the attempt with this index; the reverse of [`Self::from_payer`].
    pub(crate) fn restore_payer_chain(payers: &[Self], index: u32) -> Option<Arc<BillTo>> {
        let earliest_first = payers.iter().rev().filter(|payer| payer.index == index);
        earliest_first.fold(None, |previous, payer| {
            let account = payer.account.as_str().into();
            let number = payer.number.as_str().into();
            let of_older_release = if payer.is_caller { ChargeRole::Caller } else { ChargeRole::Forwarder };
            let role = ChargeRole::named(&payer.role).unwrap_or(of_older_release);
            Some(Arc::new(BillTo { account, number, role, deck: payer.deck.as_deref().map(Arc::from), previous }))
        })
    }
}

impl StoredGuest {
    /// The party of a `leg` on `side`, if no attempt identifies it.
    pub(crate) fn from_leg(core: &CommonState, side: MediaSide, leg: &Leg) -> Option<Self> {
        let (name, is_user) =
            leg.joined_party.as_ref().map(|guest| (guest.name().to_string(), guest.trunk().is_none()))?;
        let answer =
            core.transactions.unacknowledged_answer(side).and_then(|answer| Some(answer.machine.response()?.to_vec()));
        Some(Self { is_leg_b: side == MediaSide::B, name, is_user, answer })
    }
}

impl StoredOnward {
    /// The programs of a call, that of side B first.
    pub(crate) fn from_call(core: &CommonState) -> Option<Box<Self>> {
        let programs = SIDES.into_iter().filter_map(|side| Some((side, core.program(side)?)));
        programs.fold(None, |other, (side, program)| {
            Some(Box::new(Self {
                is_side_a: side == MediaSide::A,
                attempt: program.attempt,
                origin: Some(program.origin.clone()),
                did: program.answered.number.digits().word(),
                payers: program.answered.payer.chain().map(|payer| AttemptPayer::from_payer(0, payer)).collect(),
                next: program.next.as_ref().map(ToString::to_string),
                menu: program.menu.clone(),
                visit: program.visit.as_ref().map(|visit| visit.at.clone()),
                other,
            }))
        })
    }

    /// The reverse of [`Self::from_call`]. It stops at a program that is incomplete, or whose party has been replaced.
    pub(crate) fn restore_programs(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<()> {
        let side = SIDES[usize::from(!self.is_side_a)];
        let origin = self.origin?;
        let attempt = core.leg_pairs.first().map(|path| path.leg(side).attempt).filter(|it| *it == self.attempt)?;
        let payer = Arc::unwrap_or_clone(AttemptPayer::restore_payer_chain(&self.payers, 0)?);
        let answered = AnsweredMenuOrStreamLeg { number: E164::of_word(self.did)?, payer };
        let source = TrunkOrUser::from_stored_name(context.view, &origin.source, origin.is_user);
        let next = self.next.and_then(|next| next.parse().ok());
        core.set_program(
            side,
            Some(MenuOrStreamProgram {
                attempt,
                source,
                origin,
                answered,
                next,
                menu: self.menu,
                visit: self.visit.map(QueueOrRoomVisit::new),
                until: None,
            }),
        );
        self.other?.restore_programs(core, context)
    }
}

impl StoredLegPayers {
    pub(crate) fn from_leg_payers(leg: &LegPayers) -> Self {
        let payers = leg.bill_to.chain().map(|payer| AttemptPayer::from_payer(0, payer)).collect();
        Self { attempt: leg.attempt, payers, is_answered: leg.is_answered }
    }

    pub(crate) fn to_leg_payers(&self) -> Option<LegPayers> {
        let bill_to = AttemptPayer::restore_payer_chain(&self.payers, 0)?;
        Some(LegPayers { attempt: self.attempt, bill_to, is_answered: self.is_answered })
    }
}

/// A node that takes over resumes the transfer. An older node fails it instead.
impl StoredTransfer {
    pub(crate) fn from_call(core: &CommonState, call: &ConnectedCall, now: Now) -> Option<Box<Self>> {
        let Transfer { replaced_side, ref refer, has_rung, .. } = **core.change.transfer.as_ref()?;
        let refer = refer.as_ref().map(|it| it.bytes().to_vec()).or(core.is_transfer_by_api_action().then(Vec::new))?;
        let left_ms = call.departed_party.map(|(_, at)| now.mono.since(at.mono).as_millis() as u64);
        Some(Box::new(Self { refer, is_by_b: replaced_side == MediaSide::B, left_ms, rings: has_rung }))
    }

    /// The reverse of [`Self::from_call`], for a checkpoint that was `written` then.
    pub(crate) fn into_transfer(self, call: &mut ConnectedCall, written: Now) -> Option<Box<Transfer>> {
        let by = SIDES[usize::from(self.is_by_b)];
        let refer = Message::parse(Bytes::from(self.refer)).ok();
        call.departed_party = self.left_ms.map(|ms| (by, time_before(written, Duration::from_millis(ms))));
        Some(Box::new(Transfer { has_rung: self.rings, ..*Transfer::new(by, refer.map(Arc::new), None) }))
    }
}

impl WaitingCall {
    /// The pending INVITE with Replaces, if it `is_phone`'s or else another call's. A pickup is not stored, because the
    /// INVITE that it names ends with this node.
    pub(crate) fn from_call(core: &CommonState, is_phone: bool) -> Option<Box<Self>> {
        let pending = core.change.replacement.as_ref().filter(|it| it.leg.joined_party.is_some() == is_phone)?;
        let server = core
            .transactions
            .servers
            .iter()
            .find(|server| server.id == pending.server && core.change.transfer.is_none())?;
        let invite = server.request.as_ref()?.bytes().to_vec();
        let flow = postcard::to_allocvec(&server.to).ok()?;
        let sender = StoredGuest::from_leg(core, pending.side, &pending.leg);
        Some(Box::new(Self { invite, has_caller_left: core.has_caller_left(), sender, flow }))
    }
}
