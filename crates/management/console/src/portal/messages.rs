//! The presence of a customer's phones, and the texts that wait for them.

use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{NewTextMessage, UserPresence};
use control::pbx::messages;
use maud::{Markup, html};

pub(super) async fn show(cx: Cx) -> Reply {
    let users = messages::presence(cx.control(), cx.tables(), cx.principal(), cx.account()?).await?.users;
    let phone = |name: &str, label: &str| Field::select(&cx, name, label, users.iter().map(|it| (&it.user, &it.user)));
    let fields = html! {
        div.fields { (phone("from", "From").required()) (phone("to", "To").required()) }
        (Field::area(&cx, "text", "Text").required().hint("A phone that is offline gets it when it registers."))
    };
    let body = html! {
        (ui::live_every("presence", 5, html! {
            (ui::card("Presence", presence(&cx, &users)?))
            (ui::card("Waiting texts", waiting(&cx)?))
        }))
        @if !users.is_empty() { (ui::card("Send a text", ui::form(&cx, cx.path(), "Send", fields))) }
    };
    cx.page("Presence and texts", body)
}

fn presence(cx: &Cx, users: &[UserPresence]) -> Result<Markup, EarlyReturn> {
    let rows = users.iter().map(|user| {
        let tone = match &*user.status {
            "available" => StatusColour::Good,
            "offline" => StatusColour::Neutral,
            _ => StatusColour::Warn,
        };
        let note = user.note.as_ref().map_or_else(Cell::none, Cell::text);
        vec![Cell::text(&user.user), Cell::badge(tone, user.status.replace('_', " ")), note]
    });
    let columns = ["Phone", "Status", "Note"].map(Column::text);
    List::new("phones", columns).empty("No phones", "Your phones appear here.").render(cx, rows)
}

fn waiting(cx: &Cx) -> Result<Markup, EarlyReturn> {
    let texts = messages::list(cx.tables(), cx.principal(), cx.account()?)?.messages;
    let rows = texts.iter().map(|text| {
        vec![
            api::parse_time(&text.at).map_or_else(Cell::none, Cell::time),
            Cell::text(text.from.as_deref().unwrap_or("Anonymous")),
            Cell::text(&text.to),
            Cell::markup("", ui::action(cx, cx.url_with(&[("delete", &text.id)]), "Delete", StatusColour::Bad)),
        ]
    });
    let columns = [Column::text("Sent"), Column::text("From"), Column::text("To"), Column::actions()];
    let hint = "A text waits here while its recipient is offline.";
    List::new("texts", columns).page_size(10).empty("No text is waiting", hint).render(cx, rows)
}

pub(super) async fn change(cx: Cx) -> Reply {
    if let Some(id) = cx.value("delete") {
        let warning = "its recipient will never get it".to_owned();
        ConfirmationPage::new("Delete a text")
            .warnings(vec![warning])
            .button("Delete")
            .without_comment()
            .confirm(&cx)?;
        messages::delete(cx.tables(), cx.principal(), cx.account()?, id).await?;
        return cx.redirect(cx.path(), "The text is deleted.");
    }
    let [from, to, text] = ["from", "to", "text"].map(|name| cx.required(name).map(str::to_owned));
    let new = NewTextMessage { from: from?, to: to?, text: text? };
    let sent = messages::send(cx.tables(), cx.principal(), cx.account()?, new).await?;
    cx.redirect(cx.path(), &format!("The text is on its way to {}.", sent.to))
}
