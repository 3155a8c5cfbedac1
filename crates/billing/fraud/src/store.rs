//! The replicated state of fraud control: incidents and account histories. Every node applies the same changes.

use crate::blocks::BlockingIncidentIndex;
use crate::history::AccountRiskHistory;
use crate::incident::{ActionRecord, ActionStamp, Finding, Incident};
use primitives::clock::Wall;
use schema::{FraudAction, Name};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most incidents kept. The oldest closed one makes room for a new one.
const MAX_INCIDENTS: usize = 10_000;
/// How long after an operator closes an incident the same threshold opens no new one. The calls that caused it stay in
/// the hourly counts for that long.
const REOPEN_GRACE_MS: u64 = 3_600_000;
/// How long an incident that only alerts stays open.
const ALERT_LIFETIME_MS: u64 = 24 * 3_600_000;

/// A change of the [`IncidentAndHistoryStore`]. Applying one twice has the same result as applying it once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreChange {
    /// Opens an incident, or extends the open one for the same account and rule.
    Detect {
        /// What was found.
        finding: Finding,
        /// The account's configured actions.
        actions: Vec<FraudAction>,
        /// The time of the finding.
        at: Wall,
    },
    /// Takes a further action in an open incident.
    Take {
        /// The incident.
        id: u64,
        /// The action.
        action: FraudAction,
        /// The time and the operator.
        stamp: ActionStamp,
    },
    /// Undoes an action. Undoing the alert closes the incident.
    Undo {
        /// The incident.
        id: u64,
        /// The action.
        action: FraudAction,
        /// The time and the operator.
        stamp: ActionStamp,
    },
    /// Replaces the histories of these accounts. `None` deletes one.
    Learn(Vec<(Name, Option<AccountRiskHistory>)>),
}

/// The result of a [`StoreChange`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangeOutcome {
    /// The store is as the change requires.
    Done,
    /// There is no such incident.
    NotFound,
    /// The incident is closed, so no action can be taken in it.
    Closed,
    /// The store is full of open incidents.
    Full,
}

/// A record that a [`StoreChange`] has written or deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreRecordKey {
    /// The incident with this ID.
    Incident(u64),
    /// The history of this account.
    History(Name),
}

/// All incidents and account histories.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IncidentAndHistoryStore {
    /// The incidents by ID.
    pub incidents: BTreeMap<u64, Incident>,
    /// The histories by account.
    pub histories: BTreeMap<Name, AccountRiskHistory>,
}

impl IncidentAndHistoryStore {
    /// Applies a change, and returns the records to write to disk.
    pub fn apply(&mut self, change: &StoreChange) -> (ChangeOutcome, Vec<StoreRecordKey>) {
        match change {
            StoreChange::Detect { finding, actions, at } => self.detect(finding, actions, *at),
            StoreChange::Take { id, action, stamp } => self.update(*id, |incident| {
                if !incident.is_open() {
                    return ChangeOutcome::Closed;
                }
                if !incident.is_active(*action) {
                    incident.actions.insert(*action, ActionRecord { taken: stamp.clone(), undone: None });
                }
                ChangeOutcome::Done
            }),
            StoreChange::Undo { id, action, stamp } => self.update(*id, |incident| {
                incident.undo(*action, stamp);
                ChangeOutcome::Done
            }),
            StoreChange::Learn(histories) => {
                for (account, history) in histories {
                    match history {
                        Some(history) => self.histories.insert(account.clone(), history.clone()),
                        None => self.histories.remove(account),
                    };
                }
                (
                    ChangeOutcome::Done,
                    histories.iter().map(|(account, _)| StoreRecordKey::History(account.clone())).collect(),
                )
            }
        }
    }

