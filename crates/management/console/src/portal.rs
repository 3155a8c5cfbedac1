//! The customer portal.
//!
//! Its pages have no access rules of their own. They read through `control` and `Tables::to_json` with the customer's
//! principal or audience, and write through `Change`, exactly as the REST API does for a token of the account.

mod addresses;
mod call_control;
mod calls;
mod colleagues;
mod equipment;
mod messages;
mod numbers;
mod resale;
mod settings;

use crate::commercial::{BULK_PAGE_TIMEOUT, account, invoice_files, invoices, rates};
use crate::operations::recording;
use crate::ui;
use crate::{Cx, MenuGroup, Page, Reply, icon, pbx, url};
use api::Problem;
use control::invoices::invoice_files::InvoiceFileFormat;
use maud::{Markup, html};
use schema::resource::JsonRow;
use schema::{CustomerRight, Kind, Row, RowKey};

pub(crate) fn pages() -> Vec<Page> {
    use MenuGroup::{Calls, Service};
    let call_flows = |path, kind: Kind, label, icon| {
        Page::get(path, move |cx| pbx::list(cx, kind)).right(CustomerRight::CallFlows).menu(Service, label, icon)
    };
    let calls_and_service = [
        Page::get("/portal", overview).menu(Calls, "Overview", icon::HOME_ICON),
        Page::get("/portal/live", calls::live).menu(Calls, "Live calls", icon::PULSE_ICON),
        Page::get("/portal/dial", call_control::dial_form).right(CustomerRight::CallControl).menu(
            Calls,
            "Place a call",
            icon::ROUTE_ICON,
        ),
        Page::post("/portal/dial", call_control::dial).right(CustomerRight::CallControl),
        Page::get("/portal/live/{id}", call_control::show).right(CustomerRight::CallControl),
        Page::post("/portal/live/{id}", call_control::act).right(CustomerRight::CallControl),
        Page::get("/portal/calls", calls::history).menu(Calls, "Call history", icon::PHONE_ICON),
        Page::get("/portal/messages", messages::show).menu(Calls, "Presence and texts", icon::USERS_ICON),
        Page::post("/portal/messages", messages::change),
        Page::get("/portal/voicemail", pbx::voicemail::list).menu(Calls, "Voicemail", icon::MAIL_ICON),
        Page::get("/portal/reports", crate::reports::page).menu(Calls, "Reports", icon::CHART_ICON),
        Page::get("/portal/calls/{id}", calls::show),
        Page::get("/portal/calls/{id}/pcap", calls::pcap),
        Page::get("/portal/calls/{id}/recording", recording::audio).right(CustomerRight::Recordings),
        Page::get("/portal/calls/{id}/recording/delete", recording::show_deletion)
            .right(CustomerRight::DeleteRecordings),
        Page::post("/portal/calls/{id}/recording/delete", recording::delete).right(CustomerRight::DeleteRecordings),
        Page::get("/portal/recordings", calls::recorded).right(CustomerRight::Recordings).menu(
            Calls,
            "Recordings",
            icon::DOWNLOAD_ICON,
        ),
        Page::get("/portal/numbers", numbers::list).menu(Service, "Numbers", icon::HASH_ICON),
        Page::get("/portal/numbers/{number}", numbers::form).right(CustomerRight::Forwarding),
        Page::post("/portal/numbers/{number}", numbers::forward),
        Page::get("/portal/phones", |cx| pbx::list(cx, Kind::User)).menu(Service, "Phones", icon::PHONE_ICON),
        call_flows("/portal/groups", Kind::Group, "Ring groups", icon::USERS_ICON),
        call_flows("/portal/menus", Kind::Menu, "Voice menus", icon::ROUTE_ICON),
        call_flows("/portal/queues", Kind::Queue, "Queues", icon::CLOCK_ICON),
        call_flows("/portal/rooms", Kind::Room, "Conference rooms", icon::USERS_ICON),
        call_flows("/portal/announcements", Kind::Announcement, "Announcements", icon::LIST_ICON),
        Page::get("/portal/equipment", equipment::list).menu(Service, "Trunks and devices", icon::TRUNK_ICON),
        Page::get("/portal/equipment/trunks/{name}", equipment::trunk_form),
        Page::post("/portal/equipment/trunks/{name}", equipment::change_trunk),
        Page::get("/portal/equipment/users/{name}", equipment::moved_user),
    ];
    let others = setting_pages().into_iter().chain(resale::pages()).chain(account_pages());
    calls_and_service.into_iter().chain(others).map(Page::for_customers).collect()
}

/// The pages that change the settings of the whole account.
fn setting_pages() -> Vec<Page> {
    use MenuGroup::Service;
    vec![
        Page::get("/portal/channels", settings::channels).right(CustomerRight::Channels).menu(
            Service,
            "Channels",
            icon::PULSE_ICON,
        ),
        Page::post("/portal/channels", settings::change_channels),
        Page::get("/portal/diversion", numbers::diversion).right(CustomerRight::Diversion).menu(
            Service,
            "Divert all numbers",
            icon::ROUTE_ICON,
        ),
        Page::post("/portal/diversion", numbers::divert),
        Page::get("/portal/blocked-callers", settings::blocked_callers).right(CustomerRight::BlockedCallers).menu(
            Service,
            "Blocked callers",
            icon::SHIELD_ICON,
        ),
        Page::post("/portal/blocked-callers", settings::change_blocked_callers),
        Page::get("/portal/addresses", addresses::list).right(CustomerRight::EmergencyAddress).menu(
            Service,
            "Emergency addresses",
            icon::HOME_ICON,
        ),
        Page::get("/portal/addresses/{table}/{id}", addresses::form).right(CustomerRight::EmergencyAddress),
        Page::post("/portal/addresses/{table}/{id}", addresses::change),
        Page::get("/portal/countries", settings::countries).right(CustomerRight::Countries).menu(
            Service,
            "Allowed countries",
            icon::SHIELD_ICON,
        ),
        Page::post("/portal/countries", settings::change_countries),
    ]
}

