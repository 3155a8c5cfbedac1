//! An operator's interventions. Each is one revision that patches a column, so the history records it and a rollback
//! undoes it. Callers check the principal's scope.

mod addresses;
mod hangup;

pub use addresses::{customer_addresses, decide_addresses};
pub use hangup::hangup;

use crate::ControlPlane;
use api::{Operation, Problem, show_time};
use primitives::clock::Wall;
use raft_store::{EditRequest, Handle, IdempotencyKey, Signature};
use routing::{Origin, Query, View};
use schema::resource::{Action, Edit, Edits, Permits};
use schema::tables::Term;
use schema::{RowKey, Trunk};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// How long a suspension may take to reach all nodes before the account's calls are ended regardless.
const SPREAD: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);

/// Who asks for an intervention, and on what conditions.
pub struct Requester {
    /// The author and comment of the revision.
    pub signature: Signature,
    /// Makes a repetition return the first revision.
    pub key: Option<IdempotencyKey>,
    /// An If-Match value that the account or trunk must satisfy.
    pub if_match: Option<String>,
}

impl From<Signature> for Requester {
    fn from(signature: Signature) -> Self {
        Self { signature, key: None, if_match: None }
    }
}

/// Rejects all calls from and to an account, except emergency calls. With `hangup`, also ends those that are up.
///
/// # Errors
/// The account is unknown, a node runs an older release, or the cluster has no quorum.
pub async fn suspend(
    tables: &Handle,
    plane: &dyn ControlPlane,
    by: Requester,
    account: &str,
    hangup: bool,
) -> Result<Operation, Problem> {
    let mut operation = patch(tables, by, RowKey::Account(account.into()), json!({ "suspended": true })).await?;
    let view = tables.view();
    // A repetition must not end the calls of an account that was resumed since.
    let is_resumed = view.revision > operation.revision && !view.is_suspended(Some(&account.into()));
    if view.tables().trunks().find(Term::Account(account)).any(|trunk| trunk.egress.is_some()) {
        operation.warnings = supervise::blocking(move || dead_routes(&view)).await;
    }
    if hangup && !is_resumed {
        // A node that lacks the revision could still admit a call after its calls were listed.
        let _ = tokio::time::timeout(SPREAD, spread(plane, operation.revision)).await;
        let calls = api::Hangup { account: Some(account.to_owned()), ..api::Hangup::default() };
        operation.hangup = Some(hangup::end(plane, &calls).await?);
    }
    Ok(operation)
}

/// Ends the suspension of an account.
///
/// # Errors
/// The account is unknown, or the cluster has no quorum.
pub async fn resume(tables: &Handle, by: Requester, account: &str) -> Result<Operation, Problem> {
    patch(tables, by, RowKey::Account(account.into()), json!({ "suspended": null })).await
}

/// Takes a trunk out of all routing, `until` a time or else until it is enabled.
///
/// # Errors
/// The trunk is unknown, the time has passed, a node runs an older release, or the cluster has no quorum.
pub async fn disable(tables: &Handle, by: Requester, trunk: &str, until: Option<Wall>) -> Result<Operation, Problem> {
    if until.is_some_and(|until| until <= supervise::now().wall) {
        return Err(Problem::new(422, "the time has passed").field("until").hint("give a time in the future"));
    }
    let fields = json!({ "disabled": until.is_none(), "disabled_until": until.map(show_time) });
    let operation = patch(tables, by, RowKey::Trunk(trunk.into()), fields).await?;
    let view = tables.view();
    Ok(Operation { warnings: supervise::blocking(move || dead_routes(&view)).await, ..operation })
}

/// Returns a disabled trunk to service.
///
/// # Errors
/// The trunk is unknown, or the cluster has no quorum.
pub async fn enable(tables: &Handle, by: Requester, trunk: &str) -> Result<Operation, Problem> {
    patch(tables, by, RowKey::Trunk(trunk.into()), json!({ "disabled": null, "disabled_until": null })).await
}

