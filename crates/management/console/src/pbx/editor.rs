//! The page that adds, edits or deletes a phone, ring group, menu or announcement.

use super::audio;
use super::owner::{PbxOwnerAccount, manages, noun};
use super::provisioning::phone_settings;
use crate::change::Change;
use crate::row_form::RowForm;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, row_url};
use api::{Problem, Scope};
use control::logins::random_secret;
use maud::{Markup, html};
use schema::{CustomerRight, DidSearchFilter, Kind, NumberStatus, RowKey};
use serde_json::{Value, json};

/// The columns of a group's and a menu's form, with the list first. Opening hours have a page of their own.
const RING_GROUP_FORM_COLUMNS: &[&str] = &["members", "ring", "ring_seconds", "on_failure"];
const IVR_MENU_FORM_COLUMNS: &[&str] = &["options", "on_failure", "timeout_seconds", "retries", "invalid_prompt"];
/// The same for a queue and a room. Agents log in and pause on the queue's live page.
const QUEUE_FORM_COLUMNS: &[&str] = &[
    "extension",
    "ring",
    "ring_seconds",
    "wrap_up_seconds",
    "music",
    "max_callers",
    "max_wait_seconds",
    "on_overflow",
];
const CONFERENCE_ROOM_FORM_COLUMNS: &[&str] =
    &["extension", "pin", "moderator_pin", "wait_for_moderator", "max_participants"];

struct PbxRowEditor<'c> {
    cx: &'c Cx,
    owner: PbxOwnerAccount,
    kind: Kind,
    /// `None` for a new row.
    key: Option<RowKey>,
}

impl<'c> PbxRowEditor<'c> {
    fn requested(cx: &'c Cx, kind: Kind) -> Result<Self, Problem> {
        let owner = PbxOwnerAccount::requested(cx)?;
        let key = match cx.param("id") {
            "" if manages(cx, kind) => None,
            "" => return Err(Problem::new(403, format!("you may not add {}s", noun(kind)))),
            id => Some(owner.row(cx, kind, id)?.key()),
        };
        Ok(Self { cx, owner, kind, key })
    }

    fn title(&self) -> String {
        let noun = noun(self.kind);
        self.key.as_ref().map_or_else(|| format!("Add {noun}"), |key| format!("Edit {noun} {}", key.id()))
    }

    fn columns(&self) -> &'static [&'static str] {
        let own = [
            (Kind::Menu, IVR_MENU_FORM_COLUMNS),
            (Kind::Queue, QUEUE_FORM_COLUMNS),
            (Kind::Room, CONFERENCE_ROOM_FORM_COLUMNS),
        ];
        own.into_iter().find(|(kind, _)| *kind == self.kind).map_or(RING_GROUP_FORM_COLUMNS, |(_, columns)| columns)
    }

    fn form(&self) -> Result<RowForm, Problem> {
        let form = match &self.key {
            Some(key) => RowForm::edit(self.cx, key)?,
            None => RowForm::new(self.kind),
        };
        Ok(self.owner.name().into_iter().fold(form, RowForm::account))
    }

    fn fields(&self) -> Result<Markup, Problem> {
        let Self { cx, owner, kind, key } = self;
        if *kind == Kind::User {
            // Some phones store no more than this.
            let password = format!("{:.20}", random_secret());
            // Without a caller ID, an emergency call could not be returned.
            let filter = DidSearchFilter {
                account: owner.name(),
                status: Some(NumberStatus::Active),
                ..DidSearchFilter::default()
            };
            let caller = cx
                .view()
                .tables()
                .find_numbers(&filter, None)
                .find(|did| !did.open_length)
                .map(|did| did.number.to_string());
            return Ok(self.form()?.preset(json!({ "password": password, "caller": caller })).fields(cx));
        }
        let hint = format!("Such as sales, which is stored as {}.", owner.new_name(cx, *kind, "sales"));
        let hint = if owner.account.is_some() { hint.as_str() } else { "Letters, digits and hyphens." };
        let (list, settings) = self.columns().split_at(1);
        Ok(html! {
            @if key.is_none() { (Field::text(cx, "name", "Name").required().hint(hint)) }
            @if *kind == Kind::Announcement {
                @if let Some(key) = key { (audio::player(owner, key)) }
                (audio::field(cx, "Audio file"))
            } @else if matches!(kind, Kind::Queue | Kind::Room) {
                (self.form()?.only(self.columns()).fields(cx))
                @if matches!(key, Some(RowKey::Room(_))) { (Field::checkbox(cx, "open", "Remove both PINs")) }
            } @else {
                @if *kind == Kind::Menu { (self.greeting_fields()) }
                (self.form()?.only(list).fields(cx))
                (self.form()?.only(settings).fields(cx))
            }
        })
    }

    /// The announcement that the menu plays now, as the user may see it.
    fn greeting(&self) -> Option<String> {
        let shown = self.cx.view().tables().show(self.key.as_ref()?, &self.cx.audience())?;
        shown.row["prompt"].as_str().map(str::to_owned)
    }

    fn greeting_fields(&self) -> Markup {
        let Self { cx, owner, .. } = self;
        let current = self.greeting().unwrap_or_default();
        let picker = Field::row(cx, "prompt", "Greeting", Kind::Announcement, owner.name());
        html! {
            div.pair {
                (picker.value(&current).hint("Callers hear it first. It should name the options."))
                (audio::field(cx, "Or upload a recording"))
            }
            @if let Ok(own) = owner.row(cx, Kind::Announcement, &current) { (audio::player(owner, &own.key())) }
        }
    }

    /// The change that the posted form means for the row `name`.
    async fn change(&self, name: &str) -> Result<Change, Problem> {
        let Self { cx, owner, kind, key } = self;
        let mut change = Change::new(self.title()).schedulable();
        if *kind == Kind::Announcement {
            return audio::store(cx, owner, change, name, key.is_some()).await;
        }
        let form = if *kind == Kind::User { self.form()? } else { self.form()?.only(self.columns()) };
        let mut row = form.value(cx)?;
        if *kind == Kind::Room && cx.value("open").is_some() {
            for column in ["pin", "moderator_pin", "wait_for_moderator"] {
                row[column] = Value::Null;
            }
        }
        if *kind == Kind::Menu && cx.value(audio::AUDIO_FIELD).is_some() {
            let greeting = owner.new_name(cx, Kind::Announcement, &format!("{name}-greeting"));
            let replaces = owner.row(cx, Kind::Announcement, &greeting).is_ok();
            change = audio::store(cx, owner, change, &greeting, replaces).await?;
            row["prompt"] = greeting.into();
        } else if *kind == Kind::Menu {
            let none = || Problem::new(422, "the menu has no greeting").field("prompt").hint("pick or upload one");
            let picked = cx.value("prompt").ok_or_else(none)?;
            if self.greeting().as_deref() != Some(picked) {
                row["prompt"] = picked.into();
            }
        }
        Ok(match key {
            Some(key) => change.patch(key.clone(), row, Some(cx.required("etag")?)),
            None => {
                row["name"] = Value::from(name);
                change.create(*kind, None, row)
            }
        })
    }
}

