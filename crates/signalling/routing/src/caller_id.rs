//! The caller ID as rating sees it: the number that prices the customer's call, and the number that a vendor receives.

use schema::{E164, Identity, PeerNumberNotation, Prefix, Trunk};

/// The caller numbers of a call, after the ingress caller policy has been applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CallerId {
    /// The network number: the asserted identity, or else From. Empty if it is not an E.164 number.
    network: Prefix,
    /// The number in From. Empty if it is withheld or not an E.164 number.
    from: Prefix,
    is_asserted: bool,
    /// From is anonymous.
    is_withheld: bool,
}

impl CallerId {
    /// The caller ID with these user parts of P-Asserted-Identity and From, in which an E.164 number has its `+`.
    /// `from` is `None` if the number is withheld.
    #[must_use]
    pub fn new(asserted: Option<&str>, from: Option<&str>) -> Self {
        let digits = |user: &str| user.parse().map_or(Prefix::EMPTY, E164::digits);
        let in_from = from.map_or(Prefix::EMPTY, digits);
        let network = asserted.filter(|_| asserted != from).map_or(in_from, digits);
        Self { network, from: in_from, is_asserted: asserted.is_some(), is_withheld: from.is_none() }
    }

    /// Whether the network number or the number in From has this prefix.
    pub(crate) fn begins_with(self, prefix: Prefix) -> bool {
        prefix.begins(self.network) || prefix.begins(self.from)
    }

    /// A caller that presents the same number in every header; empty for none.
    #[must_use]
    pub fn presented(number: &str) -> Self {
        Self::new(Some(number), Some(number))
    }

    /// The digits that decide sell prices and routes. Withholding the number or forging From does not change them.
    #[must_use]
    pub const fn network(self) -> Prefix {
        self.network
    }

    /// The presentation number, if it is not the network number.
    pub(crate) fn presentation(self) -> Option<E164> {
        if self.from == self.network { None } else { E164::of_word(self.from.word()) }
    }

    /// The digits by which the vendor behind `trunk` bills: the asserted identity if it receives one, or else From.
    pub(crate) fn sent_to(self, trunk: &Trunk, notation: impl FnOnce() -> PeerNumberNotation) -> Prefix {
        if self.is_asserted && self.network == self.from {
            return self.network;
        }
        let notation = notation();
        let headers = [Identity::Asserted, Identity::Preferred, Identity::RemoteParty];
        let may_assert = self.is_asserted && (!self.is_withheld || trunk.is_trusted());
        if may_assert && headers.into_iter().any(|header| notation.reads(header)) {
            return self.network;
        }
        // A carrier that has given us credentials gets our user name in From, unless it reads the caller ID there.
        let has_user_name = trunk.egress.as_ref().is_some_and(|egress| egress.credentials().is_some());
        if has_user_name && !notation.reads(Identity::From) { Prefix::EMPTY } else { self.from }
    }
}
