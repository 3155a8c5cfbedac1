//! The administrator's pages: logins and the audit log.

use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, MenuGroup, Page, Reply, icon, segment};
use api::{Invitation, LoginPolicy, NewLogin, Problem, Role, Scope};
use control::logins::{listed, policy, with_portal_url};
use maud::{Markup, html};

pub(crate) fn pages() -> Vec<Page> {
    let pages = [
        Page::get("/logins", list).menu(MenuGroup::Administration, "Logins", icon::KEY_ICON),
        Page::post("/logins", create),
        Page::get("/logins/{name}", show),
        Page::post("/logins/{name}", change),
        Page::post("/login-policy", set_policy),
        Page::get("/audit", audit).menu(MenuGroup::Administration, "Audit log", icon::LIST_ICON),
    ];
    pages.map(|page| page.scope(Scope::Tokens)).into()
}

fn login_url(name: &str) -> String {
    format!("/logins/{}", segment(name))
}

fn role_fields(cx: &Cx, role: &str, account: Option<&str>) -> Markup {
    let hint = "Operators and commercial staff change the configuration. Only admins manage logins.";
    let view = cx.view();
    html! {
        (Field::select(cx, "role", "Role", Role::ALL.map(|role| (role.as_str(), role.as_str()))).value(role).hint(hint))
        (Field::text(cx, "account", "Account")
            .value(account.unwrap_or_default())
            .suggest(view.tables().accounts().keys())
            .hint("Only for a customer."))
    }
}

fn posted_role(cx: &Cx) -> Result<(Role, Option<String>), Problem> {
    let role = Role::named(cx.required("role")?).ok_or_else(|| Problem::parameter("role", "there is no such role"))?;
    Ok((role, cx.value("account").map(str::to_owned)))
}

pub(crate) fn state(login: &api::Login) -> StatusColour {
    match login.state.as_str() {
        "active" => StatusColour::Good,
        "invited" => StatusColour::Info,
        _ => StatusColour::Warn,
    }
}

async fn list(cx: Cx) -> Reply {
    let logins: Vec<api::Login> = cx.tables().logins().logins.values().map(listed).collect();
    let row = |login: &api::Login| {
        vec![
            Cell::text(&login.name).link(login_url(&login.name)),
            Cell::text(&login.role),
            Cell::text(login.account.as_deref().unwrap_or_default()),
            Cell::badge(state(login), &login.state),
            Cell::text(match (login.sso, login.totp) {
                (true, _) => "single sign-on",
                (false, true) => "on",
                (false, false) => "",
            }),
            login.last_login.as_deref().and_then(api::parse_time).map_or_else(Cell::none, Cell::time),
        ]
    };
    let columns = ["Name", "Role", "Account", "State", "Second factor", "Last sign-in"].map(Column::text);
    let list = List::new("logins", columns)
        .empty("No logins yet", "Until you create one, anybody on this machine can use the console as an admin.")
        .render(&cx, logins.iter().map(row))?;
    let name = Field::text(&cx, "name", "Name").placeholder("anna@example.com").required();
    let fields =
        html! { div.fields { (name) (role_fields(&cx, if logins.is_empty() { "admin" } else { "viewer" }, None)) } };
    let invite = ui::card("Invite a user", ui::form(&cx, "", "Create login", fields));
    cx.page("Logins", html! { div.card { (list) } (invite) (policy_card(&cx)) })
}

fn policy_card(cx: &Cx) -> Markup {
    let required = policy(cx.tables()).second_factor;
    // The values of a rejected invitation must not clear these boxes.
    let cx = &Cx { form: Vec::new(), query: Vec::new(), problem: None, ..cx.clone() };
    let fields = html! {
        p.muted {
            "Users with these roles must set up an authenticator app before they can do anything else. "
            "For single sign-on, require it at the identity provider."
        }
        div.fields {
            @for role in Role::ALL { (Field::checkbox(cx, role.as_str(), role.as_str()).value(required.contains(&role))) }
        }
    };
    ui::card("Require a second factor", ui::form(cx, "/login-policy", "Save requirement", fields))
}

async fn set_policy(cx: Cx) -> Reply {
    let second_factor = Role::ALL.into_iter().filter(|role| cx.value(role.as_str()) == Some("true")).collect();
    cx.auditor().set_policy(&LoginPolicy { second_factor }).await?;
    cx.skip_audit();
    cx.redirect("/logins", "Requirement saved.")
}

async fn create(cx: Cx) -> Reply {
    let (name, (role, account)) = (cx.required("name")?.to_lowercase(), posted_role(&cx)?);
    if role != Role::Admin && cx.user.session.is_none() {
        let hint = "from then on the console requires a login, and only an admin can create more";
        return Err(Problem::new(422, "the first login must be an admin").field("role").hint(hint).into());
    }
    invitation(&cx, cx.auditor().create(NewLogin { name, role, account }).await?, "/logins")
}

