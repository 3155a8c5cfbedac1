//! Lists fraud incidents, and takes or undoes their actions. Every node holds all of them.

use crate::MetricSample;
use api::{DEFAULT_LISTING_ROWS, IncidentAction, IncidentFilter, Incidents, Principal, Problem, show_time};
use fraud::{ActionRecord, ActionStamp, ChangeOutcome, Incident, StoreChange};
use raft_store::Handle;
use schema::FraudAction;
use std::collections::BTreeMap;

/// A page of incidents, the newest first.
#[must_use]
pub fn list(tables: &Handle, filter: &IncidentFilter) -> Incidents {
    let store = tables.fraud();
    let mut matching = (store.incidents.range(..filter.after.unwrap_or(u64::MAX)).rev().map(|(_, incident)| incident))
        .filter(|incident| filter.closed || incident.is_open())
        .filter(|incident| filter.account.as_deref().is_none_or(|account| *account == *incident.finding.account));
    let incidents: Vec<_> = matching.by_ref().take(filter.limit.unwrap_or(DEFAULT_LISTING_ROWS)).map(shown).collect();
    let next = matching.next().and(incidents.last()).map(|last| last.id.to_string());
    Incidents { incidents, more: next.is_some(), next }
}

/// One incident.
///
/// # Errors
/// 404 if there is none with this ID.
pub fn get(tables: &Handle, id: u64) -> Result<api::Incident, Problem> {
    tables.fraud().incidents.get(&id).map(shown).ok_or_else(|| not_found(id))
}

/// Takes a further action in an open incident, on all nodes, and returns the incident.
///
/// # Errors
/// The action or the incident is unknown, the incident is closed, or the cluster has no quorum.
pub async fn take(tables: &Handle, id: u64, action: &str, by: &Principal) -> Result<api::Incident, Problem> {
    commit(tables, id, StoreChange::Take { id, action: parse(action)?, stamp: stamp(by) }).await
}

/// Undoes an action on all nodes, and returns the incident. Undoing `alert` undoes all actions and closes the incident.
///
/// # Errors
/// The action or the incident is unknown, or the cluster has no quorum.
pub async fn undo(tables: &Handle, id: u64, action: &str, by: &Principal) -> Result<api::Incident, Problem> {
    commit(tables, id, StoreChange::Undo { id, action: parse(action)?, stamp: stamp(by) }).await
}

async fn commit(tables: &Handle, id: u64, change: StoreChange) -> Result<api::Incident, Problem> {
    match tables.change_fraud(change).await? {
        ChangeOutcome::Done | ChangeOutcome::Full => get(tables, id),
        ChangeOutcome::NotFound => Err(not_found(id)),
        ChangeOutcome::Closed => Err(Problem::new(409, format!("fraud incident {id} is closed"))
            .hint("block the destination with the trunk's `deny` or a screen instead")),
    }
}

fn parse(action: &str) -> Result<FraudAction, Problem> {
    FraudAction::of_word(action).ok_or_else(|| {
        let hint = format!("use one of {}", FraudAction::WORDS.join(", "));
        Problem::new(422, "there is no such fraud action").field("action").hint(hint)
    })
}

fn stamp(by: &Principal) -> ActionStamp {
    ActionStamp { at: supervise::now().wall, by: Some(by.token.clone()) }
}

fn not_found(id: u64) -> Problem {
    Problem::new(404, format!("there is no fraud incident {id}")).hint("`tandem fraud --closed` lists the incidents")
}

pub(crate) fn shown(incident: &Incident) -> api::Incident {
    let action = |(action, ActionRecord { taken, undone }): (&FraudAction, &ActionRecord)| IncidentAction {
        action: action.to_string(),
        taken: show_time(taken.at),
        taken_by: taken.by.clone(),
        undone: undone.as_ref().map(|stamp| show_time(stamp.at)),
        undone_by: undone.as_ref().and_then(|stamp| stamp.by.clone()),
    };
    let (finding, alert) = (&incident.finding, incident.actions.get(&FraudAction::Alert));
    api::Incident {
        id: incident.id,
        account: finding.account.to_string(),
        state: if incident.is_open() { "open" } else { "closed" }.to_owned(),
        opened: alert.map(|alert| show_time(alert.taken.at)).unwrap_or_default(),
        rule: finding.rule.as_str().to_owned(),
        reason: finding.reason.clone(),
        group: finding.rule.group().map(ToString::to_string),
        destinations: finding.destinations.iter().map(ToString::to_string).collect(),
        actions: incident.actions.iter().map(action).collect(),
    }
}

/// The open incidents per account and active action. Only the leader reports them, since all nodes have the same.
pub(crate) fn samples(tables: &Handle) -> Vec<MetricSample> {
    let leads = tables.leadership().borrow().me;
    let (store, mut counts) = (tables.fraud(), BTreeMap::<(&str, &str), u32>::new());
    for incident in store.incidents.values().filter(|_| leads) {
        for action in incident.actions.keys().filter(|action| incident.is_active(**action)) {
            *counts.entry((&incident.finding.account, action.as_str())).or_default() += 1;
        }
    }
    let sample = |((account, action), count): ((&str, &str), u32)| {
        MetricSample::new("tandem_fraud_incidents", &[("account", account), ("action", action)], f64::from(count))
    };
    counts.into_iter().map(sample).collect()
}
