//! The search box of every page.

use crate::access::Access;
use crate::ui;
use crate::{Cx, Page, Reply, row_url, segment, url};
use maud::html;
use schema::{Kind, RowKey, Tables};

/// The most rows of one table that are compared with the text. A complete key is always found.
const SCANNED: usize = 100_000;
/// The most results per table.
const SHOWN: usize = 12;

pub(crate) fn pages() -> Vec<Page> {
    vec![Page::get("/search", search).access(Access::Users)]
}

/// Links with their labels, under a heading.
type Group = (String, Vec<(String, String)>);

/// The text without the punctuation of a phone number, if it is one.
fn as_number(text: &str) -> Option<String> {
    let number = schema::phone::without_separators(text);
    let digits = number.trim_start_matches('+');
    // A call ID or an IP address is not a number with dots.
    let is_dotted = text.contains('.') && !text.starts_with('+');
    (!is_dotted && digits.len() >= 3 && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(number)
}

fn rows(tables: &Tables, kind: Kind, text: &str) -> Vec<(String, String)> {
    let exact = RowKey::of_id(kind, None, text).filter(|key| tables.get(key).is_some());
    let (wanted, scanned) = (text.to_lowercase(), if matches!(kind, Kind::Ported | Kind::Dno) { 0 } else { SCANNED });
    let similar = tables.list((kind, None), None, (None, None)).take(scanned).map(|row| row.key());
    let similar = similar.filter(|key| Some(key) != exact.as_ref() && key.id().to_lowercase().contains(&wanted));
    let link = |key: RowKey| {
        let page = [(Kind::Account, "customers"), (Kind::Trunk, "trunks")].into_iter().find(|(own, _)| *own == kind);
        (page.map_or_else(|| row_url(&key), |(_, page)| format!("/{page}/{}", segment(&key.id()))), key.id())
    };
    exact.iter().cloned().chain(similar).take(SHOWN).map(link).collect()
}

fn groups(cx: &Cx, text: &str) -> Vec<Group> {
    let (view, number) = (cx.view(), as_number(text));
    let mut calls = Vec::new();
    if let Some(number) = &number {
        calls.push((url("/calls", &[("number", number)]), format!("Calls from or to {number}")));
        calls.push((url("/route", &[("called", number)]), format!("Where a call to {number} would go")));
    }
    let parts: Vec<&str> = text.split('.').collect();
    if parts.len() == 3
        && parts.iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric()))
    {
        calls.push((format!("/calls/{}", segment(text)), format!("The call with the ID {text}")));
    }
    let mut groups = vec![("Calls".to_owned(), calls)];
    for kind in Kind::WORDS.iter().filter_map(|word| Kind::of_word(word)).filter(|kind| kind.parent().is_none()) {
        groups.push((ui::table_title(kind), rows(view.tables(), kind, number.as_deref().unwrap_or(text))));
    }
    let pages = cx.app.menu.iter().filter(|entry| entry.access.admits(cx.principal()));
    let pages = pages.filter(|entry| entry.label.to_lowercase().contains(&text.to_lowercase()));
    groups.push(("Pages".to_owned(), pages.map(|entry| (entry.path.to_owned(), entry.label.to_owned())).collect()));
    groups.retain(|(_, links)| !links.is_empty());
    groups
}

async fn search(cx: Cx) -> Reply {
    let text = cx.value("q").unwrap_or_default();
    if cx.principal().account.is_some() {
        return cx.redirect(url("/portal/calls", &[("number", as_number(text).as_deref().unwrap_or(text))]), "");
    }
    let groups = if text.is_empty() { Vec::new() } else { groups(&cx, text) };
    let body = html! {
        @if groups.is_empty() {
            (ui::empty(
                if text.is_empty() { "What are you looking for?" } else { "Nothing found" },
                "Try a phone number, a call ID, or part of the name of a customer, trunk or deck.",
            ))
        }
        div.tiles {
            @for (heading, links) in &groups {
                (ui::card(heading, html! { ul.links { @for (url, label) in links { li { a href=(url) { (label) } } } } }))
            }
        }
    };
    cx.page(if text.is_empty() { "Search".to_owned() } else { format!("Results for “{text}”") }, body)
}
