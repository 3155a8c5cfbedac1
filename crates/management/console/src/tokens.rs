//! API tokens: all of them for an administrator, and its own for a customer.

use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, MenuGroup, Page, Reply, icon, url};
use api::{NewToken, Problem, Role, Scope};
use control::permissions::tokens;
use maud::{Markup, html};
use schema::{CustomerRight, Kind};

pub(crate) fn pages() -> Vec<Page> {
    let for_customers = |page: Page| page.for_customers().right(CustomerRight::ApiKeys);
    vec![
        Page::get("/tokens", list).scope(Scope::Tokens).menu(MenuGroup::Administration, "API keys", icon::KEY_ICON),
        Page::post("/tokens", change).scope(Scope::Tokens),
        for_customers(Page::get("/portal/tokens", list)).menu(MenuGroup::Portal, "API keys", icon::KEY_ICON),
        for_customers(Page::post("/portal/tokens", change)),
    ]
}

/// The account to which the staff's list is limited. The form has a field of the same name.
fn listed_account(cx: &Cx) -> &str {
    cx.query.iter().find(|(name, _)| name == "account").map_or("", |(_, value)| value)
}

fn list_url(cx: &Cx) -> String {
    url(cx.path(), &[("account", listed_account(cx))])
}

async fn list(cx: Cx) -> Reply {
    let (account, is_staff) = (listed_account(&cx), cx.principal().account.is_none());
    let found = tokens::list(cx.tables(), cx.principal(), (None, usize::MAX), |token| {
        token.revoked.is_none() && (account.is_empty() || token.account.as_deref() == Some(account))
    })?;
    let time = |text: Option<&str>| text.and_then(api::parse_time).map_or_else(|| Cell::text("Never"), Cell::time);
    let rows = found.iter().map(|token| {
        let mut row = vec![Cell::text(&token.name)];
        if is_staff {
            row.extend([Cell::text(&token.role), Cell::text(token.account.as_deref().unwrap_or_default())]);
        }
        row.extend([
            Cell::badge(if token.state == "active" { StatusColour::Good } else { StatusColour::Warn }, &token.state),
            time(Some(&token.created)),
            time(token.expires.as_deref()),
            Cell::markup("", ui::action(&cx, cx.url_with(&[("revoke", &token.name)]), "Revoke", StatusColour::Bad)),
        ]);
        row
    });
    let mut columns = vec![Column::text("Name")];
    if is_staff {
        columns.extend([Column::text("Role").wide_only(), Column::text("Account").wide_only()]);
    }
    let [created, expires] = ["Created", "Expires"].map(|title| Column::text(title).wide_only());
    columns.extend([Column::text("State"), created, expires, Column::actions()]);
    let list = List::new("tokens", columns).empty("No API keys", "A program needs one to use the API.");
    let body = html! {
        div.card { (list.render(&cx, rows)?) }
        (ui::card("New API key", ui::form(&cx, list_url(&cx), "Create key", fields(&cx))))
    };
    cx.page(
        if account.is_empty() || !is_staff { "API keys".to_owned() } else { format!("API keys of {account}") },
        body,
    )
}

fn fields(cx: &Cx) -> Markup {
    let role = if listed_account(cx).is_empty() { Role::Viewer } else { Role::Customer };
    let lifetimes = [("30d", "In 30 days"), ("90d", "In 90 days"), ("365d", "In a year"), ("", "Never")];
    html! {
        div.fields {
            (Field::text(cx, "name", "Name").placeholder("crm").hint("The program that will use it.").required())
            @if cx.principal().account.is_none() {
                (Field::select(cx, "role", "Role", Role::ALL.map(|it| (it.as_str(), it.as_str()))).value(role.as_str()))
                (Field::row(cx, "account", "Account", Kind::Account, None).hint("Limits the key to one customer."))
            }
            (Field::select(cx, "expires", "Expires", lifetimes).value("365d"))
        }
    }
}

async fn change(cx: Cx) -> Reply {
    if let Some(name) = cx.value("revoke") {
        let warning = "the programs that use it lose their access at once".to_owned();
        ConfirmationPage::new(format!("Revoke {name}"))
            .warnings(vec![warning])
            .button("Revoke")
            .without_comment()
            .confirm(&cx)?;
        tokens::revoke(cx.tables(), cx.principal(), name).await?;
        return cx.redirect(list_url(&cx), &format!("Revoked the API key {name}."));
    }
    let text = |name: &str| cx.value(name).map(str::to_owned);
    let role = cx.value("role").map_or(Some(Role::Customer), Role::named);
    let role = role.ok_or_else(|| Problem::parameter("role", "there is no such role"))?;
    let request =
        NewToken { name: cx.required("name")?.to_owned(), role, account: text("account"), expires: text("expires") };
    let created = tokens::create(cx.tables(), cx.principal(), request, &cx.app.options.is_reserved_token).await?;
    cx.audit(format!("Created the API key {} with the role {}", created.info.name, created.info.role));
    let body = html! {
        p { "Copy the key " strong { (created.info.name) } " now. It cannot be shown again." }
        (ui::code(&created.token))
        p {
            "Send it with each request, as " code { "Authorization: Bearer KEY" } ". The "
            a href="/api/v1/openapi.json" { "OpenAPI document" } " describes all requests."
        }
        p { (ui::link_button(list_url(&cx), "Done")) }
    };
    cx.page("New API key", html! { div.card { (body) } })
}
