//! Who is in a queue or conference room now, with the buttons for agents and moderators.

use super::owner::{PbxOwnerAccount, manages};
use crate::change::Change;
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{Problem, QueueWaits, Scope};
use control::pbx::queues::{self, RoomAction};
use maud::{Markup, html};
use schema::{Kind, Row};
use serde_json::json;

pub(super) async fn page(cx: Cx, kind: Kind) -> Reply {
    let (owner, name) = (PbxOwnerAccount::requested(&cx)?, cx.param("id"));
    let key = owner.row(&cx, kind, name)?.key();
    let body = if kind == Kind::Queue { queue(&cx, &owner, name).await? } else { room(&cx, name).await? };
    let actions = html! { @if manages(&cx, kind) { (ui::link_button(owner.row_url(&key), "Settings")) } };
    cx.page_with(ui::destination(&format!("{kind}:{name}")), actions, body)
}

/// Buttons that post their label as what to `do` with `who`.
fn buttons(cx: &Cx, who: &str, actions: &[&str]) -> Cell {
    let forms = html! {
        @for action in actions {
            form.action method="post" {
                (ui::hidden("_csrf", &cx.user.csrf)) (ui::hidden("who", who)) (ui::hidden("do", *action))
                button.small { (action) }
            }
            " "
        }
    };
    Cell::markup("", forms)
}

async fn queue(cx: &Cx, owner: &PbxOwnerAccount, name: &str) -> Result<Markup, EarlyReturn> {
    // The figures read a day of CDRs, which must not happen with every refresh.
    let tabs = ui::tabs(cx, "show", &[("now", "Now"), ("figures", "Last 24 hours")]);
    if cx.value("show") == Some("figures") {
        return Ok(html! { (tabs) (figures(cx, name)) });
    }
    let view = cx.view();
    let status = queues::queue(cx.control(), &view, cx.principal(), name).await?;
    let callers = status
        .callers
        .iter()
        .map(|it| vec![Cell::mono(&it.caller), Cell::text(it.ringing.join(", ")), Cell::duration(it.wait_ms)]);
    let callers = List::new("callers", [Column::text("Caller"), Column::text("Ringing"), Column::number("Waiting")])
        .empty("Nobody is waiting", "")
        .render(cx, callers)?;
    let agent = |user: &str, state: &str| {
        let (tone, actions): (StatusColour, &[&str]) = match state {
            "logged_out" => (StatusColour::Neutral, &["Log in"]),
            "paused" => (StatusColour::Neutral, &["Resume", "Log out"]),
            "free" => (StatusColour::Good, &["Pause", "Log out"]),
            _ => (StatusColour::Warn, &["Pause", "Log out"]),
        };
        let actions = if manages(cx, Kind::Queue) { actions } else { &[] };
        vec![Cell::text(user), Cell::badge(tone, state.replace('_', " ")), buttons(cx, user, actions)]
    };
    let users = view.tables().list((Kind::User, None), None, (owner.name(), None)).filter(|row| owner.owns(row));
    let others = users.map(|row| row.key().id()).filter(|user| status.agents.iter().all(|it| it.user != *user));
    let agents =
        status.agents.iter().map(|it| agent(&it.user, &it.state)).chain(others.map(|it| agent(&it, "logged_out")));
    let agents = List::new("agents", [Column::text("Phone"), Column::text("State"), Column::actions()])
        .empty("No phones yet", "Each agent needs one.")
        .live()
        .render(cx, agents)?;
    Ok(html! {
        (tabs)
        (ui::card("Waiting callers", ui::live("waiting", callers)))
        (ui::card("Agents", agents))
    })
}

