//! Fields that offer rows, destinations, countries and time zones. None reads more than a few hundred rows of a large
//! table: beyond that, the script asks [`suggestions`] for those that begin with what the user has typed.

use super::{Field, FieldControl};
use crate::context::{Cx, Reply};
use crate::links::url;
use crate::ui::labels::{DESTINATION_TABLES, destination};
use api::{Problem, Scope};
use axum::response::IntoResponse as _;
use control::resellers::manages_account;
use schema::{Country, Destination, DidSearchFilter, Kind, NumberStatus, Prefix, Row, RowKey};
use std::sync::{Arc, LazyLock};

/// The most rows of one table in a select, and among the suggestions.
const MAX_SELECT_OPTIONS: usize = 200;
const MAX_SUGGESTIONS: usize = 20;
/// The choice that stands for the text in a destination's second field.
pub(super) const TYPED_NUMBER_CHOICE: &str = "number";

/// The first identifiers that begin with `start`, of the rows that the user may see and `account` may use.
fn ids(cx: &Cx, kind: Kind, account: Option<&str>, start: &str, most: usize) -> Vec<String> {
    let (view, audience) = (cx.view(), cx.audience());
    let viewer = cx.principal().account.as_deref();
    let is_resold = account.is_some_and(|name| manages_account(view.tables(), cx.principal(), name));
    let account = if is_resold { account } else { viewer.or(account) };
    if kind == Kind::Number {
        let prefix = Prefix::leading(start.trim_start_matches('+'));
        let filter =
            DidSearchFilter { prefix, account, status: Some(NumberStatus::Active), ..DidSearchFilter::default() };
        return view.tables().find_numbers(&filter, None).take(most).map(|did| did.number.to_string()).collect();
    }
    let (tables, first) = (view.tables(), RowKey::of_id(kind, None, start).filter(|_| !start.is_empty()));
    let start = first.as_ref().map(RowKey::id).unwrap_or_default();
    // These tables are small, and their rows without an account serve all accounts.
    let is_shared = matches!(kind, Kind::Announcement | Kind::Stream | Kind::Plan | Kind::Deck | Kind::Zone);
    let later = tables.list((kind, None), first.as_ref(), (account.filter(|_| !is_shared), None));
    let is_usable = |row: &Row| {
        // A reseller sees the deck that it pays by, but cannot sell by it.
        let is_cost_deck = viewer.is_some() && kind == Kind::Deck && row.account().is_none();
        account.zip(row.account()).is_none_or(|(account, owner)| *account == **owner)
            && audience.sees(tables, row)
            && !is_cost_deck
    };
    let rows = first.iter().filter_map(|key| tables.get(key)).chain(later).filter(is_usable);
    rows.map(|row| row.key().id()).take_while(|id| id.starts_with(&start)).take(most).collect()
}

/// All choices of a table, unless there are too many.
fn listed(cx: &Cx, kind: Kind, account: Option<&str>) -> Option<Arc<[String]>> {
    let read = || {
        let mut all = ids(cx, kind, account, "", MAX_SELECT_OPTIONS + 1);
        let is_short = all.len() <= MAX_SELECT_OPTIONS;
        if cx.principal().account.is_none() && kind == Kind::Profile {
            all = cx.view().tables().profile_names().into_iter().map(str::to_owned).collect();
        } else if kind == Kind::Announcement {
            all.retain(|name| !prompts::BUILT_IN_NAMES.contains(&name.as_str()));
            all.extend(prompts::BUILT_IN_NAMES.map(str::to_owned));
        }
        is_short.then(|| Arc::from(all))
    };
    cx.drawn.lock().choices.entry((kind, account.map(str::to_owned))).or_insert_with(read).clone()
}

/// The rows of `table`, or the `destinations` of some tables, that begin with `q`, as a JSON array.
pub(crate) async fn suggestions(cx: Cx) -> Reply {
    if cx.principal().account.is_none() && !cx.may(Scope::Records) {
        return Err(Problem::new(403, "your role does not permit this").into());
    }
    let (account, start) = (cx.value("account"), cx.value("q").unwrap_or_default());
    let table = cx.value("table").and_then(Kind::of_word);
    let mut found = table.map(|kind| ids(&cx, kind, account, start, MAX_SUGGESTIONS)).unwrap_or_default();
    for (kind, noun) in DESTINATION_TABLES {
        if cx.values("destinations").contains(&kind.as_str()) {
            let start = start.strip_prefix(&format!("{noun} ")).unwrap_or(start);
            found.extend(ids(&cx, kind, account, start, MAX_SUGGESTIONS).iter().map(|id| format!("{noun} {id}")));
        }
    }
    Ok(axum::Json(found).into_response())
}

impl<'c> Field<'c> {
    /// A select that may stay empty, and that keeps a value which is not among its choices.
    fn picker(cx: &'c Cx, name: &str, label: &str, choices: impl IntoIterator<Item = (String, String)>) -> Self {
        let choices = std::iter::once((String::new(), String::new())).chain(choices);
        Self { keeps_value: true, ..Self::select(cx, name, label, choices) }
    }

    /// The identifier of a row that `account` may use. A customer is offered only what it may see.
    pub(crate) fn row(cx: &'c Cx, name: &str, label: &str, kind: Kind, account: Option<&str>) -> Self {
        // A number may also lie within a block.
        if kind != Kind::Number
            && let Some(ids) = listed(cx, kind, account)
        {
            return Self::picker(cx, name, label, ids.iter().map(|id| (id.clone(), id.clone())));
        }
        let source = url("/suggestions", &[("table", kind.as_str()), ("account", account.unwrap_or_default())]);
        Self { source: Some(source), ..Self::text(cx, name, label) }.suggest(ids(
            cx,
            kind,
            account,
            "",
            MAX_SUGGESTIONS,
        ))
    }

