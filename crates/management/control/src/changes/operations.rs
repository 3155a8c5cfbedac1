//! An operator's interventions. Each is one revision that patches a column, so the history records it and a rollback
//! undoes it. Callers check the principal's scope.

mod addresses;
mod hangup;

pub use addresses::{customer_addresses, decide_addresses};
pub use hangup::hangup;

use crate::ControlPlane;
use crate::changes::advice::{dead_routes, idle_diversion};
use api::{Operation, Problem, show_time};
use primitives::clock::Wall;
use raft_store::{Authorship, EditRequest, Handle, IdempotencyKey};
use schema::RowKey;
use schema::resource::{EditAction, RiskyEditOptIns, RowEdit, RowEdits};
use schema::tables::IndexTerm;
use serde_json::{Value, json};
use std::time::Duration;

/// How long a suspension may take to reach all nodes before the account's calls are ended regardless.
const SUSPENSION_PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
const SUSPENSION_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Who asks for an intervention, and on what conditions.
pub struct InterventionRequester {
    /// The author and comment of the revision.
    pub signature: Authorship,
    /// Makes a repetition return the first revision.
    pub key: Option<IdempotencyKey>,
    /// An If-Match value that the account or trunk must satisfy.
    pub if_match: Option<String>,
}

impl From<Authorship> for InterventionRequester {
    fn from(signature: Authorship) -> Self {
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
    by: InterventionRequester,
    account: &str,
    hangup: bool,
) -> Result<Operation, Problem> {
    let mut operation = patch(tables, by, RowKey::Account(account.into()), json!({ "suspended": true })).await?;
    let view = tables.view();
    // A repetition must not end the calls of an account that was resumed since.
    let is_resumed = view.revision > operation.revision && !view.is_suspended(Some(&account.into()));
    if view.tables().trunks().find(IndexTerm::Account(account)).any(|trunk| trunk.egress.is_some()) {
        operation.warnings.extend(supervise::blocking(move || dead_routes(&view)).await);
    }
    if hangup && !is_resumed {
        // A node that lacks the revision could still admit a call after its calls were listed.
        let _ = tokio::time::timeout(SUSPENSION_PROPAGATION_TIMEOUT, spread(plane, operation.revision)).await;
        let calls = api::Hangup { account: Some(account.to_owned()), ..api::Hangup::default() };
        operation.hangup = Some(hangup::end(tables, plane, &calls).await?);
    }
    Ok(operation)
}

/// Ends the suspension of an account.
///
/// # Errors
/// The account is unknown, or the cluster has no quorum.
pub async fn resume(tables: &Handle, by: InterventionRequester, account: &str) -> Result<Operation, Problem> {
    patch(tables, by, RowKey::Account(account.into()), json!({ "suspended": null })).await
}

/// Takes a trunk out of all routing, `until` a time or else until it is enabled.
///
/// # Errors
/// The trunk is unknown, the time has passed, a node runs an older release, or the cluster has no quorum.
pub async fn disable(
    tables: &Handle,
    by: InterventionRequester,
    trunk: &str,
    until: Option<Wall>,
) -> Result<Operation, Problem> {
    if until.is_some_and(|until| until <= supervise::now().wall) {
        return Err(Problem::new(422, "the time has passed").field("until").hint("give a time in the future"));
    }
    let fields = json!({ "disabled": until.is_none(), "disabled_until": until.map(show_time) });
    let operation = patch(tables, by, RowKey::Trunk(trunk.into()), fields).await?;
    let view = tables.view();
    Ok(Operation {
        warnings: [supervise::blocking(move || dead_routes(&view)).await, operation.warnings].concat(),
        ..operation
    })
}

/// Returns a disabled trunk to service.
///
/// # Errors
/// The trunk is unknown, or the cluster has no quorum.
pub async fn enable(tables: &Handle, by: InterventionRequester, trunk: &str) -> Result<Operation, Problem> {
    patch(tables, by, RowKey::Trunk(trunk.into()), json!({ "disabled": null, "disabled_until": null })).await
}

/// Sends calls to all DIDs of an account `to` a phone number or another destination. `None` ends the diversion.
///
/// # Errors
/// The account or the destination is unknown, a node runs an older release, or the cluster has no quorum.
pub async fn divert(
    tables: &Handle,
    by: InterventionRequester,
    account: &str,
    to: Option<&str>,
) -> Result<Operation, Problem> {
    let is_number = |to: &str| to.starts_with(|sign: char| sign == '+' || sign.is_ascii_digit());
    let country = tables.view().account(account).and_then(|row| row.country());
    let to = to.map(|to| match schema::dialled::typed(to, country) {
        Some(number) => Ok(format!("number:{number}")),
        None if is_number(to) => Err(not_international(to, "to")),
        None => Ok(to.to_owned()),
    });
    let to = to.transpose()?;
    let operation = patch(tables, by, RowKey::Account(account.into()), json!({ "divert": to })).await?;
    let warnings =
        to.and_then(|_| idle_diversion(&tables.view(), account)).into_iter().chain(operation.warnings).collect();
    Ok(Operation { warnings, ..operation })
}

pub(crate) fn not_international(text: &str, field: &str) -> Problem {
    let what = format!("`{text}` is not an international number");
    Problem::new(422, what).field(field).hint("write it like +442071230000")
}

async fn patch(tables: &Handle, by: InterventionRequester, key: RowKey, fields: Value) -> Result<Operation, Problem> {
    submit(tables, by, RowEdit { action: EditAction::Patch(key, fields), if_match: None }).await
}

/// Ending a suspension counts as a loss, and a vendor's trunk as foreign, but they are the very purpose of a request.
async fn submit(tables: &Handle, by: InterventionRequester, edit: RowEdit) -> Result<Operation, Problem> {
    let permits = RiskyEditOptIns { losses: true, foreign: true, moves: false };
    let edit = RowEdit { if_match: by.if_match.filter(|tag| tag.trim() != "*").or(edit.if_match), ..edit };
    let edits = RowEdits { edits: vec![edit], permits, ..RowEdits::default() };
    let before = tables.view();
    let reply = tables.edit(EditRequest { edits, dry_run: false, by: by.signature }, by.key).await?;
    let (after, handle) = (tables.view(), tables.clone());
    let warnings = supervise::blocking(move || {
        crate::changes::advice::TablesDiff::between(&before, after.tables()).broken_calls(&handle)
    })
    .await;
    Ok(Operation { revision: reply.revision, changes: reply.lines, warnings, ..Operation::default() })
}

/// Waits until every node that responds has a revision.
async fn spread(plane: &dyn ControlPlane, revision: u64) {
    let is_behind = |node: &api::Node| node.revision.is_some_and(|has| has < revision);
    while plane.nodes().await.is_ok_and(|all| all.nodes.iter().any(is_behind)) {
        tokio::time::sleep(SUSPENSION_POLL_INTERVAL).await;
    }
}
