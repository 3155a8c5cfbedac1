//! The logins of a customer's account.

use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, admin};
use api::{NewLogin, Problem, Role};
use control::logins::listed;
use control::permissions::self_service::{self, mail_origin, sign_in_name};
use maud::html;

pub(super) async fn list(cx: Cx) -> Reply {
    let user = cx.principal();
    let logins: Vec<api::Login> =
        cx.tables().logins().logins.values().filter(|login| login.account == user.account).map(listed).collect();
    let rows = logins.iter().map(|login| {
        let remove = ui::action(&cx, cx.url_with(&[("remove", &login.name)]), "Remove", StatusColour::Bad);
        vec![
            Cell::text(sign_in_name(&login.name)),
            Cell::badge(admin::state(login), &login.state),
            Cell::text(if login.totp { "on" } else { "off" }),
            login.last_login.as_deref().and_then(api::parse_time).map_or_else(Cell::none, Cell::time),
            if login.name == user.token { Cell::text("You") } else { Cell::markup("", remove) },
        ]
    });
    let [second_factor, last] = ["Second factor", "Last sign-in"].map(|title| Column::text(title).wide_only());
    let columns = [Column::text("Name"), Column::text("State"), second_factor, last, Column::actions()];
    let name = match mail_origin(cx.tables(), cx.app.options.portal_url.as_deref(), user.account.as_deref()) {
        Some(_) => Field::text(&cx, "name", "Mail address").placeholder("anna@example.com"),
        None => Field::text(&cx, "name", "Name").placeholder("anna"),
    };
    let fields = html! { div.fields { (name.required().hint("A colleague can do everything that you can.")) } };
    let body = html! {
        div.card { (List::new("colleagues", columns).render(&cx, rows)?) }
        (ui::card("Invite a colleague", ui::form(&cx, cx.path(), "Invite", fields)))
    };
    cx.page("Colleagues", body)
}

pub(super) async fn change(cx: Cx) -> Reply {
    let notice = if let Some(name) = cx.value("remove") {
        // So that the account keeps a login.
        if name == cx.principal().token {
            return Err(Problem::new(409, "you cannot remove your own login").hint("ask a colleague").into());
        }
        let warning = "the login stops working at once, but API keys and SIP passwords stay valid".to_owned();
        ConfirmationPage::new(format!("Remove {}", sign_in_name(name)))
            .warnings(vec![warning])
            .button("Remove")
            .without_comment()
            .confirm(&cx)?;
        self_service::remove(&cx.auditor(), cx.principal(), name).await?;
        format!("Removed {}.", sign_in_name(name))
    } else {
        let login = NewLogin { name: cx.required("name")?.to_lowercase(), role: Role::Customer, account: None };
        let portal = cx.app.options.portal_url.as_deref();
        let invitation = self_service::invite(&cx.auditor(), cx.principal(), login, portal).await?;
        if !invitation.path.is_empty() {
            return admin::invitation(&cx, invitation, cx.path());
        }
        format!("An invitation is on its way to {}.", sign_in_name(&invitation.name))
    };
    cx.skip_audit();
    cx.redirect(cx.path(), &notice)
}
