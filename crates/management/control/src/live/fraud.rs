//! Runs fraud control. Every node meters its counted legs, sends the sums to all nodes and ends the calls that an
//! incident forbids. The Raft leader also checks the sums, and commits incidents and histories.

use super::Control;
use super::node_query::{NodeQuery, NodeReply};
use crate::billing::incidents;
use api::show_time;
use call::CallId;
use events::Event;
use fraud::{AccountActivityReport, ChangeOutcome, Incident, LegUsageMeter, StoreChange};
use futures_util::future::join_all;
use primitives::clock::Wall;
use schema::EventType;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use supervise::{PanicSafeBatch, ServiceSpec};
use switch::fraud_feed::FraudLegEvent;
use tokio::time::{Interval, MissedTickBehavior};

/// The interval of metering and of checking.
const FRAUD_METER_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which histories are updated and old incidents closed.
const FRAUD_MAINTENANCE_INTERVAL: Duration = Duration::from_secs(600);
/// The most entries in one report to another node, unless one account has more.
const MAX_FRAUD_REPORT_ENTRIES: usize = 1000;
/// The most histories in one Raft entry.
const FRAUD_HISTORIES_PER_RAFT_ENTRY: usize = 16;
/// How far back the leader looks for actions whose event may be missing, in milliseconds. This covers a change of
/// leader; the event log drops duplicates.
const FRAUD_EVENT_LOOKBACK_MS: u64 = 120_000;

