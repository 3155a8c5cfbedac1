//! A user's own password and second factor.

use super::{credentials, new_password_fields, renew};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Page, Reply, segment};
use access::logins::{Login, LoginOperation, Totp};
use api::Problem;
use maud::html;

pub(super) fn pages() -> Vec<Page> {
    vec![
        Page::get("/profile", show),
        Page::post("/profile", change_password),
        Page::get("/profile/totp", totp_form),
        Page::post("/profile/totp", change_totp),
    ]
}

fn own_login(cx: &Cx) -> Result<Login, Problem> {
    let login = cx.tables().logins().logins.get(&cx.principal().token).cloned();
    login.ok_or_else(|| Problem::new(404, "you are using the console without a login").hint("create one under Logins"))
}

/// The user's login, if it may turn its second factor on or off.
fn totp_login(cx: &Cx) -> Result<Login, Problem> {
    let login = own_login(cx)?;
    if login.subject.is_some() {
        return Err(Problem::new(409, "you use single sign-on").hint("set up a second factor at the identity provider"));
    }
    if login.totp.is_some() && cx.tables().logins().policy.requires_second_factor(&login) {
        let hint = "to use another phone, ask an administrator to reset your login";
        return Err(Problem::new(403, "your role requires a second factor").hint(hint));
    }
    Ok(login)
}

fn current_password(cx: &Cx) -> Field<'_> {
    Field::password(cx, "password", "Current password").autocomplete("current-password").required()
}

async fn show(cx: Cx) -> Reply {
    let login = own_login(&cx)?;
    let is_required = cx.tables().logins().policy.requires_second_factor(&login);
    let second_factor = match login.totp {
        _ if login.subject.is_some() => html! { "Managed by the identity provider" },
        Some(_) if is_required => html! { (ui::badge(StatusColour::Good, "on")) " Required for your role" },
        Some(_) => html! { (ui::badge(StatusColour::Good, "on")) " " a href="/profile/totp" { "Turn off" } },
        None => {
            html! { (ui::badge(StatusColour::Warn, "off")) " " a href="/profile/totp" { "Set up an authenticator app" } }
        }
    };
    let sessions = login.sessions.iter().filter(|session| api::now() < session.expires).count();
    let facts = ui::facts(&[
        ("Name", html! { (login.name) }),
        ("Role", html! { (login.role) @if let Some(account) = &login.account { " of " (account) } }),
        ("Second factor", second_factor),
        ("Open sessions", html! { (sessions) }),
    ]);
    if login.subject.is_some() {
        return cx.page("Your profile", ui::card("Single sign-on", facts));
    }
    let fields =
        html! { (current_password(&cx)) (new_password_fields(&cx)) p.muted { "This ends your other sessions." } };
    let password = ui::card("Password", ui::form(&cx, "", "Change password", fields));
    cx.page("Your profile", ui::columns(html! { (ui::card("Login", facts)) (password) }))
}

async fn change_password(cx: Cx) -> Reply {
    let (Login { name, version, .. }, _) = credentials::verify(&cx, &own_login(&cx)?.name, false).await?;
    let password = credentials::new_password(&cx).await?;
    let operation = |session| LoginOperation::SetPassword { version, password, session };
    renew(&cx, &name, operation, ("/profile", "Password changed.")).await
}

async fn totp_form(cx: Cx) -> Reply {
    let login = totp_login(&cx)?;
    let code = Field::number(&cx, "code", "Code from the app").autocomplete("one-time-code").required();
    if login.totp.is_some() {
        let form = ui::form(&cx, "", "Turn off", html! { (current_password(&cx)) (code) });
        return cx.page("Second factor", ui::card("Turn off the second factor", form));
    }
    // Never from the query: a link must not be able to choose the secret.
    let posted = cx.form.iter().find(|(name, _)| name == "secret");
    let secret = posted.map_or_else(credentials::new_totp_secret, |(_, secret)| secret.clone());
    let view = cx.view();
    let issuer = if login.account.is_some() {
        control::permissions::self_service::provider_name(view.tables(), login.account.as_deref())
    } else {
        "Tandem"
    };
    // Authenticator apps do not read `+` as a space.
    let [issuer, name, key] = [issuer, &login.name, &secret].map(segment);
    let uri = format!("otpauth://totp/{issuer}:{name}?secret={key}&issuer={issuer}");
    let scan = html! { (ui::qr_code(&uri)) p { "Or enter this key:" } (ui::code(&secret)) };
    let form = ui::form(&cx, "", "Turn on", html! { (ui::hidden("secret", &secret)) (code) (current_password(&cx)) });
    if cx.user.lacks_second_factor {
        let why = "Your role requires a second factor. Scan this code with an authenticator app to continue.";
        let sign_out = ui::action(&cx, "/logout", "Sign out", StatusColour::Neutral);
        return cx.page("Second factor", html! { (ui::notice(StatusColour::Info, why)) (scan) (form) (sign_out) });
    }
    let steps = html! { (ui::card("1. Scan with an authenticator app", scan)) (ui::card("2. Confirm", form)) };
    cx.page("Second factor", ui::columns(steps))
}

async fn change_totp(cx: Cx) -> Reply {
    let Login { name, totp: old, .. } = totp_login(&cx)?;
    let (Login { version, .. }, _) = credentials::verify(&cx, &name, old.is_some()).await?;
    let (totp, done) = if old.is_some() {
        (None, "Second factor turned off.")
    } else {
        let secret = cx.required("secret")?.to_owned();
        let last_step = credentials::step_of(&secret, cx.required("code")?, api::now()).ok_or_else(|| {
            Problem::new(422, "the code is wrong")
                .field("code")
                .hint("enter the current one, and check the phone's clock")
        })?;
        (Some(Totp { secret, last_step }), "Second factor turned on.")
    };
    renew(&cx, &name, |session| LoginOperation::SetTotp { version, totp, session }, ("/profile", done)).await
}
