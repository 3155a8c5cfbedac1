//! The operator's pages: the cluster, call quality, calls, trunks, routing, fraud and SIP access.

mod access;
mod addresses;
mod call;
mod calls;
mod doctor;
mod fraud;
mod issue;
mod outage;
mod overview;
mod poll_cache;
mod quality;
mod quality_subjects;
pub(crate) mod recording;
mod route;
mod snapshots;
mod snippets;
mod status;
mod summary;
mod trunks;
mod vendors;

pub(crate) use snapshots::trunk_states;

use crate::{MenuGroup, Page, icon};
use api::Scope;

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/", overview::page).scope(Scope::Records).menu(MenuGroup::Monitor, "Overview", icon::HOME_ICON),
        Page::get("/quality", quality::page).scope(Scope::Records).menu(
            MenuGroup::Monitor,
            "Quality",
            icon::CHART_ICON,
        ),
        Page::get("/vendors", vendors::page).scope(Scope::Records).menu(MenuGroup::Monitor, "Vendors", icon::TAG_ICON),
        Page::post("/vendors", vendors::steer),
        Page::get("/vendors/{name}/false-answers", vendors::false_answers).scope(Scope::Records),
        Page::get("/quality/{kind}", quality::subject).scope(Scope::Records),
        Page::get("/calls", calls::search).scope(Scope::Records).menu(MenuGroup::Monitor, "Calls", icon::PHONE_ICON),
        Page::get("/calls/{id}", call::page).scope(Scope::Records),
        Page::get("/calls/{id}/pcap", call::pcap).scope(Scope::Records),
        Page::get("/calls/{id}/recording", recording::audio).scope(Scope::Recordings),
        Page::get("/calls/{id}/recording/delete", recording::show_deletion).scope(Scope::Recordings),
        Page::post("/calls/{id}/recording/delete", recording::delete).scope(Scope::Recordings),
        Page::post("/calls/{id}/hangup", call::hangup).scope(Scope::Calls),
        Page::get("/live", calls::live).menu(MenuGroup::Monitor, "Live calls", icon::PULSE_ICON),
        Page::get("/trunks", trunks::list).scope(Scope::Records).menu(MenuGroup::Monitor, "Trunks", icon::TRUNK_ICON),
        Page::get("/trunks/{name}", trunks::page).scope(Scope::Records),
        Page::get("/trunks/{name}/disable", outage::form).scope(Scope::Tables),
        Page::post("/trunks/{name}/disable", outage::disable),
        Page::post("/trunks/{name}/enable", outage::enable),
        Page::post("/trunks/{name}/approve", addresses::approve),
        Page::post("/trunks/{name}/reject", addresses::reject),
        Page::get("/route", route::page).menu(MenuGroup::Monitor, "Route tester", icon::ROUTE_ICON),
        Page::get("/fraud", fraud::page).scope(Scope::Records).menu(MenuGroup::Monitor, "Fraud", icon::SHIELD_ICON),
        Page::post("/fraud/incidents/{id}/stop", fraud::stop),
        Page::post("/fraud/incidents/{id}/close", fraud::close),
        Page::get("/fraud/accounts/{name}", fraud::account).scope(Scope::Records),
        Page::post("/fraud/accounts/{name}/hangup", fraud::hangup).scope(Scope::Calls),
        Page::post("/fraud/accounts/{name}/suspend", fraud::suspend),
        Page::post("/fraud/accounts/{name}/resume", fraud::resume),
        Page::get("/registrations", access::registrations).menu(MenuGroup::Monitor, "Registrations", icon::LIST_ICON),
        Page::post("/registrations/remove", access::unregister).scope(Scope::Calls),
        Page::get("/rejections", access::rejections).menu(MenuGroup::Monitor, "Rejected sources", icon::KEY_ICON),
        Page::get("/doctor", doctor::page).menu(MenuGroup::Monitor, "System checks", icon::SEARCH_ICON),
        Page::post("/rejections/unban", access::lift_ban).scope(Scope::Calls),
    ]
}
