//! `[account.self_service]`: what the provider lets a customer do.

use crate::column::CustomerRight;
use crate::column::syntax::{BOOLEAN_SYNTAX, number};
use crate::column::table::table;
use serde::{Deserialize, Serialize};

table! {
    /// What the account's customer may [do itself](../console/self-service.md), in the portal and with the API. A
    /// product has the same keys in `[product.self_service]`.
    #[section(heading = "`[account.self_service]`")]
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
    #[serde(default)]
    pub struct SelfService {
        /// Change where its DIDs lead.
        forwarding: bool = BOOLEAN_SYNTAX.or(true),
        /// Change the IP addresses of its trunks.
        addresses: bool = BOOLEAN_SYNTAX.or(true),
        /// Change the passwords of its trunks and SIP users.
        passwords: bool = BOOLEAN_SYNTAX.or(true),
        /// Listen to its recordings.
        recordings: Option<bool> = BOOLEAN_SYNTAX.optional().unset("only with API tokens"),
        /// Change and delete its SIP users, and add some until it has this many. 0 allows none of that.
        phones: u32 = number(0..=10_000).or(0),
        /// Manage its ring groups, menus, queues, conference rooms, opening hours and announcements.
        call_flows: bool = BOOLEAN_SYNTAX.or(false),
        /// Place calls, and [control](../integrate/call-control.md) and listen to its live calls.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        call_control: bool = BOOLEAN_SYNTAX.or(false).since(20),
        /// Restrict the countries that it and its SIP users can call.
        allowed_countries: bool = BOOLEAN_SYNTAX.or(false),
        /// Change its mail addresses and low-balance threshold.
        notifications: bool = BOOLEAN_SYNTAX.or(false),
        /// Create and revoke its API tokens.
        api_keys: bool = BOOLEAN_SYNTAX.or(false),
        /// Invite colleagues to the portal, and remove them.
        colleagues: bool = BOOLEAN_SYNTAX.or(false),
        /// Change its `channels`, up to this many. 0 allows no change.
        #[serde(skip_serializing_if = "is_zero")]
        max_channels: u32 = number(0..=100_000).or(0).since(26),
        /// The fewest `channels` that it may choose. It can never choose unlimited channels.
        #[serde(skip_serializing_if = "is_zero")]
        min_channels: u32 = number(0..=100_000).or(0).since(26),
        /// Correct the emergency addresses of its account, trunks, SIP users and DIDs.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        emergency_addresses: bool = BOOLEAN_SYNTAX.or(false).since(26),
        /// Block callers.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        block_callers: bool = BOOLEAN_SYNTAX.or(false).since(26),
        /// Divert all its numbers, and end a diversion.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        divert_all: bool = BOOLEAN_SYNTAX.or(false).since(26),
        /// Delete its recordings.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        delete_recordings: bool = BOOLEAN_SYNTAX.or(false).since(26),
        /// [Resell](../billing/resellers.md): manage its own customers, and add some until it has this many. 0 allows
        /// none of that.
        #[serde(skip_serializing_if = "is_zero")]
        customers: u32 = number(0..=10_000).or(0).since(29),
    }
}

const fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Default for SelfService {
    fn default() -> Self {
        Self {
            forwarding: true,
            addresses: true,
            passwords: true,
            recordings: None,
            phones: 0,
            call_flows: false,
            call_control: false,
            allowed_countries: false,
            notifications: false,
            api_keys: false,
            colleagues: false,
            max_channels: 0,
            min_channels: 0,
            emergency_addresses: false,
            block_callers: false,
            divert_all: false,
            delete_recordings: false,
            customers: 0,
        }
    }
}

impl SelfService {
    /// Whether the customer has this right.
    #[must_use]
    pub const fn grants(&self, right: CustomerRight) -> bool {
        match right {
            CustomerRight::Forwarding => self.forwarding,
            CustomerRight::Addresses => self.addresses,
            CustomerRight::Passwords => self.passwords,
            CustomerRight::Recordings => matches!(self.recordings, Some(true)),
            CustomerRight::Phones => self.phones > 0,
            CustomerRight::CallFlows => self.call_flows,
            CustomerRight::CallControl => self.call_control,
            CustomerRight::Countries => self.allowed_countries,
            CustomerRight::Notifications => self.notifications,
            CustomerRight::ApiKeys => self.api_keys,
            CustomerRight::Colleagues => self.colleagues,
            CustomerRight::Channels => self.max_channels > 0,
            CustomerRight::EmergencyAddress => self.emergency_addresses,
            CustomerRight::BlockedCallers => self.block_callers,
            CustomerRight::Diversion => self.divert_all,
            CustomerRight::DeleteRecordings => self.delete_recordings,
            CustomerRight::Customers => self.customers > 0,
        }
    }
}
