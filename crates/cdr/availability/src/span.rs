//! A span of time in which something was in or out of service. The names are part of the stored format.

use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A node that misses its ticks for longer than this was frozen, and served no calls. The wall clock measures
/// it, because the monotonic one stands still while a machine is suspended.
const STALL_MS: u64 = 10_000;

/// What a span is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Subject {
    /// The softswitch as a whole.
    Cluster,
    /// A trunk, as a destination of calls.
    Trunk(Arc<str>),
    /// The service that a customer gets. Its own equipment is not part of it.
    Account(Arc<str>),
}

/// The state of a subject. Where outages overlap, the one listed first explains the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Condition {
    /// A node accepted new calls.
    InService,
    /// No node did.
    SwitchDown,
    /// No gateway of the trunk answered the pings of any node.
    GatewaysDown,
    /// The registration with the carrier failed.
    NotRegistered,
    /// An operator had disabled the trunk.
    Disabled,
    /// The trunks of the account's plan were out of service.
    NoCarrier,
    /// Consecutive attempts to the trunk, or outgoing calls of the account, failed.
    CallsFailed,
    /// Tandem failed to deliver consecutive calls to the account's DIDs.
    IncomingFailed,
}

impl Condition {
    /// The name in the API.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::InService => "in_service",
            Self::SwitchDown => "switch_down",
            Self::GatewaysDown => "gateways_down",
            Self::NotRegistered => "not_registered",
            Self::Disabled => "disabled",
            Self::NoCarrier => "no_carrier",
            Self::CallsFailed => "calls_failed",
            Self::IncomingFailed => "incoming_failed",
        }
    }
}

/// A time in which a subject was in one condition. Subject, condition and start identify it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Span {
    /// What it is about.
    pub subject: Subject,
    /// The subject's state.
    pub condition: Condition,
    /// The start.
    pub since: Wall,
    /// The exclusive end; `None` while it lasts.
    pub until: Option<Wall>,
}

/// One node's current time in service. Its span always has an end, because the node may fail at any moment.
#[derive(Debug, Default)]
pub struct Uptime(Option<Span>);

impl Uptime {
    /// Extends the span; call it about once per second. Returns the previous span if that is over.
    pub fn tick(&mut self, now: Wall, is_serving: bool) -> Option<Span> {
        let is_recent = |last: Wall| (last.0..=last.0 + STALL_MS).contains(&now.0);
        let ended = self.0.take_if(|span| !is_serving || !span.until.is_some_and(is_recent));
        if is_serving {
            let new = Span { subject: Subject::Cluster, condition: Condition::InService, since: now, until: None };
            self.0.get_or_insert(new).until = Some(now);
        }
        ended
    }

    /// The span up to the last tick; `None` if the node is out of service.
    #[must_use]
    pub fn current(&self) -> Option<Span> {
        self.0.clone()
    }
}