/// Sends calls to all DIDs of an account `to` a phone number or another destination. `None` ends the diversion.
///
/// # Errors
/// The account or the destination is unknown, a node runs an older release, or the cluster has no quorum.
pub async fn divert(tables: &Handle, by: Requester, account: &str, to: Option<&str>) -> Result<Operation, Problem> {
    let is_number = |to: &str| to.starts_with(|sign: char| sign == '+' || sign.is_ascii_digit());
    let to = to.map(|to| match schema::phone::read(to) {
        Some(number) => Ok(format!("number:{number}")),
        None if is_number(to) => Err(not_international(to, "to")),
        None => Ok(to.to_owned()),
    });
    let to = to.transpose()?;
    let operation = patch(tables, by, RowKey::Account(account.into()), json!({ "divert": to })).await?;
    let warnings = to.and_then(|_| failing_diversion(&tables.view(), account)).into_iter().collect();
    Ok(Operation { warnings, ..operation })
}

pub(crate) fn not_international(text: &str, field: &str) -> Problem {
    let what = format!("`{text}` is not an international number");
    Problem::new(422, what).field(field).hint("write it like +442071230000")
}

async fn patch(tables: &Handle, by: Requester, key: RowKey, fields: Value) -> Result<Operation, Problem> {
    submit(tables, by, Edit { action: Action::Patch(key, fields), if_match: None }).await
}

/// Ending a suspension counts as a loss, and a vendor's trunk as foreign, but they are the very purpose of a request.
async fn submit(tables: &Handle, by: Requester, edit: Edit) -> Result<Operation, Problem> {
    let permits = Permits { losses: true, foreign: true, moves: false };
    let edit = Edit { if_match: by.if_match.filter(|tag| tag.trim() != "*").or(edit.if_match), ..edit };
    let edits = Edits { edits: vec![edit], permits, ..Edits::default() };
    let reply = tables.edit(EditRequest { edits, dry_run: false, by: by.signature }, by.key).await?;
    Ok(Operation { revision: reply.revision, changes: reply.lines, ..Operation::default() })
}

/// Waits until every node that responds has a revision.
async fn spread(plane: &dyn ControlPlane, revision: u64) {
    let is_behind = |node: &api::Node| node.revision.is_some_and(|has| has < revision);
    while plane.nodes().await.is_ok_and(|all| all.nodes.iter().any(is_behind)) {
        tokio::time::sleep(POLL).await;
    }
}

/// A warning for each plan with routes whose trunks are all out of service. Blocks, because a plan may have a million
/// routes.
pub(crate) fn dead_routes(view: &View) -> Vec<String> {
    let now = supervise::now().wall;
    let is_out = |trunk: &Arc<Trunk>| trunk.is_disabled(now) || view.is_suspended(trunk.account.as_ref());
    let of_plan = |(name, plan): (&schema::Name, &Arc<schema::tables::PlanRows>)| {
        let mut dead = plan.routes().iter().filter(|(_, openings)| {
            openings.iter().any(|route| route.trunks.iter().all(|item| view.trunk(&item.trunk).is_some_and(is_out)))
        });
        let (first, _) = dead.next()?;
        let more = Some(dead.count()).filter(|more| *more > 0).map(|more| format!(" and {more} more"));
        Some(format!("plan {name} has no trunk in service for prefix {first:?}{}", more.unwrap_or_default()))
    };
    view.tables().plans().iter().filter_map(of_plan).collect()
}

/// A warning if a carrier's call to one of the account's DIDs would be rejected.
pub(crate) fn failing_diversion(view: &View, account: &str) -> Option<String> {
    let (carrier, target) = (Trunk::named(""), view.account(account)?.divert.clone()?);
    let owned = view.tables().numbers().find(Term::Account(account));
    let mut numbers = owned.filter(|row| row.in_service()).map(|row| row.number);
    let Some(number) = numbers.find(|number| schema::Destination::Number(*number) != target) else {
        return Some(format!("no DID has `account = \"{account}\"`"));
    };
    let (origin, called, at) = (Origin::Trunk(&carrier), number.to_string(), supervise::now().wall);
    let query = Query { origin, called: &called, caller: "", at, seed: 0, explain: false, quality: None };
    view.plan(&query).err().map(|refusal| format!("calls to {number} are now rejected: {refusal}"))
}
