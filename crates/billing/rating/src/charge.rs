//! One party's charge for a call leg.

use crate::Tariff;
use schema::{Bundle, Name, Prefix};
use std::sync::Arc;

/// Why a party is charged or paid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChargeRole {
    /// The party dialled the number, or transferred the call to it.
    Caller,
    /// The party forwarded or redirected the call to the number.
    Forwarder,
    /// The party is the carrier that terminates the call, and is paid for that.
    Vendor,
    /// The party owns the DID that was called, and pays for inbound or toll-free minutes.
    Called,
    /// The party is the carrier that delivered the call to our DID, and is paid for that.
    IngressVendor,
}

impl ChargeRole {
    const ALL: [Self; 5] = [Self::Caller, Self::Forwarder, Self::Vendor, Self::Called, Self::IngressVendor];

    /// The name in CDRs, checkpoints and the API. Released names never change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Caller => "caller",
            Self::Forwarder => "forwarder",
            Self::Vendor => "vendor",
            Self::Called => "called",
            Self::IngressVendor => "ingress_vendor",
        }
    }

    /// The role with this [`ChargeRole::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }

    /// Whether the charge is taken from the account's balance. Otherwise we owe it to the account.
    #[must_use]
    pub const fn pays(self) -> bool {
        match self {
            Self::Caller | Self::Forwarder | Self::Called => true,
            Self::Vendor | Self::IngressVendor => false,
        }
    }

    /// Whether the account pays for a call that it placed or forwarded.
    #[must_use]
    pub const fn pays_outbound(self) -> bool {
        self.pays() && !self.is_inbound()
    }

    /// Whether the charge is for the way from the caller to our DID, and so does not depend on who answers.
    #[must_use]
    pub const fn is_inbound(self) -> bool {
        matches!(self, Self::Called | Self::IngressVendor)
    }
}

/// One party's charge for a call leg. The amount follows from the tariff once the duration is known.
#[derive(Clone, PartialEq, Debug)]
pub struct Charge {
    /// Why the party is charged or paid.
    pub role: ChargeRole,
    /// The party's account; empty for a vendor's trunk without one.
    pub account: Name,
    /// The number that is rated.
    pub number: Arc<str>,
    /// The rate deck in which the number was looked up.
    pub deck: Name,
    /// The matched rate.
    pub tariff: Tariff,
}

/// The first bundle that covers a charge. If the charge was rated for another number, such as the LRN of a ported one,
/// the rate's prefix stands for that number.
#[must_use]
pub fn covering_bundle(bundles: &[Bundle], role: ChargeRole, number: Prefix, rate_prefix: Prefix) -> Option<&Bundle> {
    let number = if rate_prefix.begins(number) { number } else { rate_prefix };
    bundles.iter().find(|bundle| role.pays_outbound() && bundle.destinations.covers(number))
}
