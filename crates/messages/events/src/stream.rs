//! A reader that keeps its own cursor, for Server-Sent Events.

use crate::cursor::Cursor;
use crate::event::{Filter, SubscriberMessage};
use crate::log::ReadResult;
use crate::{Error, Events};
use primitives::clock::Wall;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;

/// The most events read at a time.
const STREAM_PAGE_EVENTS: usize = 256;

/// An open stream. Events are recorded while one exists, and for an hour afterwards.
pub struct StreamSubscription {
    events: Arc<Events>,
    filter: Filter,
    cursor: Cursor,
    /// The subscriber has yet to learn that it missed events: its cursor names an origin that no node has any more, or
    /// is from a time when not all types were recorded.
    has_gap: bool,
    changed: watch::Receiver<()>,
}

impl Events {
    /// Opens an event stream after `cursor`, or else at the present. All reachable nodes are recording events once this
    /// returns.
    ///
    /// # Errors
    /// The log cannot be written.
    pub async fn subscribe(
        self: &Arc<Self>,
        filter: Filter,
        cursor: Option<Cursor>,
    ) -> Result<StreamSubscription, Error> {
        self.want(u64::MAX);
        let has_all = self.poll_all().await;
        self.blocking(|events| events.log.save()).await?;
        self.streams.fetch_add(1, Ordering::Relaxed);
        let heads = self.log.heads();
        let partial_until = self.log.subscriptions().partial_until;
        let lacks_types = cursor.as_ref().is_some_and(|cursor| time_of(cursor).0 < partial_until);
        let mut cursor = cursor.unwrap_or_else(|| heads.clone());
        let origins = cursor.0.len();
        cursor.0.retain(|origin, _| !has_all || heads.of(origin).is_some());
        let has_gap = lacks_types || cursor.0.len() < origins;
        Ok(StreamSubscription {
            events: Arc::clone(self),
            filter,
            cursor,
            has_gap,
            changed: self.log.changed.subscribe(),
        })
    }
}

impl StreamSubscription {
    /// The position after everything read so far, including events that the filter dropped.
    #[must_use]
    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Waits for the next messages, each with the position after it. `None` once the node stops or its log fails; the
    /// subscriber should then resume on another node. Cancel-safe.
    pub async fn next(&mut self) -> Option<Vec<(Cursor, SubscriberMessage)>> {
        if std::mem::take(&mut self.has_gap) {
            return Some(vec![(self.cursor.clone(), SubscriberMessage::gap(supervise::now().wall))]);
        }
        let mut stopping = self.events.stopping.subscribe();
        while !*stopping.borrow_and_update() {
            self.changed.mark_unchanged();
            // An origin that is new to the subscriber is read from its start.
            self.events.log.heads().0.keys().for_each(|origin| self.cursor.advance(origin, 0));
            let cursor = self.cursor.clone();
            let entries = match self.events.read(cursor, STREAM_PAGE_EVENTS).await {
                Ok(ReadResult::Entries(entries)) => entries,
                Ok(ReadResult::Gap(until)) => {
                    self.cursor.merge(&until);
                    return Some(vec![(self.cursor.clone(), gap(&until))]);
                }
                Err(error) => {
                    tracing::error!(%error, "events: failed to read the event log; closing a client's event stream");
                    return None;
                }
            };
            if entries.is_empty() {
                tokio::select! {
                    _ = self.changed.changed() => {}
                    _ = stopping.changed() => {}
                }
            }
            let redact = |all: &str, shown: &str, at: &str| self.events.cluster.redacted(all, shown, at);
            let mut messages = Vec::new();
            for entry in entries {
                self.cursor.advance(&entry.origin, entry.sequence);
                messages
                    .extend(self.filter.message(&entry.event, redact).map(|message| (self.cursor.clone(), message)));
            }
            if !messages.is_empty() {
                return Some(messages);
            }
        }
        None
    }
}

impl Drop for StreamSubscription {
    fn drop(&mut self) {
        self.events.streams.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The message for a gap that ends at this position.
pub(crate) fn gap(until: &Cursor) -> SubscriberMessage {
    SubscriberMessage::gap(time_of(until))
}

fn time_of(cursor: &Cursor) -> Wall {
    Wall(cursor.0.values().max().map_or(0, |sequence| sequence / 1000))
}
