//! One cell of a list: how it looks, sorts and is exported.

use crate::context::Cx;
use crate::ui::{self, StatusColour};
use maud::{Markup, html};
use primitives::clock::Wall;
use std::cmp::Ordering;
use std::fmt::Display;

enum CellStyle {
    Text,
    Mono,
    Number,
    Duration(u64),
    Time(Wall),
    Badge,
    Markup(Markup),
}

/// One cell of a list.
pub(crate) struct Cell {
    /// What is filtered and exported.
    pub(super) text: String,
    pub(super) unit: Option<String>,
    look: CellStyle,
    /// What is sorted, if not the text.
    key: Option<f64>,
    link: Option<String>,
    tone: StatusColour,
}

impl Cell {
    fn new(text: String, look: CellStyle) -> Self {
        Self { text, unit: None, look, key: None, link: None, tone: StatusColour::Neutral }
    }

    pub(crate) fn text(text: impl Display) -> Self {
        Self::new(text.to_string(), CellStyle::Text)
    }

    /// A cell without a value. It sorts last.
    pub(crate) fn none() -> Self {
        Self::text("")
    }

    /// A phone number, address or ID.
    pub(crate) fn mono(text: impl Display) -> Self {
        Self::new(text.to_string(), CellStyle::Mono)
    }

    /// A decimal, with exactly the digits that it displays.
    pub(crate) fn number(number: impl Display) -> Self {
        let text = number.to_string();
        Self { key: text.parse().ok(), ..Self::new(text, CellStyle::Number) }
    }

    pub(crate) fn count(count: u64) -> Self {
        Self::number(count)
    }

    /// A share from 0 to 100.
    pub(crate) fn percent(percent: Option<f64>) -> Self {
        percent.map_or_else(Self::none, |percent| Self::number(format!("{percent:.1}")).unit("%"))
    }

    /// Exported in seconds.
    pub(crate) fn duration(ms: u64) -> Self {
        Self { look: CellStyle::Duration(ms), ..Self::number(format!("{}.{:03}", ms / 1000, ms % 1000)) }
    }

    /// Shown in the user's zone, and exported in UTC.
    pub(crate) fn time(at: Wall) -> Self {
        Self::new(api::show_time(at), CellStyle::Time(at)).sort_key(at.0 as f64)
    }

    pub(crate) fn badge(tone: StatusColour, text: impl Display) -> Self {
        Self::new(text.to_string(), CellStyle::Badge).tone(tone)
    }

    /// Any content. `text` is sorted, filtered and exported in its place.
    pub(crate) fn markup(text: impl Display, markup: Markup) -> Self {
        Self::new(text.to_string(), CellStyle::Markup(markup))
    }

    pub(crate) fn link(self, url: impl Into<String>) -> Self {
        Self { link: Some(url.into()), ..self }
    }

    pub(crate) fn tone(self, tone: StatusColour) -> Self {
        Self { tone, ..self }
    }

    pub(crate) fn unit(self, unit: impl Display) -> Self {
        Self { unit: Some(unit.to_string()), ..self }
    }

    pub(crate) fn sort_key(self, key: f64) -> Self {
        Self { key: Some(key), ..self }
    }

    pub(super) fn is_blank(&self) -> bool {
        self.text.is_empty() && self.key.is_none()
    }

    /// Orders numbers before text. `None` if neither cell has a sort key, so that their texts decide.
    pub(super) fn compare_keys(&self, other: &Self) -> Option<Ordering> {
        match (self.key, other.key) {
            (Some(own), Some(other)) => Some(own.total_cmp(&other)),
            (None, None) => None,
            (own, other) => Some(own.is_none().cmp(&other.is_none())),
        }
    }

    pub(super) fn render(&self, cx: &Cx) -> Markup {
        let content = match &self.look {
            CellStyle::Markup(markup) => markup.clone(),
            _ if self.text.is_empty() => return html! { span.muted { "–" } },
            CellStyle::Text => html! { (self.text) },
            CellStyle::Mono => html! { span.mono { (self.text) } },
            CellStyle::Number => html! { (ui::grouped(&self.text)) },
            CellStyle::Duration(ms) => html! { (ui::duration(*ms)) },
            CellStyle::Time(at) => ui::time(cx, *at),
            CellStyle::Badge => ui::badge(self.tone, &self.text),
        };
        let is_toned = self.tone != StatusColour::Neutral && !matches!(self.look, CellStyle::Badge);
        let content = if is_toned {
            html! { span.toned.(self.tone.class()) { (content) } }
        } else {
            content
        };
        html! {
            @if let Some(url) = &self.link { a href=(url) { (content) } } @else { (content) }
            @if let Some(unit) = &self.unit { " " span.unit { (unit) } }
        }
    }
}
