//! Who gets in and who does not: registrations, rejected sources and bans.

use super::snapshots::{self, known};
use super::snippets::{account_url, moment, trunk_url};
use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply, url};
use api::{Ban, Listing, Registration, RejectedSource, Scope};
use maud::{Markup, html};
use schema::Destination;

/// The registrations that one page reads.
const REGISTRATIONS_PER_PAGE: usize = 1_000;

fn account(name: Option<&str>) -> Cell {
    name.map_or_else(Cell::none, |name| Cell::text(name).link(account_url(name)))
}

/// A cell with a button, for those who may end calls.
fn button(cx: &Cx, url: &str, label: &str) -> Cell {
    Cell::markup("", html! { @if cx.may(Scope::Calls) { (ui::action(cx, url, label, StatusColour::Neutral)) } })
}

pub(super) async fn registrations(cx: Cx) -> Reply {
    let [only, after] = ["account", "after"].map(|name| cx.value(name).map(str::to_owned));
    let listing = Listing { account: only, after, limit: Some(batch(&cx, "registrations", REGISTRATIONS_PER_PAGE)) };
    let page = cx.control().registrations(listing.clone()).await?;
    let row = |one: &Registration| {
        vec![
            Cell::text(&one.name),
            account(one.account.as_deref()),
            Cell::mono(one.source.as_ref().unwrap_or(&one.contact)),
            Cell::text(one.transport.to_uppercase()),
            Cell::text(&one.user_agent),
            Cell::duration(u64::from(one.expires_seconds) * 1_000),
            Cell::text(&one.node),
            button(&cx, &url("/registrations/remove", &[("name", &one.name)]), "Remove"),
        ]
    };
    let [owner, transport, agent, node] =
        ["Account", "Transport", "User agent", "Node"].map(|it| Column::text(it).wide_only());
    let expires = Column::number("Expires in").wide_only();
    let columns = [
        Column::text("User or trunk"),
        owner,
        Column::text("Source"),
        transport,
        agent,
        expires,
        node,
        Column::actions(),
    ];
    let list = List::new("registrations", columns)
        .more(page.next.clone())
        .empty(
            "No registrations",
            "Phones and PBXs appear here when they register. If one is missing, see Rejected sources.",
        )
        .render(&cx, page.registrations.iter().filter(|one| listing.includes(one.account.as_deref())).map(row))?;
    let view = cx.view();
    let accounts = view.tables().accounts().values().map(|account| account.name.to_string());
    let filter = ui::filters(&cx, "Show", Field::text(&cx, "account", "Account").suggest(accounts));
    cx.page("Registrations", html! { (filter) (ui::missing(&page.missing)) (list) })
}

pub(super) async fn unregister(cx: Cx) -> Reply {
    let name = cx.required("name")?;
    let lines = vec![format!("- all contacts of {name}, until they register again")];
    ConfirmationPage::new(format!("Remove the registration of {name}"))
        .lines(lines)
        .button("Remove")
        .without_comment()
        .confirm(&cx)?;
    let mut found = false;
    for party in [Destination::User(name.into()), Destination::Trunk(name.into())] {
        found |= cx.control().unregister(party).await?;
    }
    cx.redirect(
        "/registrations",
        &format!("{name} {}.", if found { "is no longer registered" } else { "was not registered" }),
    )
}

pub(super) async fn rejections(cx: Cx) -> Reply {
    let reading = snapshots::rejections(&cx).await;
    let rejections = known(reading.as_ref());
    let row = |source: &RejectedSource| {
        let address =
            html! { span.mono { (source.address) } @if source.banned { " " (ui::badge(StatusColour::Bad, "Banned")) } };
        let known = source.trunk.as_ref().map(|trunk| Cell::text(trunk).link(trunk_url(trunk)));
        vec![
            Cell::markup(&source.address, address),
            Cell::text(ui::capitalised(&source.reason.replace('_', " "))),
            Cell::text(&source.method),
            Cell::mono(source.user.as_ref().or(source.caller.as_ref()).map_or("", String::as_str)),
            known.unwrap_or_else(|| account(source.account.as_deref())),
            Cell::count(source.count),
            Cell::time(moment(&source.last)),
        ]
    };
    let [method, user, owner, last] =
        ["Method", "User or caller", "Trunk or account", "Last"].map(|it| Column::text(it).wide_only());
    let columns =
        [Column::text("Address"), Column::text("Reason"), method, user, owner, Column::number("Requests"), last];
    let sources = List::new("sources", columns)
        .empty(
            if rejections.is_some() { "No source was rejected" } else { "No figures yet" },
            "A customer whose address or password has changed would appear here.",
        )
        .live()
        .render(&cx, rejections.iter().flat_map(|all| &all.rejections).map(row))?;
    let body = html! {
        @if let Some(Err(problem)) = &reading { (ui::problem(problem)) }
        @if let Some(all) = rejections { (ui::missing(&all.missing)) }
        (ui::card("Failed authentication in the last 24 hours", sources))
        (ui::card("Bans", bans(&cx)?))
    };
    cx.page("Rejected sources", body)
}

fn bans(cx: &Cx) -> Result<Markup, EarlyReturn> {
    let row = |Ban { subject, reason, expires }: Ban| {
        let lift = button(cx, &url("/rejections/unban", &[("subject", &subject)]), "Lift");
        let reason = if reason == "guessing" { "Guessing passwords".to_owned() } else { ui::capitalised(&reason) };
        vec![Cell::mono(subject), Cell::text(reason), Cell::time(moment(&expires)), lift]
    };
    List::new(
        "bans",
        [Column::text("Address or user"), Column::text("Reason"), Column::text("Until").wide_only(), Column::actions()],
    )
    .sorted_by_descending("Until")
    .empty("No bans", "Tandem bans sources that guess passwords or scan for users.")
    .live()
    .render(cx, cx.control().bans().into_iter().map(row))
}

pub(super) async fn lift_ban(cx: Cx) -> Reply {
    let subject = cx.required("subject")?;
    ConfirmationPage::new(format!("Lift the ban of {subject}"))
        .lines(vec![format!("- ban of {subject}, on all nodes")])
        .button("Lift")
        .without_comment()
        .confirm(&cx)?;
    cx.control().lift_ban(subject)?;
    cx.redirect("/rejections", &format!("{subject} is no longer banned."))
}
