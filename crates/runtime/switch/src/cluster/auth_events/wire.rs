//! Authentication events as the messages of `sip.proto`.

use crate::cluster::WireFormat;
use protection::auth::{Ban, BanCause, BanSubject, ClusterAuthEvent, DigestUsage};
use proto::auth_event::Content;
use proto::{AuthBan, AuthEvent, AuthFailure, BanReason, DigestUse, WireConvert as _};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The events of one message.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct AuthEventBatch(pub(super) Vec<ClusterAuthEvent>);

impl WireFormat for AuthEventBatch {
    type Protobuf = proto::AuthEvents;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::AuthEvents { events: self.0.into_iter().map(event_to_wire).collect() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self(message.events.into_iter().filter_map(event_from_wire).collect()))
    }
}

fn event_to_wire(event: ClusterAuthEvent) -> AuthEvent {
    let content = match event {
        ClusterAuthEvent::Failed { source, user } => {
            Content::Failed(AuthFailure { source: source.to_string(), user: user.map(String::from) })
        }
        ClusterAuthEvent::Banned(Ban { subject, reason, remaining }) => {
            let reason = match reason {
                BanCause::Guessing => BanReason::Guessing,
                BanCause::Scanning => BanReason::Scanning,
            };
            Content::Banned(AuthBan {
                subject: subject.to_string(),
                reason: reason.into(),
                remaining_ns: remaining.into_wire(),
            })
        }
        ClusterAuthEvent::Lifted(subject) => Content::Lifted(subject.to_string()),
        ClusterAuthEvent::Trusted(hash) => Content::Trusted(hash),
        ClusterAuthEvent::Used(DigestUsage { response, request, issued }) => {
            Content::Used(DigestUse { response, request, issued })
        }
    };
    AuthEvent { content: Some(content) }
}

fn event_from_wire(event: AuthEvent) -> Option<ClusterAuthEvent> {
    Some(match event.content? {
        Content::Failed(AuthFailure { source, user }) => {
            ClusterAuthEvent::Failed { source: source.parse().ok()?, user: user.map(Box::from) }
        }
        Content::Banned(AuthBan { subject, reason, remaining_ns }) => {
            let reason = match BanReason::try_from(reason).ok()? {
                BanReason::Guessing => BanCause::Guessing,
                BanReason::Scanning => BanCause::Scanning,
            };
            ClusterAuthEvent::Banned(Ban {
                subject: BanSubject::parse(&subject)?,
                reason,
                remaining: Duration::from_nanos(remaining_ns),
            })
        }
        Content::Lifted(subject) => ClusterAuthEvent::Lifted(BanSubject::parse(&subject)?),
        Content::Trusted(hash) => ClusterAuthEvent::Trusted(hash),
        Content::Used(DigestUse { response, request, issued }) => {
            ClusterAuthEvent::Used(DigestUsage { response, request, issued })
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<AuthEventBatch>(&[
            &[1, 1, 0, 0, 192, 0, 2, 1, 1, 1, b'a'],
            &[1, 2, 1, 0, 0, 192, 0, 2, 1, 1, 9, 8, 1, 1, 1, b'a', 0, 7, 0],
            &[1, 1, 2, 0, 1, 32, 1, 13, 184, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0],
            &[1, 2, 3, 9, 4, 5, 6, 7],
        ]);
    }
}
