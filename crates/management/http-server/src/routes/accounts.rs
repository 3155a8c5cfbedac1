//! Account balances and payments. Reading needs the same scope as CDRs; posting payments has its own.

use super::paging;
use super::rows::{RowOptions, rows_in_schema};
use super::{AppState, Route};
use crate::request::{JsonBody, QueryParameters};
use api::Problem;
use api::{Accounts, Listing, MAX_LISTING_ROWS, Paid, Pay, Payments};
use api::{Principal, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use control::billing::accounts::{self, payment};
use control::billing::payments::{self, currency};
use control::resellers::{resolve_account_filter, sees_account};
use control::{billing::ledger_entries, permissions::visibility};
use ledger::credit::Day;
use ledger::{Payment, vendor};
use schema::{Currency, Kind};
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/accounts", "Accounts with their balance and today's spend", all)
            .scope(Scope::Records)
            .for_accounts()
            .query::<Listing>()
            .query::<RowOptions>()
            .response_as(rows_in_schema::<Accounts, api::Account>(Kind::Account)),
        Route::new(Method::GET, "/api/v1/accounts/{name}/payments", "Payments of an account, the newest first", paid)
            .scope(Scope::Records)
            .for_accounts()
            .query::<PaymentsPage>()
            .response::<Payments>(),
        Route::new(Method::GET, "/api/v1/accounts/{name}/entries", "Payments, fees and bundle credits", ledger_entries)
            .scope(Scope::Records)
            .for_accounts()
            .query::<EntriesPage>()
            .response::<api::LedgerEntries>(),
        Route::new(
            Method::POST,
            "/api/v1/accounts/{name}/payments",
            "Posts a payment, at most once per account and reference",
            pay,
        )
        .scope(Scope::Accounts)
        .for_resellers()
        .repeatable()
        .body::<Pay>()
        .response::<Paid>(),
        Route::new(
            Method::GET,
            "/api/v1/accounts/{name}/vendor-payments",
            "Our payments to a vendor, the newest first",
            paid_to_vendor,
        )
        .scope(Scope::Records)
        .query::<PaymentsPage>()
        .response::<Payments>(),
        Route::new(
            Method::POST,
            "/api/v1/accounts/{name}/vendor-payments",
            "Posts our payment to a vendor, at most once per vendor and reference",
            pay_vendor,
        )
        .scope(Scope::Accounts)
        .repeatable()
        .body::<Pay>()
        .response::<Paid>(),
    ]
}

async fn all(
    State(state): State<AppState>,
    QueryParameters(mut listing): QueryParameters<Listing>,
    principal: Principal,
    options: RowOptions,
) -> Result<Json<serde_json::Value>, Problem> {
    let limit = paging::limit_or_all(listing.limit)?;
    let (view, waits) = (state.tables.view(), state.tables.keeps_ledger().err());
    if listing.account.is_some() {
        listing.account = resolve_account_filter(view.tables(), &principal, listing.account)?;
    }
    let selected = visibility::accounts(view.tables(), &state.tables.ledger(), &principal, |name| {
        listing.selects(name, Some(name)) && options.selects(view.tables(), Kind::Account, name)
    });
    let (mut accounts, next) = paging::page(selected.into_iter(), limit, |account| account.name.clone());
    let missing = accounts::add_running_costs(&*state.control, view.tables(), &mut accounts).await?;
    let page = Accounts { accounts, more: next.is_some(), next, waits: waits.map(|why| why.to_string()), missing };
    Ok(options.respond(view.tables(), Kind::Account, &page))
}

/// Like [`currency`], but an account that the principal may not see does not exist.
fn visible_currency(
    state: &AppState,
    principal: &Principal,
    name: &str,
    book: &str,
) -> Result<Option<Currency>, Problem> {
    if !sees_account(state.tables.view().tables(), principal, name) {
        // Without the usual suggestion of a similar name.
        return Err(Problem::new(404, format!("there is no account `{name}`")));
    }
    currency(&state.tables, name, book)
}

