//! Signing in and out, and accepting an invitation.

mod credentials;
mod profile;
mod recovery;
mod single_sign_on;

use crate::access::PageAccess;
use crate::session::{SESSION_COOKIE, SESSION_LIFETIME, find_login};
use crate::ui::{self, Field};
use crate::{Cx, Page, Reply, url};
use access::logins::{AuditEntry, ExpiringSecret, Login, LoginChange, LoginOperation};
use api::{Code, Problem};
use control::logins::ticket;
use control::permissions::self_service::{claim, sign_in_name};
use maud::{Markup, html};

pub(crate) fn pages() -> Vec<Page> {
    let public = [
        Page::get("/login", form),
        Page::post("/login", sign_in),
        Page::get(single_sign_on::OIDC_START_PATH, single_sign_on::start),
        Page::get(single_sign_on::OIDC_CALLBACK_PATH, single_sign_on::finish),
        Page::get("/welcome", welcome),
        Page::post("/welcome", accept),
        Page::get("/forgot", recovery::request_form),
        Page::post("/forgot", recovery::request),
        Page::get("/reset", recovery::reset_form),
        Page::post("/reset", recovery::reset),
    ];
    let private = profile::pages().into_iter().chain([Page::post("/logout", sign_out)]);
    public
        .map(|page| page.access(PageAccess::Public))
        .into_iter()
        .chain(private.map(|page| page.access(PageAccess::Users)))
        .collect()
}

/// Where to go after signing in. Only a path is accepted, so that a link cannot lead on to another site.
fn next(cx: &Cx) -> &str {
    cx.value("next").filter(|next| is_local_path(next)).unwrap_or("/")
}

fn is_local_path(url: &str) -> bool {
    url.starts_with('/') && !url.starts_with("//") && url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
}

async fn form(cx: Cx) -> Reply {
    if cx.principal().role.is_some() && cx.problem.is_none() {
        return cx.redirect(next(&cx), "");
    }
    let has_provider = single_sign_on::provider(&cx).is_ok();
    if !has_provider && !cx.peer.is_portal && cx.tables().logins().logins.is_empty() {
        let body = html! {
            p { "This cluster has no login yet. Create the first one with the command line, and open the link that it prints:" }
            (ui::code("tandem logins create NAME --role admin"))
        };
        return cx.page("Welcome", body);
    }
    let fields = html! {
        (Field::text(&cx, "name", "Name").autocomplete("username").required())
        (Field::password(&cx, "password", "Password").autocomplete("current-password").required())
        (Field::number(&cx, "code", "Code").autocomplete("one-time-code").hint("Only if you use an authenticator app."))
    };
    let body = html! {
        @if has_provider {
            // A link, because the content security policy lets no form lead to another site.
            (ui::link_button(url(single_sign_on::OIDC_START_PATH, &[("next", next(&cx))]), "Continue with single sign-on"))
            p.muted { "Or use a password:" }
        }
        (ui::form(&cx, "", "Sign in", fields))
        @if recovery::origin(&cx).is_ok() { a href="/forgot" { "Forgot your password?" } }
    };
    cx.page("Sign in", body)
}

async fn sign_in(cx: Cx) -> Reply {
    let name: String =
        cx.required("name")?.chars().take(access::tokens::MAX_TOKEN_NAME_BYTES + 1).collect::<String>().to_lowercase();
    let (login, step) = credentials::verify(&cx, &name, true).await?;
    let (secret, session) = ticket(SESSION_LIFETIME);
    let operation = LoginOperation::StartSession { version: login.version, step, session };
    let notice = start_session(&cx, &name, Some(login), operation, "Signed in").await?;
    with_session(&cx, (&name, &secret), next(&cx), notice)
}

/// Applies an operation that starts a session, and returns a notice for the user. Without a quorum, only a `known`
/// login can sign in.
async fn start_session(
    cx: &Cx,
    name: &str,
    known: Option<Login>,
    operation: LoginOperation,
    action: &str,
) -> Result<&'static str, Problem> {
    let Err(problem) = cx.auditor_as(name).change(name, operation.clone(), action).await else { return Ok("") };
    // An outage is when an operator needs the console most.
    if problem.code == Code::NoQuorum && known.is_some_and(|login| start_locally(cx, login, operation)) {
        return Ok("The cluster has no quorum, so you are signed in on this node only.");
    }
    Err(problem)
}

