//! What a reseller's token or login may do beyond its own account.

use api::{Principal, Problem};
use schema::Tables;

/// Whether the principal is limited to an account that may resell.
#[must_use]
pub fn is_reseller(tables: &Tables, principal: &Principal) -> bool {
    let account = principal.account.as_deref().and_then(|name| tables.accounts().get(name));
    account.is_some_and(|account| account.may_resell())
}

/// Whether the principal is the reseller of `account`.
#[must_use]
pub fn manages_account(tables: &Tables, principal: &Principal, account: &str) -> bool {
    principal.account.as_deref().is_some_and(|reseller| tables.is_managed_by(account, reseller))
}

/// Whether the principal may see the balance and invoices of `account`: as staff, as its holder, or as its reseller.
#[must_use]
pub fn sees_account(tables: &Tables, principal: &Principal, account: &str) -> bool {
    principal.sees(Some(account)) || manages_account(tables, principal, account)
}

/// Checks that the principal may bill `account`: as staff, or as its reseller.
///
/// # Errors
/// 403 for the principal's own account. 404 for any other, whether or not it exists.
pub fn require_seller_of(tables: &Tables, principal: &Principal, account: &str) -> Result<(), Problem> {
    if principal.account.is_none() || manages_account(tables, principal, account) {
        return Ok(());
    }
    if principal.sees(Some(account)) {
        return Err(
            Problem::new(403, "only your provider can bill your own account").hint("name one of your customers")
        );
    }
    Err(Problem::new(404, format!("there is no account `{account}`")))
}

/// Like [`Principal::account_filter`], but a reseller may also ask for one of its customers.
///
/// # Errors
/// 403 for any other account, whether or not it exists.
pub fn resolve_account_filter(
    tables: &Tables,
    principal: &Principal,
    requested: Option<String>,
) -> Result<Option<String>, Problem> {
    if requested.as_deref().is_some_and(|account| manages_account(tables, principal, account)) {
        return Ok(requested);
    }
    principal.account_filter(requested)
}
