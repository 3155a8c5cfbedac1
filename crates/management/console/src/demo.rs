//! The buttons with which a visitor of `tandem demo` kills a site and brings it back.
//!
//! A node cannot end or start another one. It only creates or removes a file, which the demo's own process watches.

use crate::context::{Cx, Reply};
use crate::links::url;
use crate::page::Page;
use crate::ui::{self, StatusColour};
use api::{Problem, Scope};
use maud::{Markup, html};
use std::path::{Path, PathBuf};

/// The file that exists for as long as the demo must keep a node killed.
#[must_use]
pub fn kill_file(directory: &Path, node: &str) -> PathBuf {
    directory.join(format!("{node}.killed"))
}

pub(crate) fn pages() -> Vec<Page> {
    vec![Page::post("/demo", toggle).scope(Scope::Cluster)]
}

/// The sites other than the one that serves this page, each with its node's [`kill_file`].
fn other_sites(cx: &Cx) -> Vec<(String, PathBuf)> {
    let (Some(directory), cluster) = (&cx.app.options.demo, cx.tables().cluster()) else { return Vec::new() };
    let others = cluster.members().values().filter(|member| *member.site != *cx.app.options.site);
    others.map(|member| (member.site.to_string(), kill_file(directory, &member.name))).collect()
}

/// The bar above every page; nothing outside the demo.
pub(crate) fn bar(cx: &Cx) -> Markup {
    let sites = if cx.may(Scope::Cluster) { other_sites(cx) } else { Vec::new() };
    let button =
        |site: &str, verb: &str, label: String, tone| ui::action(cx, url("/demo", &[(verb, site)]), label, tone);
    html! {
        @if !sites.is_empty() {
            aside.demo aria-label="Demo" {
                @if let Some((site, _)) = sites.iter().find(|(_, file)| file.exists()) {
                    span { strong { "Site " (site) " is killed." } " The other sites take over its calls within seconds." }
                    (button(site, "start", format!("Bring {site} back"), StatusColour::Info))
                } @else {
                    span { strong { "Demo with simulated traffic." } " Kill a site and watch its calls continue." }
                    @for (site, _) in &sites { (button(site, "kill", format!("Kill {site}"), StatusColour::Bad)) }
                }
            }
        }
    }
}

async fn toggle(cx: Cx) -> Reply {
    let kills = cx.value("kill").is_some();
    let site = cx.required(if kills { "kill" } else { "start" })?;
    let found = other_sites(&cx).into_iter().find(|(own, _)| own == site);
    let (_, file) = found.ok_or_else(|| Problem::new(404, format!("no demo runs a site `{site}`")))?;
    let done = match kills {
        true => std::fs::write(&file, ""),
        false if file.exists() => std::fs::remove_file(&file),
        false => Ok(()),
    };
    done.map_err(|error| Problem::new(500, format!("{}: {error}", file.display())))?;
    cx.audit(format!("{} site {site}", if kills { "Killed" } else { "Restarted" }));
    cx.redirect("/", "")
}
