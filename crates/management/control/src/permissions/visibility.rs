//! Queries whose results depend on who asks. The REST API and the portal both use them, so that a customer sees the
//! same in both: its own calls and balance, and no carrier, cost or other account.

mod own_legs;

use crate::ControlPlane;
use crate::resellers::sees_account;
use api::{Call, CallFilter, CallQuery, Calls, CdrPage, CdrSearch, Listing, Principal, Problem, Registrations};
use ledger::Ledger;
use routing::View;
use schema::{CustomerRight, SelfService, Tables};

/// Checks that the provider has given the principal's account a right. Staff have all.
///
/// # Errors
/// 403.
pub fn require(view: &View, principal: &Principal, right: CustomerRight) -> Result<(), Problem> {
    require_that(view, principal, |rights| rights.grants(right))
}

/// Checks that the provider has not withheld the account's recordings. An account's tokens have the scope
/// `recordings`, so only the portal needs [`CustomerRight::Recordings`] as well.
pub(crate) fn require_recordings(view: &View, principal: &Principal) -> Result<(), Problem> {
    require_that(view, principal, |rights| rights.recordings != Some(false))
}

/// Checks that a customer may delete its recordings.
pub(crate) fn require_recording_deletion(view: &View, principal: &Principal) -> Result<(), Problem> {
    require_that(view, principal, |rights| rights.delete_recordings)
}

fn require_that(view: &View, principal: &Principal, allows: impl Fn(SelfService) -> bool) -> Result<(), Problem> {
    let grants = |name: &str| view.account(name).is_some_and(|account| allows(account.rights()));
    match principal.account.as_deref().is_none_or(grants) {
        true => Ok(()),
        false => Err(Problem::new(403, "this is not enabled for your account").hint("ask your provider")),
    }
}

/// The live calls that match. `filter.limit` must be set.
///
/// # Errors
/// 403 if the filter names another account or its trunk.
pub async fn calls(
    control: &dyn ControlPlane,
    view: &View,
    principal: &Principal,
    filter: CallFilter,
) -> Result<Calls, Problem> {
    check_trunk(view, principal, filter.trunk.as_deref())?;
    let account = principal.account_filter(filter.account)?;
    let page = control.calls(CallFilter { account: account.clone(), ..filter }).await?;
    let selected = page.calls.into_iter().filter(|call| account.as_deref().is_none_or(|name| call.involves(name)));
    Ok(Calls { calls: selected.filter_map(|call| seen(view, principal, call)).collect(), ..page })
}

/// One live or recently ended call with its SIP trace, and with the text of its messages if `messages` is set.
///
/// # Errors
/// 404 if there is no such call, or the principal may not see it.
pub async fn call(
    control: &dyn ControlPlane,
    view: &View,
    principal: &Principal,
    id: &str,
    messages: bool,
) -> Result<Call, Problem> {
    let found = control.call(CallQuery { id: id.to_owned(), messages }).await?;
    found.and_then(|call| seen(view, principal, call)).ok_or_else(|| {
        Problem::new(404, format!("there is no call `{id}`, either active or recently ended"))
            .hint("`tandem calls` lists active calls and `tandem cdr` ended ones")
    })
}

fn seen(view: &View, principal: &Principal, mut call: Call) -> Option<Call> {
    let Some(account) = &principal.account else { return Some(call) };
    let ladder = own_legs::own_legs(std::mem::take(&mut call.ladder), view.tables(), account);
    Some(Call { ladder, ..call.seen_by(account)? })
}

/// Checks a `trunk` filter, so that a customer cannot discover its calls' carriers by filtering for them.
///
/// # Errors
/// 403 if the principal is limited to an account that does not own the trunk.
pub fn check_trunk(view: &View, principal: &Principal, trunk: Option<&str>) -> Result<(), Problem> {
    if trunk.is_none_or(|name| principal.sees(view.trunk(name).and_then(|trunk| trunk.account.as_deref()))) {
        return Ok(());
    }
    principal.require_staff("this trunk").map_err(|problem| problem.field("trunk"))
}

