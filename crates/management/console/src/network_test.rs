//! How a customer tests its network, and the reports of its calls to the echo test.

use crate::{Cx, MenuGroup, Page, Reply, icon, test_call, ui};
use api::{EchoTest, Scope};
use maud::{Markup, html};
use schema::Trunk;

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/network-test", page).scope(Scope::Records),
        Page::get("/portal/network-test", page).for_customers().menu(
            MenuGroup::Service,
            "Network test",
            icon::PULSE_ICON,
        ),
    ]
}

async fn page(cx: Cx) -> Reply {
    let account = cx.account().or_else(|_| cx.required("account"))?;
    let latest = cx.blocking(|| control::pbx::echo_tests::latest(cx.control(), &cx.view(), cx.principal(), account))?;
    let server = cx.control().sip_addresses().addresses.into_iter().find(|it| it.transport == "udp");
    let server = server.map_or_else(|| "SERVER".to_owned(), |it| it.address);
    let by_phone = html! {
        p { "Dial " strong { (latest.number) } " from one of your phones. You hear yourself, and the keys that you press." }
        p { "Talk for 20 seconds and hang up. The call is free, and ends after " (Trunk::MAX_ECHO_SECONDS) " seconds." }
    };
    let by_command = html! {
        p { "To test several calls at once, the NAT timeout and SIP ALG, run this on a Linux computer at your site:" }
        (ui::code(format!("tandem readiness {server} --channels 5 --username NAME --password PASSWORD")))
    };
    let reports = html! {
        @if latest.tests.is_empty() {
            (ui::empty("No tests in the last 7 days", "A report appears here a few seconds after each call."))
        } @else {
            p { "“Out” is the direction from your phone, and “in” the direction to it." }
            @for test in &latest.tests { (report(&cx, test)) }
        }
    };
    let body = html! {
        (ui::columns(html! { (ui::card("Test one phone", by_phone)) (ui::card("Test the whole site", by_command)) }))
        (ui::live_every("echo-tests", 5, reports))
    };
    let title = if cx.account().is_ok() { "Network test".to_owned() } else { format!("Network test of {account}") };
    cx.page(&title, body)
}

fn report(cx: &Cx, test: &EchoTest) -> Markup {
    let title = html! { (test.from) @if let Some(at) = api::parse_time(&test.ended) { ", " (ui::time(cx, at)) } };
    let facts = ui::facts(&[
        ("Caller ID", html! { (test.caller) }),
        ("Codec", html! { (test.codec) }),
        ("DTMF digits", html! { (test.digits) " received" }),
        ("DSCP", html! { @if let Some(dscp) = test.dscp { (dscp) } @else { "Unknown" } }),
    ]);
    ui::card_with(
        title,
        test_call::badge(test.verdict),
        ui::columns(html! { (test_call::checks(&test.checks)) (facts) }),
    )
}
