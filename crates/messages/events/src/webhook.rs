//! Delivers events to the webhooks that this node is responsible for, with one task per webhook.
//!
//! A webhook's position is replicated like the events. A node that takes over starts there, so whatever its
//! predecessor had not finished is sent again.
//!
//! Without a quorum no node is responsible. An isolated node therefore delivers to every webhook, and leaves out only
//! the events of the nodes that it reaches.

pub(crate) mod attempts;
pub(crate) mod post;
mod window;

use crate::cursor::Cursor;
use crate::event::Filter;
use crate::log::ReadResult;
use crate::{EVENT_RETENTION, Error, Events, stream};
use attempts::WebhookAttempt;
use post::JsonPostClient;
use schema::Webhook;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use supervise::{AccountConcurrencyLimiter, ConcurrencyPermit};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use window::{PendingEvent, WebhookDeliveryWindow, WebhookPayload};

/// The most requests in progress on a node for webhooks without an account, beyond the one that every webhook can
/// always send.
const PROVIDER_WEBHOOK_CONCURRENCY: usize = 256;
/// The same for the webhooks of all accounts.
const TOTAL_CUSTOMER_WEBHOOK_CONCURRENCY: usize = 64;
/// The part of [`TOTAL_CUSTOMER_WEBHOOK_CONCURRENCY`] that the webhooks of one account may use.
const WEBHOOK_CONCURRENCY_PER_ACCOUNT: usize = 16;
/// The interval for checking whether a retry is due, a webhook has changed, or its delivery has moved to another node,
/// and for announcing the webhooks' positions.
const WEBHOOK_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The most events read at a time.
const WEBHOOK_PAGE_EVENTS: usize = 250;

/// Starts and stops the delivery tasks, one per webhook. A changed webhook gets a new task, which retries at once with
/// the new settings.
pub(crate) async fn supervise(events: &Arc<Events>) {
    let (mut tasks, slots) = (
        JoinSet::new(),
        Arc::new(AccountConcurrencyLimiter::new(
            PROVIDER_WEBHOOK_CONCURRENCY,
            TOTAL_CUSTOMER_WEBHOOK_CONCURRENCY,
            WEBHOOK_CONCURRENCY_PER_ACCOUNT,
        )),
    );
    let mut running = BTreeMap::<String, (Arc<Webhook>, AbortHandle)>::new();
    loop {
        let all = events.webhooks.lock().clone();
        let is_isolated = events.cluster.is_isolated();
        let ours: Vec<_> = all.iter().filter(|webhook| is_isolated || events.cluster.delivers(&webhook.name)).collect();
        running.values().filter(|(webhook, _)| !ours.contains(&webhook)).for_each(|(_, task)| task.abort());
        running.retain(|_, (_, task)| !task.is_finished());
        crate::reap(&mut tasks);
        for webhook in ours {
            running.entry(webhook.name.to_string()).or_insert_with(|| {
                let sender = WebhookSender::new(Arc::clone(events), Arc::clone(webhook), Arc::clone(&slots));
                (Arc::clone(webhook), tasks.spawn(sender.run()))
            });
        }
        events.lags.lock().retain(|name, _| running.contains_key(name));
        events.attempts.retain(|name| all.iter().any(|webhook| *webhook.name == *name));
        if events.has_unannounced_deliveries.swap(false, Ordering::Relaxed) {
            events.announcements.send_replace(());
        }
        tokio::time::sleep(supervise::until_tick(WEBHOOK_CHECK_INTERVAL)).await;
    }
}

/// The slots for one webhook's requests.
struct WebhookRequestSlots {
    /// One slot that slow receivers of other webhooks cannot take.
    reserved: AccountConcurrencyLimiter,
    shared: Arc<AccountConcurrencyLimiter>,
}

impl WebhookRequestSlots {
    fn new(shared: Arc<AccountConcurrencyLimiter>) -> Self {
        Self { reserved: AccountConcurrencyLimiter::new(1, 0, 0), shared }
    }

    async fn acquire(&self, account: Option<&str>) -> ConcurrencyPermit {
        tokio::select! {
            biased;
            slot = self.reserved.acquire(None) => slot,
            slot = self.shared.acquire(account) => slot,
        }
    }
}