/// Confines a search to the principal's account, for [`crate::cdr_search::page`].
///
/// # Errors
/// 403 if a condition would probe a carrier or another account.
fn cdr_search(view: &View, principal: &Principal, mut search: CdrSearch) -> Result<CdrSearch, Problem> {
    check_trunk(view, principal, search.trunk.as_deref())?;
    check_trunk(view, principal, search.ingress_trunk.as_deref())?;
    if search.vendor.is_some() || search.egress_trunk.is_some() {
        principal.require_staff("a search by vendor or egress trunk")?;
    }
    principal.account_filter(search.charged_to.clone())?;
    if search.carrier.is_some() {
        principal.require_staff("a carrier's export").map_err(|problem| problem.field("carrier"))?;
    }
    let owner = |name: &str| view.user(name).and_then(|user| user.account.clone());
    if search.user.as_deref().is_some_and(|name| !principal.sees(owner(name).as_deref())) {
        principal.require_staff("this user").map_err(|problem| problem.field("user"))?;
    }
    search.account = principal.account_filter(search.account.take())?;
    principal.account_filter(search.payer.clone())?;
    Ok(search)
}

/// A page of up to `limit` CDRs from the history.
///
/// # Errors
/// 403 if a condition would probe a carrier or another account, and as [`crate::cdr_search::page`].
pub async fn cdrs(
    control: &dyn ControlPlane,
    view: &View,
    principal: &Principal,
    search: CdrSearch,
    limit: usize,
) -> Result<CdrPage, Problem> {
    /// Each recording is looked up on all nodes.
    const MAX_LISTED_RECORDINGS: usize = 25;
    let (search, customer) = (cdr_search(view, principal, search)?, principal.account.clone());
    let listener = principal.account.as_deref().filter(|_| search.call_log.as_deref() == Some("recorded"));
    listener.map_or(Ok(()), |_| require_recordings(view, principal))?;
    let limit = listener.map_or(limit, |_| limit.min(MAX_LISTED_RECORDINGS));
    let store = control.cdr_store().ok_or_else(crate::cdr_search::switched_off)?;
    let mut page = supervise::blocking(move || {
        let _low = customer.is_some().then(raft_store::LowThreadPriorityGuard::begin);
        crate::cdr_search::page(&*store, &search, limit, customer.as_deref())
    })
    .await?;
    if let Some(account) = listener {
        // A CDR does not say whose recording it is, nor whether that is still stored.
        for cdr in std::mem::take(&mut page.cdrs) {
            let found = control.recording(cdr.get("call_id").cloned().unwrap_or_default()).await?;
            page.cdrs.extend(found.and_then(|it| it.timeline.of_account(account)).map(|_| cdr));
        }
    }
    Ok(page)
}

/// A page of registrations, only those of `listing.account` if that is set. `listing.limit` must be set.
///
/// # Errors
/// This node cannot list its own.
pub async fn registrations(control: &dyn ControlPlane, listing: Listing) -> Result<Registrations, Problem> {
    let mut page = control.registrations(listing.clone()).await?;
    page.registrations.retain(|row| listing.includes(row.account.as_deref()));
    Ok(page)
}

/// The balances of the accounts whose names `selects` accepts.
pub fn accounts(
    tables: &Tables,
    ledger: &Ledger,
    principal: &Principal,
    selects: impl Fn(&str) -> bool,
) -> Vec<api::Account> {
    let mut accounts = crate::billing::accounts::all(tables, ledger, api::now(), |name| {
        sees_account(tables, principal, name) && selects(name)
    });
    if principal.account.is_some() {
        // A vendor balance shows our costs.
        accounts.iter_mut().for_each(|account| account.vendor = None);
    }
    accounts
}
