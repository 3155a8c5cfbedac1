//! The player on the page of a recorded call.

use crate::change::ConfirmationPage;
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply};
use api::Scope;
use control::pbx::recordings::{self, WAV_MEDIA_TYPE};
use maud::{Markup, html};
use schema::CustomerRight;

/// The card of an ended call's recording, for the call's page.
pub(crate) async fn card(cx: &Cx, id: &str) -> Markup {
    if !cx.may(Scope::Recordings) {
        return ui::card("Recording", html! { p.muted { "Your role may not listen to recordings." } });
    }
    let is_customer = cx.principal().account.is_some();
    let recording = match recordings::find(cx.control(), &cx.view(), cx.principal(), id).await {
        Ok(found) => found.describe(),
        Err(problem) if is_customer && problem.status < 500 => return html! {},
        // The details may name the provider's nodes and settings.
        Err(_) if is_customer => {
            return ui::card("Recording", html! { p.muted { "Recordings are not available at the moment." } });
        }
        Err(problem) => return ui::card("Recording", ui::problem(&problem)),
    };
    let url = format!("{}/recording", cx.path());
    let body = html! {
        @if !is_customer { (ui::missing(&recording.missing)) }
        // Without preloading, the audit log shows who has listened and not who has opened the page.
        audio.recording controls preload="none" src=(url) aria-label="Recording of the call" {}
        @for gap in &recording.gaps {
            @let (tone, reason) = match gap.reason.as_str() {
                "paused" => (StatusColour::Info, "Paused"),
                "takeover" => (StatusColour::Warn, "Takeover"),
                _ => (StatusColour::Bad, "Missing"),
            };
            p {
                (ui::badge(tone, reason)) " " (format!("{:.1}", gap.duration_ms as f64 / 1000.0)) " s at "
                (ui::duration(gap.offset_ms))
            }
        }
        p.footnote { (ui::duration(recording.duration_ms)) ", with the caller on the left. Listening is audited." }
    };
    let may_delete = if is_customer { cx.has(CustomerRight::DeleteRecordings) } else { cx.may(Scope::Tables) };
    let actions = html! {
        (ui::link_button(&url, "Download"))
        @if may_delete {
            (ui::action(cx, format!("{url}/delete"), "Delete", StatusColour::Bad))
        }
    };
    ui::card_with("Recording", actions, body)
}

fn call_url(cx: &Cx) -> String {
    cx.path().trim_end_matches("/recording/delete").to_owned()
}

pub(crate) async fn delete(cx: Cx) -> Reply {
    let warning = "this cannot be undone".to_owned();
    ConfirmationPage::new("Delete a recording")
        .warnings(vec![warning])
        .button("Delete")
        .without_comment()
        .confirm(&cx)?;
    // A deletion writes its own entry.
    cx.skip_audit();
    recordings::delete(cx.control(), &cx.view(), (cx.principal(), cx.auditor()), cx.param("id")).await?;
    cx.redirect(call_url(&cx), "The recording is deleted.")
}

/// Back, Reload and errors on the confirmation of a deletion lead here.
pub(crate) async fn show_deletion(cx: Cx) -> Reply {
    let back = call_url(&cx);
    if cx.problem.is_none() {
        return cx.redirect(back, "");
    }
    cx.page("Delete a recording", ui::link_button(back, "Back to the call"))
}

pub(crate) async fn audio(cx: Cx) -> Reply {
    let recording = recordings::find(cx.control(), &cx.view(), cx.principal(), cx.param("id")).await?;
    Ok(recording.download(cx.auditor(), &cx.headers, WAV_MEDIA_TYPE).await)
}
