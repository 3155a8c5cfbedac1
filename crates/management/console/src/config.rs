//! Pages that list, show and edit the rows of any table. They are derived from the description of its columns, so a new
//! table or column needs no code here.

mod values;

use crate::access::PageAccess;
use crate::change::Change;
use crate::list::{Cell, Column, List};
use crate::row_form::{RowForm, is_editable};
use crate::ui::{self, Field, StatusColour, table_title};
use crate::{Cx, EarlyReturn, MenuGroup, Page, Reply, history, icon, row_url, url};
use api::{Code, Problem, Scope};
use control::logins::random_secret;
use maud::{Markup, html};
use schema::column::{JsonType, TableDescription};
use schema::resource::{Audience, EditError};
use schema::{Kind, Row, RowKey, Tables};
use serde_json::{Value, json};

/// The most columns of a list, and the rows that are read to choose them.
const MAX_LIST_COLUMNS: usize = 7;
const COLUMN_CHOICE_SAMPLE_ROWS: usize = 200;
/// The number of rows from which the index does not count any further.
const MAX_COUNTED_ROWS: usize = 10_000;

pub(crate) fn pages() -> Vec<Page> {
    let shortcut = |path, kind, label, icon| {
        Page::get(path, move |cx| list(cx, Some(kind))).menu(MenuGroup::Configuration, label, icon)
    };
    let reading = [
        shortcut("/config/plan", Kind::Plan, "Routing plans", icon::ROUTE_ICON),
        Page::get("/config", index).menu(MenuGroup::Configuration, "All tables", icon::TABLE_ICON),
        Page::get("/config/{kind}", |cx| list(cx, None)),
        Page::get("/config/{kind}/{id}", show),
    ];
    let writing = [
        Page::post("/config/{kind}/{id}", change),
        Page::get("/config/new/{kind}", new).scope(Scope::Tables),
        Page::post("/config/new/{kind}", create),
        Page::get("/suggestions", ui::suggestions).access(PageAccess::Users),
    ];
    // Some tables hold prices.
    reading.map(|page| page.scope(Scope::Records)).into_iter().chain(writing).collect()
}

/// A table, or the rates of one deck, or the routes of one plan.
#[derive(Clone, Copy)]
struct ConfigTable<'p> {
    kind: Kind,
    parent: Option<&'p str>,
    section: &'static TableDescription,
}

impl<'p> ConfigTable<'p> {
    fn new(kind: Kind, parent: Option<&'p str>) -> Option<Self> {
        (kind.parent().is_some() == parent.is_some()).then_some(Self { kind, parent, section: kind.section() })
    }

    fn requested(cx: &'p Cx, kind: Option<Kind>) -> Result<Self, Problem> {
        let kind = kind.or_else(|| Kind::of_word(cx.param("kind")));
        kind.and_then(|kind| Self::new(kind, cx.value("in"))).ok_or_else(|| Problem::new(404, "there is no such table"))
    }

    /// The requested row, as JSON without secrets.
    fn row(self, cx: &Cx) -> Result<(RowKey, Value), Problem> {
        let (id, view) = (cx.param("id"), cx.view());
        let key = RowKey::of_id(self.kind, self.parent, id);
        let key = key.ok_or_else(|| Problem::new(404, format!("there is no {} {id}", self.kind)))?;
        let row = view.tables().get(&key).ok_or_else(|| Problem::of_refusals(&[EditError::not_found(&key)]))?;
        Ok((key, view.tables().to_json(&row, &Audience::Provider)))
    }

    /// The page that lists the rows.
    fn url(self) -> String {
        let parent = self.kind.parent().zip(self.parent).and_then(|(kind, name)| RowKey::of_id(kind, None, name));
        parent.map_or_else(|| format!("/config/{}", self.kind), |parent| row_url(&parent))
    }

    fn add_button(self, cx: &Cx) -> Markup {
        // Audio and changes are more than columns, so they have pages of their own.
        let url = match self.kind.as_str() {
            "announcement" => "/new/announcement".to_owned(),
            "schedule" => "/schedules".to_owned(),
            kind => url(&format!("/config/new/{kind}"), &[("in", self.parent.unwrap_or_default())]),
        };
        html! { @if cx.may(Scope::Tables) { (ui::primary_link(url, format!("Add {}", self.kind))) } }
    }