/// The delivery of one webhook.
struct WebhookSender {
    events: Arc<Events>,
    webhook: Arc<Webhook>,
    filter: Filter,
    slots: Arc<WebhookRequestSlots>,
    /// The event log position after the events that are delivered or are in memory awaiting delivery.
    read: Cursor,
    window: WebhookDeliveryWindow,
    requests: JoinSet<(u64, (WebhookAttempt, Option<Duration>))>,
}

impl WebhookSender {
    fn new(events: Arc<Events>, webhook: Arc<Webhook>, shared: Arc<AccountConcurrencyLimiter>) -> Self {
        let account = webhook.account.as_deref().map(str::to_owned);
        let filter = Filter { types: webhook.events.clone(), account, is_operator: false };
        let (read, window, requests) = (Cursor::default(), WebhookDeliveryWindow::default(), JoinSet::new());
        Self { events, webhook, filter, slots: Arc::new(WebhookRequestSlots::new(shared)), read, window, requests }
    }

    async fn run(mut self) {
        let (client, mut changed) = (JsonPostClient::new(&self.webhook.url), self.events.log.changed.subscribe());
        loop {
            changed.mark_unchanged();
            let has_more = self.fill().await.unwrap_or_else(|error| {
                tracing::error!(%error, webhook = &*self.webhook.name, "events: failed to read the event log; retrying");
                false
            });
            for (number, attempt, payload) in self.window.start_due(supervise::now().mono) {
                let (client, webhook, slots) = (client.clone(), Arc::clone(&self.webhook), Arc::clone(&self.slots));
                let events = Arc::clone(&self.events);
                self.requests
                    .spawn(async move { (number, send(&events, &client, &webhook, &slots, &payload, attempt).await) });
            }
            self.report();
            let mut finished = tokio::select! {
                Some(finished) = self.requests.join_next() => Some(finished),
                _ = changed.changed() => None,
                () = std::future::ready(()), if has_more => None,
                () = tokio::time::sleep(supervise::until_tick(WEBHOOK_CHECK_INTERVAL)) => None,
            };
            while let Some(result) = finished.take().or_else(|| self.requests.try_join_next()) {
                // A request panicked. The supervisor starts over from the stored position.
                let Ok((number, (attempt, retry_after))) = result else {
                    return supervise::worker_failed(crate::SERVICE_NAME);
                };
                if let Some(delay) = retry_after {
                    self.window.pause(supervise::now().mono, delay);
                }
                self.finish(number, attempt);
            }
        }
    }

    /// Reads further events into the set awaiting delivery, if it has room, and returns whether there may be more.
    async fn fill(&mut self) -> Result<bool, Error> {
        if let Some(delivered) = self.events.log.subscriptions().delivered.get(&*self.webhook.name) {
            self.read.merge(delivered);
        }
        let mut cursor = self.read.clone();
        if !self.events.cluster.delivers(&self.webhook.name) {
            let reachable = self.events.reachable.lock();
            cursor.0.retain(|origin, _| !reachable.values().any(|theirs| theirs == origin));
        }
        let is_behind = |(origin, head): (&String, &u64)| cursor.of(origin).is_some_and(|read| read < *head);
        if self.window.room() < WEBHOOK_PAGE_EVENTS || !self.events.log.heads().0.iter().any(is_behind) {
            return Ok(false);
        }
        match self.events.read(cursor, WEBHOOK_PAGE_EVENTS).await? {
            ReadResult::Gap(until) => {
                tracing::error!(
                    webhook = &*self.webhook.name,
                    "events: events expired before they were delivered to the webhook; sending it a `gap` event instead"
                );
                metrics::counter!("tandem_events_lost_total").increment(1);
                let positions = until.0.keys().map(|origin| (origin.clone(), self.read.of(origin).unwrap_or(0)));
                let before = Cursor(positions.collect());
                let gap = WebhookPayload::Gap(stream::gap(&until));
                self.window.push(PendingEvent::new(before, String::new(), supervise::now().wall, gap));
                self.read.merge(&until);
                Ok(true)
            }
            ReadResult::Entries(entries) => {
                let has_more = entries.len() == WEBHOOK_PAGE_EVENTS;
                for entry in entries {
                    self.read.advance(&entry.origin, entry.sequence);
                    let Some(view) = self.filter.view(&entry.event) else { continue };
                    let before = Cursor([(entry.origin, entry.sequence - 1)].into());
                    let stored = primitives::clock::Wall(entry.sequence / 1000);
                    let subject = entry.event.subject.clone();
                    self.window.push(PendingEvent::new(
                        before,
                        subject,
                        stored,
                        WebhookPayload::Event { event: entry.event, view },
                    ));
                }
                Ok(has_more)
            }
        }
    }

