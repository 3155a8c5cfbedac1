//! Feeds route health from this node's CDRs, and exchanges its input and that of loop detection with the other nodes.

use super::Trunks;
use super::wire::TrunkMeshMessage;
use ::call::record::{CDR_REASON_ANSWER_NOT_USED, CdrOperation, CdrRow};
use primitives::clock::Wall;
use proto::{RouteObservation, RouteReport};
use routing::health::{AttemptObservation, AttemptOutcome, CallTimes, CustomerId, Demotion};
use routing::quality::destination;
use schema::Prefix;
use std::hash::BuildHasher as _;
use std::sync::Arc;

/// The first inter-node protocol version with [`TrunkMeshMessage::Routes`].
const ROUTE_REPORT_PROTOCOL: u32 = 21;
/// The most observations that wait for the next report.
const MAX_UNSENT_ROUTE_OBSERVATIONS: usize = 10_000;

/// The result that a CDR operation reports for an attempt that was sent.
fn attempt_outcome(record: &CdrOperation) -> Option<(&CdrRow, AttemptOutcome)> {
    let (row, is_closed) = if let CdrOperation::Open(row) = record {
        (row, false)
    } else if let CdrOperation::Close(row) = record {
        (row, true)
    } else {
        return None;
    };
    let progress = row.ringing.or(row.answered).or((row.q850 == 102).then_some(row.ended));
    let pdd_ms = progress.and_then(|at| at.0.saturating_sub(row.started.0).try_into().ok());
    let outcome = match (row.answered, is_closed) {
        _ if row.egress_call_id.is_empty() || *row.reason == *CDR_REASON_ANSWER_NOT_USED => return None,
        (Some(answered), true) => {
            AttemptOutcome::Ended(CallTimes::of(row.started, row.ringing, answered, row.duration_ms))
        }
        // A takeover or transfer opens the row again.
        (Some(_), false) if row.duration_ms == 0 => AttemptOutcome::Completed { is_answered: true, pdd_ms },
        (None, true) => AttemptOutcome::Completed { is_answered: false, pdd_ms },
        (_, false) => return None,
    };
    Some((row, outcome))
}

fn attempt_observation(record: &CdrOperation) -> Option<AttemptObservation> {
    let (row, outcome) = attempt_outcome(record)?;
    let is_routed = |it: &::call::record::Destination| {
        matches!(it.direction(), ::call::record::CallDirection::Outbound | ::call::record::CallDirection::Forwarded)
    };
    let number = row.extension.destination.filter(is_routed)?.number()?;
    Some(AttemptObservation {
        id: rustc_hash::FxBuildHasher.hash_one((row.call, row.attempt)),
        choice: row.route_choice.clone(),
        trunk: row.egress_trunk.clone(),
        destination: destination(row.prefix.parse().ok()?, &number.to_string()),
        number: number.digits(),
        customer: CustomerId::new(&row.ingress_account, &row.ingress_trunk),
        outcome,
    })
}

fn to_wire(observation: AttemptObservation) -> RouteObservation {
    let AttemptObservation { id, trunk, destination, number, customer, choice, outcome } = observation;
    let route = RouteObservation {
        attempt: id,
        trunk: trunk.to_string(),
        destination: destination.word(),
        number: number.word(),
        customer: customer.0,
        choice: choice.map(Arc::unwrap_or_clone),
        ..RouteObservation::default()
    };
    match outcome {
        AttemptOutcome::Completed { is_answered, pdd_ms } => RouteObservation { is_answered, pdd_ms, ..route },
        AttemptOutcome::Ended(CallTimes { answer_ms, ringing_ms, talk_ms }) => {
            RouteObservation { talk_ms: Some(talk_ms), answer_ms, ringing_ms, ..route }
        }
    }
}

fn from_wire(wire: RouteObservation) -> Option<AttemptObservation> {
    let RouteObservation { is_answered, pdd_ms, answer_ms, ringing_ms, .. } = wire;
    let ended = wire.talk_ms.map(|talk_ms| AttemptOutcome::Ended(CallTimes { answer_ms, ringing_ms, talk_ms }));
    Some(AttemptObservation {
        id: wire.attempt,
        choice: wire.choice.map(Arc::new),
        trunk: wire.trunk.into(),
        destination: Prefix::of_word(wire.destination)?,
        number: Prefix::of_word(wire.number)?,
        customer: CustomerId(wire.customer),
        outcome: ended.unwrap_or(AttemptOutcome::Completed { is_answered, pdd_ms }),
    })
}

impl Trunks {
    /// Counts an attempt for route health, if any plan uses that.
    pub(crate) fn observe_route_health(&self, now: Wall, record: &CdrOperation) {
        if let Some(observation) = self.tables.load().goes_by_health().then(|| attempt_observation(record)).flatten() {
            self.apply_route_health_observation(now, &observation);
            let mut unsent = self.unsent_observations.lock();
            if unsent.len() < MAX_UNSENT_ROUTE_OBSERVATIONS {
                unsent.push(observation);
            }
        }
    }

    fn apply_route_health_observation(&self, now: Wall, observation: &AttemptObservation) {
        for Demotion { trunk, prefix: destination, verdict } in self.quality.health.observe(now, observation) {
            let trunk = &*trunk;
            tracing::warn!(trunk, %destination, %verdict, "routing: a trunk is demoted for a destination");
        }
    }

    /// Sends what has happened since the last call to the other nodes.
    pub(super) fn share_route_health(&self) {
        let me = self.cluster.own_node_id();
        let replicated = self.cluster.replicated_state();
        let peers = || {
            replicated
                .members()
                .values()
                .filter(|it| it.id != me && !it.witness && it.protocol >= ROUTE_REPORT_PROTOCOL)
        };
        let has_peers = peers().next().is_some();
        let unsent = std::mem::take(&mut *self.unsent_observations.lock());
        let observations = if has_peers { unsent.into_iter().map(to_wire).collect() } else { Vec::new() };
        let report = RouteReport { observations, notices: self.loops.take_unsent_notices(has_peers) };
        if report != RouteReport::default() {
            peers().for_each(|peer| TrunkMeshMessage::Routes(report.clone()).send_to(&self.cluster, peer.id));
        }
    }

    pub(super) fn receive_route_health(&self, report: RouteReport) {
        let now = supervise::now();
        self.loops.apply_remote_notices(now.mono, &report.notices);
        report
            .observations
            .into_iter()
            .filter_map(from_wire)
            .for_each(|it| self.apply_route_health_observation(now.wall, &it));
    }
}