    /// The field `account`, for the owner of numbers. The script makes the form's destinations follow it.
    pub(crate) fn customer(cx: &'c Cx, label: &str) -> Self {
        let mut field = Self { role: Some("customer"), ..Self::row(cx, "account", label, Kind::Account, None) };
        if let FieldControl::Select(choices) = &mut field.control {
            let view = cx.view();
            let others = control::changes::setup::non_customers(view.tables());
            choices.retain(|(name, _)| !others.contains(name.as_str()));
        }
        field
    }

    /// Where calls go. Read it with [`Cx::destination`].
    pub(crate) fn destination(cx: &'c Cx, name: &str, label: &str, account: Option<&str>) -> Self {
        Self::destination_among(cx, name, label, account, |_| true)
    }

    /// Like [`Field::destination`], with the rows of only some tables.
    pub(crate) fn destination_among(
        cx: &'c Cx,
        name: &str,
        label: &str,
        account: Option<&str>,
        is_offered: impl Fn(Kind) -> bool,
    ) -> Self {
        let (mut choices, mut query) = (Vec::new(), Vec::new());
        let mut is_complete = account.is_none() || cx.principal().account.is_some();
        for (kind, noun) in DESTINATION_TABLES.into_iter().filter(|(kind, _)| is_offered(*kind)) {
            match listed(cx, kind, account) {
                Some(ids) => choices.extend(ids.iter().map(|id| (format!("{kind}:{id}"), format!("{noun} {id}")))),
                None => is_complete = false,
            }
            query.push(("destinations", kind.as_str()));
        }
        // A mailbox answers at once, so it fits wherever an announcement does.
        if is_offered(Kind::Announcement)
            && let Some(users) = listed(cx, Kind::User, account)
        {
            let owners = users.iter().filter(|user| cx.tables().voicemail_counts(user).is_some());
            choices.extend(owners.map(|user| format!("voicemail:{user}")).map(|to| (to.clone(), destination(&to))));
        }
        // Staff may also name the row of another account.
        let source = (!is_complete).then(|| url("/suggestions", &query));
        let other = if is_complete { "A phone number…" } else { "A phone number, or another name…" };
        Self { is_destination: true, source, ..Self::picker(cx, name, label, choices) }
            .choice(TYPED_NUMBER_CHOICE, other)
    }

    /// The two letters of a country.
    pub(crate) fn country(cx: &'c Cx, name: &str, label: &str) -> Self {
        let mut choices: Vec<_> = Country::all().map(|it| (it.to_string(), it.name().to_owned())).collect();
        choices.sort_by(|one, other| one.1.cmp(&other.1));
        Self { role: Some("country"), ..Self::picker(cx, name, label, choices) }
    }

    /// The IANA name of a time zone.
    pub(crate) fn zone(cx: &'c Cx, name: &str, label: &str) -> Self {
        Self { role: Some("zone"), ..Self::text(cx, name, label) }.suggest(TIME_ZONES.iter()).placeholder("Type a city")
    }
}

/// The destination in the field `name` and its second field. `posted` returns the text of a field.
pub(crate) fn read_destination<'f>(
    name: &str,
    country: Option<schema::Country>,
    posted: impl Fn(&str) -> Option<&'f str>,
) -> Result<String, Problem> {
    let chosen = posted(name).unwrap_or_default().trim();
    if chosen != TYPED_NUMBER_CHOICE {
        return Ok(chosen.to_owned());
    }
    let typed = posted(&format!("{name}-typed")).unwrap_or_default().trim();
    let last = typed.rsplit(' ').next().unwrap_or_default();
    let named = DESTINATION_TABLES.iter().map(|(kind, _)| format!("{kind}:{last}")).find(|it| destination(it) == typed);
    let number = importer::typed_number(typed, country).map(|number| Destination::Number(number).to_string());
    number.or(named).ok_or_else(|| {
        let what: String = if typed.is_empty() {
            "the phone number is missing".into()
        } else {
            format!("`{typed}` is not a phone number")
        };
        Problem::new(422, what)
            .field(name)
            .hint("write it with its country code, as +447700900123, or pick a destination")
    })
}

impl Cx {
    /// The value of a [`Field::destination`], such as `group:sales` or `number:+447700900123`.
    pub(crate) fn destination(&self, name: &str) -> Result<Option<String>, Problem> {
        Ok(Some(read_destination(name, self.country(), |name| self.raw(name))?).filter(|to| !to.is_empty()))
    }
}

static TIME_ZONES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let names = jiff::tz::db().available().map(|name| name.as_str().to_owned());
    names.filter(|name| name.contains('/') && name.starts_with(char::is_uppercase)).collect()
});

/// The time zone that is named after a city, such as `Berlin`; any other text as it is.
pub(crate) fn zone_of_city(text: &str) -> &str {
    let city = text.replace(' ', "_");
    let is_named = |zone: &&String| zone.rsplit('/').next().is_some_and(|last| last.eq_ignore_ascii_case(&city));
    TIME_ZONES.iter().find(is_named).filter(|_| jiff::tz::TimeZone::get(text).is_err()).map_or(text, String::as_str)
}
