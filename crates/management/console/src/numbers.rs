//! The number stock: all DIDs by status, changes of many at once, imports and port orders.

mod bulk;
mod import;
mod list;
mod ports;

pub(crate) use bulk::search;

use crate::{Cx, MenuGroup, Page, icon, ui};
use api::Scope;
use maud::{Markup, html};
use schema::NumberStatus;
use std::time::Duration;

const DID_IMPORT_TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/numbers", list::show).menu(MenuGroup::Configuration, "Numbers", icon::HASH_ICON),
        Page::get("/numbers/change", bulk::form).scope(Scope::Tables),
        Page::post("/numbers/change", bulk::submit),
        Page::get("/numbers/import", import::form).scope(Scope::Tables),
        Page::post("/numbers/import", import::submit).timeout(DID_IMPORT_TIMEOUT),
        Page::get("/ports", ports::list).menu(MenuGroup::Configuration, "Port orders", icon::CLOCK_ICON),
        Page::get("/new/port", ports::form).scope(Scope::Tables),
        Page::post("/new/port", ports::create),
        Page::get("/ports/{name}", ports::show),
        Page::post("/ports/{name}", ports::advance),
        Page::get("/portal/ports", ports::list).for_customers().menu(
            MenuGroup::Service,
            "Number porting",
            icon::CLOCK_ICON,
        ),
        Page::get("/portal/ports/{name}", ports::show).for_customers(),
    ]
}

pub(crate) const fn status_name(status: NumberStatus) -> &'static str {
    match status {
        NumberStatus::Active => "Active",
        NumberStatus::Free => "Free",
        NumberStatus::Reserved => "Reserved",
        NumberStatus::PortingIn => "Porting in",
        NumberStatus::Quarantined => "Quarantined",
        NumberStatus::PortedOut => "Ported out",
    }
}

fn preview_form(cx: &Cx, fields: Markup) -> Markup {
    html! { div.card { (ui::form(cx, "", "Preview", fields)) } }
}
