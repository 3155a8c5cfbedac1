//! The lists of an account's phones, ring groups, menus and announcements.

use super::audio;
use super::owner::{PbxOwnerAccount, manages, noun, word};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::Listing;
use maud::{Markup, html};
use schema::{Kind, OpeningHours, Row};
use serde_json::Value;
use std::collections::HashSet;

/// The most characters of a group's members or a menu's options.
const MAX_PBX_ROW_SUMMARY_CHARS: usize = 80;

/// A list as a page.
pub(crate) async fn list(cx: Cx, kind: Kind) -> Reply {
    let owner = PbxOwnerAccount::requested(&cx)?;
    let add =
        html! { @if manages(&cx, kind) { (ui::primary_link(owner.new_url(kind), format!("Add {}", noun(kind)))) } };
    let registered = if kind == Kind::User {
        RegisteredPhonesAndTrunks::of(&cx, owner.name()).await
    } else {
        RegisteredPhonesAndTrunks::default()
    };
    cx.page_with(title(kind), add, table(&cx, &owner, kind, &registered, 50)?)
}

/// A list as a card on the page of the account in the path.
pub(crate) fn card(cx: &Cx, kind: Kind, registered: &RegisteredPhonesAndTrunks) -> Result<Markup, EarlyReturn> {
    let owner = PbxOwnerAccount::requested(cx)?;
    let add = html! { @if manages(cx, kind) { (ui::link_button(owner.new_url(kind), format!("Add {}", noun(kind)))) } };
    Ok(ui::card_with(
        html! { span.anchor id={ (word(kind)) "s" } { (title(kind)) } },
        add,
        table(cx, &owner, kind, registered, 10)?,
    ))
}

fn title(kind: Kind) -> String {
    ui::capitalised(noun(kind)) + "s"
}

#[allow(clippy::wildcard_enum_match_arm, reason = "no other table has a list here")]
fn table(
    cx: &Cx,
    owner: &PbxOwnerAccount,
    kind: Kind,
    registered: &RegisteredPhonesAndTrunks,
    page_size: usize,
) -> Result<Markup, EarlyReturn> {
    let (view, audience) = (cx.view(), cx.audience());
    let (text, wide) = (|title: &str| Column::text(title), |title: &str| Column::text(title).wide_only());
    let (columns, purpose) = match kind {
        Kind::User => (vec![text("Extension"), wide("Caller ID"), text("State")], "Each desk phone or app needs one."),
        Kind::Group => (vec![text("Members"), text("Hours")], "A ring group calls several phones, at once or in turn."),
        Kind::Menu => (vec![text("Options"), text("Hours")], "A menu greets callers and lets them choose with a key."),
        Kind::Queue => (vec![text("Agents"), text("Now")], "A queue lets callers wait in line for a free agent."),
        Kind::Room => (vec![text("Access"), text("Now")], "Everybody who calls a conference room hears the others."),
        _ => (vec![Column::number("Length").wide_only(), Column::actions()], "Upload greetings and closing messages."),
    };
    let destination = |value: &Value| ui::destination(value.as_str().unwrap_or_default());
    let cells = |row: Row| {
        let (key, url) = (row.key(), owner.row_url(&row.key()));
        // The JSON form masks the destinations that a customer must not see.
        let listed = |column: &str, show: &dyn Fn(&Value) -> String| {
            let fields = view.tables().to_json(&row, &audience);
            let all = fields[column].as_array().into_iter().flatten().map(show).collect::<Vec<_>>().join(", ");
            Cell::markup(&all, html! { span.wrapped { (ui::shortened(&all, MAX_PBX_ROW_SUMMARY_CHARS)) } })
        };
        let option = |it: &Value| format!("{}: {}", it["digits"].as_str().unwrap_or_default(), destination(&it["to"]));
        let hours = |opening: Option<&OpeningHours>| {
            let state = Cell::text(opening.map_or("Always open", state_now));
            if manages(cx, kind) { state.link(format!("{url}/hours")) } else { state }
        };
        let live = |label: &str| Cell::text(label).link(format!("{url}/live"));
        let details = match &row {
            Row::User(user) => vec![
                user.extension.as_ref().map_or_else(Cell::none, Cell::mono),
                user.caller.map_or_else(Cell::none, Cell::mono),
                registered.cell(&user.name),
            ],
            Row::Group(group) => vec![listed("members", &destination), hours(group.opening.as_ref())],
            Row::Menu(menu) => vec![listed("options", &option), hours(menu.opening.as_ref())],
            Row::Queue(_) => vec![listed("agents", &destination), live("Callers and agents")],
            Row::Room(room) => vec![Cell::text(if room.pin.is_some() { "PIN" } else { "Open" }), live("Participants")],
            Row::Announcement(own) => vec![
                Cell::duration((own.audio.duration().as_millis() as u64).next_multiple_of(1000)),
                Cell::markup("", audio::player(owner, &key)),
            ],
            _ => Vec::new(),
        };
        std::iter::once(Cell::text(key.id()).link(url.as_str())).chain(details).collect::<Vec<Cell>>()
    };
    let rows = view.tables().list((kind, None), None, (owner.name(), None)).filter(|row| owner.owns(row));
    List::new(format!("{}s", word(kind)), std::iter::once(text("Name")).chain(columns))
        .page_size(page_size)
        .empty(format!("No {}s yet", noun(kind)), purpose)
        .render(cx, rows.map(cells))
}

fn state_now(opening: &OpeningHours) -> &'static str {
    match opening.closed_at(api::now()) {
        None => "Open now",
        Some(_) if opening.holiday_at(api::now()).is_some() => "Closed for a holiday",
        Some(_) => "Closed now",
    }
}

/// The phones and trunks of an account that are registered.
#[derive(Default)]
pub(crate) struct RegisteredPhonesAndTrunks {
    names: HashSet<String>,
    /// Whether all nodes have listed all their registrations.
    is_complete: bool,
}

impl RegisteredPhonesAndTrunks {
    pub(crate) async fn of(cx: &Cx, account: Option<&str>) -> Self {
        let listing = Listing { account: account.map(str::to_owned), after: None, limit: Some(api::MAX_LISTING_ROWS) };
        let Ok(page) = control::permissions::visibility::registrations(cx.control(), listing).await else {
            return Self::default();
        };
        let is_complete = !page.more && page.missing.is_empty();
        Self { names: page.registrations.into_iter().map(|it| it.name).collect(), is_complete }
    }

    pub(crate) fn cell(&self, name: &str) -> Cell {
        match self.names.contains(name) {
            true => Cell::badge(StatusColour::Good, "registered"),
            false if self.is_complete => Cell::badge(StatusColour::Warn, "not registered"),
            false => Cell::badge(StatusColour::Neutral, "unknown"),
        }
    }
}
