//! The addresses that a customer's emergency calls carry.

use crate::commercial::form_card;
use crate::list::{Cell, Column, List};
use crate::row_form::RowForm;
use crate::ui;
use crate::{Cx, Reply, segment};
use api::Problem;
use maud::html;
use schema::tables::IndexTerm;
use schema::{Kind, Row, RowKey};

const ADDRESSES_PATH: &str = "/portal/addresses";
/// The most DIDs that the page lists. Those with an address come first.
const MAX_LISTED_DIDS: usize = 2_000;
/// The tables whose rows can have an address, with their names for a customer.
const ADDRESS_TABLES: [(Kind, &str); 4] =
    [(Kind::Account, "Account"), (Kind::Trunk, "Trunk"), (Kind::User, "Phone"), (Kind::Number, "Number")];

fn describe(key: &RowKey) -> String {
    let noun = ADDRESS_TABLES.iter().find(|(kind, _)| *kind == key.kind()).map_or("", |(_, noun)| noun);
    format!("{noun} {}", key.id())
}

pub(super) async fn list(cx: Cx) -> Reply {
    let (view, account) = (cx.view(), cx.account()?);
    let (tables, own) = (view.tables(), IndexTerm::Account(account));
    let mut dids: Vec<_> = tables.numbers().find(own).filter(|did| did.in_service()).collect();
    dids.sort_by_key(|did| did.location.is_none());
    let mut rows = Vec::from_iter(view.account(account).cloned().map(Row::Account));
    rows.extend(tables.trunks().find(own).cloned().map(Row::Trunk));
    rows.extend(tables.users().find(own).cloned().map(Row::User));
    rows.extend(dids.into_iter().take(MAX_LISTED_DIDS).cloned().map(Row::Number));
    let cells = |row: Row| {
        let key = row.key();
        let url = format!("{ADDRESSES_PATH}/{}/{}", key.kind(), segment(&key.id()));
        vec![
            Cell::text(describe(&key)),
            row.location().map_or_else(Cell::none, |location| Cell::text(location.to_string())),
            Cell::markup("", html! { a href=(url) aria-label={ "Change the address of " (key.id()) } { "Change" } }),
        ]
    };
    let list = List::new("addresses", [Column::text("Calls from"), Column::text("Address"), Column::actions()]);
    let body = html! {
        p.muted {
            "Emergency services get the address of the phone, trunk or number that calls, or else that of the account. "
            "Correct it whenever you move a phone or an office."
        }
        (list.render_items(&cx, rows.into_iter(), cells)?)
    };
    cx.page("Emergency addresses", body)
}

fn requested(cx: &Cx) -> Result<(RowKey, RowForm), Problem> {
    let table = ADDRESS_TABLES.iter().find(|(kind, _)| kind.as_str() == cx.param("table"));
    let (kind, _) = table.ok_or_else(|| Problem::new(404, "there is no such page"))?;
    let key = super::own_row(cx, *kind, cx.param("id"))?.key;
    let form = RowForm::edit(cx, &key)?.only(&["location"]);
    Ok((key, form))
}

pub(super) async fn form(cx: Cx) -> Reply {
    let (key, form) = requested(&cx)?;
    let cancel = ui::link_button(ADDRESSES_PATH, "Cancel");
    cx.page_with(format!("{}: emergency address", describe(&key)), cancel, form_card(&cx, "Preview", form.fields(&cx)))
}

pub(super) async fn change(cx: Cx) -> Reply {
    let (key, form) = requested(&cx)?;
    form.change(&cx, format!("Change the emergency address of {key}"))?.commit(&cx).await?;
    cx.redirect(ADDRESSES_PATH, "The address is changed.")
}