/// Shows the link of an invitation. `back` is the URL of the list.
pub(crate) fn invitation(cx: &Cx, invitation: Invitation, back: &str) -> Reply {
    let Invitation { name, path, url, expires } =
        &with_portal_url(invitation, cx.tables(), cx.app.options.portal_url.as_deref());
    let origin = cx.headers.get("origin").and_then(|origin| origin.to_str().ok()).unwrap_or_default();
    let body = html! {
        p {
            "Send this link to " strong { (name) } " only. It sets the password, works once, and expires "
            @if let Some(expires) = api::parse_time(expires) { (ui::ago(cx, expires)) } ". It cannot be shown again."
        }
        (ui::code(url.clone().unwrap_or_else(|| format!("{origin}{path}"))))
        @if cx.user.session.is_none() {
            p { (ui::primary_link(path, "Choose the password now")) }
        } @else {
            p { (ui::link_button(back, "Done")) }
        }
    };
    cx.page("Invitation", html! { div.card { (body) } })
}

fn named(cx: &Cx) -> Result<api::Login, Problem> {
    let name = cx.param("name");
    cx.tables()
        .logins()
        .logins
        .get(name)
        .map(listed)
        .ok_or_else(|| Problem::new(404, format!("there is no login `{name}`")))
}

async fn show(cx: Cx) -> Reply {
    let login = named(&cx)?;
    let action = |what: &str, label: &str, tone| ui::action(&cx, cx.url_with(&[("do", what)]), label, tone);
    let actions = html! {
        @if !login.sso { (action("reset", "Reset password", StatusColour::Neutral)) }
        (action("delete", "Delete", StatusColour::Bad))
    };
    let role = match login.sso {
        true => {
            html! { p { "The identity provider sets the role at each sign-in. It is now " strong { (login.role) } "." } }
        }
        false => ui::form(&cx, cx.path(), "Change role", role_fields(&cx, &login.role, login.account.as_deref())),
    };
    let body = html! { (ui::card("Access", role)) (ui::card("Activity", audit_list(&cx, Some(&login.name))?)) };
    cx.page_with(&login.name, html! { (ui::badge(state(&login), &login.state)) (actions) }, body)
}

async fn change(cx: Cx) -> Reply {
    let (name, auditor) = (named(&cx)?.name, cx.auditor());
    // So that the last admin cannot lock everybody out.
    if name == cx.principal().token {
        let hint = "change your password under your profile, or ask another admin";
        return Err(Problem::new(409, "you cannot change your own login here").hint(hint).into());
    }
    let review = |title: String, warning: &str, button: &str| {
        ConfirmationPage::new(title).warnings(vec![warning.to_owned()]).button(button).without_comment().confirm(&cx)
    };
    let notice = match cx.value("do") {
        Some("reset") => {
            review(format!("Reset {name}"), "its password, second factor and sessions stop working", "Reset")?;
            let link = auditor.reset(&name).await?;
            cx.skip_audit();
            return invitation(&cx, link, "/logins");
        }
        Some("delete") => {
            review(format!("Delete {name}"), "its sessions end at once", "Delete")?;
            auditor.delete(&name).await?;
            format!("Deleted {name}.")
        }
        _ => {
            let (role, account) = posted_role(&cx)?;
            auditor.set_role(&name, role, account).await?;
            format!("The role of {name} is now {}.", role.as_str())
        }
    };
    let response = cx.redirect("/logins", &notice);
    cx.skip_audit();
    response
}

fn audit_list(cx: &Cx, by: Option<&str>) -> Result<Markup, crate::EarlyReturn> {
    let store = cx.tables().logins();
    let entries = store.audit.values().rev().map(|(_, entry)| entry).filter(|entry| by.is_none_or(|by| entry.by == by));
    let entries: Vec<access::logins::AuditEntry> = entries.cloned().collect();
    drop(store);
    let row = |entry: access::logins::AuditEntry| {
        vec![Cell::time(entry.at), Cell::text(entry.by), Cell::text(entry.action), Cell::mono(entry.address)]
    };
    List::new(
        "audit",
        [Column::text("Time"), Column::text("User"), Column::text("Action"), Column::text("Address").wide_only()],
    )
    .empty("Nothing recorded yet", "Sign-ins and all changes that are made in the console appear here.")
    .render(cx, entries.into_iter().map(row))
}

async fn audit(cx: Cx) -> Reply {
    cx.page("Audit log", html! { div.card { (audit_list(&cx, None)?) } })
}
