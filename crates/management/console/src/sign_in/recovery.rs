//! A customer's forgotten password.

use super::{credentials, new_password_fields};
use crate::session::find_login;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use access::logins::{Login, LoginOperation};
use api::Problem;
use control::logins::ticket;
use control::permissions::self_service::{mail_origin, offer_recovery};
use maud::html;
use std::time::{Duration, Instant};

/// The start of the mailed link.
pub(super) fn origin(cx: &Cx) -> Result<String, Problem> {
    let unavailable = || Problem::new(404, "passwords cannot be reset by mail").hint("ask your provider");
    let reseller_url = crate::brand::find_by_host(cx).and_then(|brand| brand.portal_url.clone());
    let portal = reseller_url.as_deref().or(cx.app.options.portal_url.as_deref());
    mail_origin(cx.tables(), portal, None).ok_or_else(unavailable)
}

pub(super) async fn request_form(cx: Cx) -> Reply {
    origin(&cx)?;
    let hint = "The one that you sign in with. Staff ask an administrator instead.";
    let field = Field::text(&cx, "name", "Mail address").autocomplete("username").hint(hint).required();
    cx.page("Forgotten password", html! { (ui::form(&cx, "", "Send a link", field)) a href="/login" { "Sign in" } })
}

pub(super) async fn request(cx: Cx) -> Reply {
    let name =
        cx.required("name")?.chars().take(access::tokens::MAX_TOKEN_NAME_BYTES + 1).collect::<String>().to_lowercase();
    origin(&cx)?;
    let (portal, auditor, now) = (cx.app.options.portal_url.clone(), cx.auditor_as(""), Instant::now());
    let mut throttle = cx.app.reset_throttle.lock();
    if !throttle.wait(&name, cx.peer.address, now).is_zero() {
        return Err(Problem::new(429, "there were too many requests").hint("try again in a minute").into());
    }
    throttle.count_failure(&name, cx.peer.address, now);
    // The response does not wait, because its delay would show whether the login exists.
    tokio::spawn(async move {
        if let Err(problem) = offer_recovery(&auditor, &name, portal.as_deref()).await {
            tracing::warn!(login = name, error = problem.error, "console: failed to mail a link for a new password");
        }
    });
    cx.skip_audit();
    cx.redirect("/login", "If that address has a login, it gets a link by mail, at most once in 15 minutes.")
}

/// The login whose recovery code is in the parameter `code`.
fn recovering(cx: &Cx) -> Result<Login, Problem> {
    let (name, secret) = cx.value("code").and_then(|code| code.split_once(':')).unwrap_or_default();
    let (hash, login) = (access::tokens::hash(secret.as_bytes()), find_login(&cx.app, cx.peer, name));
    let expired = || Problem::new(404, "this link has expired or was already used").hint("ask for a new one");
    login.filter(|login| login.recovery.as_ref().is_some_and(|it| it.admits(&hash, api::now()))).ok_or_else(expired)
}

pub(super) async fn reset_form(cx: Cx) -> Reply {
    let fields = html! {
        // For password managers.
        input hidden autocomplete="username" value=(recovering(&cx)?.name);
        (new_password_fields(&cx))
    };
    cx.page("Choose a password", ui::form(&cx, "", "Save password", fields))
}

pub(super) async fn reset(cx: Cx) -> Reply {
    let Login { name, version, .. } = recovering(&cx)?;
    let password = credentials::new_password(&cx).await?;
    // All sessions end and none starts, so access to the mailbox does not replace a second factor.
    let operation = LoginOperation::SetPassword { version, password, session: ticket(Duration::ZERO).1 };
    cx.auditor_as(&name).change(&name, operation, "Set a new password with a mailed link").await?;
    cx.skip_audit();
    cx.redirect("/login", "Your password is changed. Sign in with it.")
}