/// Starts a session in this node's memory only.
fn start_locally(cx: &Cx, login: Login, operation: LoginOperation) -> bool {
    let (mut local, name) = (cx.app.local_logins.lock(), login.name.clone());
    if local.logins.get(&name).is_none_or(|known| known.version != login.version) {
        // The replicated sessions are left out, so that ending one of them has effect here too.
        local.logins.insert(name.clone(), Login { sessions: Vec::new(), ..login });
    }
    let entry = AuditEntry { at: api::now(), by: name.clone(), address: String::new(), action: String::new() };
    let (outcome, _) =
        local.apply(&LoginChange { id: 0, entry, login: Some((name, operation)), policy: None }, |_| true);
    local.audit.clear();
    outcome == access::logins::LoginChangeOutcome::Done
}

fn with_session(cx: &Cx, (name, secret): (&str, &str), to: &str, notice: &str) -> Reply {
    let mut response = cx.redirect(to, notice)?;
    cx.skip_audit();
    cx.set_cookie(&mut response, SESSION_COOKIE, &format!("{name}:{secret}"), SESSION_LIFETIME.as_secs());
    Ok(response)
}

/// Changes the credentials of a login, which ends all its sessions, and continues in a new one.
async fn renew(
    cx: &Cx,
    name: &str,
    operation: impl FnOnce(ExpiringSecret) -> LoginOperation,
    (to, done): (&str, &str),
) -> Reply {
    let (secret, session) = ticket(SESSION_LIFETIME);
    cx.auditor_as(name).change(name, operation(session), done.trim_end_matches('.')).await?;
    with_session(cx, (name, &secret), to, done)
}

async fn sign_out(cx: Cx) -> Reply {
    let (name, mut notice) = (&cx.principal().token, "You are signed out.".to_owned());
    if let Some(hash) = cx.user.session.clone() {
        if let Some(local) = cx.app.local_logins.lock().logins.get_mut(name) {
            local.sessions.retain(|session| session.hash != hash);
        }
        if let Err(problem) = cx.auditor().change(name, LoginOperation::EndSession { hash }, "Signed out").await {
            notice = format!("This browser is signed out, but the session could not be revoked: {}.", problem.error);
        }
    }
    let mut response = cx.redirect("/login", &notice)?;
    cx.skip_audit();
    cx.set_cookie(&mut response, SESSION_COOKIE, "", 0);
    Ok(response)
}

/// The login whose invitation is in the parameter `code`.
fn invited(cx: &Cx) -> Result<Login, Problem> {
    let (name, secret) = cx.value("code").and_then(|code| code.split_once(':')).unwrap_or_default();
    let (hash, login) = (access::tokens::hash(secret.as_bytes()), find_login(&cx.app, cx.peer, name));
    login.filter(|login| login.invitation.as_ref().is_some_and(|ticket| ticket.admits(&hash, api::now()))).ok_or_else(
        || {
            Problem::new(404, "this link has expired or was already used")
                .hint("ask an administrator to reset your login")
        },
    )
}

fn new_password_fields(cx: &Cx) -> Markup {
    let hint = format!("At least {} characters. Several words make a good password.", credentials::MIN_PASSWORD_CHARS);
    html! {
        (Field::password(cx, "new_password", "New password").hint(hint).required())
        (Field::password(cx, "repeated", "New password again").required())
    }
}

async fn welcome(cx: Cx) -> Reply {
    let login = invited(&cx)?;
    let fields = html! {
        p { "You will sign in as " strong { (sign_in_name(&login.name)) } "." }
        // For password managers.
        input hidden autocomplete="username" value=(sign_in_name(&login.name));
        (new_password_fields(&cx))
    };
    cx.page("Choose a password", ui::form(&cx, "", "Save and sign in", fields))
}

async fn accept(cx: Cx) -> Reply {
    let login = invited(&cx)?;
    let password = credentials::new_password(&cx).await?;
    let auditor = cx.auditor_as(sign_in_name(&login.name));
    let Login { name, version, .. } = claim(&auditor, login).await?;
    renew(&cx, &name, |session| LoginOperation::SetPassword { version, password, session }, ("/", "Password set."))
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_of_this_site_are_followed() {
        assert!(is_local_path("/calls?number=%2B44"));
        assert!(
            !["//example.com", "/\\example.com", "/\t/example.com", "https://example.com"]
                .into_iter()
                .any(is_local_path)
        );
    }
}