    fn finish(&mut self, number: u64, attempt: WebhookAttempt) {
        // Giving an event up advances the position on all nodes, so one wrong clock must not cause it.
        let now = primitives::clock::Now { wall: self.events.cluster.confirmed_time(), ..supervise::now() };
        let (name, was_failing) = (&*self.webhook.name, self.window.is_failing());
        let result = if attempt.error.is_none() { "delivered" } else { "failed" };
        metrics::counter!("tandem_webhook_attempts_total", "result" => result).increment(1);
        if self.window.finish(number, attempt.error.is_none(), now) {
            tracing::error!(
                webhook = name,
                event = attempt.event,
                "events: the webhook did not accept an event within {EVENT_RETENTION:?}; the event is dropped"
            );
            metrics::counter!("tandem_events_lost_total").increment(1);
        }
        match (was_failing, self.window.is_failing()) {
            (false, true) => tracing::warn!(webhook = name, error = attempt.error, "events: a webhook fails; retrying"),
            (true, false) => {
                tracing::info!(webhook = name, "events: a failing webhook has recovered and accepts events again")
            }
            (true, true) | (false, false) => {}
        }
        self.events.attempts.add(attempt);
    }

    /// Publishes the position up to which the webhook's events are delivered, and the age of its oldest undelivered
    /// event.
    fn report(&self) {
        let (name, position) = (&*self.webhook.name, self.window.delivered(&self.read));
        if let Some(delivered) = self.events.log.subscriptions().delivered.get_mut(name)
            && !delivered.covers(&position)
        {
            delivered.merge(&position);
            self.events.has_unannounced_deliveries.store(true, Ordering::Relaxed);
        }
        self.events.lags.lock().insert(name.to_owned(), self.window.lag(supervise::now().wall));
    }
}

/// Makes one request. Also returns how long the receiver asks to be left alone.
async fn send(
    events: &Events,
    client: &JsonPostClient,
    webhook: &Webhook,
    slots: &WebhookRequestSlots,
    payload: &WebhookPayload,
    attempt: u32,
) -> (WebhookAttempt, Option<Duration>) {
    let _slot = slots.acquire(webhook.account.as_deref()).await;
    let message = match payload {
        WebhookPayload::Gap(message) => message.clone(),
        WebhookPayload::Event { event, view } => {
            event.message(view, |all, shown, at| events.cluster.redacted(all, shown, at))
        }
    };
    let (at, began) = (supervise::now().wall, Instant::now());
    let key = webhook.secret.as_ref().map_or(&[][..], schema::WebhookSecret::key);
    let headers = post::signed_headers(key, &message, at.0 / 1000);
    let response = client.send(headers, message.body).await;
    let retry_after = response.as_ref().ok().and_then(|response| response.retry_after);
    let attempt = WebhookAttempt {
        webhook: webhook.name.to_string(),
        event: message.id,
        kind: message.kind,
        at,
        attempt,
        duration: began.elapsed(),
        status: response.as_ref().ok().map(|response| response.status),
        error: post::accepted(response).err(),
    };
    (attempt, retry_after)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn slow_receivers_leave_slots_for_every_other_webhook() {
        let (shared, mut held) = (
            Arc::new(AccountConcurrencyLimiter::new(
                PROVIDER_WEBHOOK_CONCURRENCY,
                TOTAL_CUSTOMER_WEBHOOK_CONCURRENCY,
                WEBHOOK_CONCURRENCY_PER_ACCOUNT,
            )),
            Vec::new(),
        );
        let mut saturate = |account: Option<&str>| {
            let (capacity, before) = (WebhookRequestSlots::new(Arc::clone(&shared)), held.len());
            held.extend(
                (0..window::INITIAL_WEBHOOK_CONCURRENCY).filter_map(|_| capacity.acquire(account).now_or_never()),
            );
            held.len() - before
        };
        assert_eq!((0..12).map(|_| saturate(Some("slow"))).sum::<usize>(), 12 + WEBHOOK_CONCURRENCY_PER_ACCOUNT);
        assert_eq!(["a", "b", "c", "d", "e"].map(|account| saturate(Some(account))), [16, 16, 16, 4, 1]);
        assert_eq!(saturate(None), window::INITIAL_WEBHOOK_CONCURRENCY);
    }
}
