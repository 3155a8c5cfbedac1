//! The extension block of a call checkpoint ([`crate::tail`]).

mod onward;

use crate::core::Core;
use crate::core::resources::LegPayers;
use crate::media::StoredServices;
use crate::record::{DealTerms, Destination, RecordedHeader, StirRecord, StoredCharge};
use onward::StoredOnward;
use rating::Role;
use routing::BillTo;
use std::sync::Arc;

/// The checkpoint fields added after the fixed field order of checkpoints was frozen.
///
/// A tag is never reused. Each field's default must describe a call from a release that does not write the field.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Extension {
    /// The paying accounts of the forwarded and redirected attempts of an unanswered call. An attempt's payers are
    /// listed latest first, because a node with cluster protocol version 8 reads only the first.
    #[prost(message, repeated, tag = "25")]
    pub(crate) attempt_payers: Vec<AttemptPayer>,
    /// The accounts that hold a channel for a forwarded or transferred leg.
    #[prost(message, repeated, tag = "26")]
    pub(crate) leg_payers: Vec<StoredLegPayers>,
    /// The additional charges of each open CDR of an answered call: those that the checkpoint's fixed-order part has no
    /// field for. CDRs without any are left out.
    #[prost(message, repeated, tag = "40")]
    pub(crate) leg_charges: Vec<LegCharges>,
    /// The destination in the most recently opened CDR of an answered call.
    #[prost(message, optional, tag = "70")]
    pub(crate) destination: Option<Destination>,
    /// The destination in the other open CDR of a transferred call.
    #[prost(message, optional, tag = "71")]
    pub(crate) other_destination: Option<Destination>,
    /// The SIP user that answered the call.
    #[prost(string, optional, tag = "50")]
    pub(crate) callee_user: Option<String>,
    /// The call's media services.
    #[prost(message, optional, tag = "100")]
    pub(crate) services: Option<StoredServices>,
    /// The codecs that legs A (low byte) and B have offered, but left out of their last SDP.
    #[prost(uint32, tag = "260")]
    pub(crate) dropped_codecs: u32,
    /// The caller's STIR/SHAKEN signature and its verification.
    #[prost(message, optional, boxed, tag = "200")]
    pub(crate) received_stir: Option<Box<StirRecord>>,
    /// The claims that we signed for the most recently opened CDR of an answered call.
    #[prost(message, optional, boxed, tag = "201")]
    pub(crate) signed: Option<Box<StirRecord>>,
    /// The claims that we signed for the other open CDR of a transferred call.
    #[prost(message, optional, boxed, tag = "202")]
    pub(crate) other_signed: Option<Box<StirRecord>>,
    /// The headers that trunk rules have copied for the CDR.
    #[prost(message, repeated, tag = "190")]
    pub(crate) recorded: Vec<RecordedHeader>,
    /// The position in a menu, and what is needed to send the call onward.
    #[prost(message, optional, boxed, tag = "220")]
    pub(crate) onward: Option<Box<StoredOnward>>,
    /// The attempts of an unanswered call that are for members of ring groups.
    #[prost(message, repeated, tag = "221")]
    pub(crate) attempt_members: Vec<AttemptMember>,
    /// The first attempts of the unanswered call's route, those of a ring-all group, were being called.
    #[prost(bool, tag = "222")]
    pub(crate) is_group_ringing: bool,
    /// The Diversion reason of an unanswered call's latest fallback.
    #[prost(string, optional, tag = "261")]
    pub(crate) missed: Option<String>,
    /// The parties that joined through Replaces.
    #[prost(message, repeated, tag = "262")]
    pub(crate) guests: Vec<StoredGuest>,
    /// The session with an external recorder.
    #[prost(message, optional, boxed, tag = "236")]
    pub(crate) siprec: Option<Box<crate::siprec::StoredSiprec>>,
    /// The results of lookups, and the details of an emergency call.
    #[prost(message, optional, boxed, tag = "210")]
    pub(crate) findings: Option<Box<crate::record::Findings>>,
}

/// The parts of one open CDR's [`rating::Deal`] that its fixed-order encoding leaves out.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LegCharges {
    /// The index of this CDR among the call's open CDRs.
    #[prost(uint32, tag = "1")]
    pub(crate) index: u32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) charges: Vec<StoredCharge>,
    /// The credit reserved from each account.
    #[prost(message, repeated, tag = "3")]
    pub(crate) reserved: Vec<ReservedCredit>,
    #[prost(message, optional, boxed, tag = "4")]
    pub(crate) terms: Option<Box<DealTerms>>,
}

/// The credit that a leg has reserved from one account.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReservedCredit {
    #[prost(string, tag = "1")]
    pub(crate) account: String,
    /// The reserved amount, in the units of [`ledger::credit::Money`].
    #[prost(int64, tag = "2")]
    pub(crate) amount: i64,
}

/// The account that pays for a forwarded or redirected attempt: the stored form of one [`routing::BillTo`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AttemptPayer {
    /// The index of the attempt in the list of the current attempt followed by the remaining ones.
    #[prost(uint32, tag = "1")]
    pub(crate) index: u32,
    #[prost(string, tag = "2")]
    pub(crate) account: String,
    #[prost(string, tag = "3")]
    pub(crate) number: String,
    /// `true` if the paying account placed the call, and `false` if it forwarded it.
    #[prost(bool, tag = "4")]
    pub(crate) is_caller: bool,
    /// The name of the account's [`rating::Role`]. Older releases write only `is_caller`.
    #[prost(string, tag = "5")]
    pub(crate) role: String,
    #[prost(string, optional, tag = "6")]
    pub(crate) deck: Option<String>,
}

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

/// The trunk or SIP user of a leg that joined through Replaces.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredGuest {
    #[prost(bool, tag = "1")]
    pub(crate) is_leg_b: bool,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(bool, tag = "3")]
    pub(crate) is_user: bool,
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

/// [`LegPayers`] in a checkpoint.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredLegPayers {
    #[prost(uint32, tag = "1")]
    attempt: u32,
    #[prost(message, repeated, tag = "2")]
    payers: Vec<AttemptPayer>,
    #[prost(bool, tag = "3")]
    is_answered: bool,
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

/// The member of a ring group that an attempt calls: the stored form of a [`routing::Member`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AttemptMember {
    /// The index of the attempt, as in [`AttemptPayer`].
    #[prost(uint32, tag = "1")]
    pub(crate) index: u32,
    #[prost(string, tag = "2")]
    pub(crate) group: String,
    /// The member's position in the group.
    #[prost(uint32, tag = "3")]
    pub(crate) position: u32,
    /// The keyword of the group's [`schema::Ring`].
    #[prost(string, tag = "4")]
    pub(crate) ring: String,
}
