//! The search box of every page.

use crate::access::PageAccess;
use crate::ui;
use crate::{Cx, Page, Reply, pbx, row_url, segment, url};
use api::{CallFilter, CdrSearch, Scope};
use cdr::{Cdr, Column};
use maud::html;
use schema::{Account, Cidr, DidSearchFilter, Kind, Row, RowKey, Tables, Trunk};
use std::net::{IpAddr, SocketAddr};

/// The most rows of one table that are compared with the text. A complete key is always found, and so is a DID.
const MAX_SEARCHED_ROWS_PER_TABLE: usize = 100_000;
/// The most results per table.
const MAX_RESULTS_PER_TABLE: usize = 12;

pub(crate) fn pages() -> Vec<Page> {
    vec![Page::get("/search", search).access(PageAccess::Users)]
}

/// Links with their labels, under a heading.
type SearchResultGroup = (String, Vec<(String, String)>);

/// The text without the punctuation of a phone number, if it is one.
fn as_number(text: &str) -> Option<String> {
    let number = schema::phone::without_separators(text);
    let digits = number.trim_start_matches('+');
    // A call ID or an IP address is not a number with dots.
    let is_dotted = text.contains('.') && !text.starts_with('+');
    (!is_dotted && digits.len() >= 3 && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(number)
}

/// An IP address, also with a port, or a block.
fn as_block(text: &str) -> Option<Cidr> {
    text.parse::<SocketAddr>().map_or_else(|_| text.parse().ok(), |socket| socket.ip().to_string().parse().ok())
}

/// The company's details that have all of the lower-case `words`.
fn company_details(account: &Account, words: &[&str]) -> Option<String> {
    let company = account.invoice.iter().flat_map(|it| {
        std::iter::once(&it.name).chain(&it.address).chain(&it.postcode).chain(&it.city).chain(&it.tax_id)
    });
    let all = company.chain(&account.email).chain(&account.domain).chain(&account.external_id);
    let matching = all.filter(|detail| words.iter().any(|word| detail.to_lowercase().contains(word)));
    let found = matching.map(|detail| &**detail).collect::<Vec<_>>().join(", ");
    (!found.is_empty() && words.iter().all(|word| found.to_lowercase().contains(word))).then_some(found)
}

/// The trunk's source or gateway that overlaps `block`, or without one, that has the text `wanted`.
fn trunk_address(trunk: &Trunk, wanted: &str, block: Option<Cidr>) -> Option<String> {
    let sources = trunk.ingress.iter().flat_map(|it| it.from.iter().chain(&it.requested)).map(ToString::to_string);
    let gateways = trunk.egress.iter().flat_map(|it| &it.gateways).map(|gateway| gateway.address.to_lowercase());
    sources.chain(gateways).find(|address| match block {
        Some(block) => as_block(address).is_some_and(|own| own.overlaps(&block)),
        None => address.contains(wanted),
    })
}

/// The rows of a table that are compared with the text, the best first. DIDs that begin with it are found by the index.
fn candidates<'t>(tables: &'t Tables, kind: Kind, text: &str, is_number: bool) -> impl Iterator<Item = Row> + use<'t> {
    let exact = RowKey::of_id(kind, None, text).and_then(|key| tables.get(&key));
    let prefix = text.trim_start_matches('+').parse().ok().filter(|_| kind == Kind::Number && is_number);
    let filter = prefix.map(|prefix| DidSearchFilter { prefix, ..DidSearchFilter::default() });
    let beginning = filter.into_iter().flat_map(move |filter| tables.find_numbers(&filter, None));
    let part = prefix.filter(|_| !text.starts_with('+'));
    let containing = part.into_iter().flat_map(move |digits| tables.numbers_containing(digits, MAX_RESULTS_PER_TABLE));
    let is_skipped = matches!(kind, Kind::Ported | Kind::Dno | Kind::Number);
    let scanned =
        tables.list((kind, None), None, (None, None)).take(if is_skipped { 0 } else { MAX_SEARCHED_ROWS_PER_TABLE });
    exact.into_iter().chain(beginning.chain(containing).cloned().map(Row::Number)).chain(scanned)
}

/// `with_details` also searches the details of companies, which need the scope `records`.
#[allow(clippy::wildcard_enum_match_arm, reason = "other rows are found by their key")]
fn rows(tables: &Tables, kind: Kind, text: &str, with_details: bool) -> Vec<(String, String)> {
    let (wanted, block, number) = (text.to_lowercase(), as_block(text), as_number(text));
    let words: Vec<&str> = wanted.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    // A DID has neither the national nor the international prefix.
    let key = match &number {
        Some(number) if matches!(kind, Kind::Number | Kind::Ported | Kind::Dno) => {
            number.strip_prefix("00").or(number.strip_prefix('0')).unwrap_or(number)
        }
        Some(number) => number,
        None => text,
    };
    let (part, mut links) = (key.to_lowercase(), Vec::new());
    for row in candidates(tables, kind, key, number.is_some()) {
        let id = row.key().id();
        let detail = match &row {
            Row::Account(account) if with_details => company_details(account, &words),
            Row::Trunk(trunk) => trunk_address(trunk, &wanted, block),
            _ => None,
        };
        if detail.is_none() && !id.to_lowercase().contains(&part) {
            continue;
        }
        let page = match kind {
            Kind::Account => format!("/customers/{}", segment(&id)),
            Kind::Trunk | Kind::Schedule => format!("/{kind}s/{}", segment(&id)),
            _ => pbx::staff_url(&row).unwrap_or_else(|| row_url(&row.key())),
        };
        let link = (page, detail.map(|detail| format!("{id} ({detail})")).unwrap_or(id));
        if !links.contains(&link) {
            links.push(link);
        }
        if links.len() == MAX_RESULTS_PER_TABLE {
            break;
        }
    }
    links
}

