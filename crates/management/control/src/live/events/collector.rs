//! Collects this node's events from the call feed, the CDR log and the table history.
//!
//! The CDR log and the table history are on disk. The collector's positions in them advance only after the events are
//! stored, so a crash loses no event from these two sources. A CDR also keeps its replica until another node has its
//! events, so that they survive the loss of this node's disk.

use super::calls::{self, CallStage};
use super::recordings::PendingRecordingEvents;
use super::reports_for_cluster;
use crate::live::Control;
use crate::live::local::LocalResponder;
use api::show_time;
use cdr_log::EventConsumer;
use events::{EVENT_RETENTION, Event, SubscribedTypes};
use primitives::clock::Wall;
use raft_store::RevisionInfo;
use schema::resource::Audience;
use schema::{EventType, PortOrder, Row, RowKey};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use supervise::{PanicSafeBatch, ServiceSpec, ServiceStateGuard};
use switch::feed::{BindingChange, EventReport};
use tokio::time::Instant;

/// The interval at which new events are collected. Each collection that finds an event takes one disk sync.
const EVENT_COLLECTION_INTERVAL: Duration = supervise::BATCH_TICK;
/// The interval while nothing subscribes to the events of calls in progress or of registrations.
const SLOW_EVENT_COLLECTION_INTERVAL: Duration = Duration::from_millis(200);
/// The longest time between two collections while no source has news. Each also applies the subscriptions.
const MAX_COLLECTION_PAUSE: Duration = Duration::from_secs(1);
/// The delay before collecting events again after a failure.
const EVENT_COLLECTION_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The most CDRs turned into events in one collection.
const MAX_CDRS_PER_EVENT_BATCH: usize = 2000;
/// The largest revision that is searched for port orders and emergency addresses, in rows. A larger one is an import
/// or a restore.
const MAX_REVISION_SEARCH_ROWS: u64 = 20_000;

type EventCollectionError = Box<dyn std::error::Error + Send + Sync>;

pub(super) fn service(control: &Arc<Control>) -> ServiceSpec {
    let (state, feed) = ((EventCollector::new(control), PanicSafeBatch::default()), Arc::clone(&control.parts.feed));
    ServiceSpec::new("event_collector", state, run).with_queue(move || feed.queued_count() as u64)
}

async fn run(mut state: ServiceStateGuard<(EventCollector, PanicSafeBatch<EventReport>)>) {
    let local = Arc::clone(&state.0.local);
    loop {
        state.0.recordings.poll();
        let collect = move || {
            let (collector, reports) = &mut *state;
            (collector.collect(reports), state)
        };
        let collected;
        (collected, state) = supervise::blocking(collect).await;
        let (demand, is_idle) = (local.events.demand(), collected.is_ok() && state.0.idle_revision.is_some());
        let is_complete = collected.is_ok();
        let interval = if demand.needs_reports() { EVENT_COLLECTION_INTERVAL } else { SLOW_EVENT_COLLECTION_INTERVAL };
        let pause = match collected {
            Ok(()) => supervise::until_tick(interval),
            Err(error) => {
                tracing::error!(%error, "events: failed to write to the event log; only call and table events are retried");
                EVENT_COLLECTION_RETRY_DELAY
            }
        };
        tokio::time::sleep(pause).await;
        let next_configuration = Instant::now() + MAX_COLLECTION_PAUSE;
        while is_complete && !state.0.has_news(demand) && Instant::now() < next_configuration {
            tokio::time::sleep(supervise::until_tick(interval)).await;
        }
        while is_idle && state.0.stays_idle() {
            tokio::time::sleep(supervise::until_tick(SLOW_EVENT_COLLECTION_INTERVAL)).await;
        }
    }
}

