//! Line icons on a grid of 24 by 24.

use maud::{Markup, Render, html};

/// A decorative icon: the data of one SVG path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Icon(&'static str);

impl Render for Icon {
    fn render(&self) -> Markup {
        html! { svg.icon viewBox="0 0 24 24" aria-hidden="true" { path d=(self.0) {} } }
    }
}

pub(crate) const HOME_ICON: Icon = Icon("M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z");
pub(crate) const PHONE_ICON: Icon = Icon("M5 4h4l2 5-2.5 1.5a11 11 0 0 0 5 5L15 13l5 2v4l-1 1A15 15 0 0 1 4 5z");
pub(crate) const PULSE_ICON: Icon = Icon("M3 12h4l3-7 4 14 3-7h4");
pub(crate) const TRUNK_ICON: Icon = Icon("M4 8h15M16 4l4 4-4 4M20 16H5M8 12l-4 4 4 4");
pub(crate) const ROUTE_ICON: Icon = Icon("M3 12h6l5-6h7M9 12l5 6h7M18 3l3 3-3 3M18 15l3 3-3 3");
pub(crate) const SHIELD_ICON: Icon = Icon("M12 3l8 3v6c0 4-3 7-8 9-5-2-8-5-8-9V6zM12 8v5M12 16v.1");
pub(crate) const USERS_ICON: Icon =
    Icon("M9 4a3.5 3.5 0 1 0 .01 0M3 20a6 6 0 0 1 12 0M16 4a3.5 3.5 0 0 1 0 7M18 15a6 6 0 0 1 3 5");
pub(crate) const TAG_ICON: Icon = Icon("M4 4h8l9 9-8 8-9-9zM8.5 8.5h.1");
pub(crate) const WALLET_ICON: Icon = Icon("M3 6h18v13H3zM3 10h18M7 15h3");
pub(crate) const CHART_ICON: Icon = Icon("M4 4v16h16M9 16v-4M14 16V7M19 16v-6");
pub(crate) const FILE_ICON: Icon = Icon("M6 3h8l5 5v13H6zM14 3v5h5M9 13h7M9 17h5");
pub(crate) const MAIL_ICON: Icon = Icon("M3 6h18v13H3zM3 7l9 7 9-7");
pub(crate) const HASH_ICON: Icon = Icon("M5 9h15M4 15h15M10 4L8 20M16 4l-2 16");
pub(crate) const DOWNLOAD_ICON: Icon = Icon("M4 16v4h16v-4M12 4v11M7 10l5 5 5-5");
pub(crate) const TABLE_ICON: Icon = Icon("M4 5h16v14H4zM4 10h16M10 10v9");
pub(crate) const CLOCK_ICON: Icon = Icon("M12 3a9 9 0 1 0 .01 0M12 7v5l3 2");
pub(crate) const KEY_ICON: Icon = Icon("M8 12a4 4 0 1 0 .01 0M11 13l9-9M16 8l3 3");
pub(crate) const SEARCH_ICON: Icon = Icon("M10.5 4a6.5 6.5 0 1 0 .01 0M15.5 15.5L20 20");
pub(crate) const LIST_ICON: Icon = Icon("M9 6h11M9 12h11M9 18h11M4 6h.1M4 12h.1M4 18h.1");
pub(crate) const MENU_ICON: Icon = Icon("M4 6h16M4 12h16M4 18h16");
pub(crate) const THEME_ICON: Icon = Icon("M20 14a8.5 8.5 0 1 1-10-10 7 7 0 0 0 10 10z");
