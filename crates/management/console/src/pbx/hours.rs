//! The opening hours and holidays of a ring group or menu, edited as a week and a list of dates.

use super::owner::PbxOwnerAccount;
use crate::change::Change;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::Problem;
use jiff::civil::Date;
use maud::{Markup, html};
use schema::holiday::Holiday;
use schema::hours::Hours;
use schema::{Kind, RowKey};
use serde_json::{Value, json};

const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
/// The most entries of holidays that a form has, including removed ones.
const MAX_HOLIDAY_ENTRIES: usize = 300;

/// The row in the path, as the user may see it.
fn requested(cx: &Cx, kind: Kind) -> Result<(PbxOwnerAccount, RowKey, Value), Problem> {
    let owner = PbxOwnerAccount::requested(cx)?;
    let row = owner.row(cx, kind, cx.param("id"))?;
    Ok((owner, row.key(), cx.view().tables().to_json(&row, &cx.audience())))
}

fn hours_of(row: &Value) -> Option<Hours> {
    row["hours"].as_str()?.parse().ok()
}

pub(super) async fn page(cx: Cx, kind: Kind) -> Reply {
    let (owner, key, row) = requested(&cx, kind)?;
    let hours = hours_of(&row);
    let week = hours.as_ref().map(Hours::by_day).unwrap_or_default();
    let usual_zone = owner.account.as_ref().and_then(|account| account.timezone.as_deref()).or(cx.zone().iana_name());
    let zone = hours.as_ref().map(Hours::zone_name).or(usual_zone).unwrap_or("UTC");
    let on_closed = Field::destination_among(&cx, "on_closed", "When closed", owner.name(), |kind| kind != Kind::Plan);
    let fields = html! {
        (ui::etag(&cx, &key))
        fieldset.part {
            legend { "Week" }
            p.hint {
                "Write 9:00-17:00, or 8:00-12:00, 13:00-18:00 with a break. An empty day is closed. "
                "Empty the whole week to stay open around the clock."
            }
            div.week {
                @for (day, periods) in WEEKDAYS.into_iter().zip(&week) {
                    (Field::text(&cx, &day.to_lowercase(), day).value(periods.join(", ")))
                }
            }
        }
        div.pair {
            (on_closed.value(row["on_closed"].as_str().unwrap_or_default())
                .hint("Where calls go at other times and on holidays."))
            (Field::zone(&cx, "zone", "Time zone").value(zone).required())
        }
        fieldset.part { legend { "Holidays" } (holiday_fields(&cx, &row)) }
    };
    let body = html! { div.card { (ui::form(&cx, "", "Preview", fields)) } };
    cx.page_with(format!("Opening hours of {}", key.id()), ui::link_button(owner.list_url(kind), "Cancel"), body)
}

/// The names of the fields of one holiday.
fn names(at: usize) -> [String; 3] {
    ["first", "last", "repeats"].map(|part| format!("holidays[{at}].{part}"))
}

fn holiday_fields(cx: &Cx, row: &Value) -> Markup {
    let listed = row["holidays"].as_array().into_iter().flatten();
    let stored: Vec<Holiday> = listed.filter_map(|text| text.as_str()?.parse().ok()).collect();
    let posted = (0..MAX_HOLIDAY_ENTRIES)
        .rfind(|at| names(*at).iter().any(|name| cx.value(name).is_some()))
        .map_or(0, |at| at + 1);
    let year = cx.local(api::now()).year();
    html! {
        div.entries {
            @for at in 0..=stored.len().max(posted) {
                @let (names, values) = (names(at), stored.get(at).map(|it| shown(it, year)).unwrap_or_default());
                div.entry role="group" aria-label={ "Holiday " (at + 1) } data-entry={ "holidays[" (at) "]" } {
                    div.fields {
                        (Field::date(cx, &names[0], "First day").value(&values[0]))
                        (Field::date(cx, &names[1], "Last day, if several").value(&values[1]))
                        (Field::select(cx, &names[2], "Repeats", [("", "No"), ("yearly", "Every year")]).value(&values[2]))
                    }
                    button.small type="button" data-remove { "Remove" }
                }
            }
            button.small type="button" data-add { "Add another" }
        }
    }
}

