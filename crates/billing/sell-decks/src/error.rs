//! Why a deck cannot be derived, compared or described.

use schema::{Currency, Name, Prefix};

/// An invalid request, or one that exceeds a limit.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A setting is out of range or contradicts the tables.
    #[error("{what}")]
    Setting {
        /// The setting's name in the API.
        field: &'static str,
        /// What is wrong.
        what: String,
        /// How to fix it.
        hint: &'static str,
    },
    /// A deck does not exist.
    #[error("there is no deck `{0}`")]
    NoDeck(Name),
    /// A deck's prices cannot be converted.
    #[error("deck `{deck}` is in {from}, but there is no exchange rate from {from} to {to}")]
    NoExchange {
        /// The deck.
        deck: Name,
        /// Its currency.
        from: Currency,
        /// The currency of the result.
        to: Currency,
    },
    /// One prefix has too many prices.
    #[error("prefix {0:?} has too many combinations of effective date, origin, jurisdiction and band")]
    TooComplex(Prefix),
    /// The result would exceed the size of a deck.
    #[error("the derived deck would have more than 10,000,000 rates")]
    TooLarge,
}

impl Error {
    /// The field of the request that caused the error.
    #[must_use]
    pub const fn field(&self) -> Option<&'static str> {
        if let Self::Setting { field, .. } = self { Some(field) } else { None }
    }

    /// How to fix it.
    #[must_use]
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Setting { hint, .. } => hint,
            Self::NoDeck(_) => "`tandem decks` lists them",
            Self::NoExchange { .. } => "apply an [[exchange]] row for these currencies",
            Self::TooComplex(_) | Self::TooLarge => "use fewer vendors, zones, bands or effective dates",
        }
    }
}