struct EventCollector {
    local: Arc<LocalResponder>,
    cdrs: EventConsumer,
    recordings: PendingRecordingEvents,
    /// A position in the CDR log that waits for the events of the recordings below this number.
    unannounced: Option<(u64, u64)>,
    /// A position in the CDR log, and the sequence number of the event that must be replicated before it is committed.
    uncommitted: Option<(u64, u64)>,
    /// The position of the next CDR row, as of the last check at which no event needed the CDRs. Reading starts
    /// there, so that it misses no row written between two checks.
    first_row: u64,
    /// The table revision as of the last check at which events were not being recorded; `None` while recording.
    idle_revision: Option<u64>,
    /// The events of the current collection. After a panic, the next collection publishes them first.
    unpublished: Vec<Event>,
}

impl EventCollector {
    fn new(control: &Arc<Control>) -> Self {
        let (local, recordings) = (Arc::clone(&control.local), PendingRecordingEvents::new(Arc::clone(control)));
        let (cdrs, first_row) = (local.parts.cdr.event_consumer(), local.parts.cdr.next_row_number());
        let idle_revision = (!local.events.is_recording()).then(|| local.parts.tables.revision());
        Self {
            local,
            cdrs,
            recordings,
            unannounced: None,
            uncommitted: None,
            first_row,
            idle_revision,
            unpublished: Vec::new(),
        }
    }

    /// Whether a collection would find anything that the last one has not, which was made for `demand`.
    fn has_news(&self, demand: SubscribedTypes) -> bool {
        let (parts, events) = (&self.local.parts, &self.local.events);
        let has_rows =
            if demand.needs_cdrs() { self.cdrs.is_behind() } else { self.first_row != parts.cdr.next_row_number() };
        has_rows
            || parts.feed.queued_count() > 0
            || !self.recordings.has_none_before(u64::MAX)
            || events.demand() != demand
            || self.idle_revision.unwrap_or_else(|| events.revision()) != parts.tables.revision()
    }

    /// Moves on without the disk, and so without another thread, if there is still no subscriber.
    fn stays_idle(&mut self) -> bool {
        let (next_row, view) = (self.local.parts.cdr.next_row_number(), self.local.parts.tables.view());
        let is_idle = view.tables().webhooks().is_empty() && !self.local.events.is_recording();
        if is_idle {
            (self.first_row, self.idle_revision) = (next_row, Some(view.revision));
        }
        is_idle
    }

    fn collect(&mut self, reports: &mut PanicSafeBatch<EventReport>) -> Result<(), EventCollectionError> {
        let local = Arc::clone(&self.local);
        let (parts, events) = (&local.parts, &local.events);
        let (next_row, view) = (parts.cdr.next_row_number(), parts.tables.view());
        // Tables that are being fetched again lack webhooks that still exist.
        if parts.tables.is_whole() {
            events.configure(view.tables().webhooks().values().filter(|row| row.push.is_empty()).cloned().collect())?;
        }
        if events.demand().needs_cdrs() {
            self.cdrs.open_at(self.first_row)?;
        } else {
            (self.first_row, self.uncommitted, self.unannounced) = (next_row, None, None);
            self.recordings.forget_located();
            self.cdrs.delete_cursor()?;
        }
        if !events.is_recording() {
            self.idle_revision = Some(view.revision);
            return Ok(());
        }
        if let Some(revision) = self.idle_revision.take() {
            events.set_revision(revision);
        }
        events.publish(&self.unpublished)?;
        self.unpublished.clear();
        // CDRs are read first and published last, so that they follow their calls' reports.
        let rows = self.cdrs.read_rows(MAX_CDRS_PER_EVENT_BATCH)?;
        let written: Vec<Event> = rows.iter().flat_map(|row| self.implied(row, CallStage::Written)).collect();
        let mut bindings = 0;
        let convert = |report: EventReport| {
            bindings += u64::from(matches!(report, EventReport::Binding { .. }));
            let found = self.reported(report);
            self.unpublished.extend(found);
        };
        reports.process(|| parts.feed.take_reports(), convert);
        self.unpublished.extend(written.into_iter().chain(self.recordings.located()));
        let published = events.publish(&self.unpublished);
        self.unpublished = Vec::new();
        published.inspect_err(|_| metrics::counter!("tandem_events_lost_total").increment(bindings))?;
        self.recordings.forget_located();
        rows.iter().for_each(|row| self.recordings.add(row));
        self.unannounced =
            self.unannounced.or(self.cdrs.advance_past_read().map(|position| (position, self.recordings.next)));
        let announced = self.unannounced.take_if(|(_, next)| self.recordings.has_none_before(*next));
        let advanced = announced.map(|(position, _)| (position, events.head()));
        // The older position stays, because under load the latest event is never replicated yet.
        self.uncommitted = self.uncommitted.or(advanced);
        if let Some((position, _)) = self.uncommitted.take_if(|(_, head)| events.is_replicated(*head)) {
            self.cdrs.commit_position(position)?;
        }
        Ok(self.revisions(view.revision)?)
    }

