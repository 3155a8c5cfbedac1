//! Requests to the gateways that send push notifications.
//!
//! They are signed like events, but bypass the log: a late one is useless, and its token is a secret.

use crate::event::{self, SubscriberMessage};
use crate::webhook::post::{JsonPostClient, accepted, signed_headers};
use parking_lot::Mutex;
use schema::{Name, Webhook};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The most requests in progress per gateway, and to all gateways.
const PUSH_GATEWAY_CONCURRENCY_LIMITS: [usize; 2] = [32, 128];

/// This node's connections to push gateways.
pub struct PushGateways {
    by_url: Mutex<BTreeMap<Name, (JsonPostClient, Arc<Semaphore>)>>,
    slots: Semaphore,
}

impl Default for PushGateways {
    fn default() -> Self {
        Self { by_url: Mutex::default(), slots: Semaphore::new(PUSH_GATEWAY_CONCURRENCY_LIMITS[1]) }
    }
}

impl PushGateways {
    /// Posts a message of type `kind` once; `nonce` makes its ID unique. It waits for a free connection, so the caller
    /// needs a deadline.
    ///
    /// # Errors
    /// Returns the reason if there was no 2xx response.
    pub async fn send(&self, gateway: &Webhook, kind: &str, data: &Value, nonce: u64) -> Result<(), String> {
        let (client, own) = self.client(&gateway.url);
        let _slots = (own.acquire().await, self.slots.acquire().await);
        let (now, id) = (supervise::now().wall, event::id(&format!("{nonce} {data}")));
        let message = SubscriberMessage::new(id, kind, &event::timestamp(now), &data.to_string());
        let secret = gateway.secret.as_ref().ok_or("it has no secret")?;
        let headers = signed_headers(secret.key(), &message, now.0 / 1000);
        accepted(client.send(headers, message.body).await)
    }

    fn client(&self, url: &Name) -> (JsonPostClient, Arc<Semaphore>) {
        let mut by_url = self.by_url.lock();
        // Some of them are no longer in the tables.
        if by_url.len() > Webhook::MAX_ROWS {
            by_url.clear();
        }
        by_url
            .entry(url.clone())
            .or_insert_with(|| (JsonPostClient::new(url), Arc::new(Semaphore::new(PUSH_GATEWAY_CONCURRENCY_LIMITS[0]))))
            .clone()
    }
}
