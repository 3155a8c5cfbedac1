//! The operator's pages: the cluster, call quality, calls, trunks, routing, fraud and SIP access.

mod access;
mod addresses;
mod call;
mod calls;
mod doctor;
mod fraud;
mod outage;
mod overview;
mod quality;
pub(crate) mod recording;
mod route;
mod snapshots;
mod status;
mod summary;
mod trouble;
mod troubles;
mod trunks;
mod vendors;
mod watched;
mod words;

pub(crate) use snapshots::trunk_states;

use crate::{Menu, Page, icon};
use api::Scope;

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/", overview::page).scope(Scope::Records).menu(Menu::Monitor, "Overview", icon::HOME),
        Page::get("/quality", quality::page).scope(Scope::Records).menu(Menu::Monitor, "Quality", icon::CHART),
        Page::get("/vendors", vendors::page).scope(Scope::Records).menu(Menu::Monitor, "Vendors", icon::TAG),
        Page::post("/vendors", vendors::steer),
        Page::get("/vendors/{name}/false-answers", vendors::false_answers).scope(Scope::Records),
        Page::get("/quality/{kind}", quality::subject).scope(Scope::Records),
        Page::get("/calls", calls::search).scope(Scope::Records).menu(Menu::Monitor, "Calls", icon::PHONE),
        Page::get("/calls/{id}", call::page).scope(Scope::Records),
        Page::get("/calls/{id}/pcap", call::pcap).scope(Scope::Records),
        Page::get("/calls/{id}/recording", recording::audio).scope(Scope::Recordings),
        Page::post("/calls/{id}/hangup", call::hangup).scope(Scope::Calls),
        Page::get("/live", calls::live).menu(Menu::Monitor, "Live calls", icon::PULSE),
        Page::get("/trunks", trunks::list).scope(Scope::Records).menu(Menu::Monitor, "Trunks", icon::TRUNK),
        Page::get("/trunks/{name}", trunks::page).scope(Scope::Records),
        Page::get("/trunks/{name}/disable", outage::form).scope(Scope::Tables),
        Page::post("/trunks/{name}/disable", outage::disable),
        Page::post("/trunks/{name}/enable", outage::enable),
        Page::post("/trunks/{name}/approve", addresses::approve),
        Page::post("/trunks/{name}/reject", addresses::reject),
        Page::get("/route", route::page).menu(Menu::Monitor, "Route tester", icon::ROUTE),
        Page::get("/fraud", fraud::page).scope(Scope::Records).menu(Menu::Monitor, "Fraud", icon::SHIELD),
        Page::post("/fraud/incidents/{id}/stop", fraud::stop),
        Page::post("/fraud/incidents/{id}/close", fraud::close),
        Page::get("/fraud/accounts/{name}", fraud::account).scope(Scope::Records),
        Page::post("/fraud/accounts/{name}/hangup", fraud::hangup).scope(Scope::Calls),
        Page::post("/fraud/accounts/{name}/suspend", fraud::suspend),
        Page::post("/fraud/accounts/{name}/resume", fraud::resume),
        Page::get("/registrations", access::registrations).menu(Menu::Monitor, "Registrations", icon::LIST),
        Page::post("/registrations/remove", access::unregister).scope(Scope::Calls),
        Page::get("/rejections", access::rejections).menu(Menu::Monitor, "Rejected sources", icon::KEY),
        Page::get("/doctor", doctor::page).menu(Menu::Monitor, "System checks", icon::SEARCH),
        Page::post("/rejections/unban", access::lift_ban).scope(Scope::Calls),
    ]
}
