//! A span of time in which something was in or out of service. The names are part of the stored format.

use primitives::clock::{Instant, Now, Wall};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A node that misses its ticks for longer than this was frozen, and served no calls.
const NODE_STALL_THRESHOLD_MS: u64 = 10_000;
/// The wall clock was set if it departs from the monotonic one by more than this between two ticks.
const CLOCK_STEP_THRESHOLD_MS: u64 = 10_000;

/// What a span is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Subject {
    /// The softswitch as a whole.
    Cluster,
    /// A trunk, as a destination of calls.
    Trunk(Arc<str>),
    /// The service that a customer gets. Its own equipment is not part of it.
    Account(Arc<str>),
    /// The service of all SIP users, whom overload control cannot tell apart.
    Users,
}

/// The state of a subject. Where outages overlap, the one listed first explains the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ServiceCondition {
    /// A node accepted new calls.
    InService,
    /// The same, after a time of which nothing is known: the cluster is new or upgraded, or the clock was set.
    Resumed,
    /// No node accepted new calls.
    SwitchDown,
    /// The gap before [`Self::Resumed`]. It counts neither as downtime nor as time in service.
    NotMeasured,
    /// No gateway of the trunk answered the pings of any node.
    GatewaysDown,
    /// The registration with the carrier failed.
    NotRegistered,
    /// An operator had disabled the trunk.
    Disabled,
    /// The trunks of the account's plan were out of service.
    NoCarrier,
    /// Overload control rejected calls that came from the subject.
    Overloaded,
    /// Consecutive attempts to the trunk, or outgoing calls of the account, failed.
    CallsFailed,
    /// Tandem failed to deliver consecutive calls to the account's DIDs.
    IncomingFailed,
}

impl ServiceCondition {
    /// The name in the API.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::InService | Self::Resumed => "in_service",
            Self::NotMeasured => "not_measured",
            Self::SwitchDown => "switch_down",
            Self::GatewaysDown => "gateways_down",
            Self::NotRegistered => "not_registered",
            Self::Disabled => "disabled",
            Self::NoCarrier => "no_carrier",
            Self::Overloaded => "overloaded",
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
    pub condition: ServiceCondition,
    /// The start.
    pub since: Wall,
    /// The exclusive end; `None` while it lasts.
    pub until: Option<Wall>,
}

/// One node's current time in service. Its span always has an end, because the node may fail at any moment.
#[derive(Debug, Default)]
pub struct NodeUptime {
    span: Option<Span>,
    ticked: Instant,
    /// Whether the time before the next span is unknown, and not an outage.
    resumes: bool,
}

impl NodeUptime {
    /// Extends the span; call it about once per second. Returns the previous span if that is over. `is_recorded` is
    /// whether the cluster has recorded its time in service so far.
    pub fn tick(&mut self, now: Now, is_serving: bool, is_recorded: bool) -> Option<Span> {
        let elapsed_ms = self.elapsed_ms(now.mono);
        let last = self.span.as_ref().and_then(|span| span.until);
        let is_stepped = last.is_some_and(|last| now.wall.0.abs_diff(last.0 + elapsed_ms) > CLOCK_STEP_THRESHOLD_MS);
        let ended = self.span.take_if(|_| !is_serving || is_stepped || elapsed_ms > NODE_STALL_THRESHOLD_MS);
        self.ticked = now.mono;
        self.resumes |= is_stepped || !is_recorded;
        if is_serving {
            let condition =
                if std::mem::take(&mut self.resumes) { ServiceCondition::Resumed } else { ServiceCondition::InService };
            let span =
                self.span.get_or_insert(Span { subject: Subject::Cluster, condition, since: now.wall, until: None });
            span.until = span.until.max(Some(now.wall));
        }
        ended
    }

    /// The span up to the last tick; `None` if the node is out of service.
    #[must_use]
    pub fn current(&self) -> Option<Span> {
        self.span.clone()
    }

    /// The span up to `now`, unless the node has stalled. A node that started since the last tick would otherwise seem
    /// to end an outage.
    #[must_use]
    pub fn until(&self, now: Instant) -> Option<Span> {
        let since_tick_ms =
            Some(self.elapsed_ms(now)).filter(|elapsed| *elapsed <= NODE_STALL_THRESHOLD_MS).unwrap_or(0);
        self.current().map(|span| Span { until: span.until.map(|ticked| Wall(ticked.0 + since_tick_ms)), ..span })
    }

    fn elapsed_ms(&self, now: Instant) -> u64 {
        now.as_micros().saturating_sub(self.ticked.as_micros()) / 1_000
    }
}
