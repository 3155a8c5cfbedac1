//! Searches the number stock, and turns a change of many DIDs into edits of their rows.

use api::{MAX_ROW_CHANGES_PER_REQUEST, NumberAction, NumberChange, NumberMatch, NumberSearch, NumberStock, Problem};
use importer::DidImportOptions;
use primitives::clock::{DAY_MS, Wall};
use schema::resource::{Audience, EditAction, RowEdit};
use schema::tables::IndexTerm;
use schema::{DidSearchFilter, E164, Kind, Number, NumberStatus, RowKey, Tables};
use serde_json::{Map, Value};

/// The default length of a reservation, in days.
pub const DEFAULT_DID_RESERVATION_DAYS: u64 = 30;
/// The default length of a quarantine, in days.
pub const DEFAULT_DID_QUARANTINE_DAYS: u64 = 90;

/// The number of DIDs per status.
#[must_use]
pub fn stock(tables: &Tables) -> NumberStock {
    let statuses = NumberStatus::WORDS.iter().filter_map(|word| NumberStatus::of_word(word));
    NumberStock { counts: statuses.map(|it| (it.to_string(), tables.numbers().count(IndexTerm::Status(it)))).collect() }
}

/// Parses a search, within `account` if there is one.
///
/// # Errors
/// The status or prefix is invalid.
pub fn filter<'s>(search: &'s NumberSearch, account: Option<&'s str>) -> Result<DidSearchFilter<'s>, Problem> {
    let status = search.status.as_deref().map(|word| {
        NumberStatus::of_word(word).ok_or_else(|| {
            let hint = format!("use {}", NumberStatus::WORDS.join(", "));
            Problem::parameter("status", format!("`{word}` is not a status")).hint(hint)
        })
    });
    let prefix = search.prefix.as_deref().map(|text| {
        let bare = schema::phone::without_separators(text);
        let digits = Some(bare.trim_start_matches('+')).filter(|it| it.starts_with(|sign| matches!(sign, '1'..='9')));
        digits.and_then(|digits| digits.parse::<schema::Prefix>().ok()).ok_or_else(|| {
            let what = format!("`{text}` is not the start of an international number");
            Problem::parameter("prefix", what).hint("begin with the country code, as in +4420")
        })
    });
    let (status, prefix) = (status.transpose()?, prefix.transpose()?.unwrap_or_default());
    Ok(DidSearchFilter { prefix, account, status, label: search.label.as_deref(), external_id: None })
}

/// Checks the options of an import against each other.
///
/// # Errors
/// The label is invalid, or an import into stock would assign or delete DIDs.
pub fn check_import(options: &DidImportOptions) -> Result<(), Problem> {
    if options.label.as_deref().is_some_and(|label| schema::check_words(label).is_err()) {
        return Err(Problem::parameter("label", "the label is not one line of 1 to 256 bytes"));
    }
    let given = [("account", options.account.is_some()), ("to", options.to.is_some()), ("replace", options.replace)];
    match given.into_iter().find(|(_, is_given)| options.stock && *is_given) {
        Some((name, _)) => Err(Problem::parameter(name, format!("`{name}` does not apply to an import into stock"))),
        None => Ok(()),
    }
}

/// The edits that make a change. Each requires its DID to be still as in `tables`, so that only one of two concurrent
/// requests gets a number.
///
/// # Errors
/// The selection is invalid, empty or too large, or the action does not apply to a listed number.
pub fn edits(tables: &Tables, change: &NumberChange, now: Wall) -> Result<Vec<RowEdit>, Problem> {
    let row = fields(change, now)?;
    let invalid = |what: &str| Problem::new(422, what).field("numbers");
    let numbers = match (&change.matching, change.numbers.is_empty()) {
        (None, true) => return Err(invalid("no numbers are selected")),
        (None, false) => {
            schema::phone::read_list(&change.numbers, MAX_ROW_CHANGES_PER_REQUEST).map_err(|what| invalid(&what))?
        }
        (Some(conditions), true) if change.action != NumberAction::Add => matching(tables, change, conditions)?,
        (Some(_), _) => return Err(invalid("conditions do not apply to new or listed numbers")),
    };
    let edit = |number: E164| {
        let (key, mut row) = (RowKey::Number(number), Value::Object(row.clone()));
        // A new row within a block would take that number's calls.
        let found = if change.action == NumberAction::Add { tables.did(number) } else { tables.numbers().get(&number) };
        let action = match found {
            Some(did) if !applies(change, did) => return Err(conflict(number, did, change.action)),
            Some(_) if change.action == NumberAction::Delete && tables.block_around(number).is_some() => {
                return Err(invalid(&format!("{number} lies in a block, which would take its calls again")));
            }
            Some(_) if change.action == NumberAction::Delete => EditAction::Delete { key: key.clone(), cascade: false },
            Some(_) => EditAction::Patch(key.clone(), row),
            None if change.action == NumberAction::Add => {
                row["number"] = number.to_string().into();
                EditAction::Create { kind: Kind::Number, parent: None, row }
            }
            None => return Err(invalid(&format!("there is no number {number}")).hint("add it to the stock first")),
        };
        Ok(RowEdit { action, if_match: tables.show(&key, &Audience::Provider).map(|shown| shown.etag) })
    };
    numbers.into_iter().map(edit).collect()
}