pub(super) async fn page(cx: Cx, kind: Kind) -> Reply {
    let editor = PbxRowEditor::requested(&cx, kind)?;
    let (PbxRowEditor { owner, key, .. }, is_staff) = (&editor, cx.principal().account.is_none());
    if let Some(key) = key.as_ref().filter(|_| is_staff && !cx.may(Scope::Tables)) {
        return cx.redirect(row_url(key), "");
    }
    let actions = html! {
        (ui::link_button(owner.list_url(kind), "Cancel"))
        @if let Some(RowKey::User(name)) = key {
            @if cx.may(Scope::Recordings) && cx.tables().voicemail_counts(name).is_some() {
                (ui::link_button(owner.mailbox_url(name), "Voicemail"))
            }
        }
        @if let Some(key) = key.as_ref().filter(|_| manages(&cx, kind)) {
            @if is_staff { (ui::link_button(row_url(key), "Details and history")) }
            @if matches!(kind, Kind::Group | Kind::Menu) {
                (ui::link_button(format!("{}/hours", owner.row_url(key)), "Opening hours"))
            }
            form.action method="post" {
                (ui::hidden("_csrf", &cx.user.csrf)) (ui::hidden("delete", "true")) button.bad { "Delete" }
            }
        }
    };
    let may_edit = kind != Kind::User
        || [CustomerRight::Passwords, CustomerRight::Phones, CustomerRight::Countries, CustomerRight::Forwarding]
            .iter()
            .any(|it| cx.has(*it));
    let body = html! {
        @if may_edit { div.card { (ui::form(&cx, "", if key.is_some() { "Preview" } else { "Save" }, editor.fields()?)) } }
        @if let Some(key @ RowKey::User(_)) = key { (super::provisioning::card(&cx, owner, key)) }
        @if let Some(RowKey::User(name)) = key { (phone_settings(&cx, name, "(as set; it cannot be shown)")) }
    };
    cx.page_with(editor.title(), actions, body)
}

pub(super) async fn submit(cx: Cx, kind: Kind) -> Reply {
    let editor = PbxRowEditor::requested(&cx, kind)?;
    let list = editor.owner.list_url(kind);
    let name = match &editor.key {
        Some(key) => key.id(),
        None => editor.owner.new_name(&cx, kind, cx.required("name")?),
    };
    let what = format!("{} {name}", noun(kind));
    let outcome = match &editor.key {
        Some(key) if cx.value("delete").is_some() => {
            Change::new(format!("Delete {what}")).delete(key.clone(), None).schedulable().commit(&cx).await?;
            "is deleted"
        }
        Some(_) => editor.change(&name).await?.commit(&cx).await.map(|_| "is changed")?,
        None => {
            editor.change(&name).await?.apply(&cx).await.map(|_| "is added. You can now send a number's calls to it")?
        }
    };
    if kind == Kind::Queue && editor.key.is_none() {
        let live = format!("{}/live", editor.owner.row_url(&RowKey::Queue(name.as_str().into())));
        return cx.redirect(live, "The queue is added. Log its agents in, and then send a number's calls to it.");
    }
    if kind != Kind::User || editor.key.is_some() {
        return cx.redirect(list, &ui::capitalised(&format!("{what} {outcome}.")));
    }
    let body = html! {
        (ui::notice(StatusColour::Good, "The phone is added. Copy its password now: it is not shown again."))
        @if cx.value("caller").is_none() {
            (ui::notice(StatusColour::Warn, "It has no caller ID, so the emergency services could not call it back."))
        }
        (phone_settings(&cx, &name, cx.value("password").unwrap_or_default()))
        (super::provisioning::card(&cx, &editor.owner, &RowKey::User(name.as_str().into())))
    };
    let actions =
        html! { (ui::link_button(editor.owner.new_url(kind), "Add another")) (ui::primary_link(list, "Done")) };
    cx.page_with(ui::capitalised(&what), actions, body)
}