fn ticks(every: Duration) -> Interval {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// The services of fraud control. Metering never waits for Raft, so calls are ended without a quorum too.
pub(super) fn services(control: &Arc<Control>) -> [ServiceSpec; 3] {
    // A leg is reported only once, so a restarted service needs the same meter to see the calls that are up.
    let metering = (Arc::clone(control), LegUsageMeter::default(), PanicSafeBatch::default());
    let parts = Arc::clone(&control.parts);
    [
        ServiceSpec::new("fraud_meter", metering, |mut state| async move {
            let (control, meter, backlog) = &mut *state;
            control.meter_calls(meter, backlog).await;
        })
        .with_queue(move || parts.fraud.queued_count() as u64),
        ServiceSpec::new("fraud_detector", Arc::clone(control), |control| async move { control.detect_fraud().await }),
        ServiceSpec::new("fraud_history", Arc::clone(control), |control| async move { control.keep_histories().await }),
    ]
}

impl Control {
    async fn meter_calls(&self, meter: &mut LegUsageMeter<CallId>, backlog: &mut PanicSafeBatch<FraudLegEvent>) {
        let (mut ticks, parts) = (ticks(FRAUD_METER_INTERVAL), &self.parts);
        loop {
            ticks.tick().await;
            backlog.process(|| parts.fraud.take_events(), |(at, leg, observation)| meter.observe(at, leg, observation));
            meter.retain(|call| parts.calls.controls_call(call));
            let view = parts.tables.view();
            for (call, _) in meter.legs().filter(|(_, leg)| view.blocks().ends(view.tables(), leg)) {
                parts.calls.end_for_fraud(call);
            }
            drop(view);
            let activity = meter.report(supervise::now().mono);
            join_all(batches(activity).into_iter().map(|batch| self.send_activity(batch))).await;
        }
    }

    async fn send_activity(&self, activity: Vec<AccountActivityReport>) {
        let question = NodeQuery::Fraud { node: self.parts.cluster.own_node_id(), activity };
        let read = |answer: NodeReply| (answer == NodeReply::Fraud).then_some(());
        tokio::join!(self.local.answer(question.clone()), self.peers.ask(&question, read));
    }

    fn leads(&self) -> bool {
        self.parts.tables.leadership().borrow().me
    }

    async fn detect_fraud(&self) {
        let (mut ticks, tables) = (ticks(FRAUD_METER_INTERVAL), &self.parts.tables);
        loop {
            ticks.tick().await;
            if !self.leads() {
                continue;
            }
            let now = supervise::now();
            let changes = self.local.fraud.lock().check(now, tables.view().tables(), &tables.fraud());
            join_all(changes.into_iter().map(|change| self.commit_fraud(change))).await;
            let since = Wall(now.wall.0.saturating_sub(FRAUD_EVENT_LOOKBACK_MS));
            let events: Vec<Event> = tables.fraud().incidents.values().flat_map(|one| events_of(one, since)).collect();
            if !events.is_empty()
                && let Err(error) = self.events().blocking(move |log| log.publish(&events)).await
            {
                tracing::warn!(%error, "fraud: failed to store the events of an incident; retrying");
            }
        }
    }

    async fn keep_histories(&self) {
        let (mut ticks, tables) = (ticks(FRAUD_MAINTENANCE_INTERVAL), &self.parts.tables);
        loop {
            ticks.tick().await;
            let now = supervise::now();
            if !self.leads() || !tables.is_whole() {
                self.local.fraud.lock().expire(now.mono);
                continue;
            }
            let view = tables.view();
            let learnt = self.local.fraud.lock().learn(now, view.tables(), &tables.fraud());
            let mut changes = tables.fraud().expired(now.wall, |account| view.account(account).is_some());
            drop(view);
            changes.extend(learnt.chunks(FRAUD_HISTORIES_PER_RAFT_ENTRY).map(|some| StoreChange::Learn(some.to_vec())));
            for change in changes {
                self.commit_fraud(change).await;
            }
        }
    }

    /// Commits a change. One that fails is proposed again by a later check, if it is still due.
    async fn commit_fraud(&self, change: StoreChange) {
        let finding = if let StoreChange::Detect { finding, .. } = &change { Some(finding.clone()) } else { None };
        let error = match self.parts.tables.change_fraud(change).await {
            Ok(ChangeOutcome::Full) => Some("too many incidents are open".to_owned()),
            Ok(ChangeOutcome::Done | ChangeOutcome::NotFound | ChangeOutcome::Closed) => None,
            Err(error) => Some(error.to_string()),
        };
        let Some(fraud::Finding { account, reason, .. }) = finding else { return };
        match error {
            None => tracing::warn!(%account, reason, "fraud: opened or extended an incident; see `tandem fraud`"),
            Some(error) => {
                metrics::counter!("tandem_fraud_unrecorded_total").increment(1);
                tracing::warn!(%account, reason, error, "fraud: failed to record an incident; no action is taken");
            }
        }
    }
}

/// Splits a node's activity into reports of bounded size.
fn batches(all: Vec<AccountActivityReport>) -> Vec<Vec<AccountActivityReport>> {
    let (mut batches, mut entries) = (Vec::<Vec<AccountActivityReport>>::new(), 0);
    for activity in all {
        entries += activity.entries();
        match batches.last_mut().filter(|_| entries <= MAX_FRAUD_REPORT_ENTRIES) {
            Some(batch) => batch.push(activity),
            None => {
                entries = activity.entries();
                batches.push(vec![activity]);
            }
        }
    }
    batches
}

/// The events for the actions of an incident that were taken or undone after `since`.
fn events_of(incident: &Incident, since: Wall) -> Vec<Event> {
    let taken = incident.actions.iter().map(|(action, one)| (EventType::FraudAction, action, &one.taken));
    let undone = incident
        .actions
        .iter()
        .filter_map(|(action, one)| Some((EventType::FraudUndone, action, one.undone.as_ref()?)));
    let recent = taken.chain(undone).filter(|(_, _, stamp)| stamp.at > since);
    recent
        .map(|(kind, action, stamp)| {
            let api::Incident { id, account, rule, reason, group, destinations, .. } = incidents::shown(incident);
            let data = json!({
                "incident": id, "account": account, "action": action, "by": stamp.by,
                "rule": rule, "reason": reason, "group": group, "destinations": destinations,
            });
            Event::new(kind, (&account, &format!("{id} {action} {}", stamp.at.0)), show_time(stamp.at), &data)
        })
        .collect()
}