/// The fields that a change sets in each DID.
fn fields(change: &NumberChange, now: Wall) -> Result<Map<String, Value>, Problem> {
    let (status, days, needed): (_, _, &[&str]) = match change.action {
        NumberAction::Add | NumberAction::Free => (Some(NumberStatus::Free), None, &[]),
        NumberAction::Reserve => (Some(NumberStatus::Reserved), Some(DEFAULT_DID_RESERVATION_DAYS), &["account"]),
        NumberAction::Assign => (Some(NumberStatus::Active), None, &["account", "to"]),
        NumberAction::Release => (Some(NumberStatus::Quarantined), Some(DEFAULT_DID_QUARANTINE_DAYS), &[]),
        NumberAction::Edit | NumberAction::Delete => (None, None, &[]),
    };
    let mut row = change.row.clone();
    let wrong = |key: &str, what: &str| Problem::new(422, format!("`{key}` {what}")).field(key);
    if let Some(key) = needed.iter().find(|key| row.get(**key).is_none_or(Value::is_null)) {
        return Err(wrong(key, "is required for this action"));
    }
    if let Some(key) =
        row.keys().find(|key| matches!(key.as_str(), "number" | "status") || change.action == NumberAction::Delete)
    {
        return Err(wrong(key, "cannot be set with this action"));
    }
    if row.get("until").and_then(Value::as_str).and_then(api::parse_time).is_some_and(|until| until <= now) {
        return Err(wrong("until", "is in the past"));
    }
    if change.action == NumberAction::Edit && row.is_empty() {
        return Err(Problem::new(422, "no field is given to change").field("row"));
    }
    row.extend(status.map(|status| ("status".to_owned(), Value::from(status.as_str()))));
    if let Some(days) = days {
        // Whole days, so that a preview and its confirmation agree.
        let until = Wall((now.0 + days * DAY_MS).next_multiple_of(DAY_MS));
        row.entry("until").or_insert_with(|| schema::time::show(until).into());
    }
    Ok(row)
}

fn applies(change: &NumberChange, did: &Number) -> bool {
    let account = change.row.get("account").and_then(Value::as_str);
    match change.action {
        NumberAction::Add => false,
        NumberAction::Reserve | NumberAction::Assign => did.is_available_to(account),
        NumberAction::Release => did.status.is_active(),
        NumberAction::Free => !did.in_service() && did.status != NumberStatus::Free,
        NumberAction::Edit => true,
        NumberAction::Delete => !did.in_service() && did.status != NumberStatus::Reserved,
    }
}

fn conflict(number: E164, did: &Number, action: NumberAction) -> Problem {
    let owner = did.account.as_ref().map(|account| format!(" for account {account}")).unwrap_or_default();
    let hint = match action {
        NumberAction::Add | NumberAction::Edit => "leave out the numbers that exist",
        NumberAction::Reserve | NumberAction::Assign => "choose a free number",
        NumberAction::Release => "only an active number can be released",
        NumberAction::Free => "only a reserved, quarantined or ported-out number can be freed",
        NumberAction::Delete => "release it or end its reservation first",
    };
    Problem::new(409, format!("{number} is {}{owner}", did.status.in_words())).field("numbers").hint(hint)
}

fn matching(tables: &Tables, change: &NumberChange, conditions: &NumberMatch) -> Result<Vec<E164>, Problem> {
    let wrong = |status: u16, what: String| Err(Problem::new(status, what).field("matching"));
    let NumberMatch { account, status, prefix, label, count } = conditions.clone();
    let search = NumberSearch { status, prefix, label };
    let mut filter = filter(&search, account.as_deref())?;
    let takes_stock = matches!(change.action, NumberAction::Reserve | NumberAction::Assign) && account.is_none();
    if search == NumberSearch::default() && account.is_none() && !(takes_stock && count.is_some()) {
        return wrong(422, "no numbers are selected; list them, or give a condition".to_owned());
    }
    if count.is_some_and(|count| !(1..=MAX_ROW_CHANGES_PER_REQUEST).contains(&count)) {
        return wrong(422, format!("the count must be 1 to {MAX_ROW_CHANGES_PER_REQUEST}"));
    }
    filter.status = filter.status.or(takes_stock.then_some(NumberStatus::Free));
    let rows = tables.find_numbers(&filter, None).filter(|did| applies(change, did));
    let found: Vec<E164> = rows.map(|did| did.number).take(count.unwrap_or(MAX_ROW_CHANGES_PER_REQUEST + 1)).collect();
    match (found.len(), count) {
        (0, _) => wrong(409, "this action applies to none of the matching numbers".to_owned()),
        (have, Some(count)) if have < count => wrong(409, format!("only {have} of {count} numbers are available")),
        (have, None) if have > MAX_ROW_CHANGES_PER_REQUEST => {
            wrong(422, format!("more than {MAX_ROW_CHANGES_PER_REQUEST} numbers match; select fewer, or import a file"))
        }
        _ => Ok(found),
    }
}
