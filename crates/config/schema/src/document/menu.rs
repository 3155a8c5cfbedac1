//! Reads ring groups and menus.

use super::fields::Fields;
use super::value::{Problem, Read, Value, destination, name, parsed, set, text, whole, word};
use crate::row::Row;
use crate::rows::{Destination, Group, Menu, MenuOption, Name, OpeningHours, Ring};

pub(super) fn group(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (row_name, members) = (fields.need("name", name), fields.need("members", |value| set(value, member)));
    if let Some(count) = members.as_ref().map(Vec::len).filter(|count| !(1..=Group::MAX_MEMBERS).contains(count)) {
        fields.wrong("members", &format!("it has {count} members"), &format!("list 1 to {}", Group::MAX_MEMBERS));
    }
    let row = Group {
        account: fields.get("account", name),
        ring: fields.get("ring", |value| word(value, Ring::of_word, Ring::WORDS)).unwrap_or_default(),
        ring_seconds: fields.get("ring_seconds", |value| whole(value, 1..=3600)).unwrap_or(Group::RING_SECONDS),
        on_failure: fields.get("on_failure", onward),
        opening: opening(fields),
        members: members?,
        name: row_name?,
    };
    Some(Row::Group(row.into()))
}

pub(super) fn menu(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (row_name, prompt) = (fields.need("name", name), fields.need("prompt", name));
    let row = Menu {
        account: fields.get("account", name),
        options: options(fields),
        timeout_seconds: fields.get("timeout_seconds", |value| whole(value, 1..=60)).unwrap_or(Menu::TIMEOUT_SECONDS),
        retries: fields.get("retries", |value| whole(value, 0..=9)).unwrap_or(Menu::RETRIES),
        invalid_prompt: fields.get("invalid_prompt", name),
        on_failure: fields.get("on_failure", onward),
        opening: opening(fields),
        prompt: prompt?,
        name: row_name?,
    };
    Some(Row::Menu(row.into()))
}

fn options(fields: &mut Fields<'_, '_>) -> Vec<MenuOption> {
    let items = fields.tables("options").unwrap_or_default();
    if items.len() > Menu::MAX_OPTIONS {
        let hint = format!("list at most {}, and move the others to a submenu", Menu::MAX_OPTIONS);
        fields.wrong("options", &format!("it has {} options", items.len()), &hint);
        return Vec::new();
    }
    let mut options: Vec<MenuOption> = Vec::new();
    for mut item in items {
        if let (Some(digits), Some(to)) = (item.need("digits", digits), item.need("to", onward)) {
            if options.iter().any(|earlier| earlier.digits == digits) {
                item.wrong("digits", &format!("two options have the digits {digits:?}"), "change or remove one");
            }
            options.push(MenuOption { digits, to });
        }
        item.finish();
    }
    options
}

fn opening(fields: &mut Fields<'_, '_>) -> Option<OpeningHours> {
    let (hours, on_closed) = (fields.get("hours", parsed), fields.get("on_closed", onward));
    match (fields.has("hours"), fields.has("on_closed")) {
        (true, false) => fields.wrong("hours", "`hours` needs `on_closed`", "write where calls go at other times"),
        (false, true) => fields.wrong("on_closed", "`on_closed` has no effect", "write `hours`, or remove it"),
        (true, true) | (false, false) => {}
    }
    Some(OpeningHours { hours: hours?, on_closed: on_closed? })
}

fn problem<T>(value: &Value<'_>, what: String, hint: &str) -> Read<T> {
    Err(Problem { span: value.span(), what, hint: hint.into() })
}

fn digits(value: &Value<'_>) -> Read<Name> {
    let digits = text(value)?;
    if (1..=Menu::MAX_DIGITS).contains(&digits.len()) && digits.bytes().all(|key| b"0123456789*#".contains(&key)) {
        return Ok(digits.into());
    }
    let hint = format!("write 1 to {} of the keys 0 to 9, * and #", Menu::MAX_DIGITS);
    problem(value, format!("{digits:?} cannot be pressed on a phone"), &hint)
}

/// Something that rings. Anything else would answer at once, and take every call from the other members.
fn member(value: &Value<'_>) -> Read<Destination> {
    let member = destination(value)?;
    if matches!(member, Destination::User(_) | Destination::Trunk(_) | Destination::Number(_)) {
        return Ok(member);
    }
    let hint = "list only `user:NAME`, `trunk:NAME` and `number:+…`; `on_failure` can lead to anything else";
    problem(value, format!("`{member}` cannot be a member"), hint)
}

/// A destination other than a plan, which would route the number of whichever DID led here.
fn onward(value: &Value<'_>) -> Read<Destination> {
    let to = destination(value)?;
    if matches!(to, Destination::Plan(_)) {
        return problem(value, format!("`{to}` names no number to call"), "write `number:+…`");
    }
    Ok(to)
}
