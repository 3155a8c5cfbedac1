//! Changes many DIDs at once.

use crate::change::Change;
use crate::ui::{self, Field};
use crate::{Cx, Reply, url};
use api::{MAX_ROW_CHANGES_PER_REQUEST, NumberAction, NumberChange, NumberSearch, Problem};
use control::changes::numbers::{DEFAULT_DID_QUARANTINE_DAYS, DEFAULT_DID_RESERVATION_DAYS};
use maud::{Markup, html};
use schema::E164;
use serde_json::{Map, Value};

/// An action as the console presents it.
pub(super) struct DidBulkAction {
    action: NumberAction,
    pub(super) word: &'static str,
    pub(super) button: &'static str,
    about: &'static str,
}

const fn task(action: NumberAction, word: &'static str, button: &'static str, about: &'static str) -> DidBulkAction {
    DidBulkAction { action, word, button, about }
}

/// All but the first apply to existing DIDs.
pub(super) static DID_BULK_ACTIONS: [DidBulkAction; 7] = [
    task(NumberAction::Add, "add", "Add", "Numbers in stock take no calls until you assign them."),
    task(NumberAction::Assign, "assign", "Assign", "The numbers take calls at once, and their fees start."),
    task(NumberAction::Reserve, "reserve", "Reserve", "No other customer can get the numbers. No fees are charged."),
    task(NumberAction::Edit, "edit", "Edit", "Fields that you leave empty stay as they are."),
    task(
        NumberAction::Release,
        "release",
        "Release",
        "Calls and fees stop. The numbers return to stock after a quarantine.",
    ),
    task(NumberAction::Free, "free", "Free", "Reserved, quarantined or ported-out numbers return to stock now."),
    task(NumberAction::Delete, "delete", "Delete", "For unused numbers that you no longer hold."),
];

const DID_DESTINATION_FIELDS: [&str; 6] = ["to", "on_busy", "on_no_answer", "on_unreachable", "on_failure", "texts_to"];

/// The search of the list. Its text is a label if it has a letter, and otherwise the start of a number.
pub(crate) fn search(cx: &Cx) -> NumberSearch {
    let text = cx.value("q").map(str::to_owned);
    let is_label = text.as_ref().is_some_and(|text| text.contains(char::is_alphabetic));
    let (label, prefix) = if is_label { (text, None) } else { (None, text) };
    NumberSearch { status: cx.value("status").map(str::to_owned), prefix, label }
}

pub(super) fn numbers_field(cx: &Cx) -> Field<'_> {
    let hint = "One per line, with the country code. Write a range as +442079460100..+442079460199. Up to 1,000.";
    Field::area(cx, "numbers", "Numbers").required().hint(hint)
}

/// The entries of the [`numbers_field`].
pub(super) fn entries(cx: &Cx) -> Vec<String> {
    let entries = cx.value("numbers").unwrap_or_default().split(['\n', '\t', ',', ';']).map(str::trim);
    let country = cx.country();
    let international = |text: &str| {
        let national = schema::dialled::typed(text, country).filter(|_| !text.starts_with('+'));
        national.map_or_else(|| text.to_owned(), |number| number.to_string())
    };
    entries
        .filter(|entry| !entry.is_empty())
        .map(|entry| Vec::from_iter(entry.split("..").map(international)).join(".."))
        .collect()
}

fn requested(cx: &Cx) -> Result<&'static DidBulkAction, Problem> {
    DID_BULK_ACTIONS
        .iter()
        .find(|task| cx.value("do") == Some(task.word))
        .ok_or_else(|| Problem::new(404, "there is no such action"))
}

/// The numbers that were selected in the list.
fn selected(cx: &Cx) -> Result<Vec<E164>, Problem> {
    if cx.value("all").is_none() || !cx.form.is_empty() {
        return Ok(cx.values("n").into_iter().filter_map(schema::phone::read).collect());
    }
    let (view, search) = (cx.view(), search(cx));
    let filter = control::changes::numbers::filter(&search, cx.value("account"))?;
    let numbers: Vec<E164> =
        view.tables().find_numbers(&filter, None).take(MAX_ROW_CHANGES_PER_REQUEST + 1).map(|row| row.number).collect();
    if numbers.len() > MAX_ROW_CHANGES_PER_REQUEST {
        return Err(Problem::new(422, "more than 1,000 numbers match").hint("narrow the search, or import a file"));
    }
    Ok(numbers)
}

