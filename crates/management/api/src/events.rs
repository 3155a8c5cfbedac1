//! The event stream's parameters, and the webhooks' delivery log.

use crate::Missing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which events a stream delivers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EventFilter {
    /// Only these event types, separated by commas, such as `call.answered,call.ended`.
    pub types: Option<String>,
    /// Only the events of this account. This hides no costs or carriers; the header `Tandem-Account` does.
    pub account: Option<String>,
    /// Resume after this `id` of an earlier stream. The header `Last-Event-ID` takes precedence.
    pub after: Option<String>,
}

/// Which delivery attempts to list.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeliveryFilter {
    /// Only those of this webhook.
    pub webhook: Option<String>,
    /// Only those of this account's webhooks.
    pub account: Option<String>,
    /// Only those that failed.
    pub failed: bool,
    /// Continue after this position, the `next` of the previous page.
    pub after: Option<String>,
    /// Maximum number of rows to return; 1,000 by default.
    #[schemars(range(min = 1, max = crate::MAX_LISTING_ROWS))]
    pub limit: Option<usize>,
}

/// Recent attempts to deliver events to webhooks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Deliveries {
    /// The newest first.
    pub deliveries: Vec<Delivery>,
    /// Whether there are older ones.
    pub more: bool,
    /// The value of `after` for the next page; absent on the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The nodes that did not respond, whose attempts are not listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
}

/// One HTTP request to a webhook.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    /// When the request began.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// The webhook's name.
    pub webhook: String,
    /// The event's ID, as in the header `webhook-id`.
    pub event: String,
    /// The event's type.
    pub event_type: String,
    /// The number of this node's attempts to deliver the event, including this one.
    pub attempt: u32,
    /// The response's HTTP status; absent if there was no response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Why the attempt failed; absent if the event was delivered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The time until the response or the failure.
    pub duration_ms: u64,
    /// The node that sent the request.
    pub node: String,
}