/// The live calls with this SIP Call-ID on either leg, or else the ended ones. Any word can be one (RFC 3261 §25.1).
async fn calls_by_id(cx: &Cx, text: &str) -> Result<Vec<(String, String)>, api::Problem> {
    let id =
        text.split_once(':').filter(|(name, _)| name.eq_ignore_ascii_case("call-id")).map_or(text, |it| it.1.trim());
    if !cx.may(Scope::Records) || id.is_empty() || id.contains(' ') {
        return Ok(Vec::new());
    }
    let filter =
        CallFilter { call_id: Some(id.to_owned()), limit: Some(MAX_RESULTS_PER_TABLE), ..CallFilter::default() };
    let link = |call: api::Call| {
        (format!("/calls/{}", segment(&call.id)), format!("{} to {}, {}", call.caller, call.called, call.state))
    };
    let live: Vec<_> = cx.control().calls(filter).await?.calls.into_iter().map(link).collect();
    let Some(store) = cx.control().cdr_store().filter(|_| live.is_empty()) else { return Ok(live) };
    let query = CdrSearch { call_id: Some(id.to_owned()), ..CdrSearch::default() };
    let page = cx.blocking(|| control::cdr_search::page(&*store, &query, MAX_RESULTS_PER_TABLE, None))?;
    let link = |row: Cdr| {
        let ended = cx.local(row.ended()).strftime("%-d %b %H:%M").to_string();
        let label = format!("{} to {}, {ended}", row.get(Column::CallerIn), row.get(Column::CalledIn));
        (format!("/calls/{}", segment(row.get(Column::CallId))), label)
    };
    let mut links: Vec<_> = page.cdrs.iter().map(Cdr::from_map).map(link).collect();
    links.dedup_by(|one, other| one.0 == other.0);
    Ok(links)
}

fn groups(cx: &Cx, text: &str) -> Vec<SearchResultGroup> {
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
    if text.parse::<IpAddr>().is_ok() {
        let links = vec![
            (url("/registrations", &[("registrations.q", text)]), format!("Devices registered from {text}")),
            (url("/rejections", &[("sources.q", text)]), format!("Rejected requests from {text}")),
        ];
        groups.push(("Address".to_owned(), links));
    }
    for kind in Kind::WORDS.iter().filter_map(|word| Kind::of_word(word)).filter(|kind| kind.parent().is_none()) {
        groups.push((ui::table_title(kind), rows(view.tables(), kind, text, cx.may(Scope::Records))));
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
    let mut groups = if text.is_empty() { Vec::new() } else { groups(&cx, text) };
    // Text that names a row is no Call-ID, and must not wait for the CDR store.
    let calls = if groups.iter().all(|(heading, _)| heading == "Calls") {
        calls_by_id(&cx, text).await
    } else {
        Ok(Vec::new())
    };
    groups.extend(calls.iter().filter(|it| !it.is_empty()).map(|it| ("Calls with this ID".to_owned(), it.clone())));
    let body = html! {
        @if let Err(problem) = &calls { (ui::problem(problem)) }
        @if groups.is_empty() {
            (ui::empty(
                if text.is_empty() { "What are you looking for?" } else { "Nothing found" },
                "Try a phone number, an IP address, a Call-ID, or part of a name or postal address.",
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_found_by_company_address_and_national_number() {
        let text = "[[account]]\nname = 'c7'\ncurrency = 'EUR'\n\
            invoice = { name = 'Müller & Söhne', address = ['2 Mill Road'], city = 'Leeds' }\n\
            [[trunk]]\nname = 'pbx'\ningress = { from = ['192.0.2.16/28'] }\n\
            egress = { gateways = ['198.51.100.10:5080', 'sip.example.net'] }\n\
            [[number]]\nnumber = '+442079460123'\nto = 'trunk:pbx'";
        let document = schema::Document::parse(&[("tables.toml".into(), text.to_owned())]).unwrap();
        let mut tables = Tables::default();
        tables.apply_unchecked(&schema::Change { put: document.rows().cloned().collect(), delete: Vec::new() });
        for (kind, found, missed) in [
            (Kind::Account, ["MÜLLER", "mill road, leeds", "C7"], "mill york"),
            (Kind::Trunk, ["192.0.2.20:5060", "198.51.100.10", "example.NET"], "198.51.100.1"),
            (Kind::Number, ["020 7946 0123", "+44 20 7946", "0044 20 7946 0123"], "+20 7946"),
            (Kind::Number, ["123", "7946", "442079460123"], "1230"),
        ] {
            let count = |text| rows(&tables, kind, text, true).len();
            assert_eq!((found.map(count), count(missed)), ([1; 3], 0), "{kind}");
        }
        assert!(rows(&tables, Kind::Account, "leeds", false).is_empty());
    }
}
