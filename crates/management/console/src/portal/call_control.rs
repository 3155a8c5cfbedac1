//! Click to call, and the control of a live call.

use super::calls::call_facts;
use crate::commercial::page_url;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::{CallAction, CallActionKind as Kind, CallActionState as State, CallParty, NewCall, NewCallAction, Problem};
use control::{pbx::call_control, permissions::visibility};
use maud::{Markup, html};

/// The choice among the account's SIP users; `None` if it has none.
fn phone_field(cx: &Cx) -> Option<Markup> {
    let view = cx.view();
    let own = view.users_of_account(cx.account().ok()?).iter();
    let phones: Vec<_> = own.map(|user| (format!("user:{}", user.name), user.login().to_owned())).collect();
    (!phones.is_empty()).then(|| html! { (Field::select(cx, "from", "Your phone", phones).hint("It rings first.")) })
}

/// Calls the phone that the form names, and then runs `actions`. Returns the ID of the new call.
async fn ring_phone(cx: &Cx, actions: Vec<NewCallAction>) -> Result<String, Problem> {
    let phone = cx.required("from")?.to_owned();
    let call = NewCall { from: phone.clone(), to: phone, caller: None, actions };
    Ok(call_control::place(cx.control(), &cx.view(), (cx.principal(), cx.auditor()), &call).await?.call_id)
}

pub(super) async fn dial_form(cx: Cx) -> Reply {
    let Some(phone) = phone_field(&cx) else {
        return cx.page("Place a call", ui::empty("No phones", "A call from this page needs a phone of yours."));
    };
    let to = Field::text(&cx, "to", "Number").required().hint("It is called when you answer, at your usual price.");
    cx.page(
        "Place a call",
        html! { div.card { (ui::form(&cx, cx.path(), "Call", html! { div.fields { (phone) (to) } })) } },
    )
}

pub(super) async fn dial(cx: Cx) -> Reply {
    let to = Some(cx.required("to")?.to_owned());
    let id = ring_phone(&cx, vec![NewCallAction { action: Kind::Transfer, to, ..NewCallAction::default() }]).await?;
    cx.redirect(page_url(&cx, "live", &id), "Calling your phone.")
}

pub(super) async fn show(cx: Cx) -> Reply {
    let (id, view) = (cx.param("id"), cx.view());
    let call = visibility::call(cx.control(), &view, cx.principal(), id, false).await?;
    let actions = call_control::actions(cx.control(), &view, cx.principal(), id).await.map(|it| it.actions);
    let results: Vec<_> = actions.iter().flatten().map(result).collect();
    let is_live = call.ended.is_none();
    let state = html! {
        (ui::card("Summary", call_facts(&cx, &call)))
        @if !results.is_empty() { (ui::card("Actions", ui::facts(&results))) }
    };
    let buttons = html! {
        (ui::link_button(page_url(&cx, "calls", id), "Details"))
        @if is_live { (ui::action(&cx, cx.url_with(&[("action", "hangup")]), "Hang up", StatusColour::Bad)) }
    };
    cx.page_with(
        "Call control",
        buttons,
        html! { (ui::live("state", ui::columns(state))) @if is_live { (forms(&cx, &call)) } },
    )
}

fn result(action: &CallAction) -> (&'static str, Markup) {
    let name = match action.action {
        Kind::Play => "Play",
        Kind::Collect => "Collect digits",
        Kind::Transfer => "Transfer",
        Kind::Join => "Join",
        Kind::Listen => "Listen",
        Kind::Hangup => "Hang up",
    };
    let state = match action.state {
        State::Queued => ui::badge(StatusColour::Info, "Waiting"),
        State::Running => ui::badge(StatusColour::Info, "In progress"),
        State::Done => ui::badge(StatusColour::Good, "Done"),
        State::Failed => ui::badge(StatusColour::Bad, "Failed"),
    };
    (name, html! { (state) @if let Some(reason) = &action.reason { " " (ui::capitalised(reason)) } })
}

fn forms(cx: &Cx, call: &api::Call) -> Markup {
    let view = cx.view();
    let own = view.tables().announcements().values().filter(|row| cx.principal().sees(row.account.as_deref()));
    let announcements: Vec<_> = own.map(|row| (row.name.to_string(), row.name.to_string())).collect();
    // In any other call, an action is for the outside party.
    let is_internal = call.ingress_account == call.egress_account;
    let sides = [("caller", "Caller"), ("callee", "Called party")];
    let party = |label: &str| html! { @if is_internal { (Field::select(cx, "party", label, sides)) } };
    let card = |title: &str, button: &str, fields: Markup| {
        ui::card(title, ui::form(cx, cx.path(), button, html! { div.fields { (fields) } }))
    };
    ui::columns(html! {
        (card("Transfer", "Transfer", html! {
            (ui::hidden("action", "transfer")) (party("Who")) (Field::text(cx, "to", "To number").required())
        }))
        @if let Some(phone) = phone_field(cx) {
            (card("Listen or join", "Ring my phone", html! {
                (Field::select(cx, "action", "Mode", [("listen", "Listen only"), ("join", "Speak too")])) (phone)
            }))
        }
        @if !announcements.is_empty() {
            (card("Play an announcement", "Play", html! {
                (ui::hidden("action", "play")) (party("Heard by")) (Field::select(cx, "announcement", "Announcement", announcements))
            }))
        }
    })
}

pub(super) async fn act(cx: Cx) -> Reply {
    let (id, view) = (cx.param("id"), cx.view());
    let kind = serde_json::from_value(cx.required("action")?.into());
    let action: Kind = kind.map_err(|_| Problem::new(400, "there is no such action").field("action"))?;
    let notice = match action {
        Kind::Join | Kind::Listen => {
            ring_phone(&cx, vec![NewCallAction { action, call: Some(id.to_owned()), ..NewCallAction::default() }])
                .await?;
            "Calling your phone."
        }
        // The action would wait for the answer, and for the actions before it.
        Kind::Hangup => {
            visibility::call(cx.control(), &view, cx.principal(), id, false).await?;
            cx.control().hangup(id.to_owned()).await?;
            "Ended the call."
        }
        Kind::Play | Kind::Collect | Kind::Transfer => {
            let party =
                cx.value("party").map(|party| if party == "caller" { CallParty::Caller } else { CallParty::Callee });
            let [to, announcement] = ["to", "announcement"].map(|name| cx.value(name).map(str::to_owned));
            let asked = NewCallAction { action, party, to, announcement, ..NewCallAction::default() };
            call_control::act(cx.control(), &view, (cx.principal(), cx.auditor()), id, &asked).await?;
            "Sent the request to the call."
        }
    };
    cx.redirect(cx.path(), notice)
}
