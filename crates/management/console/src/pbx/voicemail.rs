//! An account's mailboxes, with their messages, greetings and settings.

use super::owner::{PbxOwnerAccount, manages};
use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List};
use crate::row_form::RowForm;
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Page, Reply};
use api::{Problem, Scope, VoiceMessage};
use control::pbx::recordings::WAV_MEDIA_TYPE;
use control::pbx::voicemail::Mailbox;
use maud::{Markup, html};
use schema::tables::IndexTerm;
use schema::{CustomerRight, Kind, RowKey, Trunk};

pub(super) fn mailbox_pages(path: &'static str) -> Vec<Page> {
    vec![Page::get(path, show).scope(Scope::Recordings), Page::post(path, change_settings)]
}

pub(super) fn message_pages(path: &'static str) -> Vec<Page> {
    [Page::get(path, audio), Page::post(path, change_message)].map(|page| page.scope(Scope::Recordings)).into()
}

/// The mailbox in the path, and the URL of its page.
fn requested(cx: &Cx) -> Result<(Mailbox<'_>, String), Problem> {
    let (owner, user) = (PbxOwnerAccount::requested(cx)?, cx.param("id"));
    owner.row(cx, Kind::User, user)?;
    Ok((Mailbox::open(cx.tables(), cx.principal(), user)?, owner.mailbox_url(user)))
}

fn settings(cx: &Cx) -> Result<RowForm, Problem> {
    Ok(RowForm::edit(cx, &RowKey::User(cx.param("id").into()))?.only(&["voicemail_pin", "voicemail_email"]))
}

pub(crate) async fn list(cx: Cx) -> Reply {
    let (owner, view) = (PbxOwnerAccount::requested(&cx)?, cx.view());
    let rows = view.tables().users().find(IndexTerm::Account(cx.account()?)).filter_map(|user| {
        let ((new, heard), mailbox) = (cx.tables().voicemail_counts(&user.name)?, user.voicemail.as_ref()?);
        Some(vec![
            Cell::text(&user.name).link(owner.mailbox_url(&user.name)),
            Cell::count(new.into()),
            Cell::count(heard.into()),
            Cell::count(mailbox.max_messages.saturating_sub(new + heard).into()),
        ])
    });
    let hint = if manages(&cx, Kind::User) { "Turn on voicemail for a phone." } else { "Ask your provider for one." };
    let columns = [Column::text("Mailbox"), Column::number("New"), Column::number("Heard"), Column::number("Room for")];
    let table = List::new("mailboxes", columns).empty("No mailboxes", hint).render(&cx, rows)?;
    cx.page("Voicemail", table)
}

fn player(url: &str, message: &VoiceMessage) -> Markup {
    html! { audio.announcement controls preload="none" src={ (url) "/" (message.id) } aria-label="Listen" {} }
}

fn button(cx: &Cx, url: &str, message: &VoiceMessage, action: &str, label: &str) -> Markup {
    let tone = if action == "delete" { StatusColour::Bad } else { StatusColour::Neutral };
    ui::action(cx, format!("{url}/{}?action={action}", message.id), label, tone)
}

fn messages(cx: &Cx, url: &str, messages: &[VoiceMessage]) -> Result<Markup, EarlyReturn> {
    let cells = |it: &VoiceMessage| {
        let (action, label) = if it.heard { ("new", "Mark as new") } else { ("heard", "Mark as heard") };
        let buttons = html! {
            div.row { (player(url, it)) (button(cx, url, it, action, label)) (button(cx, url, it, "delete", "Delete")) }
        };
        vec![
            Cell::time(api::parse_time(&it.received).unwrap_or_default()),
            it.caller.as_ref().map_or_else(|| Cell::text("Withheld"), Cell::mono),
            Cell::duration(u64::from(it.duration_ms).next_multiple_of(1000)),
            if it.heard { Cell::badge(StatusColour::Neutral, "heard") } else { Cell::badge(StatusColour::Good, "new") },
            Cell::markup("", buttons),
        ]
    };
    let (length, state) = (Column::number("Length").wide_only(), Column::text("State").wide_only());
    List::new("messages", [Column::text("Received"), Column::text("From"), length, state, Column::actions()])
        .empty("No messages", "Callers can leave one when the phone is busy or does not answer.")
        .render(cx, messages.iter().map(cells))
}

async fn show(cx: Cx) -> Reply {
    let (mailbox, url) = requested(&cx)?;
    let mailbox = mailbox.describe();
    let (days, has_pin) = cx
        .view()
        .user(&mailbox.user)
        .and_then(|user| user.voicemail.as_ref())
        .map_or((0, false), |it| (it.keep_days, it.pin.is_some()));
    let greeting = html! {
        @if let Some(own) = &mailbox.greeting {
            div.row { (player(&url, own)) (button(&cx, &url, own, "delete", "Delete")) }
        } @else {
            p { "Callers hear the standard greeting." }
        }
        p.muted { "To record one, dial " (Trunk::VOICEMAIL_NUMBER) " on this phone and press 3." }
    };
    let body = html! {
        @if mailbox.full { (ui::notice(StatusColour::Warn, "The mailbox is full. Delete messages to get new ones.")) }
        @if mailbox.locked { (ui::notice(StatusColour::Warn, "Too many wrong PINs have locked the PIN. Set another one.")) }
        p.muted {
            "Dial " (Trunk::VOICEMAIL_NUMBER) " to listen on this phone. "
            @if has_pin {
                "From another, press * during the greeting and enter the PIN. "
            } @else {
                "No PIN is set, so you cannot listen from another. "
            }
            "Messages are kept for " (days) @if days == 1 { " day." } @else { " days." }
        }
        (ui::card("Messages", messages(&cx, &url, &mailbox.messages)?))
        (ui::card("Greeting", greeting))
        @if cx.has(CustomerRight::Passwords) || cx.has(CustomerRight::Forwarding) {
            (ui::card("Settings", ui::form(&cx, "", "Preview", settings(&cx)?.fields(&cx))))
        }
    };
    cx.page(format!("Voicemail of {}", mailbox.user), body)
}

async fn change_settings(cx: Cx) -> Reply {
    let (_, url) = requested(&cx)?;
    let change = settings(&cx)?.change(&cx, format!("Change the voicemail of {}", cx.param("id")))?;
    change.commit(&cx).await?;
    cx.redirect(url, "The settings are changed.")
}

async fn audio(cx: Cx) -> Reply {
    let (mailbox, url) = requested(&cx)?;
    // Back and Reload on the confirmation of a deletion lead here.
    if cx.value("action").is_some() && cx.problem.is_none() {
        return cx.redirect(url, "");
    }
    Ok(mailbox.download(cx.control(), cx.param("message"), cx.auditor(), &cx.headers, WAV_MEDIA_TYPE).await?)
}

async fn change_message(cx: Cx) -> Reply {
    let ((mailbox, url), id) = (requested(&cx)?, cx.param("message"));
    if cx.value("action") == Some("delete") {
        let warning = "this cannot be undone".to_owned();
        ConfirmationPage::new("Delete a recording")
            .warnings(vec![warning])
            .button("Delete")
            .without_comment()
            .confirm(&cx)?;
    }
    // A deletion writes its own entry.
    cx.skip_audit();
    let notice = match cx.required("action")? {
        "delete" => mailbox.delete(id, cx.auditor()).await.map(|()| "The recording is deleted."),
        action => mailbox.mark(id, action == "heard").await.map(|()| ""),
    };
    cx.redirect(url, notice?)
}
