//! The frame of every page: menu, search, title and notices.

use crate::access::{MenuEntry, MenuGroup};
use crate::context::{Cx, NOTICE_COOKIE, Reply};
use crate::ui::{self, StatusColour};
use crate::{assets, demo, icon, service_state};
use api::Problem;
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _};
use control::permissions::self_service::provider_name;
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
        let (view, identity) = (self.view(), Branding::of(self));
        let account = self.principal().account.as_deref().filter(|_| !self.user.lacks_second_factor);
        let main = html! {
            main #main tabindex="-1" {
                div.title { h1 { (title.as_ref()) } div.row { (actions) } }
                @if let Some(notice) = &notice { div role="status" { (ui::notice(StatusColour::Good, notice)) } }
                @if let Some(account) = account.and_then(|name| view.account(name)) { (service_state::notices(self, account)) }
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
                (head(title.as_ref(), &identity))
                @if self.principal().role.is_some() && !self.user.lacks_second_factor {
                    body.framed {
                        a.skip href="#main" { "Skip to content" }
                        (menu(self, &identity))
                        div.content { (top_bar(self)) (demo::bar(self)) (main) }
                    }
                } @else {
                    body.bare { header { (brand(&identity)) } (main) }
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

/// The name and logo of a page: Tandem's for staff, and the provider's or a reseller's for customers and visitors.
struct Branding {
    name: String,
    /// The URL of the provider's logo.
    logo: Option<String>,
    support: Option<schema::Name>,
}

impl Branding {
    fn of(cx: &Cx) -> Self {
        if cx.principal().role.is_some() && cx.principal().account.is_none() {
            return Self { name: "Tandem".to_owned(), logo: None, support: None };
        }
        let view = cx.view();
        let brand = crate::brand::find_for_viewer(cx);
        let account = cx.principal().account.as_deref();
        let name = match &brand {
            Some(brand) if account.is_none() => brand.title.as_deref().or(brand.account.as_deref()).unwrap_or("Tandem"),
            _ => provider_name(view.tables(), account),
        };
        let brand = brand.as_ref();
        Self {
            name: name.to_owned(),
            logo: brand.and_then(|brand| brand.logo.as_deref()).map(assets::logo_url),
            support: brand.and_then(|brand| brand.support.clone()),
        }
    }
}

fn head(title: &str, identity: &Branding) -> Markup {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (title) " · " (identity.name) }
            link rel="icon" href=(identity.logo.clone().unwrap_or_else(|| assets::url("icon.svg")));
            link rel="stylesheet" href=(assets::url("console.css"));
            // Not deferred, so that the theme is set before anything is drawn.
            script src=(assets::url("console.js")) {}
        }
    }
}

fn brand(identity: &Branding) -> Markup {
    let logo = identity.logo.clone().unwrap_or_else(|| assets::url("icon.svg"));
    html! { a.brand href="/" { img src=(logo) alt="" height="28"; span { (identity.name) } } }
}

fn menu(cx: &Cx, identity: &Branding) -> Markup {
    let is_shown =
        |entry: &&MenuEntry| entry.access.admits(cx.principal()) && entry.right.is_none_or(|right| cx.has(right));
    let entries: Vec<&MenuEntry> = cx.app.menu.iter().filter(is_shown).collect();
    // The form `/new/phone` belongs to the list `/phones`.
    let listed = cx.path.split_once("/new/").map(|(root, kind)| format!("{root}/{kind}s"));
    let here = listed.as_deref().unwrap_or(cx.path());
    let covers = |path: &&str| here.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let current = entries.iter().map(|entry| entry.path).filter(covers).max_by_key(|path| path.len());
    html! {
        nav #menu aria-label="Main" {
            (brand(identity))
            @for (menu, heading) in MenuGroup::ALL {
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
                @if let Some(support) = &identity.support { "Support: " (support) br; }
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
                (icon::MENU_ICON)
            }
            form.search role="search" aria-label="Everything" action="/search" {
                (icon::SEARCH_ICON)
                input #search type="search" name="q" aria-label="Search" placeholder=(hint) aria-keyshortcuts="/"
                    value=[cx.value("q").filter(|_| cx.path == "/search")];
                kbd.wide-only aria-hidden="true" { "/" }
            }
            span #offline .badge.bad role="status" hidden { "Connection lost" }
            button.plain type="button" data-theme-switch aria-label="Switch between light and dark" { (icon::THEME_ICON) }
            @if cx.user.session.is_some() {
                a.user href="/profile" { (icon::USERS_ICON) span { (principal.token) } }
                (ui::action(cx, "/logout", "Sign out", StatusColour::Neutral))
            } @else {
                a.badge.warn.wide-only href="/logins" { "No login required" }
            }
        }
    }
}
