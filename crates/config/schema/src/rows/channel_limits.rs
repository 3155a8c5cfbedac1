//! The channel limits of an account or product, other than its total.

use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, COUNT_SYNTAX, PER_MINUTE_PRICE_SYNTAX};
use crate::column::table::table;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

table! {
    /// Cluster-wide limits on concurrent calls. Emergency calls are counted, and never refused.
    #[check(check)]
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
    #[serde(default)]
    pub struct ChannelLimits {
        /// Maximum concurrent calls from outside the account to its phones, PBXs and menus. 0 means unlimited.
        inbound_channels: u32 = COUNT_SYNTAX.or(0).since(26),
        /// Maximum concurrent calls that the account places or forwards to the outside. 0 means unlimited.
        outbound_channels: u32 = COUNT_SYNTAX.or(0).since(26),
        /// Maximum concurrent calls of each SIP user, in both directions together. 0 means unlimited.
        line_channels: u32 = COUNT_SYNTAX.or(0).since(26),
        /// Maximum concurrent calls to each DID. 0 means unlimited.
        number_channels: u32 = COUNT_SYNTAX.or(0).since(26),
        /// Further calls that are admitted while all `channels` are in use; see
        /// [Bursting](../billing/products.md#bursting).
        burst_channels: u32 = COUNT_SYNTAX.or(0).since(26),
        /// What such a call costs besides its rate, in the account's currency. It is billed by the second.
        burst_price: Option<Decimal> = PER_MINUTE_PRICE_SYNTAX.optional().since(26),
        /// Whether calls within the account count towards its `channels` and `cps`.
        count_internal_calls: bool = BOOLEAN_SYNTAX.or(true).since(26),
    }
}

impl ChannelLimits {
    const DEFAULT: Self = Self {
        inbound_channels: 0,
        outbound_channels: 0,
        line_channels: 0,
        number_channels: 0,
        burst_channels: 0,
        burst_price: None,
        count_internal_calls: true,
    };

    /// Whether no key is set.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::DEFAULT
    }

    /// The limits without trailing zeros in their price.
    pub(crate) fn normalised(self) -> Self {
        Self { burst_price: self.burst_price.map(|price| price.normalize()), ..self }
    }
}

impl Default for ChannelLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

fn check(limits: &ChannelLimits, fields: &FieldReader<'_, '_>) {
    // An account may take the price from its product.
    if limits.burst_channels > 0 && !fields.has("burst_price") && !fields.has("product") {
        fields.wrong("burst_channels", "`burst_channels` needs a price", "write `burst_price`, which may be \"0\"");
    }
}
