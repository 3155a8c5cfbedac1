//! The frame of every page: menu, search, title and notices.

use crate::access::{Menu, MenuEntry};
use crate::context::{Cx, NOTICE_COOKIE, Reply};
use crate::ui::{self, Tone};
use crate::{assets, demo, icon};
use api::Problem;
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _};
use maud::{DOCTYPE, Markup, html};

impl Cx {
    /// A complete page.
    pub(crate) fn page(&self, title: impl AsRef<str>, body: Markup) -> Reply {
        self.page_with(title, html! {}, body)
    }

    /// A complete page with buttons next to its title.
    pub(crate) fn page_with(&self, title: impl AsRef<str>, actions: Markup, body: Markup) -> Reply {
        // A refresh in the background must not consume the notice of another tab.
        let notice = self.cookie(NOTICE_COOKIE).filter(|_| !self.headers.contains_key("x-refresh"));
        let main = html! {
            main #main tabindex="-1" {
                div.title { h1 { (title.as_ref()) } div.row { (actions) } }
                @if let Some(notice) = &notice { div role="status" { (ui::notice(Tone::Good, notice)) } }
                @match &self.problem {
                    // The details may name the provider's nodes.
                    Some(problem) if problem.status >= 500 && (self.peer.is_portal || self.principal().account.is_some()) => {
                        (ui::problem(&Problem::new(503, "this is not available at the moment").hint("try again later")))
                    }
                    Some(problem) => { (ui::form_problem(problem, &self.drawn.lock().labels)) }
                    None => {}
                }
                (body)
            }
        };
        // Tells the script whether this URL can be fetched again in place of the POST.
        let posted = (!self.form.is_empty()).then_some(if self.has_form_page { "form" } else { "action" });
        let document = html! {
            (DOCTYPE)
            html lang="en" data-zone=[self.cookie("tandem_zone")] data-posted=[posted] {
                (head(title.as_ref()))
                @if self.principal().role.is_some() && !self.user.lacks_second_factor {
                    body.framed {
                        a.skip href="#main" { "Skip to content" }
                        (menu(self))
                        div.content { (top_bar(self)) (demo::bar(self)) (main) }
                    }
                } @else {
                    body.bare { header { (brand()) } (main) }
                }
            }
        };
        let status = self.problem.as_ref().and_then(|problem| StatusCode::from_u16(problem.status).ok());
        let mut response = (status.unwrap_or(StatusCode::OK), Html(document.into_string())).into_response();
        if notice.is_some() {
            self.set_cookie(&mut response, NOTICE_COOKIE, "", 0);
        }
        Ok(response)
    }
}

fn head(title: &str) -> Markup {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (title) " · Tandem" }
            link rel="icon" href=(assets::url("icon.svg"));
            link rel="stylesheet" href=(assets::url("console.css"));
            // Not deferred, so that the theme is set before anything is drawn.
            script src=(assets::url("console.js")) {}
        }
    }
}

fn brand() -> Markup {
    html! { a.brand href="/" { img src=(assets::url("icon.svg")) alt="" width="28" height="28"; "Tandem" } }
}

fn menu(cx: &Cx) -> Markup {
    let entries: Vec<&MenuEntry> = cx.app.menu.iter().filter(|entry| entry.access.admits(cx.principal())).collect();
    let covers = |path: &&str| cx.path.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let current = entries.iter().map(|entry| entry.path).filter(covers).max_by_key(|path| path.len());
    html! {
        nav #menu aria-label="Main" {
            (brand())
            @for (menu, heading) in Menu::ALL {
                @if entries.iter().any(|entry| entry.menu == menu) {
                    p.group aria-hidden="true" { (heading) }
                    ul aria-label=(heading) {
                        @for entry in entries.iter().filter(|entry| entry.menu == menu) {
                            @let marker = (current == Some(entry.path)).then_some("page");
                            li { a href=(entry.path) aria-current=[marker] { (entry.icon) (entry.label) } }
                        }
                    }
                }
            }
            p.origin {
                @if cx.principal().account.is_none() { "Node " (cx.app.options.node) ", site " (cx.app.options.site) br; }
                "Times in " (cx.zone().iana_name().unwrap_or("UTC"))
            }
        }
    }
}

fn top_bar(cx: &Cx) -> Markup {
    let principal = cx.principal();
    let hint =
        if principal.account.is_some() { "Search calls by number" } else { "Search numbers, calls, customers, trunks" };
    html! {
        header.top {
            button.plain.narrow-only type="button" data-menu aria-label="Menu" aria-controls="menu" aria-expanded="false" {
                (icon::MENU)
            }
            form.search role="search" aria-label="Everything" action="/search" {
                (icon::SEARCH)
                input #search type="search" name="q" aria-label="Search" placeholder=(hint) aria-keyshortcuts="/"
                    value=[cx.value("q").filter(|_| cx.path == "/search")];
                kbd.wide-only aria-hidden="true" { "/" }
            }
            span #offline .badge.bad role="status" hidden { "Connection lost" }
            button.plain type="button" data-theme-switch aria-label="Switch between light and dark" { (icon::THEME) }
            @if cx.user.session.is_some() {
                a.user href="/profile" { (icon::USERS) span { (principal.token) } }
                (ui::action(cx, "/logout", "Sign out", Tone::Neutral))
            } @else {
                a.badge.warn.wide-only href="/logins" { "No login required" }
            }
        }
    }
}