/// The values of a holiday's fields. A date field needs a year, so a yearly holiday begins in `year`, or in the next
/// one that has its days.
fn shown(holiday: &Holiday, year: i16) -> [String; 3] {
    let Holiday { first, last, is_yearly } = *holiday;
    let moved = |date: Date, year: i16| Date::new(year, date.month(), date.day()).ok();
    let next = (year..year + 9).find_map(|year| moved(first, year).zip(moved(last, year + i16::from(last < first))));
    let (first, last) = next.filter(|_| is_yearly).unwrap_or((first, last));
    let last = if last == first { String::new() } else { last.to_string() };
    [first.to_string(), last, if is_yearly { "yearly" } else { "" }.to_owned()]
}

fn posted_holidays(cx: &Cx) -> Result<Vec<String>, Problem> {
    let mut all = Vec::new();
    for [first_field, last_field, repeats] in (0..MAX_HOLIDAY_ENTRIES).map(names) {
        let (first, last) = match (cx.parsed::<Date>(&first_field)?, cx.parsed::<Date>(&last_field)?) {
            (Some(first), last) => (first, last.unwrap_or(first)),
            (None, Some(_)) => return Err(Problem::new(422, "a holiday has no first day").field(first_field)),
            (None, None) => continue,
        };
        if last < first {
            return Err(Problem::new(422, "a holiday ends before it begins").field(last_field).hint("check its year"));
        }
        let is_yearly = cx.value(&repeats).is_some();
        if is_yearly && (last - first).get_days() >= 365 {
            return Err(Problem::new(422, "a yearly holiday must be shorter than a year").field(last_field));
        }
        all.push(Holiday { first, last, is_yearly }.to_string());
    }
    Ok(all)
}

/// The minutes since midnight of `9`, `9:30`, `9.30` or `9:30pm`.
fn minutes(time: &str) -> Option<u16> {
    let half = [("am", 0), ("pm", 12)].into_iter().find_map(|(end, from)| Some((time.strip_suffix(end)?, from)));
    let clock = half.map_or(time, |(clock, _)| clock);
    let (hour, minute) = clock.split_once([':', '.']).unwrap_or((clock, "00"));
    let minute = minute.parse::<u16>().ok().filter(|number| *number < 60 && minute.len() == 2)?;
    let hour = match (hour.parse::<u16>().ok()?, half) {
        (hour @ 1..=12, Some((_, from))) => hour % 12 + from,
        (hour @ 0..=24, None) => hour,
        _ => return None,
    };
    Some(hour * 60 + minute).filter(|total| *total <= 24 * 60)
}

/// The periods of a day as people type them, in the form of the tables; `None` if one is invalid or ambiguous.
fn periods(typed: &str) -> Option<Vec<String>> {
    let bare = typed.to_lowercase().replace(char::is_whitespace, "").replace("to", "-");
    let period = |text: &str| {
        let (start, end) = text.split_once(['-', '–'])?;
        let (from, to) = (minutes(start)?, minutes(end)?);
        // `9-5` is hardly a night shift, and `1-5pm` hardly begins at night.
        let is_exact = end.ends_with('m') || end.len() == "05:00".len();
        let is_clear = (from < to || is_exact) && start.ends_with('m') == end.ends_with('m') && from < 24 * 60;
        is_clear.then(|| format!("{:02}:{:02}-{:02}:{:02}", from / 60, from % 60, to / 60, to % 60))
    };
    bare.split([',', ';']).filter(|text| !matches!(*text, "" | "closed")).map(period).collect()
}

