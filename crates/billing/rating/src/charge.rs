//! One party's charge for a call leg.

use crate::Tariff;
use rust_decimal::Decimal;
use schema::{Account, Bundle, DestinationName, Name, Prefix, Rounding, ShortCalls};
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
    /// The call is above the party's paid channels, and costs its `burst_price` besides any other charge.
    Burst,
    /// The party is the reseller of a caller or forwarder, and pays our price for that customer's call.
    Reseller,
    /// The party is the reseller of the DID's owner, and pays our price for the inbound minutes.
    ResellerInbound,
}

impl ChargeRole {
    const ALL: [Self; 8] = [
        Self::Caller,
        Self::Forwarder,
        Self::Vendor,
        Self::Called,
        Self::IngressVendor,
        Self::Burst,
        Self::Reseller,
        Self::ResellerInbound,
    ];

    /// The name in CDRs, checkpoints and the API. Released names never change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Caller => "caller",
            Self::Forwarder => "forwarder",
            Self::Vendor => "vendor",
            Self::Called => "called",
            Self::IngressVendor => "ingress_vendor",
            Self::Burst => "burst",
            Self::Reseller => "reseller",
            Self::ResellerInbound => "reseller_inbound",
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
            Self::Caller | Self::Forwarder | Self::Called | Self::Burst | Self::Reseller | Self::ResellerInbound => {
                true
            }
            Self::Vendor | Self::IngressVendor => false,
        }
    }

    /// Whether the account pays for a call that it or its customer placed or forwarded.
    #[must_use]
    pub const fn pays_outbound(self) -> bool {
        matches!(self, Self::Caller | Self::Forwarder | Self::Reseller)
    }

    /// Whether the charge is for the way from the caller to our DID, and so does not depend on who answers.
    #[must_use]
    pub const fn is_inbound(self) -> bool {
        matches!(self, Self::Called | Self::IngressVendor | Self::ResellerInbound)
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

impl Charge {
    /// Whether this is a reseller's charge for the call that its customer pays by `tariff`.
    #[must_use]
    pub fn is_resale_of(&self, tariff: &Tariff) -> bool {
        let call_of = |tariff: &Tariff| tariff.basis.map(|basis| (basis.digits, basis.at));
        self.role == ChargeRole::Reseller && call_of(&self.tariff) == call_of(tariff)
    }

    /// The charge for a call above an account's paid channels, by the second; `None` if that is free.
    #[must_use]
    pub fn of_burst(account: &Account) -> Option<Self> {
        let tariff = Tariff {
            prefix: Prefix::EMPTY,
            destination: DestinationName::named("Bursting"),
            currency: account.currency,
            rate: account.limits.burst_price.filter(|price| !price.is_zero())?,
            connect_fee: Decimal::ZERO,
            initial: 1,
            next: 1,
            first_rate: None,
            rounding: Rounding::default(),
            origin_class: None,
            earlier_ms: 0,
            short_calls: ShortCalls::default(),
            basis: None,
        };
        let (number, deck) = (Arc::default(), Name::default());
        Some(Self { role: ChargeRole::Burst, account: account.name.clone(), number, deck, tariff })
    }
}

/// The first bundle that covers a charge. If the charge was rated for another number, such as the LRN of a ported one,
/// the rate's prefix stands for that number.
#[must_use]
pub fn covering_bundle(bundles: &[Bundle], role: ChargeRole, number: Prefix, rate_prefix: Prefix) -> Option<&Bundle> {
    let number = if rate_prefix.begins(number) { number } else { rate_prefix };
    bundles.iter().find(|bundle| role.pays_outbound() && bundle.destinations.covers(number))
}
