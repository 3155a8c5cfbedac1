//! [`Onward`] in a checkpoint.

use super::AttemptPayer;
use crate::core::onward::{Onward, Origin, Phase, Position};
use crate::effect::MediaSide;
use crate::identity::source::Source;
use routing::{Answered, BillTo};
use schema::{E164, Name};
use trunk::Identity;
use trunk::caller::Names;

/// The state of a call whose local party can send it onward.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredOnward {
    /// The local party is on side A, after a transfer by the caller.
    #[prost(bool, tag = "1")]
    is_side_a: bool,
    #[prost(uint32, tag = "2")]
    attempt: u32,
    #[prost(message, required, tag = "3")]
    origin: StoredOrigin,
    /// The DID's packed digits ([`schema::Prefix::word`]).
    #[prost(fixed64, tag = "4")]
    did: u64,
    /// The accounts that pay for the local party's leg, latest first.
    #[prost(message, repeated, tag = "5")]
    payers: Vec<AttemptPayer>,
    /// The chosen destination, as it is written in the tables.
    #[prost(string, optional, tag = "6")]
    next: Option<String>,
    #[prost(message, optional, tag = "7")]
    menu: Option<StoredPosition>,
}

/// An [`Origin`] in a checkpoint.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredOrigin {
    /// The name of the trunk or SIP user.
    #[prost(string, tag = "1")]
    source: String,
    #[prost(bool, tag = "2")]
    is_user: bool,
    #[prost(string, optional, tag = "3")]
    from: Option<String>,
    #[prost(string, optional, tag = "4")]
    asserted: Option<String>,
    #[prost(string, optional, tag = "5")]
    extension: Option<String>,
    #[prost(bool, tag = "6")]
    privacy: bool,
    #[prost(bool, tag = "7")]
    is_hidden: bool,
    #[prost(string, tag = "8")]
    name: String,
    /// Whether display names with other phone numbers are shown; absent if no names are.
    #[prost(bool, optional, tag = "9")]
    shows_all_names: Option<bool>,
    #[prost(uint32, tag = "10")]
    forwards: u32,
    #[prost(uint32, tag = "11")]
    menus: u32,
}

/// A [`Position`] in a checkpoint.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredPosition {
    #[prost(string, tag = "1")]
    menu: String,
    #[prost(enumeration = "Phase", tag = "2")]
    phase: i32,
    #[prost(string, tag = "3")]
    digits: String,
    #[prost(uint32, tag = "4")]
    errors: u32,
}

impl Position {
    fn stored(&self) -> StoredPosition {
        let Self { menu, phase, digits, errors, .. } = self;
        StoredPosition { menu: menu.to_string(), phase: (*phase).into(), digits: digits.clone(), errors: *errors }
    }

    fn restored(stored: StoredPosition) -> Self {
        let phase = Phase::try_from(stored.phase).unwrap_or(Phase::Waiting);
        Self { menu: stored.menu.into(), phase, digits: stored.digits, errors: stored.errors, until: None }
    }
}

impl Onward {
    /// Converts the state to its form in a checkpoint.
    pub(crate) fn stored(&self) -> StoredOnward {
        let Origin { source, identity, is_hidden, name, forwards, menus } = &self.origin;
        let origin = StoredOrigin {
            source: source.name().to_string(),
            is_user: matches!(source, Source::User(_)),
            from: identity.from.clone(),
            asserted: identity.asserted.clone(),
            extension: identity.extension.as_deref().map(str::to_owned),
            privacy: identity.privacy,
            is_hidden: *is_hidden,
            name: name.to_string(),
            shows_all_names: (identity.names != Names::None).then_some(identity.names == Names::All),
            forwards: (*forwards).into(),
            menus: *menus,
        };
        StoredOnward {
            is_side_a: self.side == MediaSide::A,
            attempt: self.attempt,
            origin,
            did: self.answered.number.digits().word(),
            payers: self.answered.payer.chain().map(|payer| AttemptPayer::of(0, payer)).collect(),
            next: self.next.as_ref().map(ToString::to_string),
            menu: self.menu.as_ref().map(Position::stored),
        }
    }

    /// The reverse of [`Self::stored`]; `None` if the checkpoint is incomplete. `find` looks up a trunk or, if its
    /// second argument is set, a SIP user.
    pub(crate) fn restored(stored: StoredOnward, find: impl FnOnce(&Name, bool) -> Source) -> Option<Self> {
        let StoredOrigin { source, is_user, from, asserted, extension, privacy, is_hidden, name, .. } = stored.origin;
        let names = match stored.origin.shows_all_names {
            None => Names::None,
            Some(false) => Names::WithoutNumbers,
            Some(true) => Names::All,
        };
        let origin = Origin {
            source: find(&source.into(), is_user),
            identity: Identity { from, asserted, privacy, names, extension: extension.map(Box::from) },
            is_hidden,
            name: name.into(),
            forwards: stored.origin.forwards.try_into().ok()?,
            menus: stored.origin.menus,
        };
        let payer = AttemptPayer::chain(&stored.payers, 0)?;
        Some(Self {
            side: if stored.is_side_a { MediaSide::A } else { MediaSide::B },
            attempt: stored.attempt,
            origin,
            answered: Answered { number: E164::of_word(stored.did)?, payer: BillTo::clone(&payer) },
            next: stored.next.and_then(|next| next.parse().ok()),
            menu: stored.menu.map(Position::restored),
        })
    }
}
