//! A call's decisions and their reasons, for the SIP trace. Notes have no effect on the call.

use routing::{Attempt, AttemptTarget};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One decision. Trunk, user and plan names are as they were in the tables at the time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TraceNote {
    /// The sender of the call was identified.
    Recognised {
        /// The sender.
        from: SourceOrDestination,
        /// How the sender was identified.
        by: IdentificationMethod,
    },
    /// The call was challenged or rejected, because its sender is unknown or not allowed to call.
    TurnedAway {
        /// The final status: 401 is a digest challenge, and 0 means no response.
        code: u16,
    },
    /// Routes were selected.
    Planned {
        /// The number of planned attempts.
        attempts: u32,
        /// The LRN of a ported number; otherwise empty.
        lrn: Arc<str>,
        /// An emergency call, which is exempt from limits.
        emergency: bool,
    },
    /// An attempt starts by requesting a channel.
    Attempt {
        /// The attempt number, starting at 1.
        number: u32,
        /// The destination.
        to: SourceOrDestination,
        /// The routing plan that selected the destination; `None` if a DID leads there directly.
        plan: Option<Arc<str>>,
        /// The routing plan's prefix that matched the called number.
        prefix: Box<str>,
        /// The DID whose destination or `on_failure` led to this attempt; otherwise empty.
        forwarded_by: Box<str>,
    },
    /// The attempt is deferred because its trunk is known to be unavailable. The next attempt reuses its number.
    PutOff {
        /// The attempt number.
        attempt: u32,
    },
    /// An INVITE is sent for an attempt.
    Calling {
        /// The attempt number.
        attempt: u32,
        /// The gateway's name in the tables; `None` for a registered contact.
        gateway: Option<Arc<str>>,
    },
    /// The caller's STIR/SHAKEN signature was verified, or an attempt was to be signed.
    Stir {
        /// The attempt number; `None` for the caller's leg.
        attempt: Option<u32>,
        /// The result.
        text: Box<str>,
    },
    /// A party's audio is missing, or has returned.
    AudioGap {
        /// Whether the party is on leg A.
        is_caller: bool,
        /// The gap's length so far in milliseconds; 0 if it turned out to be silence suppression.
        gap_ms: u32,
        /// Whether the gap is over.
        has_ended: bool,
    },
    /// The audio of a CDR row had a fault.
    AudioFault {
        /// As in the CDR column `audio_fault`.
        fault: Box<str>,
        /// As in the CDR column `audio_diagnosis`.
        diagnosis: Box<str>,
    },
    /// A trunk's rule acted.
    Rule {
        /// The attempt number for an egress rule; 0 for an ingress rule.
        attempt: u32,
        /// The trunk.
        trunk: Arc<str>,
        /// The rule's position in its list, starting at 1.
        rule: u32,
        /// What it did.
        what: String,
    },
    /// A lookup ended, or something else was found out that the call is routed or sent with.
    Found {
        /// The source and the result, as text.
        what: Box<str>,
    },
}

/// The source or destination of a call. Checkpoints store it too, so the order of the variants is fixed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceOrDestination {
    /// A trunk, at its gateways.
    Trunk(Arc<str>),
    /// A trunk, at the contact that it registered with us.
    Registered(Arc<str>),
    /// A SIP user.
    Line(Arc<str>),
}

/// How the sender of a call was identified.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IdentificationMethod {
    /// The sender was identified by its source address.
    Address,
    /// The sender was identified by its source address, which several trunks share, and the tech prefix that it
    /// dialled.
    TechPrefix,
    /// The sender was identified by digest authentication.
    Digest,
    /// The sender was identified by a name in its TLS certificate.
    Certificate,
    /// The API has placed the call for it.
    Api,
}

impl SourceOrDestination {
    pub(crate) fn from_attempt_target(target: &AttemptTarget) -> Self {
        match target {
            AttemptTarget::Trunk(trunk) => Self::Trunk(trunk.name.clone()),
            AttemptTarget::Registered(trunk) => Self::Registered(trunk.name.clone()),
            AttemptTarget::User(user) => Self::Line(user.name.clone()),
        }
    }
}

impl TraceNote {
    pub(crate) fn for_attempt(number: u32, plan: &Attempt) -> Self {
        Self::Attempt {
            number,
            to: SourceOrDestination::from_attempt_target(&plan.target),
            plan: plan.plan.clone(),
            prefix: plan.prefix.to_string().into(),
            forwarded_by: plan
                .forwarded_by
                .as_ref()
                .filter(|row| row.user().is_none())
                .map_or_else(Box::default, |row| row.number.to_string().into()),
        }
    }
}
