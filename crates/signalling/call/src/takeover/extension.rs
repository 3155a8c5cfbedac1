//! The extension block of a call checkpoint ([`crate::tail`]).

mod onward;
mod transfer;

use crate::core::Core;
use crate::core::resources::LegPayers;
pub(crate) use crate::stored::{
    AttemptMember, AttemptPayer, CheckpointExtension as Extension, LegCharges, ReservedCredit, StoredGuest,
    StoredLegPayers,
};
use rating::Role;
use routing::BillTo;
use std::sync::Arc;

impl AttemptPayer {
    /// The stored form of one payer of the attempt with this index.
    pub(crate) fn of(index: u32, payer: &BillTo) -> Self {
        Self {
            index,
            account: payer.account.to_string(),
            number: payer.number.to_string(),
            is_caller: payer.role == Role::Caller,
            role: payer.role.name().to_owned(),
            deck: payer.deck.as_deref().map(str::to_owned),
        }
    }

    /// The payers of the attempt with this index; the reverse of [`Self::of`].
    pub(crate) fn chain(payers: &[Self], index: u32) -> Option<Arc<BillTo>> {
        let earliest_first = payers.iter().rev().filter(|payer| payer.index == index);
        earliest_first.fold(None, |previous, payer| {
            let (account, number) = (payer.account.as_str().into(), payer.number.as_str().into());
            let of_older_release = if payer.is_caller { Role::Caller } else { Role::Forwarder };
            let role = Role::named(&payer.role).unwrap_or(of_older_release);
            Some(Arc::new(BillTo { account, number, role, deck: payer.deck.as_deref().map(Arc::from), previous }))
        })
    }
}

impl StoredGuest {
    pub(crate) fn of(core: &Core) -> Vec<Self> {
        let legs = core.paths.iter().flat_map(|path| &path.legs).zip([false, true]);
        let guests = legs.filter_map(|(leg, is_leg_b)| {
            let guest = leg.guest.as_deref()?;
            Some(Self { is_leg_b, name: guest.name().to_string(), is_user: guest.trunk().is_none() })
        });
        guests.collect()
    }
}

impl StoredLegPayers {
    pub(crate) fn of(leg: &LegPayers) -> Self {
        let payers = leg.bill_to.chain().map(|payer| AttemptPayer::of(0, payer)).collect();
        Self { attempt: leg.attempt, payers, is_answered: leg.is_answered }
    }

    pub(crate) fn restore(&self) -> Option<LegPayers> {
        let bill_to = AttemptPayer::chain(&self.payers, 0)?;
        Some(LegPayers { attempt: self.attempt, bill_to, is_answered: self.is_answered })
    }
}
