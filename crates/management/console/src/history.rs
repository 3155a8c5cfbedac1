//! Who changed what, and undoing it.

use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, MenuGroup, Page, Reply, icon};
use api::{Problem, Scope};
use maud::{Markup, html};
use raft_store::RevisionInfo;
use schema::RowKey;
use std::time::Duration;

/// A revision may have a million rows.
const REVISION_HISTORY_TIMEOUT: Duration = Duration::from_secs(120);
/// How many changed rows of the latest revisions are read for a list.
const MAX_REVISION_DIFF_ROWS: u64 = 1000;

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/history", list).menu(MenuGroup::Configuration, "History", icon::CLOCK_ICON),
        Page::get("/history/{revision}", show).timeout(REVISION_HISTORY_TIMEOUT),
        Page::post("/history/{revision}", undo).timeout(REVISION_HISTORY_TIMEOUT),
    ]
}

fn counts(info: &RevisionInfo) -> String {
    let counts = [(info.added, "added"), (info.changed, "changed"), (info.deleted, "deleted")];
    let parts =
        counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{} {what}", ui::count(*count)));
    parts.collect::<Vec<_>>().join(", ")
}

fn labelled(lines: &[String]) -> Vec<String> {
    lines.iter().map(|line| ui::revision_line(line)).collect()
}

fn row((info, lines): (RevisionInfo, Vec<String>)) -> Vec<Cell> {
    let lines = labelled(&lines);
    let changes = match lines.len() {
        0 => Cell::text(counts(&info)),
        1..=3 => Cell::markup(lines.join("\n"), ui::diff(&lines)),
        more => Cell::markup(lines.join("\n"), html! { (more) " rows" }),
    };
    let revision = Cell::text(info.revision).sort_key(info.revision as f64).link(format!("/history/{}", info.revision));
    vec![revision, Cell::time(info.at), Cell::text(info.author()), Cell::text(&info.comment), changes]
}

fn table() -> List {
    let [revision, time, author, comment, changes] =
        ["Revision", "Time", "Author", "Comment", "Changes"].map(Column::text);
    List::new("history", [revision, time, author, comment, changes.wide_only()])
}

async fn list(cx: Cx) -> Reply {
    let recent = cx.tables().recent_diffs(MAX_REVISION_DIFF_ROWS).await?;
    let oldest = recent.last().map_or(u64::MAX, |(info, _)| info.revision);
    let older = cx.tables().history().into_iter().rev().filter(|info| info.revision < oldest);
    let revisions = recent.into_iter().chain(older.map(|info| (info, Vec::new())));
    let list = table()
        .empty("No changes yet", "Every change of the configuration becomes a revision that you can undo here.")
        .render(&cx, revisions.map(row))?;
    cx.page("History", html! { div.card { (list) } })
}

/// The recent changes of one row, and of the rates or routes in it.
pub(crate) async fn of_row(cx: &Cx, key: &RowKey) -> Result<Markup, EarlyReturn> {
    let (own, nested) = (key.to_string(), key.kind().child().map(|child| format!("{child} {} ", key.id())));
    let names = |line: &String| {
        let row = line.get(2..).unwrap_or_default();
        row.strip_prefix(&own).is_some_and(|rest| rest.is_empty() || rest.starts_with(": "))
            || nested.as_ref().is_some_and(|nested| row.starts_with(nested))
    };
    let mut revisions = cx.tables().recent_diffs(MAX_REVISION_DIFF_ROWS).await?;
    revisions.retain_mut(|(_, lines)| {
        lines.retain(names);
        !lines.is_empty()
    });
    let hint = html! { "Older changes are in the " a href="/history" { "history" } "." };
    table().page_size(10).empty("No recent changes", hint).render(cx, revisions.into_iter().map(row))
}

fn requested(cx: &Cx) -> Result<RevisionInfo, Problem> {
    let number = cx.param("revision");
    let info = cx.tables().history().into_iter().find(|info| info.revision.to_string() == number);
    info.ok_or_else(|| Problem::new(404, format!("there is no revision {number} in the history")))
}

async fn show(cx: Cx) -> Reply {
    let info = requested(&cx)?;
    let changes = match info.added + info.changed + info.deleted <= MAX_REVISION_DIFF_ROWS || cx.value("rows").is_some()
    {
        true => ui::diff(&labelled(&control::memory::show_revision(cx.tables(), info.revision).await?)),
        false => html! {
            p.muted { "This revision is large, and may take some seconds to read." }
            (ui::filters(&cx, "Show the changes", ui::hidden("rows", "true")))
        },
    };
    let actions = html! {
        @if cx.may(Scope::Tables) {
            @if info.revision < cx.tables().revision() {
                (ui::action(&cx, cx.url_with(&[("all", "true")]), "Roll back to this revision", StatusColour::Neutral))
            }
            (ui::action(&cx, cx.path(), "Undo this change", StatusColour::Info))
        }
    };
    let facts = ui::facts(&[
        ("Author", html! { (info.author()) }),
        ("Time", html! { (ui::time(&cx, info.at)) span.muted { " (" (ui::ago(&cx, info.at)) ")" } }),
        ("Comment", html! { (info.comment) }),
        ("Rows", html! { (counts(&info)) }),
    ]);
    let body = html! { div.card { (facts) } (ui::card("Changes", changes)) };
    cx.page_with(format!("Revision {}", info.revision), actions, body)
}

async fn undo(cx: Cx) -> Reply {
    let (revision, is_rollback, tables) = (requested(&cx)?.revision, cx.value("all").is_some(), cx.tables());
    // A rollback must apply to the very tables that the confirmed diff was made from. An undo checks its own rows.
    let seen = tables.revision();
    let run = async |by, dry_run| match is_rollback {
        true => tables.rollback_from(Some(seen), revision, by, dry_run).await,
        false => tables.undo(revision, None, by, dry_run).await,
    };
    control::memory::check_rollback(tables, revision, !is_rollback).await?;
    let lines = run(cx.sign(""), true).await.map_err(reworded)?.lines;
    if lines.is_empty() {
        return Err(Problem::new(409, "nothing would change, because the rows already have those values").into());
    }
    let (title, mut warnings) = match is_rollback {
        true => (
            format!("Roll back to revision {revision}"),
            vec![format!("this undoes all {} later revisions", seen - revision)],
        ),
        false => (format!("Undo revision {revision}"), Vec::new()),
    };
    warnings.extend(control::changes::advice::ChangeAdvice::on_rollback(tables, revision, !is_rollback).await.warnings);
    let by = ConfirmationPage::new(&title).lines(labelled(&lines)).warnings(warnings).confirm(&cx)?;
    let made = run(by, false).await.map_err(reworded)?.revision;
    cx.audit(format!("{title}: revision {made}"));
    cx.redirect("/history", &format!("Saved as revision {made}."))
}

/// Replaces advice that is meant for the command line.
fn reworded(error: raft_store::TableStoreError) -> Problem {
    match matches!(error, raft_store::TableStoreError::Entangled { .. }) {
        true => Problem::from(error).hint("undo the later revisions first, or edit the rows"),
        false => error.into(),
    }
}
