//! The list component: a table that sorts, filters, pages and exports.
//!
//! Its state is in query parameters that start with the list's ID, so every view has a URL and needs no script.

mod cell;

pub(crate) use cell::Cell;

use crate::context::{Cx, EarlyReturn};
use crate::icon;
use crate::ui::{self, StatusColour};
use api::Problem;
use cdr_log::csv_cell;
use maud::{Markup, Render, html};

/// The most rows that are read to sort, filter or export.
pub(crate) const MAX_LOADED_LIST_ROWS: usize = 100_000;

/// How many rows of a paged source are loaded to sort or filter them.
const MAX_PAGED_LIST_SEARCH_ROWS: usize = 2000;
/// The parameter with the cursor of a paged source.
const CURSOR_PARAMETER: &str = "after";

type Row = Vec<Cell>;

/// How many rows to load for a list whose source is paged: `usual`, or more to sort, filter or export them.
pub(crate) fn batch(cx: &Cx, list: &str, usual: usize) -> usize {
    match cx.value("export") == Some(list) {
        true => api::MAX_LISTING_ROWS,
        false if is_rearranged(cx, list) => usual.max(MAX_PAGED_LIST_SEARCH_ROWS),
        false => usual,
    }
}

/// Whether the user has sorted or filtered a list.
fn is_rearranged(cx: &Cx, list: &str) -> bool {
    ["sort", "q"].iter().any(|name| cx.value(&format!("{list}.{name}")).is_some())
}

/// One column of a list.
pub(crate) struct Column {
    /// Empty for a column of buttons.
    title: String,
    is_number: bool,
    is_wide_only: bool,
}

impl Column {
    pub(crate) fn text(title: impl Into<String>) -> Self {
        Self { title: title.into(), is_number: false, is_wide_only: false }
    }

    /// Aligned right, and sorted with the largest first.
    pub(crate) fn number(title: impl Into<String>) -> Self {
        Self { is_number: true, ..Self::text(title) }
    }

    /// Buttons, which are neither sorted nor exported.
    pub(crate) fn actions() -> Self {
        Self::number("")
    }

    /// Hidden on a phone.
    pub(crate) fn wide_only(self) -> Self {
        Self { is_wide_only: true, ..self }
    }
}

/// A table of rows.
pub(crate) struct List {
    id: String,
    columns: Vec<Column>,
    /// The title of the default sort column, after `-` if it is descending.
    sort: Option<String>,
    empty: Markup,
    page_size: usize,
    is_live: bool,
    more: Option<String>,
    /// The most rows that are read to sort or filter.
    searched: usize,
}

/// The rows that match the filter, in order.
struct FilteredRows {
    rows: Vec<Row>,
    /// Whether the source has rows that were not read.
    is_partial: bool,
    /// The number of rows that were read.
    read: usize,
}

impl List {
    pub(crate) fn new(id: impl Into<String>, columns: impl IntoIterator<Item = Column>) -> Self {
        let (id, columns, empty) = (id.into(), columns.into_iter().collect(), ui::empty("Nothing here yet", ""));
        Self {
            id,
            columns,
            sort: None,
            empty,
            page_size: 50,
            is_live: false,
            more: None,
            searched: MAX_LOADED_LIST_ROWS,
        }
    }

    pub(crate) fn sorted_by(self, title: &str) -> Self {
        Self { sort: Some(title.to_owned()), ..self }
    }

    pub(crate) fn sorted_by_descending(self, title: &str) -> Self {
        self.sorted_by(&format!("-{title}"))
    }

    pub(crate) fn empty(self, title: impl Render, hint: impl Render) -> Self {
        Self { empty: ui::empty(title, hint), ..self }
    }

    pub(crate) fn page_size(self, page_size: usize) -> Self {
        Self { page_size: page_size.max(1), ..self }
    }

    /// Sorts and filters only the first rows, for a large table that has an indexed search elsewhere.
    pub(crate) fn searched_briefly(self) -> Self {
        Self { searched: MAX_PAGED_LIST_SEARCH_ROWS, ..self }
    }

    /// Refreshes the rows every two seconds.
    pub(crate) fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    /// The cursor of the source's next [`batch`], which the last page passes on as the parameter `after`.
    pub(crate) fn more(self, more: Option<String>) -> Self {
        Self { more, ..self }
    }

    /// Renders one page. Unless the list is sorted or filtered, only the rows up to that page are read.
    ///
    /// # Errors
    /// Halts with the CSV file if the request asks for this list's export.
    pub(crate) fn render(self, cx: &Cx, rows: impl IntoIterator<Item = Row>) -> Result<Markup, EarlyReturn> {
        self.render_rows(cx, &mut rows.into_iter())
    }

