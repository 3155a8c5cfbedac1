//! The incidents that block or end calls, indexed for routing.

use crate::destination::is_international;
use crate::incident::Incident;
use crate::leg::MonitoredLeg;
use schema::{FraudAction, Name, Prefix, Tables};
use std::collections::BTreeMap;

/// The enforced incidents by account.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BlockingIncidentIndex(BTreeMap<Name, Vec<Incident>>);

impl BlockingIncidentIndex {
    pub(crate) fn of<'i>(incidents: impl Iterator<Item = &'i Incident>) -> Self {
        let mut blocks = Self::default();
        for incident in incidents.filter(|incident| incident.is_enforced()) {
            blocks.0.entry(incident.finding.account.clone()).or_default().push(incident.clone());
        }
        blocks
    }

    /// Whether no incident blocks or ends calls.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The incident that forbids new calls of `account` to the international `number`.
    #[must_use]
    pub fn blocking(&self, tables: &Tables, account: &str, number: Prefix) -> Option<&Incident> {
        let (incidents, account) = (self.0.get(account)?, tables.accounts().get(account)?);
        incidents.iter().find(|incident| {
            (incident.is_active(FraudAction::Block) && incident.covers(tables, account, number))
                || (incident.is_active(FraudAction::BlockInternational) && is_international(account, number))
        })
    }

    /// The incident that forbids all [high-risk](MonitoredLeg::is_high_risk) calls of `account`, so that a thief cannot
    /// move on to the next destination.
    #[must_use]
    pub fn blocking_high_risk(&self, account: &str) -> Option<&Incident> {
        self.0.get(account)?.iter().find(|incident| incident.is_active(FraudAction::Block))
    }

    /// Whether an incident requires the call of this leg to be ended.
    #[must_use]
    pub fn ends(&self, tables: &Tables, leg: &MonitoredLeg) -> bool {
        let Some((incidents, account)) = self.0.get(&leg.account).zip(tables.accounts().get(&leg.account)) else {
            return false;
        };
        let mut ending = incidents.iter().filter(|incident| incident.is_active(FraudAction::Hangup));
        ending.any(|incident| leg.is_high_risk() || incident.covers(tables, account, leg.number))
    }
}
