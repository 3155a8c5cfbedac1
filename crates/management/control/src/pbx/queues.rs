//! The live state and the statistics of queues and conference rooms. The callers check the scope.

pub use proto::RoomAction;

use crate::{ControlPlane, cdr_search, permissions::visibility};
use api::{Participant, Principal, Problem, QueueAgent, QueueCaller, QueueStatistics, QueueStatus, RoomStatus};
use call::record::{CDR_REASON_AGENT_ANSWERED, CDR_REASON_QUEUE_FULL, CDR_REASON_QUEUE_TIMEOUT};
use cdr::{Column, Filter, OutcomeFilter};
use primitives::clock::Wall;
use proto::{VisitQuery, VisitReport, VisitStatus};
use routing::View;
use schema::{CustomerRight, Kind, RowKey};
use std::time::Duration;

const QUEUE_STATISTICS_WINDOW_MS: u64 = 86_400_000;
/// How often, and how many times, an action on a participant is repeated until its call confirms it.
const PARTICIPANT_ACTION_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_PARTICIPANT_ACTION_ATTEMPTS: u32 = 30;

/// The destination of a row that the principal may see. Another account's is like one that does not exist.
fn venue(view: &View, by: &Principal, kind: Kind, name: &str) -> Result<String, Problem> {
    visibility::require(view, by, CustomerRight::CallFlows)?;
    let row = RowKey::of_id(kind, None, name).and_then(|key| view.tables().get(&key));
    let visible = row.filter(|row| by.sees(row.account().map(|account| &**account)));
    visible.map(|_| format!("{kind}:{name}")).ok_or_else(|| Problem::new(404, format!("there is no {kind} {name}")))
}

async fn ask(plane: &dyn ControlPlane, query: VisitQuery) -> Result<VisitStatus, Problem> {
    let silent = || Problem::new(503, "the coordinating node did not respond").hint("try again in a few seconds");
    plane.query_venue(query).await?.ok_or_else(silent)
}

fn shown(caller: String) -> String {
    if caller.is_empty() { "anonymous".to_owned() } else { caller }
}

/// The callers and agents of a queue.
///
/// # Errors
/// 403 if the account may not manage call flows, 404 if there is no such row, and 503 while its coordinator changes.
pub async fn queue(plane: &dyn ControlPlane, view: &View, by: &Principal, name: &str) -> Result<QueueStatus, Problem> {
    let status = ask(plane, VisitQuery { venue: venue(view, by, Kind::Queue, name)?, ..VisitQuery::default() }).await?;
    let caller = |it: VisitReport| QueueCaller {
        call_id: it.call,
        caller: shown(it.caller),
        wait_ms: it.elapsed_ms,
        ringing: it.agents,
    };
    Ok(QueueStatus {
        callers: status.visits.into_iter().map(caller).collect(),
        agents: status.agents.into_iter().map(|it| QueueAgent { user: it.user, state: it.state }).collect(),
    })
}

/// The participants of a room.
///
/// # Errors
/// As [`queue`].
pub async fn room(plane: &dyn ControlPlane, view: &View, by: &Principal, name: &str) -> Result<RoomStatus, Problem> {
    let status = ask(plane, VisitQuery { venue: venue(view, by, Kind::Room, name)?, ..VisitQuery::default() }).await?;
    let participant = |it: VisitReport| Participant {
        call_id: it.call,
        caller: shown(it.caller),
        duration_ms: it.elapsed_ms,
        moderator: it.is_moderator,
        muted: it.is_muted,
        waiting: !it.is_mixed,
    };
    Ok(RoomStatus { participants: status.visits.into_iter().map(participant).collect(), locked: status.is_locked })
}

/// Mutes, unmutes or removes the participant `call` of the room `name`, and waits until that has happened.
///
/// # Errors
/// As [`queue`]. Also 404 if the call is not in the room, and 503 if it does not confirm within 3 s.
pub async fn moderate(
    plane: &dyn ControlPlane,
    view: &View,
    by: &Principal,
    [name, call]: [&str; 2],
    action: RoomAction,
) -> Result<(), Problem> {
    let query = VisitQuery { venue: venue(view, by, Kind::Room, name)?, call: call.to_owned(), action: action.into() };
    let removes = action == RoomAction::Remove;
    for tries in 0..MAX_PARTICIPANT_ACTION_ATTEMPTS {
        let status = ask(plane, query.clone()).await?;
        match status.visits.iter().find(|visit| visit.call == call) {
            None if removes && tries > 0 => return Ok(()),
            None => return Err(Problem::new(404, format!("call `{call}` is not in room {name}"))),
            Some(visit) if !removes && visit.is_muted == (action == RoomAction::Mute) => return Ok(()),
            Some(_) => tokio::time::sleep(PARTICIPANT_ACTION_RETRY_DELAY).await,
        }
    }
    Err(Problem::new(503, "the participant's node has not confirmed the change").hint("repeat the request"))
}

/// Sums up a queue's CDRs of the last 24 hours. Blocks.
///
/// # Errors
/// As [`queue`], with 503 if the CDR store is unavailable.
pub fn statistics(
    plane: &dyn ControlPlane,
    view: &View,
    by: &Principal,
    name: &str,
) -> Result<QueueStatistics, Problem> {
    let filter = Filter {
        since: Some(Wall(api::now().0.saturating_sub(QUEUE_STATISTICS_WINDOW_MS))),
        egress_trunk: Some(venue(view, by, Kind::Queue, name)?),
        // The name may have been another account's.
        account: by.account.clone(),
        outcome: Some(OutcomeFilter::Answered),
        ..Filter::default()
    };
    let (store, mut statistics) = (plane.cdr_store().ok_or_else(cdr_search::switched_off)?, QueueStatistics::default());
    let scanned = cdr::scan(&*store, filter, |row| {
        let waits = match row.get(Column::Reason) {
            _ if row.is_charge_only() || row.is_correction() => return Ok(()),
            CDR_REASON_AGENT_ANSWERED => &mut statistics.answered,
            CDR_REASON_QUEUE_FULL | CDR_REASON_QUEUE_TIMEOUT | "transferred" | "onward leg failed" => {
                &mut statistics.overflowed
            }
            _ => &mut statistics.abandoned,
        };
        let wait_ms = row.integer(Column::DurationMs).unwrap_or(0);
        waits.calls += 1;
        waits.total_wait_ms += wait_ms;
        waits.longest_wait_ms = waits.longest_wait_ms.max(wait_ms);
        Ok(())
    });
    scanned.map(|()| statistics).map_err(cdr_search::problem)
}