    fn rows<'t>(self, tables: &'t Tables, account: Option<&'t str>) -> impl Iterator<Item = Row> + use<'t, 'p>
    where
        'p: 't,
    {
        tables.list((self.kind, self.parent), None, (account, None))
    }

    /// Lists the rows, with the columns that the first of them use.
    fn list(self, cx: &Cx) -> Result<Markup, EarlyReturn> {
        let (view, account) = (cx.view(), cx.value("account"));
        let json = |row: &Row| view.tables().to_json(row, &Audience::Provider);
        let sample: Vec<Value> =
            self.rows(view.tables(), account).take(COLUMN_CHOICE_SAMPLE_ROWS).map(|row| json(&row)).collect();
        let is_export = cx.value("export").is_some();
        let is_used = |key: &str| is_export || sample.iter().any(|row| !row[key].is_null());
        let shown = self.section.columns.iter().enumerate().filter(|(at, column)| *at == 0 || is_used(column.key));
        let shown =
            shown.map(|(_, column)| column).filter(|column| is_editable(self.kind, column) && !column.is_secret());
        let shown: Vec<_> = shown.take(if is_export { usize::MAX } else { MAX_LIST_COLUMNS }).collect();
        let columns = shown.iter().enumerate().map(|(at, column)| {
            let title = ui::words(column.key);
            let column = if at > 0 && values::is_number(column) { Column::number(title) } else { Column::text(title) };
            if at > 2 { column.wide_only() } else { column }
        });
        let cells = |row: Row| {
            let fields = row.public_fields(&|key| shown.iter().any(|column| column.key == key));
            let mut cells = shown.iter().map(|column| values::cell(column, &fields[column.key]));
            let first = cells.next().filter(|_| fields[shown[0].key] != "").unwrap_or_else(|| Cell::text("default"));
            std::iter::once(first.link(row_url(&row.key()))).chain(cells).collect()
        };
        let list = List::new(self.kind.as_str(), columns);
        let list = if self.kind == Kind::Number { list.searched_briefly() } else { list };
        list.empty(format!("No {} yet", table_title(self.kind).to_lowercase()), ui::prose(&self.section.summary()))
            .render_items(cx, self.rows(view.tables(), account), cells)
    }
}

async fn index(cx: Cx) -> Reply {
    let view = cx.view();
    let tables = Kind::WORDS.iter().filter_map(|word| ConfigTable::new(Kind::of_word(word)?, None));
    let body = html! {
        div.tiles {
            @for table in tables {
                @let count = table.rows(view.tables(), None).take(MAX_COUNTED_ROWS).count();
                a.card.tile href=(table.url()) {
                    div.card-head {
                        h2 { (table_title(table.kind)) }
                        span.badge.neutral { (ui::count(count as u64)) @if count == MAX_COUNTED_ROWS { "+" } }
                    }
                    p.muted { (ui::prose(&table.section.summary())) }
                }
            }
        }
    };
    cx.page("All tables", body)
}

async fn list(cx: Cx, kind: Option<Kind>) -> Reply {
    let table = ConfigTable::requested(&cx, kind)?;
    let body = html! {
        @if table.kind == Kind::Number { p { "To search all of them, use " a href="/numbers" { "Numbers" } "." } }
        div.card { (table.list(&cx)?) }
        @if table.kind == Kind::Profile { (shipped_profiles(&cx)) }
    };
    cx.page_with(table_title(table.kind), table.add_button(&cx), body)
}

/// A shipped profile is not a row until a trunk names it.
fn shipped_profiles(cx: &Cx) -> Markup {
    let catalogue = cx.view().tables().profile_catalogue();
    let files = html! {
        @for listed in &catalogue {
            @if let Some(text) = listed.shipped_toml {
                details { summary { (&*listed.profile.name) } (ui::code(text)) }
            }
        }
    };
    ui::card("Shipped profiles", files)
}

fn title(key: &RowKey) -> String {
    let within = key.parent().map(|parent| format!(" of {parent}")).unwrap_or_default();
    format!("{} {}{within}", ui::words(key.kind().as_str()), key.id())
}