fn figures(cx: &Cx, name: &str) -> Markup {
    let tile = |label: &str, waits: &QueueWaits| {
        let [average, longest] = [waits.total_wait_ms / waits.calls.max(1), waits.longest_wait_ms].map(ui::duration);
        let note = format!("Average wait {average}, longest {longest}");
        ui::stat(label, ui::count(waits.calls), note, StatusColour::Neutral)
    };
    match cx.blocking(|| queues::statistics(cx.control(), &cx.view(), cx.principal(), name)) {
        Ok(all) => ui::stats(html! {
            (tile("Answered", &all.answered)) (tile("Abandoned", &all.abandoned)) (tile("Overflowed", &all.overflowed))
        }),
        Err(problem) => ui::problem(&problem),
    }
}

async fn room(cx: &Cx, name: &str) -> Result<Markup, EarlyReturn> {
    let status = queues::room(cx.control(), &cx.view(), cx.principal(), name).await?;
    let rows = status.participants.iter().map(|it| {
        let state = match (it.waiting, it.muted) {
            (true, _) => Cell::badge(StatusColour::Neutral, "waiting for a moderator"),
            (false, true) => Cell::badge(StatusColour::Warn, "muted"),
            (false, false) => Cell::badge(StatusColour::Good, "connected"),
        };
        let actions = [if it.muted { "Unmute" } else { "Mute" }, "Remove"];
        let actions = buttons(cx, &it.call_id, if cx.may(Scope::Calls) { &actions } else { &[] });
        let role = Cell::text(if it.moderator { "Moderator" } else { "Participant" });
        vec![Cell::mono(&it.caller), role, state, Cell::duration(it.duration_ms), actions]
    });
    let (role, duration) = (Column::text("Role").wide_only(), Column::number("Duration").wide_only());
    let list =
        List::new("participants", [Column::text("Caller"), role, Column::text("State"), duration, Column::actions()])
            .empty("Nobody is in the room", "Participants call a number whose calls go to it.")
            .live()
            .render(cx, rows)?;
    let locked = "Nobody can join, because of too many wrong PINs. Change the PIN, or wait up to 10 minutes.";
    Ok(html! {
        (ui::live("lock", html! { @if status.locked { (ui::notice(StatusColour::Bad, locked)) } }))
        (list)
        p.muted { "Keys: *6 mutes or unmutes yourself. A moderator mutes the others with *5, unmutes them with *4, "
            "and removes the latest with *3." }
    })
}

pub(super) async fn submit(cx: Cx, kind: Kind) -> Reply {
    let (owner, name, who, action) =
        (PbxOwnerAccount::requested(&cx)?, cx.param("id"), cx.required("who")?, cx.required("do")?);
    let (row, title) = (owner.row(&cx, kind, name)?, format!("{action} {who} in {kind} {name}"));
    let moderated = match (&row, action) {
        (Row::Queue(_), "Log in" | "Log out" | "Pause" | "Resume") => None,
        (Row::Room(_), "Mute") => Some(RoomAction::Mute),
        (Row::Room(_), "Unmute") => Some(RoomAction::Unmute),
        (Row::Room(_), "Remove") => Some(RoomAction::Remove),
        _ => return Err(Problem::new(400, format!("`{action}` is no action of a {kind}")).into()),
    };
    if let Some(action) = moderated {
        queues::moderate(cx.control(), &cx.view(), cx.principal(), [name, who], action).await?;
        cx.audit(title);
    } else if let Some(shown) = cx.view().tables().show(&row.key(), &cx.audience()) {
        let list = |column: &str, is_listed: bool| {
            let mut users = shown.row[column].as_array().cloned().unwrap_or_default();
            users.retain(|user| is_listed || user != who);
            users.extend((is_listed && users.iter().all(|user| user != who)).then(|| json!(who)));
            users
        };
        let patch =
            json!({ "agents": list("agents", action != "Log out"), "paused": list("paused", action == "Pause") });
        Change::new(title).patch(row.key(), patch, Some(&shown.etag)).apply(&cx).await?;
    }
    cx.redirect(format!("{}/live", owner.row_url(&row.key())), "")
}
