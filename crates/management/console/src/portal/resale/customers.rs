//! A reseller's customers, each with its balance, equipment and logins.

use super::rows::{new_row_url, row_url};
use crate::change::ConfirmationPage;
use crate::commercial::{account, amount, invoices, page_url};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply, admin, url};
use api::{NewLogin, Role};
use control::logins::listed;
use control::permissions::self_service::{self, mail_origin, sign_in_name};
use control::permissions::visibility;
use maud::{Markup, html};
use schema::tables::IndexTerm;
use schema::{Kind, RowKey};

pub(super) async fn list(cx: Cx) -> Reply {
    let view = cx.view();
    let reseller = cx.account()?;
    let balances = visibility::accounts(view.tables(), &cx.tables().ledger(), cx.principal(), |name| name != reseller);
    let rows = balances.iter().filter_map(|balance| {
        let row = view.account(&balance.name)?;
        let (tone, state) =
            if row.suspended { (StatusColour::Bad, "suspended") } else { (StatusColour::Good, "active") };
        Some(vec![
            Cell::text(&row.name).link(page_url(&cx, "customers", &row.name)),
            row.invoice.as_ref().map_or_else(Cell::none, |details| Cell::text(&details.name)),
            row.product.as_ref().map_or_else(Cell::none, |product| Cell::text(&product.name)),
            Cell::badge(tone, state),
            amount::cell(&balance.spent_today, account::currency(balance)),
            amount::cell(&balance.balance, account::currency(balance)),
        ])
    });
    let columns = [
        Column::text("Customer"),
        Column::text("Company").wide_only(),
        Column::text("Product").wide_only(),
        Column::text("State"),
        Column::number("Spent today").wide_only(),
        Column::number("Balance"),
    ];
    let list = List::new("customers", columns).empty("No customers yet", "Add a price list and a product first.");
    cx.page_with(
        "Customers",
        ui::primary_link(new_row_url(Kind::Account, None), "Add customer"),
        list.render(&cx, rows)?,
    )
}

pub(super) async fn show(cx: Cx) -> Reply {
    let balance = account::find_billed(&cx, cx.param("name"))?;
    let name = &*balance.name;
    let here = page_url(&cx, "customers", name);
    let actions = html! {
        (ui::link_button(row_url(&RowKey::Account(name.into())), "Settings"))
        (ui::link_button(format!("{here}/logins"), "Logins"))
        (ui::link_button(format!("{here}/charge"), "One-off charge"))
        (ui::primary_link(format!("{here}/payment"), "Record payment"))
    };
    let add_equipment = html! {
        (ui::link_button(new_row_url(Kind::Trunk, Some(name)), "Add trunk"))
        (ui::link_button(new_row_url(Kind::User, Some(name)), "Add line"))
    };
    let body = html! {
        @if cx.view().account(name).is_some_and(|row| row.suspended) {
            (ui::notice(StatusColour::Bad, "This customer is suspended, and can call only emergency numbers."))
        }
        (ui::stats(account::stats(&cx, &balance)))
        (ui::card_with("Trunks and lines", add_equipment, render_equipment(&cx, name)?))
        (ui::card_with("Numbers", ui::link_button(format!("{here}/number"), "Assign number"), render_dids(&cx, name)?))
        (ui::card("Invoices", invoices::of_account(&cx, Some(name)).await?))
        (ui::columns(html! { (invoices::statement(&cx, name).await) (account::ledger(&cx, &balance).await?) }))
    };
    cx.page_with(name, actions, body)
}

fn render_equipment(cx: &Cx, customer: &str) -> Result<Markup, EarlyReturn> {
    let view = cx.view();
    let owned = IndexTerm::Account(customer);
    let trunks = view.tables().trunks().find(owned).map(|trunk| (RowKey::Trunk(trunk.name.clone()), "Trunk"));
    let lines = view.tables().users().find(owned).map(|user| (RowKey::User(user.name.clone()), "Line"));
    let rows = trunks.chain(lines).map(|(key, kind)| vec![Cell::mono(key.id()).link(row_url(&key)), Cell::text(kind)]);
    let list = List::new("equipment", [Column::text("SIP user name"), Column::text("Kind")]).page_size(10);
    list.empty("No trunks or lines", "A trunk connects a PBX, and a line one phone.").render(cx, rows)
}

fn render_dids(cx: &Cx, customer: &str) -> Result<Markup, EarlyReturn> {
    let view = cx.view();
    let rows = view.tables().numbers().find(IndexTerm::Account(customer)).map(|did| {
        let key = RowKey::Number(did.number);
        let shown = view.tables().show(&key, &cx.audience());
        let to = shown.as_ref().and_then(|shown| shown.row["to"].as_str()).map(ui::destination);
        let target = url("/portal/stock", &[("number", &key.id())]);
        vec![
            Cell::mono(did.number).link(row_url(&key)),
            to.map_or_else(Cell::none, Cell::text),
            Cell::markup("", ui::action(cx, target, "Return to stock", StatusColour::Neutral)),
        ]
    });
    let list = List::new("numbers", [Column::text("Number"), Column::text("Calls go to"), Column::actions()]);
    list.page_size(10).empty("No numbers", "Assign one from your stock.").render(cx, rows)
}

pub(super) async fn show_logins(cx: Cx) -> Reply {
    let customer = account::find_billed(&cx, cx.param("name"))?.name;
    let is_of_customer = |login: &&access::logins::Login| login.account.as_ref() == Some(&customer);
    let logins: Vec<api::Login> = cx.tables().logins().logins.values().filter(is_of_customer).map(listed).collect();
    let rows = logins.iter().map(|login| {
        let remove = ui::action(&cx, cx.url_with(&[("remove", &login.name)]), "Remove", StatusColour::Bad);
        vec![
            Cell::text(sign_in_name(&login.name)),
            Cell::badge(admin::state(login), &login.state),
            Cell::markup("", remove),
        ]
    });
    let list = List::new("logins", [Column::text("Name"), Column::text("State"), Column::actions()]);
    let field = match mail_origin(cx.tables(), cx.app.options.portal_url.as_deref(), Some(&customer)) {
        Some(_) => Field::text(&cx, "login", "Mail address").placeholder("anna@example.com"),
        None => Field::text(&cx, "login", "Name").placeholder("anna"),
    };
    let body = html! {
        div.card { (list.empty("No logins", "Invite the customer to your portal.").render(&cx, rows)?) }
        (ui::card("Invite a user", ui::form(&cx, cx.path(), "Invite", html! { div.fields { (field.required()) } })))
    };
    cx.page_with(format!("Logins of {customer}"), ui::link_button(page_url(&cx, "customers", &customer), "Back"), body)
}

pub(super) async fn change_logins(cx: Cx) -> Reply {
    let customer = account::find_billed(&cx, cx.param("name"))?.name;
    let notice = if let Some(name) = cx.value("remove") {
        ConfirmationPage::new(format!("Remove {}", sign_in_name(name)))
            .button("Remove")
            .without_comment()
            .confirm(&cx)?;
        self_service::remove(&cx.auditor(), cx.principal(), name).await?;
        format!("Removed {}.", sign_in_name(name))
    } else {
        let login =
            NewLogin { name: cx.required("login")?.to_lowercase(), role: Role::Customer, account: Some(customer) };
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