    /// Like [`Self::render`], for rows that are costly to make. The items after the page are only counted.
    pub(crate) fn render_items<T>(
        self,
        cx: &Cx,
        items: impl Iterator<Item = T>,
        cells: impl Fn(T) -> Row,
    ) -> Result<Markup, EarlyReturn> {
        let needed = if self.needs_all(cx) { usize::MAX } else { self.page(cx).saturating_mul(self.page_size) };
        self.render(cx, items.enumerate().map(|(at, item)| if at < needed { cells(item) } else { Row::new() }))
    }

    fn page(&self, cx: &Cx) -> usize {
        cx.value(&self.parameter("page")).and_then(|page| page.parse().ok()).unwrap_or(1_usize).max(1)
    }

    fn needs_all(&self, cx: &Cx) -> bool {
        self.sort.is_some() || is_rearranged(cx, &self.id) || cx.value("export") == Some(&self.id)
    }

    fn render_rows(self, cx: &Cx, rows: &mut dyn Iterator<Item = Row>) -> Result<Markup, EarlyReturn> {
        // Not for the whole handler, because a thread that it starts would inherit the low priority.
        let _low = raft_store::LowThreadPriorityGuard::begin();
        let (filter, sort) =
            (cx.value(&self.parameter("q")), cx.value(&self.parameter("sort")).or(self.sort.as_deref()));
        let (page, needs_all) = (self.page(cx), self.needs_all(cx));
        let is_export = cx.value("export") == Some(&self.id);
        let all = if is_export { MAX_LOADED_LIST_ROWS } else { self.searched };
        // Reading ahead gives a short list its total.
        let most = if needs_all {
            all
        } else {
            page.saturating_add(20).saturating_mul(self.page_size).min(MAX_LOADED_LIST_ROWS)
        };
        let selection = self.select(rows, most, filter, sort);
        if is_export {
            return Err(cx
                .download(&format!("{}.csv", self.id), "text/csv; charset=utf-8", self.csv(&selection)?)
                .into());
        }
        let page = page.min(selection.rows.len().div_ceil(self.page_size)).max(1);
        let is_empty = selection.rows.is_empty() && filter.is_none() && self.more.is_none();
        Ok(html! {
            div.list {
                @if !is_empty { (self.tools(cx, filter)) }
                div id=(self.parameter("rows")) data-live=[self.is_live.then_some(2)] {
                    @if selection.is_partial && (is_rearranged(cx, &self.id) || selection.read == MAX_LOADED_LIST_ROWS) {
                        (ui::notice(StatusColour::Warn, html! {
                            "Sorting and filtering cover only " (ui::count(selection.read as u64))
                            " rows. There are more: narrow the search to cover them all."
                        }))
                    }
                    @if is_empty {
                        (self.empty)
                    } @else {
                        (self.table(cx, &selection.rows[(page - 1) * self.page_size..], sort))
                        (self.footer(cx, &selection, page))
                    }
                }
            }
        })
    }

    fn parameter(&self, name: &str) -> String {
        format!("{}.{name}", self.id)
    }

    fn select(
        &self,
        source: &mut dyn Iterator<Item = Row>,
        most: usize,
        filter: Option<&str>,
        sort: Option<&str>,
    ) -> FilteredRows {
        let words: Vec<String> = filter.unwrap_or_default().split_whitespace().map(str::to_lowercase).collect();
        let matches =
            |row: &Row| words.iter().all(|word| row.iter().any(|cell| cell.text.to_lowercase().contains(word)));
        let mut read = 0;
        let mut rows: Vec<Row> = (&mut *source).take(most).inspect(|_| read += 1).filter(matches).collect();
        let (title, is_descending) =
            sort.map_or(("", false), |sort| (sort.trim_start_matches('-'), sort.starts_with('-')));
        if let Some(at) = self.columns.iter().position(|column| !title.is_empty() && column.title == title) {
            let mut keyed: Vec<_> = rows.into_iter().map(|row| (row[at].text.to_ascii_lowercase(), row)).collect();
            keyed.sort_by(|(text, one), (other_text, other)| {
                let (one, other) = (&one[at], &other[at]);
                let order = one.compare_keys(other).unwrap_or_else(|| text.cmp(other_text));
                one.is_blank().cmp(&other.is_blank()).then(if is_descending { order.reverse() } else { order })
            });
            rows = keyed.into_iter().map(|(_, row)| row).collect();
        }
        FilteredRows { rows, is_partial: self.more.is_some() || source.next().is_some(), read }
    }

