//! The page that tests a trunk, and the display of a test's checks.

use crate::ui::{self, Field, StatusColour};
use crate::{Cx, MenuGroup, Page, Reply, icon, segment, url};
use api::{Scope, TestCall, TestCheck, TestVerdict};
use maud::{Markup, html};
use std::time::Duration;

const TEST_CALL_PATH: &str = "/test-call";

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get(TEST_CALL_PATH, page).scope(Scope::Tables).menu(MenuGroup::Monitor, "Test call", icon::PHONE_ICON),
        Page::post(TEST_CALL_PATH, place).timeout(Duration::from_secs(TestCall::MAX_TOTAL_SECONDS + 20)),
    ]
}

/// The URL of the page, with `trunk` selected.
pub(crate) fn link(trunk: &str) -> String {
    url(TEST_CALL_PATH, &[("trunk", trunk)])
}

/// A card with the form that tests `trunk`.
pub(crate) fn form(cx: &Cx, trunk: &str) -> Markup {
    let view = cx.view();
    let mut names: Vec<&str> = view.trunks().filter(|trunk| trunk.takes_calls()).map(|trunk| &*trunk.name).collect();
    if names.is_empty() {
        return ui::empty("There is no trunk to test", ui::primary_link("/new/carrier", "Add carrier"));
    }
    names.sort_unstable();
    let number = |name, label| Field::text(cx, name, label).value(cx.value(name).unwrap_or_default());
    let fields = html! {
        p { "Each gateway of the trunk gets one real call, which takes about ten seconds after the answer." }
        (Field::select(cx, "trunk", "Trunk", names.iter().map(|name| (name, name))).value(trunk).required())
        (number("number", "Number to call").placeholder("+442079460000").required()
            .hint("An echo test confirms the most. On a phone, answer, speak and let the test hang up."))
        (number("caller", "Caller ID").hint("One of your numbers. Without it, the call is anonymous."))
    };
    ui::card("Test a trunk", ui::form(cx, TEST_CALL_PATH, "Place test call", fields))
}

async fn page(cx: Cx) -> Reply {
    cx.page("Test call", form(&cx, cx.value("trunk").unwrap_or_default()))
}

async fn place(cx: Cx) -> Reply {
    cx.principal().require(Scope::Calls)?;
    let (trunk, number) = (cx.required("trunk")?, cx.required("number")?);
    let country =
        control::changes::setup::company(cx.view().tables()).and_then(|company| company.invoice.as_ref()?.country);
    let international =
        |text: &str| importer::typed_number(text, country).map_or_else(|| text.to_owned(), |it| it.to_string());
    let asked = TestCall {
        number: international(number),
        caller: cx.value("caller").map(international),
        ..TestCall::default()
    };
    // Digits without a plus sign may have been read as a national number.
    let called = asked.number.clone();
    cx.audit(format!("Test call through {trunk} to {called}"));
    let report = cx.control().test_call(trunk.to_owned(), asked).await?;
    let headline = match report.verdict {
        TestVerdict::Passed => format!("Trunk {trunk} passed every check."),
        TestVerdict::Unconfirmed => format!("Trunk {trunk} failed no check, but some could not be confirmed."),
        TestVerdict::Failed => format!("Trunk {trunk} failed the test."),
    };
    let body = html! {
        div.verdict { (ui::notice(tone(report.verdict), headline)) }
        p { "Number called: " (called) }
        @for result in &report.gateways {
            @let actions = html! {
                (badge(result.verdict))
                @if let Some(id) = result.call_id.as_ref().filter(|_| cx.may(Scope::Records)) {
                    (ui::link_button(format!("/calls/{}", segment(id)), "SIP trace"))
                }
            };
            (ui::card_with(&result.gateway, actions, checks(&result.checks)))
        }
        (form(&cx, trunk))
    };
    cx.page("Test call", body)
}

const fn tone(verdict: TestVerdict) -> StatusColour {
    match verdict {
        TestVerdict::Passed => StatusColour::Good,
        TestVerdict::Unconfirmed => StatusColour::Warn,
        TestVerdict::Failed => StatusColour::Bad,
    }
}

pub(crate) fn badge(verdict: TestVerdict) -> Markup {
    ui::badge(tone(verdict), ui::capitalised(verdict.as_str()))
}

pub(crate) fn checks(checks: &[TestCheck]) -> Markup {
    html! {
        dl.facts {
            @for check in checks {
                dt { (ui::capitalised(&check.name)) }
                dd { (badge(check.verdict)) " " (ui::capitalised(&check.detail)) }
            }
        }
    }
}