pub(super) async fn form(cx: Cx) -> Reply {
    let (task, numbers, view) = (requested(&cx)?, selected(&cx)?, cx.view());
    let owner = numbers.first().and_then(|number| view.tables().numbers().get(number)?.account.as_deref());
    let account = cx.value("account").or(cx.value("for")).or(owner);
    let fields = html! {
        p.muted { (task.about) }
        (numbers_field(&cx).value(schema::phone::show_list(&numbers).join("\n")))
        (settings(&cx, task.action, account))
    };
    cx.page(format!("{} numbers", task.button), super::preview_form(&cx, fields))
}

fn settings(cx: &Cx, action: NumberAction, account: Option<&str>) -> Markup {
    let name = |key: &str| ui::label(&format!("number.{key}"));
    let customer = || Field::customer(cx, "Customer").value(account.unwrap_or_default()).required();
    let label = || Field::text(cx, "label", "Label").hint("Such as a town or a department. The customer sees it.");
    let until = |label: &str, days: u64| Field::date(cx, "until", label).hint(format!("By default in {days} days."));
    match action {
        NumberAction::Add => html! { (label()) },
        NumberAction::Assign => {
            html! { (customer()) (Field::destination(cx, "to", &name("to"), account).required()) (label()) }
        }
        NumberAction::Reserve => html! { (customer()) (until("Reserved until", DEFAULT_DID_RESERVATION_DAYS)) },
        NumberAction::Release => html! { (until("Quarantined until", DEFAULT_DID_QUARANTINE_DAYS)) },
        NumberAction::Edit => {
            let removable = std::iter::once(&"label").chain(&DID_DESTINATION_FIELDS[1..]).map(|key| (*key, name(key)));
            let removable = std::iter::once(("", "Nothing".to_owned())).chain(removable);
            html! {
                (label())
                @for key in DID_DESTINATION_FIELDS { (Field::destination(cx, key, &name(key), account)) }
                (Field::select(cx, "remove", "Remove", removable))
            }
        }
        NumberAction::Free | NumberAction::Delete => html! {},
    }
}

pub(super) async fn submit(cx: Cx) -> Reply {
    let (task, mut row) = (requested(&cx)?, Map::new());
    row.extend(cx.value("remove").map(|key| (key.to_owned(), Value::Null)));
    // The URL may have the list's `account`, which is not a value to set.
    let posted = |key: &str| cx.posted(key).and(cx.value(key));
    let mut values = Vec::from(["account", "label"].map(|key| (key, posted(key).map(str::to_owned))));
    values.push(("until", cx.time("until")?.map(api::show_time)));
    for key in DID_DESTINATION_FIELDS {
        values.push((key, cx.destination(key)?));
    }
    row.extend(values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), Value::from(value?)))));
    let change = NumberChange { action: task.action, numbers: entries(&cx), matching: None, row };
    let edits = control::changes::numbers::edits(cx.view().tables(), &change, api::now())?;
    let title = format!("{} {} number{}", task.button, edits.len(), if edits.len() == 1 { "" } else { "s" });
    let change = edits.into_iter().fold(Change::new(&title), Change::edit);
    // A schedule does not check the status again, and a default `until` counts from today. The other actions could
    // therefore take a number that has been assigned meanwhile, or skip its quarantine.
    let may_wait = matches!(task.action, NumberAction::Assign | NumberAction::Edit);
    let change = if may_wait { change.schedulable() } else { change };
    let revision = change.commit(&cx).await?;
    let next = match posted("account") {
        Some(account) => url("/numbers", &[("account", account)]),
        None if task.action == NumberAction::Add => {
            url("/numbers", &[("status", "free"), ("for", cx.value("for").unwrap_or_default())])
        }
        None => url("/numbers", &["q", "status", "account"].map(|name| (name, cx.value(name).unwrap_or_default()))),
    };
    cx.redirect(next, &format!("{title}: applied as revision {revision}."))
}