#[derive(Deserialize, JsonSchema)]
struct EntriesPage {
    /// Only the entries of this month in the account's time zone, such as `2026-12`.
    month: Option<String>,
    /// The `next` of the previous page.
    after: Option<String>,
    /// Maximum number of rows to return, from 1 to 10,000; 1,000 by default.
    limit: Option<usize>,
}

async fn ledger_entries(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    QueryParameters(EntriesPage { month, after, limit }): QueryParameters<EntriesPage>,
) -> Result<Json<api::LedgerEntries>, Problem> {
    let (currency, limit) = (visible_currency(&state, &principal, &name, &name)?, paging::limit(limit)?);
    let days = match month {
        None => Day(0)..Day(i32::MAX),
        Some(month) => Day::parse(&format!("{month}-01")).map(Day::month).ok_or_else(|| {
            Problem::parameter("month", format!("`{month}` is not a month")).hint("write it as 2026-12")
        })?,
    };
    let after = after.map(|after| ledger_entries::position(&after).ok_or_else(paging::invalid_cursor)).transpose()?;
    let found = state.tables.entries(&name, days, after, limit + 1).await?;
    let (page, next) = paging::page(found.into_iter(), limit, ledger_entries::cursor);
    let entries = page.iter().map(|entry| ledger_entries::entry(entry, currency)).collect();
    Ok(Json(api::LedgerEntries { entries, more: next.is_some(), next }))
}

#[derive(Deserialize, JsonSchema)]
struct PaymentsPage {
    /// Continue after the payment with this reference, the `next` of the previous page.
    after: Option<String>,
    /// Maximum number of rows to return; 1,000 by default. A value outside 1 to 10,000 counts as the nearest limit.
    limit: Option<usize>,
}

async fn paid(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    QueryParameters(page): QueryParameters<PaymentsPage>,
) -> Result<Json<Payments>, Problem> {
    list_payments(&state, &name, &name, &principal, page).await
}

async fn paid_to_vendor(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    QueryParameters(page): QueryParameters<PaymentsPage>,
) -> Result<Json<Payments>, Problem> {
    list_payments(&state, &name, &vendor::book_name(&name), &principal, page).await
}

/// Lists the payments of the balance `book`, which belongs to the account `name`.
async fn list_payments(
    state: &AppState,
    name: &str,
    book: &str,
    principal: &Principal,
    PaymentsPage { after, limit }: PaymentsPage,
) -> Result<Json<Payments>, Problem> {
    let currency = visible_currency(state, principal, name, book)?;
    let limit = limit.unwrap_or(api::DEFAULT_LISTING_ROWS).clamp(1, MAX_LISTING_ROWS);
    let found = match &after {
        None => state.tables.payments(Some(book), limit + 1).await?,
        Some(after) => state.tables.payments_after(book, after, limit + 1).await?.ok_or_else(paging::invalid_cursor)?,
    };
    let visible = |one: &Payment| match principal.account {
        Some(_) => api::Payment { author: api::Author::default(), ..payment(one, currency) },
        None => payment(one, currency),
    };
    let (payments, next) = paging::page(found.iter().map(visible), limit, |payment| payment.reference.clone());
    Ok(Json(Payments { payments, more: next.is_some(), next }))
}

async fn pay(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    JsonBody(asked): JsonBody<Pay>,
) -> Result<Json<Paid>, Problem> {
    payments::post(&state.tables, &name, &name, &principal, asked).await.map(Json)
}

async fn pay_vendor(
    State(state): State<AppState>,
    Path(name): Path<String>,
    principal: Principal,
    JsonBody(asked): JsonBody<Pay>,
) -> Result<Json<Paid>, Problem> {
    payments::post(&state.tables, &name, &vendor::book_name(&name), &principal, asked).await.map(Json)
}