    fn update(
        &mut self,
        id: u64,
        change: impl FnOnce(&mut Incident) -> ChangeOutcome,
    ) -> (ChangeOutcome, Vec<StoreRecordKey>) {
        let Some(incident) = self.incidents.get_mut(&id) else { return (ChangeOutcome::NotFound, Vec::new()) };
        (change(incident), vec![StoreRecordKey::Incident(id)])
    }

    fn detect(&mut self, finding: &Finding, actions: &[FraudAction], at: Wall) -> (ChangeOutcome, Vec<StoreRecordKey>) {
        if !self.is_news(finding, actions, at) {
            return (ChangeOutcome::Done, Vec::new());
        }
        let next = self.incidents.last_key_value().map_or(1, |(id, _)| id + 1);
        let id = self.open(finding).map_or(next, |incident| incident.id);
        let mut keys = vec![StoreRecordKey::Incident(id)];
        if id == next && self.incidents.len() >= MAX_INCIDENTS {
            let closed = self.incidents.values().find(|incident| !incident.is_open()).map(|incident| incident.id);
            let Some(closed) = closed else { return (ChangeOutcome::Full, Vec::new()) };
            self.incidents.remove(&closed);
            keys.push(StoreRecordKey::Incident(closed));
        }
        let opened = || Incident {
            id,
            finding: Finding { destinations: BTreeSet::new(), ..finding.clone() },
            actions: BTreeMap::new(),
        };
        self.incidents.entry(id).or_insert_with(opened).extend(&finding.destinations, actions, at);
        (ChangeOutcome::Done, keys)
    }

    /// The incidents of the finding's account and rule, the newest first. Only the newest can be open.
    fn related<'a>(&'a self, finding: &'a Finding) -> impl Iterator<Item = &'a Incident> {
        let is_same = |known: &Finding| known.account == finding.account && known.rule.group() == finding.rule.group();
        self.incidents.values().rev().filter(move |incident| is_same(&incident.finding))
    }

    fn open<'a>(&'a self, finding: &'a Finding) -> Option<&'a Incident> {
        self.related(finding).next().filter(|incident| incident.is_open())
    }

    /// Whether a finding would open or extend an incident.
    pub(crate) fn is_news(&self, finding: &Finding, actions: &[FraudAction], at: Wall) -> bool {
        if let Some(incident) = self.open(finding) {
            return actions.iter().any(|action| !incident.actions.contains_key(action))
                || finding.destinations.iter().any(|destination| !incident.lists(*destination));
        }
        let excuses = |incident: &Incident| {
            let closed = incident.actions.get(&FraudAction::Alert).and_then(|alert| alert.undone.as_ref());
            let thresholds = incident.finding.threshold.as_ref().zip(finding.threshold.as_ref());
            closed.is_some_and(|closed| closed.by.is_some() && at.0 < closed.at.0.saturating_add(REOPEN_GRACE_MS))
                && thresholds.is_none_or(|(then, now)| then == now)
        };
        !self.related(finding).any(excuses)
    }

    /// The index of the incidents that block or end calls.
    #[must_use]
    pub fn blocks(&self) -> BlockingIncidentIndex {
        BlockingIncidentIndex::of(self.incidents.values())
    }

    /// The changes that close old alerts, and that clean up after deleted accounts.
    #[must_use]
    pub fn expired(&self, at: Wall, exists: impl Fn(&str) -> bool) -> Vec<StoreChange> {
        let is_old = |incident: &Incident| !incident.is_enforced() && at.0 >= incident.changed().0 + ALERT_LIFETIME_MS;
        let open = self.incidents.values().filter(|incident| incident.is_open());
        let close = |id| StoreChange::Undo { id, action: FraudAction::Alert, stamp: ActionStamp { at, by: None } };
        let closed = open.filter(|one| is_old(one) || !exists(&one.finding.account)).map(|one| close(one.id));
        let deleted = self.histories.keys().filter(|account| !exists(account));
        closed.chain(deleted.map(|account| StoreChange::Learn(vec![(account.clone(), None)]))).collect()
    }
}