/// The column `hours`, with equal days joined; `None` for an empty week.
fn written(week: &[Vec<String>], zone: &str) -> Option<String> {
    let (mut parts, mut day) = (Vec::new(), 0);
    for equal in week.chunk_by(|one, other| one == other) {
        let (first, last) = (&WEEKDAYS[day][..3], &WEEKDAYS[day + equal.len() - 1][..3]);
        let days = if first == last { first.to_owned() } else { format!("{first}-{last}") };
        parts.extend(equal[0].iter().map(|period| format!("{days} {period}")));
        day += equal.len();
    }
    (!parts.is_empty()).then(|| format!("{} {zone}", parts.join("; ")))
}

pub(super) async fn submit(cx: Cx, kind: Kind) -> Reply {
    let (owner, key, row) = requested(&cx, kind)?;
    let of_day = |day: &str| {
        periods(cx.value(&day.to_lowercase()).unwrap_or_default()).ok_or_else(|| {
            let hint = "write them like 09:00-17:00 or 9am-5pm, or 22:00-06:00 past midnight";
            Problem::new(422, format!("the hours of {day} are not clear")).field(day.to_lowercase()).hint(hint)
        })
    };
    let week = WEEKDAYS.into_iter().map(of_day).collect::<Result<Vec<_>, _>>()?;
    let (zone, holidays) = (cx.required("zone")?, Some(posted_holidays(&cx)?).filter(|all| !all.is_empty()));
    let always = format!("Daily 00:00-24:00 {zone}");
    if !always.parse::<Hours>().is_ok_and(|hours| hours.zone_name() == zone) {
        let unknown = Problem::new(422, format!("{zone} is not a time zone"));
        return Err(unknown.field("zone").hint("pick one from the list, such as Europe/London").into());
    }
    // Untouched hours keep their spelling.
    let kept = hours_of(&row).filter(|old| old.zone_name() == zone && week == old.by_day()).map(|old| old.to_string());
    let hours = kept.or_else(|| written(&week, zone)).or(holidays.is_some().then_some(always));
    let on_closed = cx.destination("on_closed")?.filter(|_| hours.is_some());
    if hours.is_some() && on_closed.is_none() {
        return Err(Problem::new(422, "choose where calls go when closed").field("on_closed").into());
    }
    let changed = [("hours", json!(hours)), ("on_closed", json!(on_closed)), ("holidays", json!(holidays))];
    let patch: Value = changed.into_iter().filter(|(column, value)| row[*column] != *value).collect();
    let change = Change::new(format!("Change the opening hours of {}", key.id())).schedulable();
    change.patch(key, patch, Some(cx.required("etag")?)).commit(&cx).await?;
    cx.redirect(owner.list_url(kind), "The opening hours are changed.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_week_is_stored_briefly_and_shown_again() {
        let typed = ["9-17", "9:00 – 17:00", "9am to 5 PM", "8.30-12, 12pm-12am", "Closed", "22:00-06:00", ""];
        let week = typed.map(|day| periods(day).unwrap());
        let text = written(&week, "Europe/Berlin").unwrap();
        assert_eq!(text, "Mon-Wed 09:00-17:00; Thu 08:30-12:00; Thu 12:00-00:00; Sat 22:00-06:00 Europe/Berlin");
        let hours: Hours = text.parse().unwrap();
        assert_eq!(week, hours.by_day());
        assert_eq!(hours.zone_name(), "Europe/Berlin");
    }

    #[test]
    fn ambiguous_times_are_not_guessed() {
        for typed in ["9-5", "9:00-5:30", "1-5pm", "9.5-17", "9", "9-25", "24-01:00", "9-12 13-17", "13pm-2pm"] {
            assert_eq!(periods(typed), None, "{typed}");
        }
    }

    #[test]
    fn yearly_holiday_is_shown_with_valid_dates_in_order() {
        let fields = |text: &str| shown(&text.parse().unwrap(), 2026);
        assert_eq!(fields("12-24..01-01"), ["2026-12-24", "2027-01-01", "yearly"]);
        assert_eq!(fields("02-29"), ["2028-02-29", "", "yearly"]);
        assert_eq!(fields("2027-03-26"), ["2027-03-26", "", ""]);
    }
}
