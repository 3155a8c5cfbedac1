//! Ends the calls of an account or a trunk, or those to a prefix, on all nodes.

use crate::ControlPlane;
use api::{Call, CallFilter, Hangup, HungUp, MAX_LISTING_ROWS, Principal, Problem};
use futures_util::future::join_all;
use raft_store::Handle;
use routing::plan::is_well_known_emergency;
use schema::{Prefix, Tables};

/// How many calls are ended at the same time.
const CONCURRENT_HANGUPS: usize = 64;

/// Ends the matching calls, except emergency calls. A principal that is limited to an account ends only its calls.
///
/// # Errors
/// There is no filter, a filter is invalid, or this node cannot list its calls.
pub async fn hangup(
    tables: &Handle,
    plane: &dyn ControlPlane,
    by: &Principal,
    mut asked: Hangup,
) -> Result<HungUp, Problem> {
    if asked.account.is_none() && asked.trunk.is_none() && asked.prefix.is_none() {
        return Err(Problem::new(422, "no calls are selected").hint("give `account`, `trunk` or `prefix`"));
    }
    if let Some(text) = &asked.prefix {
        // A customer could find the number to which another one forwards its calls, digit by digit.
        by.require_staff("a selection by prefix").map_err(|problem| problem.field("prefix"))?;
        let digits = text.strip_prefix('+').or_else(|| text.strip_prefix("00")).unwrap_or(text);
        if !digits.starts_with(|first: char| matches!(first, '1'..='9')) || digits.parse::<Prefix>().is_err() {
            let what = format!("`{text}` is not the start of an international number");
            return Err(Problem::new(422, what).field("prefix").hint("begin with the country code, as in 882"));
        }
        asked.prefix = Some(format!("+{digits}"));
    }
    asked.account = by.account_filter(asked.account)?;
    let view = tables.view();
    let trunk = asked.trunk.as_deref().map(|name| (name, view.trunk(name)));
    // A customer must not find its calls' carriers by trying their names.
    if trunk.is_some_and(|(_, row)| !by.sees(row.and_then(|row| row.account.as_deref()))) {
        by.require_staff("this trunk").map_err(|problem| problem.field("trunk"))?;
    }
    let account = asked.account.as_deref().filter(|name| view.account(name).is_none()).map(|name| ("account", name));
    let unknown = account.or(trunk.filter(|(_, row)| row.is_none()).map(|(name, _)| ("trunk", name)));
    drop(view);
    let result = end(tables, plane, &asked).await?;
    // A deleted trunk or account may still have calls. Without any, the name is more likely mistyped.
    match unknown.filter(|_| result == HungUp::default()) {
        Some((kind, name)) => Err(Problem::new(404, format!("there is no {kind} {name}"))
            .field(kind)
            .hint(format!("see `tandem {kind}s`"))),
        None => Ok(result),
    }
}

/// Ends the calls that match `asked`, whose prefix begins with `+`. A node that does not respond delays no other.
pub(super) async fn end(tables: &Handle, plane: &dyn ControlPlane, asked: &Hangup) -> Result<HungUp, Problem> {
    let view = tables.view();
    let (mut result, mut after) = (HungUp::default(), None);
    loop {
        // The nodes' filter by account would miss the calls that it only pays for.
        let filter =
            CallFilter { trunk: asked.trunk.clone(), after, limit: Some(MAX_LISTING_ROWS), ..CallFilter::default() };
        let page = plane.calls(filter).await?;
        for node in page.missing {
            if result.missing.iter().all(|known| known.node != node.node) {
                result.missing.push(node);
            }
        }
        let matching = page.calls.iter().filter(|call| matches(view.tables(), call, asked));
        let (emergency, calls): (Vec<&Call>, Vec<&Call>) = matching.partition(|call| is_emergency(call));
        result.emergency += emergency.len() as u64;
        for some in calls.chunks(CONCURRENT_HANGUPS) {
            let ids = some.iter().map(|call| call.id.clone());
            if asked.dry_run {
                result.ended.extend(ids);
                continue;
            }
            for (outcome, id) in join_all(ids.clone().map(|id| plane.hangup(id))).await.into_iter().zip(ids) {
                match outcome {
                    Ok(true) => result.ended.push(id),
                    // It has ended by itself.
                    Ok(false) => {}
                    Err(_) => result.failed += 1,
                }
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(result);
        }
    }
}

/// The calls of a reseller include those of its customers.
fn matches(tables: &Tables, call: &Call, asked: &Hangup) -> bool {
    let is_party = |name: &str| call.involves(name) || call.payers.iter().any(|payer| payer == name);
    let has_account = |name: &str| is_party(name) || tables.customers_of(name).any(|customer| is_party(&customer.name));
    // A node of an older release, or a call that is not routed yet, has only the number as it was dialled.
    let number = call.destination.clone().unwrap_or_else(|| format!("+{}", call.called.trim_start_matches('+')));
    call.state != "clearing"
        && asked.account.as_deref().is_none_or(has_account)
        && asked.prefix.as_deref().is_none_or(|prefix| number.starts_with(prefix))
}

/// Whether a call is an emergency call. A node of an older release does not mark those.
fn is_emergency(call: &Call) -> bool {
    call.emergency || is_well_known_emergency(&call.called)
}
