//! The two pages of single sign-on: the way to the identity provider, and the way back.
//!
//! All state of an attempt is in one cookie, so another node may finish it.

use super::{is_local_path, next, start_session, with_session};
use crate::oidc::{IdentityProvider, OidcIdentity, OidcSignInAttempt};
use crate::session::SESSION_LIFETIME;
use crate::{Cx, Reply};
use access::logins::LoginOperation;
use api::{Code, Problem};
use control::logins::{random_secret, ticket};

pub(super) const OIDC_START_PATH: &str = "/login/oidc";
pub(super) const OIDC_CALLBACK_PATH: &str = "/login/oidc/callback";

/// The cookie that holds the attempt's secret, a colon and the page to continue on.
const OIDC_COOKIE: &str = "tandem_oidc";
/// How long a user may take at the provider.
const OIDC_ATTEMPT_TIMEOUT_SECONDS: u64 = 900;
/// The longest path to continue on, in bytes, so that the escaped cookie fits a proxy's buffer for response headers.
const MAX_NEXT_PATH_BYTES: usize = 700;

pub(super) fn provider(cx: &Cx) -> Result<&IdentityProvider, Problem> {
    let provider = cx.app.provider.as_ref().filter(|_| !cx.peer.is_portal);
    provider.ok_or_else(|| Problem::new(404, "single sign-on is not available here").hint("sign in with a password"))
}

/// The Host header can be used, because the provider accepts only registered redirect URIs (OIDC Core §3.1.2.1).
fn attempt(cx: &Cx, secret: &str) -> OidcSignInAttempt {
    let host = cx.headers.get("host").and_then(|host| host.to_str().ok()).unwrap_or_default();
    OidcSignInAttempt::new(
        secret,
        format!("{}://{host}{OIDC_CALLBACK_PATH}", if cx.peer.is_https { "https" } else { "http" }),
    )
}

pub(super) async fn start(cx: Cx) -> Reply {
    let (secret, next) =
        (random_secret(), Some(next(&cx)).filter(|next| next.len() <= MAX_NEXT_PATH_BYTES).unwrap_or("/"));
    let mut response = cx.redirect(provider(&cx)?.authorization_url(&attempt(&cx, &secret))?, "")?;
    cx.set_cookie(&mut response, OIDC_COOKIE, &format!("{secret}:{next}"), OIDC_ATTEMPT_TIMEOUT_SECONDS);
    Ok(response)
}

pub(super) async fn finish(cx: Cx) -> Reply {
    let (provider, cookie) = (provider(&cx)?, cx.cookie(OIDC_COOKIE).unwrap_or_default());
    let started = cookie.split_once(':').map(|(secret, next)| (attempt(&cx, secret), next));
    let (attempt, next) = started
        .filter(|(attempt, next)| cx.raw("state") == Some(attempt.state.as_str()) && is_local_path(next))
        .ok_or_else(|| Problem::new(403, "this sign-in has expired, or was started elsewhere").hint("sign in again"))?;
    if let Some(error) = cx.value("error") {
        let problem = Problem::new(403, format!("the identity provider has refused the sign-in with `{error}`"));
        return Err(problem.hint(cx.value("error_description").unwrap_or("sign in again")).into());
    }
    let mut response = sign_in(&cx, provider.identify(&attempt, cx.required("code")?)?, next).await?;
    cx.set_cookie(&mut response, OIDC_COOKIE, "", 0);
    Ok(response)
}

async fn sign_in(cx: &Cx, OidcIdentity { subject, name, role }: OidcIdentity, next: &str) -> Reply {
    // A user keeps the first name, so that a rename at the provider does not split the audit trail.
    let known = cx.tables().logins().logins.values().find(|login| login.subject.as_ref() == Some(&subject)).cloned();
    let name = known.as_ref().map_or(name, |login| login.name.clone());
    let Some(role) = role.map(api::Role::as_str) else {
        tracing::warn!(login = name, address = %cx.peer.address, "console: rejected a single sign-on that matches none of [http.oidc] roles");
        if known.is_some() {
            cx.auditor_as(&name)
                .change(&name, LoginOperation::Delete, "Lost its role at the identity provider")
                .await?;
        }
        let problem = Problem::new(403, format!("the identity provider gives `{name}` no role in this console"));
        return Err(problem.hint("ask an administrator").into());
    };
    let (secret, session) = ticket(SESSION_LIFETIME);
    let operation = LoginOperation::SingleSignOn { subject, role: role.to_owned(), session };
    // A session that starts without a quorum has the stored role.
    let (known, action) = (known.filter(|login| login.role == role), format!("Signed in by single sign-on as {role}"));
    match start_session(cx, &name, known, operation, &action).await {
        Err(problem) if problem.code == Code::AlreadyExists => {
            Err(problem.hint("sign in with its password, or ask an administrator to delete it").into())
        }
        notice => with_session(cx, (&name, &secret), next, notice?),
    }
}