async fn show(cx: Cx) -> Reply {
    let table = ConfigTable::requested(&cx, None)?;
    let (key, mut row) = table.row(&cx)?;
    if cx.value("edit").is_some() && cx.may(Scope::Tables) {
        return edit(&cx, &key);
    }
    table.section.add_defaults(&mut row);
    let id = key.id();
    let actions = html! {
        (ui::link_button(table.url(), format!("All {}", table_title(table.kind).to_lowercase())))
        @if cx.may(Scope::Tables) {
            form.action method="post" {
                (ui::hidden("_csrf", &cx.user.csrf)) (ui::etag(&cx, &key)) (ui::hidden("delete", "true"))
                button.bad { "Delete" }
            }
            (ui::primary_link(cx.url_with(&[("edit", "true")]), "Edit"))
        }
    };
    let nested = table.section.columns.iter().filter(|column| !column.is_list && row[column.key].is_object());
    let body = html! {
        (ui::columns(html! {
            (ui::card("Settings", values::facts(table.section, table.kind.as_str(), &row, false)))
            @for column in nested {
                @if let JsonType::Object(inner) = column.kind() {
                    (ui::card(ui::label(column.key), values::facts(inner, column.key, &row[column.key], true)))
                }
            }
        }))
        @if let Some(child) = table.kind.child().and_then(|kind| ConfigTable::new(kind, Some(&id))) {
            (ui::card_with(table_title(child.kind), child.add_button(&cx), child.list(&cx)?))
        }
        (ui::card("Recent changes", history::of_row(&cx, &key).await?))
    };
    cx.page_with(title(&key), actions, body)
}

fn form_card(cx: &Cx, kind: Kind, form: &RowForm) -> Markup {
    let hint = "Permits a move to another account, and its numbers and destinations.";
    let is_refused = |problem: &Problem| matches!(problem.code, Code::OtherAccount | Code::ForeignReference);
    let is_asked = cx.problem.as_ref().is_some_and(is_refused) || cx.value("across").is_some();
    let fields = html! {
        (form.fields(cx))
        @if is_asked || matches!(kind, Kind::Trunk | Kind::User | Kind::Number) {
            (Field::checkbox(cx, "across", "Allow other accounts").hint(hint))
        }
    };
    html! { div.card { (ui::form(cx, "", "Preview change", fields)) } }
}

fn edit(cx: &Cx, key: &RowKey) -> Reply {
    let announcement = cx.view().tables().get(key).filter(|_| key.kind() == Kind::Announcement);
    if let Some(editor) = announcement.as_ref().and_then(crate::pbx::staff_url) {
        return cx.redirect(editor, "");
    }
    if let RowKey::Schedule(name) = key {
        return cx.redirect(format!("/schedules/{}", crate::segment(name)), "");
    }
    let body = form_card(cx, key.kind(), &RowForm::edit(cx, key)?);
    cx.page_with(format!("Edit {key}"), ui::link_button(row_url(key), "Cancel"), body)
}

async fn change(cx: Cx) -> Reply {
    let table = ConfigTable::requested(&cx, None)?;
    let (key, _) = table.row(&cx)?;
    let (change, next) = if cx.value("delete").is_some() {
        (Change::new(format!("Delete {key}")).delete(key, Some(cx.required("etag")?)), table.url())
    } else {
        (RowForm::edit(&cx, &key)?.change(&cx, format!("Edit {key}"))?, row_url(&key))
    };
    let revision = change.across_accounts(cx.value("across").is_some()).schedulable().commit(&cx).await?;
    cx.redirect(next, &format!("Saved as revision {revision}."))
}

async fn new(cx: Cx) -> Reply {
    let table = ConfigTable::requested(&cx, None)?;
    let secret = (table.kind == Kind::Webhook).then(|| format!("whsec_{}", random_secret()));
    let form = RowForm::new(table.kind).preset(json!({ "secret": secret, "account": cx.value("account") }));
    let summary = ui::notice(StatusColour::Neutral, ui::prose(&table.section.summary()));
    let body = html! { (summary) (form_card(&cx, table.kind, &form)) };
    cx.page_with(format!("Add {}", table.kind), ui::link_button(table.url(), "Cancel"), body)
}

async fn create(cx: Cx) -> Reply {
    let table = ConfigTable::requested(&cx, None)?;
    let change = RowForm::new(table.kind).within(table.parent).change(&cx, format!("Add {}", table.kind))?;
    let revision = change.across_accounts(cx.value("across").is_some()).schedulable().commit(&cx).await?;
    cx.redirect(table.url(), &format!("Saved as revision {revision}."))
}
