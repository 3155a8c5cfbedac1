//! The pages of the set-up: the checklist and the forms of its steps.

mod carrier;
mod company;
mod prices;

use crate::checklist::{checklist, next_step};
use crate::commercial::BULK_PAGE_TIMEOUT;
use crate::{Cx, MenuGroup, Page, Reply, icon, ui};
use api::Scope;
use maud::{Markup, html};
use primitives::clock::{DAY_MS, Wall};

/// For how many days an answered call counts as a test.
const SETUP_TEST_CALL_VALID_DAYS: u64 = 7;

pub(crate) fn pages() -> Vec<Page> {
    let pages = [
        Page::get("/setup", page).menu(MenuGroup::Configuration, "Set-up", icon::LIST_ICON),
        Page::get("/setup/next", |cx: Cx| async move { proceed(&cx, "") }),
        Page::get("/setup/company", company::form),
        Page::post("/setup/company", company::save),
        Page::get("/new/carrier", carrier::form),
        Page::post("/new/carrier", carrier::create),
        Page::get("/setup/prices", prices::form),
        Page::post("/setup/prices", prices::create).timeout(BULK_PAGE_TIMEOUT),
    ];
    pages.into_iter().map(|page| page.scope(Scope::Tables)).collect()
}

fn proceed(cx: &Cx, notice: &str) -> Reply {
    cx.redirect(next_step(cx.view().tables()), notice)
}

async fn page(cx: Cx) -> Reply {
    let until = Wall((api::now().0 / DAY_MS + 1) * DAY_MS);
    let since = Wall(until.0.saturating_sub(SETUP_TEST_CALL_VALID_DAYS * DAY_MS));
    let query = cdr::TotalsQuery { since, until, ..cdr::TotalsQuery::default() };
    let totals = cx.control().cdr_store().and_then(|store| cx.blocking(|| store.totals(&query)).ok());
    let has_call = totals.is_some_and(|totals| totals.groups.iter().any(|group| group.measures.answered > 0));
    let later = html! {
        ul.links {
            @if cx.may(Scope::Tokens) { li { a href="/logins" { "Create logins for yourself and your colleagues" } } }
            li { a href="/brand" { "Put your name and logo on the portal" } }
            li { a href="/config/mailer" { "Add a mail server for invoices and password resets" } }
            li { a href="/numbers/import" { "Import your phone numbers" } }
            li { a href="/config/screen" { "Check the emergency numbers" } }
        }
    };
    cx.page("Set-up", html! { (checklist(&cx, has_call)) (ui::card("Before you go live", later)) })
}

/// The page of a step.
fn step_page(cx: &Cx, title: &str, body: Markup) -> Reply {
    cx.page_with(title, ui::link_button("/setup", "All steps"), body)
}
