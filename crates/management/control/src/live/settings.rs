//! The services that apply the storage settings: exchanging them, and running the tables' sinks.

use super::Control;
use super::node_query::{NodeQuery, NodeReply};
use crate::MetricSample;
use crate::storage::policy::STORAGE_CHECKS;
use cdr_sinks::{SinkConfig, SinkType};
use schema::{CdrSink, Name, SinkKind, WebhookSecret};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use supervise::{ServiceGroup, ServiceSpec, until_tick};
use tokio::time::sleep;

/// The interval for noticing a change of the tables or the members.
const STORAGE_SETTINGS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The same while a node waits for its tables, so that its first CDR finds the sinks open.
const STARTUP_TABLES_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Every so many ticks, the other nodes are asked even though nothing is known to have changed.
const PEER_SETTINGS_REFRESH_TICKS: u64 = 5;
/// How long a stopping node waits for the tables' sinks to deliver their last CDRs.
const SINK_FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn services(control: &Arc<Control>) -> [ServiceSpec; 2] {
    let sinks = TableDefinedCdrSinks { control: Arc::clone(control), applied: None, running: BTreeMap::new() };
    [
        ServiceSpec::new("settings", Arc::clone(control), |control| async move { exchange_settings(&control).await }),
        ServiceSpec::graceful("sinks", SINK_FLUSH_TIMEOUT, sinks, |mut sinks, shutdown| async move {
            let mut stopped = std::pin::pin!(shutdown.requested());
            loop {
                let pause = sinks.apply().await;
                tokio::select! {
                    biased;
                    () = &mut stopped => break,
                    () = sleep(until_tick(pause)) => {}
                }
            }
            let groups: Vec<_> = std::mem::take(&mut sinks.running).into_values().map(|(_, it)| it.stop()).collect();
            futures_util::future::join_all(groups).await;
        }),
    ]
}

impl Control {
    /// What endangers the cluster's data, or keeps retention from working as configured.
    pub(super) fn storage_warnings(&self) -> Vec<api::StorageWarning> {
        self.local.policy.warnings()
    }

    pub(super) fn storage_samples(&self) -> [MetricSample; STORAGE_CHECKS.len()] {
        let warnings = self.storage_warnings();
        STORAGE_CHECKS.map(|check| {
            let count = warnings.iter().filter(|warning| warning.check == check).count();
            MetricSample::new("tandem_storage_warnings", &[("check", check)], count as f64)
        })
    }
}

async fn exchange_settings(control: &Control) {
    let policy = &control.local.policy;
    let (mut bucket, mut was_doubted) = (policy.configured.bucket.clone(), false);
    for tick in 0_u64.. {
        let wanted = policy.bucket();
        if let Some(store) = control.parts.calls.recording_storage().filter(|_| wanted != bucket) {
            bucket = wanted;
            if let Err((_, error)) = store.set_bucket(bucket.as_ref()) {
                tracing::error!(error, "recording: `s3_url` of [[storage]] is unusable; keeping the former storage");
            }
        }
        let doubt = policy.clock.warning();
        if let Some(warning) = doubt.as_ref().filter(|_| !was_doubted) {
            tracing::warn!("clock: {}; {}", warning.what, warning.fix);
        }
        was_doubted = doubt.is_some();
        let saving = Arc::clone(policy);
        supervise::blocking(move || saving.save()).await;
        if tick.is_multiple_of(PEER_SETTINGS_REFRESH_TICKS) || !policy.is_current() {
            let read = |answer| if let NodeReply::Settings(settings) = answer { Some(settings) } else { None };
            policy.update(control.peers.ask(&NodeQuery::Settings, read).await.replies);
            policy.publish_listeners();
        }
        sleep(until_tick(STORAGE_SETTINGS_CHECK_INTERVAL)).await;
    }
}

/// The sinks of the tables, except those that node.toml overrides.
struct TableDefinedCdrSinks {
    control: Arc<Control>,
    applied: Option<Vec<Arc<CdrSink>>>,
    running: BTreeMap<Name, (Arc<CdrSink>, ServiceGroup)>,
}

impl TableDefinedCdrSinks {
    /// Follows a change of the tables, and returns the pause until the next check.
    async fn apply(&mut self) -> Duration {
        let (parts, local) = (Arc::clone(&self.control.parts), Arc::clone(&self.control.local));
        let view = parts.tables.view();
        // Lost tables must not cost a sink its backlog.
        if view.revision > 0 && parts.tables.is_whole() {
            let mut wanted: Vec<Arc<CdrSink>> = view.tables().sinks().values().cloned().collect();
            wanted.retain(|row| !local.policy.configured.sinks.iter().any(|name| **name == *row.name));
            if self.applied.as_ref() != Some(&wanted) {
                let result = self.change_to(&wanted).await;
                self.applied = result.is_ok().then_some(wanted);
                if let Err(error) = result {
                    tracing::debug!(%error, "cdr: failed to store the cursors of the sinks; retrying");
                }
            }
        }
        if view.revision > 0 && parts.cluster.has_finished_starting() {
            STORAGE_SETTINGS_CHECK_INTERVAL
        } else {
            STARTUP_TABLES_POLL_INTERVAL
        }
    }

    async fn change_to(&mut self, wanted: &[Arc<CdrSink>]) -> Result<(), cdr_log::Error> {
        let (log, local) = (&self.control.parts.cdr, &self.control.local);
        let outdated: Vec<_> = self.running.extract_if(.., |_, (row, _)| !wanted.contains(row)).collect();
        for (_, (_, group)) in outdated {
            group.stop().await;
        }
        for row in wanted {
            if !self.running.contains_key(&row.name) {
                let service = cdr_sinks::feed(log, &sink_config(row), self.control.eraser())?;
                let group = local.tree.start(vec![service]).await;
                self.running.insert(row.name.clone(), (Arc::clone(row), group));
            }
        }
        let own = &local.policy.configured.sinks;
        log.remove_sinks(|name| {
            name != cdr_log::EMBEDDED_STORE_SINK_NAME
                && !self.running.contains_key(name)
                && !own.iter().any(|it| it == name)
        })
    }
}

pub(super) fn sink_config(row: &CdrSink) -> SinkConfig {
    let kind = match row.kind {
        SinkKind::Postgres => SinkType::Postgres,
        SinkKind::ClickHouse => SinkType::ClickHouse,
        SinkKind::Kafka => SinkType::Kafka,
        SinkKind::Http => SinkType::Http,
    };
    let (name, secret) = (Some(row.name.to_string()), row.secret.as_ref().map(WebhookSecret::text));
    SinkConfig { kind, url: row.url.to_string(), name, secret, ca: None }
}