    /// The events of a row that have a subscriber, and that the log lacks.
    fn implied(&self, row: &cdr::Cdr, stage: CallStage) -> Vec<Event> {
        let (events, demand) = (&self.local.events, self.local.events.demand());
        let may_repeat = |kind| {
            matches!(
                (kind, stage),
                (EventType::CallStarted, CallStage::Answered | CallStage::Written)
                    | (EventType::CallAnswered, CallStage::Written)
            )
        };
        let is_known =
            |kind, call: &str| may_repeat(kind) && events.knows(&Event::id_of(kind, call, "")).unwrap_or(false);
        calls::implied(row, stage, |kind, call| demand.has(kind) && !is_known(kind, call))
    }

    fn reported(&self, report: EventReport) -> Vec<Event> {
        match report {
            EventReport::Offered(_) | EventReport::Answered(_) if !self.local.events.demand().needs_live_calls() => {
                Vec::new()
            }
            EventReport::Offered(row) => self.implied(&self.cdrs.columns_of_unstored_row(*row), CallStage::Offered),
            EventReport::Answered(row) => self.implied(&self.cdrs.columns_of_unstored_row(*row), CallStage::Answered),
            EventReport::Action(call, action, at) => vec![calls::of_action(&call.to_string(), &action, at)],
            EventReport::Binding { aor, change, at } => vec![self.binding(&aor, &change, at)],
        }
    }

    fn binding(&self, aor: &str, change: &BindingChange, at: Wall) -> Event {
        let (kind, contact, reason) = match change {
            BindingChange::Bound(contact) => (EventType::RegistrationAdded, contact, "registered"),
            BindingChange::Removed(contact) => (EventType::RegistrationLost, contact, "removed"),
            BindingChange::Expired(contact) => (EventType::RegistrationLost, contact, "expired"),
        };
        let view = self.local.parts.tables.view();
        let (name, realm) = aor.trim_start_matches("sip:").rsplit_once('@').unwrap_or_default();
        let (table, account) = match realm {
            "trunk.invalid" => ("trunk", view.trunk(name).and_then(|trunk| trunk.account.as_deref())),
            _ => ("user", view.user(name).and_then(|user| user.account.as_deref())),
        };
        let contact = sip::push::without_token(contact);
        let account = account.unwrap_or_default();
        let data = json!({ table: name, "account": account, "contact": contact, "reason": reason });
        Event::new(kind, (aor, &format!("{} {contact}", at.0)), show_time(at), &data).visible_to(account, &data)
    }

    /// Publishes an event for each table revision that has none yet. Only one node does so. The others only track its
    /// position, to continue from there if that node fails.
    fn revisions(&self, current: u64) -> Result<(), events::Error> {
        let (parts, events) = (&self.local.parts, &self.local.events);
        let (mut reported, now) = (events.revision(), supervise::now().wall);
        if reported == current {
            return Ok(());
        }
        let mut missing = Vec::new();
        for info in parts.tables.history().into_iter().rev().filter(|info| info.revision <= current) {
            let is_old = Duration::from_millis(now.0.saturating_sub(info.at.0)) > EVENT_RETENTION;
            let id = Event::id_of(EventType::TableChanged, "", &occurrence(&info));
            if info.revision <= reported || is_old || events.knows(&id)? {
                reported = info.revision;
                break;
            }
            missing.push(info);
        }
        if reports_for_cluster(parts) {
            // The event of the revision comes last, because it marks the revision as reported.
            let of_revision = |info: &RevisionInfo| {
                let mut found = port_orders(&parts.tables, info);
                if events.demand().has(EventType::LocationChanged) {
                    found.extend(location_changes(&parts.tables, info));
                }
                found.push(changed(info));
                found
            };
            events.publish(&missing.iter().rev().flat_map(of_revision).collect::<Vec<_>>())?;
            reported = current;
        }
        events.set_revision(reported);
        Ok(())
    }
}

