//! Uploading and playing an announcement.

use super::owner::PbxOwnerAccount;
use crate::change::Change;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::Problem;
use control::pbx::announcements;
use maud::{Markup, html};
use schema::{Kind, RowKey};
use serde_json::json;

/// The name of the file's field.
pub(super) const AUDIO_FIELD: &str = "audio";

/// A browser cannot refill a file field, so a form that is shown again carries the ticket of its file.
pub(super) fn field(cx: &Cx, label: &str) -> Markup {
    let is_refused = cx.problem.as_ref().is_some_and(|problem| problem.field.as_deref() == Some(AUDIO_FIELD));
    let kept = cx.file(AUDIO_FIELD).ok().zip(cx.value(AUDIO_FIELD)).filter(|_| !is_refused);
    let hint = match &kept {
        Some((file, _)) => format!("{} is used unless you choose another file.", file.name),
        None => "WAV, MP3, M4A, Ogg or FLAC, up to 5 minutes. A voice memo from a mobile phone works.".to_owned(),
    };
    html! {
        (Field::file(cx, AUDIO_FIELD, label).hint(hint))
        @if let Some((_, ticket)) = kept { (ui::hidden(AUDIO_FIELD, ticket)) }
    }
}

/// Adds an edit that stores the uploaded file as a new announcement, or that `replaces` the audio of one.
pub(super) async fn store(
    cx: &Cx,
    owner: &PbxOwnerAccount,
    change: Change,
    name: &str,
    replaces: bool,
) -> Result<Change, Problem> {
    let audio = announcements::convert(cx.file(AUDIO_FIELD)?.bytes.clone(), cx.principal().account.as_deref()).await?;
    if replaces {
        return Ok(change.patch(RowKey::Announcement(name.into()), json!({ "audio": audio }), None));
    }
    let mut row = json!({ "name": name, "audio": audio });
    if let Some(account) = owner.name() {
        row["account"] = account.into();
    }
    Ok(change.create(Kind::Announcement, None, row))
}

pub(super) fn player(owner: &PbxOwnerAccount, key: &RowKey) -> Markup {
    let (url, label) = (format!("{}/audio", owner.row_url(key)), format!("Listen to {}", key.id()));
    html! { audio.announcement controls preload="none" src=(url) aria-label=(label) {} }
}

pub(super) async fn download(cx: Cx) -> Reply {
    let name = PbxOwnerAccount::requested(&cx)?.row(&cx, Kind::Announcement, cx.param("id"))?.key().id();
    let file = announcements::wav(cx.view().tables(), &cx.audience(), &name)?;
    cx.download(&format!("{name}.wav"), control::pbx::recordings::WAV_MEDIA_TYPE, file)
}
