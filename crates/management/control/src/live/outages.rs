//! Records availability. Every node reports its own time in service and the outages that its calls reveal, and one node
//! reports the states of trunks.

mod states;

use super::Control;
use crate::ControlPlane as _;
use availability::{SPAN_RETENTION_MS, ServiceCondition, Span, SpanLogChange, Subject};
use primitives::clock::{Now, Wall};
use states::TrunkStates;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use supervise::{ServiceSpec, blocking};
use tokio::sync::Notify;

/// The seconds between writes to the node's disk. Nothing else shows when the last node crashed, so that outage seems
/// up to this much longer.
const UPTIME_SAVE_INTERVAL_SECONDS: u64 = 5;
/// The interval at which a node replicates its time in service. It matters only if the node's disk is lost.
const UPTIME_REPLICATION_INTERVAL_MS: u64 = 600_000;

pub(super) fn service(control: &Arc<Control>, data_dir: &Path) -> ServiceSpec {
    ServiceSpec::new("availability", (Arc::clone(control), data_dir.join("availability")), |state| async move {
        let (control, file) = &*state;
        // A slow disk or a lost quorum must not delay the ticks, which would look like an outage.
        let (save, replicate) = (Notify::new(), Notify::new());
        tokio::join!(
            control.track_uptime(&save, &replicate),
            control.save_spans(file, &save),
            control.replicate_spans(&replicate)
        );
    })
}

impl Control {
    fn corrected_now(&self) -> Wall {
        self.parts.cluster.corrected_time(supervise::now().wall)
    }

    async fn track_uptime(&self, save: &Notify, replicate: &Notify) {
        let (tables, outages) = (&self.parts.tables, &self.parts.trunks.outages);
        let mut overloaded = BTreeMap::new();
        for tick in 0..u64::MAX {
            self.second.notified().await;
            // Until the first upgrade is complete, older nodes serve calls without recording it.
            let has_begun = tables.availability().spans().next().is_some();
            let all_record = tables.records_availability();
            let is_serving = (has_begun || all_record) && tables.revision() > 0 && self.ready().is_ok();
            let now = Now { wall: self.corrected_now(), ..supervise::now() };
            let ended = self.uptime.lock().tick(now, is_serving, has_begun && all_record);
            overloaded = self.record_overload(&overloaded, now.wall);
            let current = self.uptime.lock().current();
            let due = current.filter(|span| tables.availability().lacks(span, UPTIME_REPLICATION_INTERVAL_MS));
            for span in ended.iter().chain(&due) {
                outages.pending.lock().insert(span);
            }
            if ended.is_some() || tick.is_multiple_of(UPTIME_SAVE_INTERVAL_SECONDS) {
                outages.forget_old_failures(supervise::now().wall);
                save.notify_one();
            }
            replicate.notify_one();
        }
    }

    /// Records the last second as an outage of those who are losing calls to overload, and returns since when they
    /// have.
    fn record_overload(&self, earlier: &BTreeMap<Subject, Wall>, now: Wall) -> BTreeMap<Subject, Wall> {
        let mut current = BTreeMap::new();
        for subject in self.parts.calls.list_overload_victims() {
            let since = earlier.get(&subject).copied().unwrap_or_else(|| Wall(now.0.saturating_sub(1_000)));
            let span = Span { subject, condition: ServiceCondition::Overloaded, since, until: Some(now) };
            self.parts.trunks.outages.pending.lock().insert(&span);
            current.insert(span.subject, since);
        }
        current
    }

    async fn save_spans(&self, file: &Path, due: &Notify) {
        let path = file.to_owned();
        let mut saved: Vec<Span> = blocking(move || state_file::load(&path)).await.unwrap_or_default();
        for span in &saved {
            self.parts.trunks.outages.pending.lock().insert(span);
        }
        loop {
            due.notified().await;
            let (path, spans) = (file.to_owned(), self.pending_spans());
            if spans != saved {
                match blocking(move || state_file::save(&path, &spans).map(|()| spans)).await {
                    Ok(spans) => saved = spans,
                    Err(error) => tracing::debug!(%error, "availability: failed to save the time in service; retrying"),
                }
            }
        }
    }

    async fn replicate_spans(&self, due: &Notify) {
        let (tables, pending, mut states) =
            (&self.parts.tables, &self.parts.trunks.outages.pending, TrunkStates::default());
        loop {
            due.notified().await;
            let mut spans = states.changes(self).await;
            spans.extend(pending.lock().spans());
            // Expiry reads the whole log, so it accompanies only these rare entries.
            let has_uptime = spans.iter().any(|span| span.subject == Subject::Cluster);
            let expire =
                has_uptime.then(|| Wall(self.local.policy.clock.for_deletion().0.saturating_sub(SPAN_RETENTION_MS)));
            match tables.change_availability(SpanLogChange { spans: spans.clone(), expire }).await {
                Ok(()) => spans.iter().for_each(|span| pending.lock().remove(span)),
                Err(error) => tracing::debug!(%error, "availability: failed to replicate outages; retrying"),
            }
        }
    }
}
