//! The player on the page of a recorded call.

use super::words::call_url;
use crate::ui::{self, Tone};
use crate::{Cx, Reply};
use api::Scope;
use control::recordings::{self, WAV};
use maud::{Markup, html};

/// The card of an ended call's recording.
pub(super) async fn card(cx: &Cx, id: &str) -> Markup {
    if !cx.may(Scope::Recordings) {
        return ui::card("Recording", html! { p.muted { "Your role may not listen to recordings." } });
    }
    let recording = match recordings::find(cx.control(), cx.principal(), id).await {
        Ok(found) => found.describe(),
        Err(problem) => return ui::card("Recording", ui::problem(&problem)),
    };
    let url = format!("{}/recording", call_url(id));
    let body = html! {
        (ui::missing(&recording.missing))
        // Without preloading, the audit log shows who has listened and not who has opened the page.
        audio.recording controls preload="none" src=(url) aria-label="Recording of the call" {}
        @for gap in &recording.gaps {
            @let (tone, reason) = match gap.reason.as_str() {
                "paused" => (Tone::Info, "Paused"),
                "takeover" => (Tone::Warn, "Takeover"),
                _ => (Tone::Bad, "Missing"),
            };
            p {
                (ui::badge(tone, reason)) " " (format!("{:.1}", gap.duration_ms as f64 / 1000.0)) " s at "
                (ui::duration(gap.offset_ms))
            }
        }
        p.footnote { (ui::duration(recording.duration_ms)) ", with the caller on the left. Listening is audited." }
    };
    ui::card_with("Recording", ui::link_button(&url, "Download"), body)
}

pub(super) async fn audio(cx: Cx) -> Reply {
    let recording = recordings::find(cx.control(), cx.principal(), cx.param("id")).await?;
    Ok(recording.download(cx.auditor(), &cx.headers, WAV).await)
}