    /// A column with units is followed by a column that holds them, so that its values stay numbers.
    fn csv(&self, FilteredRows { rows, is_partial, read }: &FilteredRows) -> Result<Vec<u8>, Problem> {
        if *is_partial {
            let what =
                format!("the export would be incomplete, because there are over {} rows", ui::count(*read as u64));
            return Err(Problem::new(413, what).hint("narrow the search, or use the API"));
        }
        let titled = self.columns.iter().enumerate().filter(|(_, column)| !column.title.is_empty());
        let mut fields = Vec::new();
        for (at, column) in titled {
            fields.push((column.title.clone(), at, false));
            if rows.iter().any(|row| row[at].unit.is_some()) {
                fields.push((format!("{} unit", column.title), at, true));
            }
        }
        let failed = |error: csv::Error| Problem::new(500, format!("failed to write the export: {error}"));
        // Without a byte order mark, Excel assumes a legacy encoding.
        let mut file = csv::Writer::from_writer("\u{feff}".as_bytes().to_vec());
        file.write_record(fields.iter().map(|(title, ..)| csv_cell(title).into_owned())).map_err(failed)?;
        for row in rows {
            let text = |&(_, at, is_unit): &(String, usize, bool)| {
                csv_cell(if is_unit { row[at].unit.as_deref().unwrap_or_default() } else { &row[at].text }).into_owned()
            };
            file.write_record(fields.iter().map(text)).map_err(failed)?;
        }
        file.into_inner().map_err(|error| failed(error.into_error().into()))
    }

    fn tools(&self, cx: &Cx, filter: Option<&str>) -> Markup {
        let (name, page) = (self.parameter("q"), self.parameter("page"));
        html! {
            form.list-tools action=(cx.path()) data-filter=(self.parameter("rows")) {
                @for (other, value) in cx.query.iter().filter(|(other, _)| *other != name && *other != page && other != CURSOR_PARAMETER) {
                    (ui::hidden(other, value))
                }
                input type="search" name=(name) value=[filter] placeholder="Filter" aria-label={ "Filter " (self.id) };
                // Enter presses the first button.
                button hidden {}
                button.small name="export" value=(self.id) { (icon::DOWNLOAD_ICON) "CSV" }
            }
        }
    }

    fn table(&self, cx: &Cx, rows: &[Row], sort: Option<&str>) -> Markup {
        if rows.is_empty() {
            return ui::empty("No rows match", "Change or clear the filter.");
        }
        let heading = |column: &Column| {
            let (up, down) = (column.title.as_str(), &*format!("-{}", column.title));
            let (order, next) = match sort {
                Some(sort) if sort == up => (Some("ascending"), down),
                Some(sort) if sort == down => (Some("descending"), up),
                _ => (None, if column.is_number { down } else { up }),
            };
            let url =
                cx.url_with(&[(&self.parameter("sort"), next), (&self.parameter("page"), ""), (CURSOR_PARAMETER, "")]);
            html! {
                th.num[column.is_number].wide-only[column.is_wide_only] scope="col" aria-sort=[order] {
                    @if up.is_empty() { span.unseen { "Actions" } } @else { a href=(url) { (up) } }
                }
            }
        };
        html! {
            div.scroll {
                table {
                    thead { tr { @for column in &self.columns { (heading(column)) } } }
                    tbody {
                        @for row in rows.iter().take(self.page_size) {
                            tr {
                                @for (cell, column) in row.iter().zip(&self.columns) {
                                    td.num[column.is_number].wide-only[column.is_wide_only] { (cell.render(cx)) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }

    fn footer(&self, cx: &Cx, FilteredRows { rows, is_partial, .. }: &FilteredRows, page: usize) -> Markup {
        let (total, last) = (rows.len(), rows.len().min(page * self.page_size));
        let to_page = |page: usize| cx.url_with(&[(&self.parameter("page"), &page.to_string())]);
        let to_batch = |cursor: &str| cx.url_with(&[(CURSOR_PARAMETER, cursor), (&self.parameter("page"), "")]);
        let next = if last < total { Some(to_page(page + 1)) } else { self.more.as_deref().map(to_batch) };
        html! {
            @if page > 1 || next.is_some() {
                div.list-footer {
                    span {
                        (ui::count(((page - 1) * self.page_size + 1).min(last) as u64)) "–" (ui::count(last as u64)) " of "
                        @if *is_partial { "more than " } (ui::count(total as u64))
                    }
                    @if page > 1 { a.button.small href=(to_page(page - 1)) rel="prev" { "Previous" } }
                    @if let Some(next) = next { a.button.small href=(next) rel="next" { "Next" } }
                }
            }
        }
    }
}
