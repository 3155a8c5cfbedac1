//! The outages and the nodes' time in service, stored next to the rows.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use availability::{Change, Log, Span};
use placement::Cluster;

/// The key prefix of spans, followed by subject, condition and start as JSON.
const SPAN_PREFIX: &[u8] = b"$u";

pub(super) fn load(engine: &Engine) -> Result<Log, Error> {
    Ok(store::read_all::<Span>(engine, SPAN_PREFIX)?.into_iter().map(|(_, span)| span).collect())
}

impl SideCommand for Change {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_availability(cluster)
    }

    /// Applies a change of the spans and adds its writes to the batch.
    ///
    /// The state's mark stays as it is. Every cluster writes these entries unasked, and a node of an older release that
    /// replays the log skips them, so it would otherwise always seem to have diverged.
    fn apply_to(&self, replica: &Replica, _: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let mut log = replica.availability.write();
        for span in log.apply(self) {
            let key = [SPAN_PREFIX, &store::encode(&(&span.subject, span.condition, span.since))?[..]].concat();
            match log.get(&span) {
                Some(span) => batch.put(Family::Cluster, key, store::encode(&span)?),
                None => batch.delete(Family::Cluster, key),
            }
        }
        Ok(Outcome::Nothing)
    }
}
