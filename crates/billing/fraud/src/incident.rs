//! An incident: why an account's calls are suspicious, and the actions taken and undone.

use crate::destination::{is_in_group, is_international};
use primitives::clock::Wall;
use schema::{Account, Detector, FraudAction, Name, Prefix, Tables};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of destinations beyond which further ones are widened to three digits, which bounds the list.
const MAX_EXACT_INCIDENT_DESTINATIONS: usize = 200;

/// What opened an incident.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentTrigger {
    /// The account exceeded a limit for this destination group.
    Limit(Name),
    /// A detector matched the account's high-risk calls.
    Detector(Detector),
}

impl IncidentTrigger {
    /// `limit`, or the name of the detector.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Limit(_) => "limit",
            Self::Detector(detector) => detector.as_str(),
        }
    }

    /// The destination group of a limit. An account has one open incident per group, and one for all detectors.
    #[must_use]
    pub const fn group(&self) -> Option<&Name> {
        match self {
            Self::Limit(group) => Some(group),
            Self::Detector(_) => None,
        }
    }
}

/// A limit that is exceeded, or a detector that matches.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The account that pays for the calls.
    pub account: Name,
    /// The limit or detector.
    pub rule: IncidentTrigger,
    /// The measured value and its threshold, as a sentence for the operator.
    pub reason: String,
    /// For a limit, its value and unit, such as `20 concurrent calls`. `None` for a detector, and before inter-node
    /// protocol 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threshold: Option<String>,
    /// The prefixes of the suspicious calls. Empty for a limit, which concerns its whole group.
    pub destinations: BTreeSet<Prefix>,
}

/// When an action was taken or undone, and by whom.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ActionStamp {
    /// The time.
    pub at: Wall,
    /// The name of the operator's API token, which may be empty; `None` if Tandem acted by itself.
    pub by: Option<String>,
}

/// The latest use of one action in an incident.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ActionRecord {
    /// When the action was taken.
    pub taken: ActionStamp,
    /// When it was undone; `None` while it is active.
    pub undone: Option<ActionStamp>,
}

/// A finding with its actions. It is open until its alert is undone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Incident {
    /// Numbered from 1 within the cluster.
    pub id: u64,
    /// The first finding, with the destinations of later ones added.
    pub finding: Finding,
    /// Every action taken so far. It always includes the alert.
    pub actions: BTreeMap<FraudAction, ActionRecord>,
}

impl Incident {
    /// Whether an action is taken and not undone.
    #[must_use]
    pub fn is_active(&self, action: FraudAction) -> bool {
        self.actions.get(&action).is_some_and(|taken| taken.undone.is_none())
    }

    /// Whether the incident is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.is_active(FraudAction::Alert)
    }

    /// Whether the incident blocks or ends calls.
    #[must_use]
    pub fn is_enforced(&self) -> bool {
        self.actions.keys().any(|action| *action != FraudAction::Alert && self.is_active(*action))
    }

    /// When an action was last taken or undone.
    #[must_use]
    pub fn changed(&self) -> Wall {
        let last = |taken: &ActionRecord| taken.undone.as_ref().unwrap_or(&taken.taken).at;
        self.actions.values().map(last).max().unwrap_or(Wall(0))
    }

    /// Whether `number` is in the group of the incident's limit, or is a foreign number among its destinations. A
    /// prefix can also hold domestic numbers that are not high-risk, as +353 15 holds Dublin's landlines.
    pub(crate) fn covers(&self, tables: &Tables, account: &Account, number: Prefix) -> bool {
        (self.lists(number) && is_international(account, number))
            || self.finding.rule.group().is_some_and(|group| is_in_group(tables, account, group, number))
    }

    pub(crate) fn lists(&self, number: Prefix) -> bool {
        (1..=number.len()).any(|digits| self.finding.destinations.contains(&number.first(digits)))
    }

    /// Adds the destinations of a finding, and those of `actions` that were never taken. An action that an operator
    /// has undone stays undone.
    pub(crate) fn extend(&mut self, destinations: &BTreeSet<Prefix>, actions: &[FraudAction], at: Wall) {
        for destination in destinations {
            if !self.lists(*destination) {
                let is_full = self.finding.destinations.len() >= MAX_EXACT_INCIDENT_DESTINATIONS;
                self.finding.destinations.insert(if is_full { destination.first(3) } else { *destination });
            }
        }
        for action in actions.iter().chain(&[FraudAction::Alert]) {
            self.actions.entry(*action).or_insert(ActionRecord { taken: ActionStamp { at, by: None }, undone: None });
        }
    }

    /// Undoes an action. Undoing the alert undoes all actions, and so closes the incident.
    pub(crate) fn undo(&mut self, action: FraudAction, stamp: &ActionStamp) {
        for (_, taken) in self.actions.iter_mut().filter(|(one, _)| **one == action || action == FraudAction::Alert) {
            taken.undone.get_or_insert_with(|| stamp.clone());
        }
    }
}