fn account_pages() -> Vec<Page> {
    use MenuGroup::Portal;
    vec![
        Page::get("/portal/rates", prices).menu(Portal, "Prices", icon::TAG_ICON),
        Page::get("/portal/rates/{deck}/export", rates::export).timeout(BULK_PAGE_TIMEOUT),
        Page::get("/portal/rates/{deck}/notice", rates::notice).timeout(BULK_PAGE_TIMEOUT),
        Page::get("/portal/invoices", billing).menu(Portal, "Billing", icon::FILE_ICON),
        Page::get("/portal/invoices/{number}", invoices::show),
        Page::get("/portal/invoices/{number}/html", |cx| invoice_files::invoice(cx, InvoiceFileFormat::Html)),
        Page::get("/portal/invoices/{number}/pdf", |cx| invoice_files::invoice(cx, InvoiceFileFormat::Pdf)),
        Page::get("/portal/invoices/{number}/xml", |cx| invoice_files::invoice(cx, InvoiceFileFormat::Xml)),
        Page::get("/portal/invoices/{number}/calls", invoices::calls),
        Page::get("/portal/notifications", settings::notifications).right(CustomerRight::Notifications).menu(
            Portal,
            "Notifications",
            icon::MAIL_ICON,
        ),
        Page::post("/portal/notifications", settings::change_notifications),
        Page::get("/portal/colleagues", colleagues::list).right(CustomerRight::Colleagues).menu(
            Portal,
            "Colleagues",
            icon::USERS_ICON,
        ),
        Page::post("/portal/colleagues", colleagues::change).right(CustomerRight::Colleagues),
    ]
}

/// One of the customer's rows. Another account's row gets the same answer as one that does not exist.
fn own_row(cx: &Cx, kind: Kind, id: &str) -> Result<JsonRow, Problem> {
    let shown = RowKey::of_id(kind, None, id).and_then(|key| cx.view().tables().show(&key, &cx.audience()));
    shown.ok_or_else(|| Problem::new(404, format!("there is no {kind} {id}")))
}

async fn overview(cx: Cx) -> Reply {
    let (view, balance) = (cx.view(), account::find(&cx, cx.account()?)?);
    let links = html! {
        (ui::link_button("/portal/calls?show=missed", "Missed calls")) (ui::link_button("/portal/calls", "All calls"))
    };
    let body = html! {
        (ui::live_every("balance", 10, ui::stats(account::stats(&cx, &balance))))
        (account::spend_chart(&cx, &balance).await)
        (ui::card_with("Latest calls", links, calls::latest(&cx).await?))
    };
    let company = view.account(&balance.name).and_then(|row| row.invoice.as_ref());
    cx.page_with(company.map_or(&*balance.name, |company| &company.name), top_up(&cx, &balance.name), body)
}

/// The link to the provider's page for payments, if it has one.
fn top_up(cx: &Cx, account: &str) -> Markup {
    let view = cx.view();
    let brand = view.tables().brand_seen_by(Some(account));
    let Some(page) = brand.and_then(|brand| brand.top_up_url.as_deref()) else { return html! {} };
    let (page, fragment) = page.split_at(page.find('#').unwrap_or(page.len()));
    let query = url("", &[("account", account)]).replace('?', if page.contains('?') { "&" } else { "?" });
    ui::primary_link(format!("{page}{query}{fragment}"), "Top up")
}

async fn prices(cx: Cx) -> Reply {
    let (view, audience) = (cx.view(), cx.audience());
    let main = view.account(cx.account()?).and_then(|account| account.sell_deck.as_deref());
    let own = view.tables().decks().values().filter(|deck| audience.sees(view.tables(), &Row::Deck(deck.head.clone())));
    // The decks that a reseller sells by have their own page.
    let own = own.filter(|deck| deck.head.account.as_deref() != cx.principal().account.as_deref());
    let mut decks: Vec<(&str, &str)> = own.map(|deck| (&*deck.head.name, &*deck.head.name)).collect();
    decks.sort_by_key(|(name, _)| Some(*name) != main);
    let Some(deck) = cx.value("deck").or(decks.first().map(|(name, _)| *name)) else {
        return cx.page("Prices", ui::empty("No price list", "Ask your provider for its prices."));
    };
    let body = html! {
        @if decks.len() > 1 { (ui::tabs(&cx, "deck", &decks)) }
        (rates::rates(&cx, deck)?)
    };
    cx.page_with("Prices", rates::downloads(&cx, deck), body)
}

async fn billing(cx: Cx) -> Reply {
    let balance = account::find(&cx, cx.account()?)?;
    let body = html! {
        (ui::card("Invoices", invoices::of_account(&cx, Some(&balance.name)).await?))
        (ui::columns(html! {
            (invoices::statement(&cx, &balance.name).await)
            (account::ledger(&cx, &balance).await?)
        }))
    };
    cx.page_with("Billing", top_up(&cx, &balance.name), body)
}
