//! Routes for outgoing mail. They are closed to account tokens.

use super::{AppState, Route, TABLES_REQUEST_TIMEOUT, paging};
use crate::request::{JsonBody, QueryParameters};
use api::{MailCancel, MailFilter, MailInvoice, MailNotice, MailRetry, MailTest, Mails, Principal, Problem, Scope};
use axum::Json;
use axum::extract::State;
use axum::http::Method;
use control::invoices::Invoicing;
use control::mail;

type MailReply = Result<Json<Mails>, Problem>;

pub(super) fn routes() -> Vec<Route> {
    let changes = [
        Route::new(Method::POST, "/api/v1/mail/invoice", "Mails an invoice or credit note", invoice)
            .body::<MailInvoice>(),
        Route::new(Method::POST, "/api/v1/mail/notice", "Mails a deck's rate notice to its customers", notice)
            .body::<MailNotice>(),
        Route::new(Method::POST, "/api/v1/mail/test", "Sends a test message from this node", send_test)
            .body::<MailTest>(),
        Route::new(Method::POST, "/api/v1/mail/retry", "Tries unsent mail again now", retry).body::<MailRetry>(),
        Route::new(Method::POST, "/api/v1/mail/cancel", "Withdraws an unsent mail", cancel).body::<MailCancel>(),
    ];
    let listing = Route::new(Method::GET, "/api/v1/mail", "Outgoing mail, the newest first", list);
    let mut routes = vec![listing.scope(Scope::Records).query::<MailFilter>().response::<Mails>()];
    routes
        .extend(changes.map(|route| route.scope(Scope::Accounts).timeout(TABLES_REQUEST_TIMEOUT).response::<Mails>()));
    routes
}

async fn list(State(state): State<AppState>, QueryParameters(filter): QueryParameters<MailFilter>) -> MailReply {
    paging::limit(filter.limit)?;
    Ok(Json(mail::list(&state.tables, &filter)))
}

async fn invoice(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(request): JsonBody<MailInvoice>,
) -> MailReply {
    // Choosing the recipient amounts to reading the invoice.
    if request.to.is_some() {
        principal.require(Scope::Records)?;
    }
    let invoice = Invoicing::new(&state.tables, &*state.control, principal).get(&request.number).await?;
    mail::send_invoice(&state.tables, &invoice, request.to.as_deref()).await.map(Json)
}

async fn notice(
    State(state): State<AppState>,
    principal: Principal,
    JsonBody(request): JsonBody<MailNotice>,
) -> MailReply {
    mail::send_notice(&state.tables, &principal, &request).await.map(Json)
}

async fn send_test(State(state): State<AppState>, JsonBody(request): JsonBody<MailTest>) -> MailReply {
    mail::send_test(&state.tables, &request.to).await.map(Json)
}

async fn retry(State(state): State<AppState>, JsonBody(request): JsonBody<MailRetry>) -> MailReply {
    mail::retry(&state.tables, request.id).await.map(Json)
}

async fn cancel(State(state): State<AppState>, JsonBody(request): JsonBody<MailCancel>) -> MailReply {
    mail::cancel(&state.tables, request.id).await.map(Json)
}
