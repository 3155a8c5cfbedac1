//! [`Onward`] in a checkpoint.

use super::AttemptPayer;
use crate::core::onward::{Onward, Origin, Phase, Position};
use crate::effect::MediaSide;
use crate::identity::source::Source;
use crate::stored::{StoredOnward, StoredOrigin, StoredPosition};
use routing::{Answered, BillTo};
use schema::{E164, Name};
use trunk::Identity;
use trunk::caller::Names;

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
        let Origin { source, identity, is_hidden, name, forwards, menus, is_late_offer } = &self.origin;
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
            is_late_offer: *is_late_offer,
        };
        StoredOnward {
            is_side_a: self.side == MediaSide::A,
            attempt: self.attempt,
            origin: Some(origin),
            did: self.answered.number.digits().word(),
            payers: self.answered.payer.chain().map(|payer| AttemptPayer::of(0, payer)).collect(),
            next: self.next.as_ref().map(ToString::to_string),
            menu: self.menu.as_ref().map(Position::stored),
        }
    }

    /// The reverse of [`Self::stored`]; `None` if the checkpoint is incomplete. `find` looks up a trunk or, if its
    /// second argument is set, a SIP user.
    pub(crate) fn restored(stored: StoredOnward, find: impl FnOnce(&Name, bool) -> Source) -> Option<Self> {
        let caller = stored.origin?;
        let StoredOrigin { source, is_user, from, asserted, extension, privacy, is_hidden, name, .. } = caller;
        let names = match caller.shows_all_names {
            None => Names::None,
            Some(false) => Names::WithoutNumbers,
            Some(true) => Names::All,
        };
        let origin = Origin {
            source: find(&source.into(), is_user),
            identity: Identity { from, asserted, privacy, names, extension: extension.map(Box::from) },
            is_hidden,
            name: name.into(),
            forwards: caller.forwards.try_into().ok()?,
            menus: caller.menus,
            is_late_offer: caller.is_late_offer,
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