/// The text that makes a table revision's event unique. It includes the time, because a cluster that is restored from a
/// backup reuses revision numbers.
fn occurrence(info: &RevisionInfo) -> String {
    format!("{} {}", info.revision, info.at.0)
}

/// An event for each port order that a revision created or changed.
fn port_orders(handle: &raft_store::Handle, info: &RevisionInfo) -> Vec<Event> {
    let view = handle.view();
    if view.tables().ports().is_empty() || info.added + info.changed + info.deleted > MAX_REVISION_SEARCH_ROWS {
        return Vec::new();
    }
    let rows = handle.written(info.revision).inspect_err(|error| {
        tracing::warn!(%error, revision = info.revision, "events: failed to read a revision; its port orders get no event");
    });
    let event = |row: Row| {
        let Row::Port(order) = &row else { return None };
        let audiences = [Audience::Provider, Audience::Customer(order.account.clone())];
        let shown = Row::Port(PortOrder { saved_settings: Vec::new(), ..PortOrder::clone(order) }.into());
        let [all, own] = audiences.map(|audience| view.tables().to_json(&shown, &audience));
        let event = Event::new(EventType::PortChanged, (&order.name, &occurrence(info)), show_time(info.at), &all);
        Some(event.visible_to(&order.account, &own))
    };
    rows.into_iter().flatten().filter_map(event).collect()
}

/// An event for each emergency address that a revision added, changed or removed.
fn location_changes(handle: &raft_store::Handle, info: &RevisionInfo) -> Vec<Event> {
    if info.added + info.changed + info.deleted > MAX_REVISION_SEARCH_ROWS {
        return Vec::new();
    }
    let (replaced, written) = match (handle.read_replaced_rows(info.revision), handle.written(info.revision)) {
        (Ok(replaced), Ok(written)) => (replaced, written),
        (Err(error), _) | (_, Err(error)) => {
            tracing::warn!(%error, revision = info.revision, "events: failed to read a revision; its addresses get no event");
            return Vec::new();
        }
    };
    let mut versions = BTreeMap::<RowKey, (Option<Row>, Option<Row>)>::new();
    for row in replaced.into_iter().filter(|row| row.location().is_some()) {
        let key = row.key();
        versions.entry(key).or_default().0 = Some(row);
    }
    for row in written.into_iter().filter(|row| row.location().is_some()) {
        let key = row.key();
        versions.entry(key).or_default().1 = Some(row);
    }
    let view = handle.view();
    let show = |row: &Option<Row>| Some(view.tables().to_json(row.as_ref()?, &Audience::Provider)["location"].take());
    let mut events = Vec::new();
    for (key, (was, now)) in versions {
        if was.as_ref().and_then(Row::location) == now.as_ref().and_then(Row::location) {
            continue;
        }
        let account = now.as_ref().or(was.as_ref()).and_then(Row::account).map_or("", |account| account);
        let data = json!({
            "table": key.kind().plural(),
            "key": key.id(),
            "account": account,
            "location": show(&now),
            "previous": show(&was),
            "revision": info.revision,
        });
        let event =
            Event::new(EventType::LocationChanged, (&key.to_string(), &occurrence(info)), show_time(info.at), &data);
        events.push(event.visible_to(account, &data));
    }
    events
}

fn changed(info: &RevisionInfo) -> Event {
    let RevisionInfo { revision, comment, added, changed, deleted, .. } = info;
    let data =
        json!({ "revision": revision, "comment": comment, "added": added, "changed": changed, "deleted": deleted });
    Event::new(EventType::TableChanged, ("", &occurrence(info)), show_time(info.at), &data)
}
