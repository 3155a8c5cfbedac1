//! `[[group]]`: ring groups. `[[menu]]`: voice menus (IVR).

use super::number::{DESTINATION_SYNTAX, destination};
use super::{Destination, Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, TEXT_SYNTAX, ValueSyntax, keyword, name_of, number, seconds};
use crate::column::table::{distinct_tables, flattened, table};
use crate::column::value::{SpannedTomlValue, ValueResult, parsed, problem, text};
use crate::holiday::Holiday;
use crate::hours::Hours;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

words! {
    /// How a ring group calls its members.
    Ring {
        /// All at once. The first to answer gets the call.
        All = "all",
        /// One after the other.
        InOrder = "in_order",
    }
}

/// When a ring group or menu takes calls, and where they go at other times.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OpeningHours {
    /// The opening hours.
    pub hours: Hours,
    /// The destination outside them.
    pub on_closed: Destination,
    /// The days that are closed entirely, in the time zone of `hours`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holidays: Vec<Holiday>,
}

impl OpeningHours {
    /// The destination of a call at the time `at`, if that is outside the opening hours or on a holiday.
    #[must_use]
    pub fn closed_at(&self, at: Wall) -> Option<&Destination> {
        (!self.hours.open_at(at) || self.holiday_at(at).is_some()).then_some(&self.on_closed)
    }

    /// The holiday that includes the time `at`.
    #[must_use]
    pub fn holiday_at(&self, at: Wall) -> Option<&Holiday> {
        let day = self.hours.local(at)?.date();
        self.holidays.iter().find(|holiday| holiday.includes(day))
    }
}

table! {
    /// A [ring group](../routing/menus-and-groups.md#ring-groups), which is called as the destination `group:NAME`.
    #[section(heading = "`[[group]]`", since = 13)]
    #[check(check_group)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Group {
        /// Unique name of this group.
        name: Name = NAME_SYNTAX.required(),
        /// The account that owns the group.
        account: Option<Name> = name_of("account").optional(),
        /// 1 to 20 destinations to call.
        members: Vec<Destination> =
            DESTINATION_SYNTAX.called(r#"`"user:NAME"`, `"trunk:NAME"` or `"number:+…"`"#).read_by(member).set().required(),
        /// Whether the members ring at once or one after the other.
        ring: Ring = keyword().or(Ring::All),
        /// How long each member may ring.
        ring_seconds: u32 = seconds(1..=3600).or(20),
        /// Where the call goes if no member answers.
        on_failure: Option<Destination> = ONWARD_DESTINATION_SYNTAX.optional(),
        /// The opening hours; always open without them.
        opening: Option<OpeningHours> = flattened().convert(OpeningHoursFields::stored, OpeningHoursFields::of).optional(),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

impl Group {
    /// The most members of a group.
    pub const MAX_MEMBERS: usize = 20;

    /// The members and fallback destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let members = self.members.iter().map(|member| ("members", member));
        members.chain(fallbacks(self.on_failure.as_ref(), self.opening.as_ref()))
    }
}

table! {
    /// A [voice menu](../routing/menus-and-groups.md#menus) (IVR), which is called as the destination `menu:NAME`.
    #[section(heading = "`[[menu]]`", since = 13)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Menu {
        /// Unique name of this menu.
        name: Name = NAME_SYNTAX.required(),
        /// The account that owns the menu.
        account: Option<Name> = name_of("account").optional(),
        /// Played first, and again for each retry. A digit interrupts it.
        prompt: Name = name_of("announcement").required(),
        /// Up to 200 choices. Without any, the call goes to `on_failure` right after the prompt.
        options: Vec<MenuOption> =
            distinct_tables("options", check_option).at_most(Menu::MAX_OPTIONS, "move some to a submenu"),
        /// How long to wait for a digit after the prompt or the previous digit.
        timeout_seconds: u32 = seconds(1..=60).or(5),
        /// How often the prompt is repeated after a timeout or wrong digits.
        retries: u32 = number(0..=9).or(2),
        /// Played after wrong digits, before the prompt is repeated.
        invalid_prompt: Option<Name> = name_of("announcement").optional(),
        /// Where the call goes if the retries are used up or the chosen destination does not answer. Without it, Tandem
        /// hangs up.
        on_failure: Option<Destination> = ONWARD_DESTINATION_SYNTAX.optional(),
        /// The opening hours; always open without them.
        opening: Option<OpeningHours> = flattened().convert(OpeningHoursFields::stored, OpeningHoursFields::of).optional(),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

table! {
    /// One option of a menu.
    #[section(heading = "`[[menu.options]]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct MenuOption {
        /// 1 to 16 of the keys `0` to `9`, `*` and `#`.
        digits: Name = TEXT_SYNTAX.read_by(digits).required(),
        /// Where the call goes.
        to: Destination = ONWARD_DESTINATION_SYNTAX.required(),
    }
}

impl Menu {
    /// The most options of a menu.
    pub const MAX_OPTIONS: usize = 200;
    /// The most digits of an option.
    pub const MAX_DIGITS: usize = 16;

    /// The destinations of the options and the fallback destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let options = self.options.iter().map(|option| ("options", &option.to));
        options.chain(fallbacks(self.on_failure.as_ref(), self.opening.as_ref()))
    }
}

fn fallbacks<'r>(
    on_failure: Option<&'r Destination>,
    opening: Option<&'r OpeningHours>,
) -> impl Iterator<Item = (&'static str, &'r Destination)> {
    let on_closed = opening.map(|opening| ("on_closed", &opening.on_closed));
    on_failure.map(|to| ("on_failure", to)).into_iter().chain(on_closed)
}

table! {
    /// [`OpeningHours`] as written.
    #[derive(Clone, PartialEq)]
    struct OpeningHoursFields {
        /// Opening hours, as for a [route](#planroute): `"Mon-Fri 08:00-18:00 Europe/Berlin"`. Always open if unset.
        hours: Option<Hours> = ValueSyntax::text("text", parsed).optional(),
        /// Where calls go outside `hours`. Required with `hours`.
        on_closed: Option<Destination> = ONWARD_DESTINATION_SYNTAX.optional(),
        /// Up to 100 closed days, in the time zone of `hours`: `"2027-03-26"`, `"12-25"` for every year, or a range such
        /// as `"12-24..01-01"`.
        holidays: Vec<Holiday> = HOLIDAY_SYNTAX.set().at_most(100, "remove past ones").since(19),
    }
}

const HOLIDAY_SYNTAX: ValueSyntax<Holiday> = ValueSyntax::text("dates", parsed);

impl OpeningHoursFields {
    fn stored(self, fields: &FieldReader<'_, '_>) -> Option<OpeningHours> {
        match (fields.has("hours"), fields.has("on_closed")) {
            (true, false) => fields.wrong("hours", "`hours` needs `on_closed`", "write where calls go at other times"),
            (false, true) => fields.wrong("on_closed", "`on_closed` has no effect", "write `hours`, or remove it"),
            (false, false) if !self.holidays.is_empty() => {
                fields.wrong("holidays", "`holidays` needs `hours`", "write them, such as \"Daily 00:00-24:00 UTC\"");
            }
            (true, true) | (false, false) => {}
        }
        Some(OpeningHours { hours: self.hours?, on_closed: self.on_closed?, holidays: self.holidays })
    }

    fn of(stored: &OpeningHours) -> Self {
        let OpeningHours { hours, on_closed, holidays } = stored.clone();
        Self { hours: Some(hours), on_closed: Some(on_closed), holidays }
    }
}

fn check_group(row: &Group, fields: &FieldReader<'_, '_>) {
    let count = row.members.len();
    if !(1..=Group::MAX_MEMBERS).contains(&count) {
        fields.wrong("members", &format!("it has {count} members"), &format!("list 1 to {}", Group::MAX_MEMBERS));
    }
}

fn check_option(option: &MenuOption, earlier: &[MenuOption], fields: &FieldReader<'_, '_>) {
    if earlier.iter().any(|other| other.digits == option.digits) {
        fields.wrong("digits", &format!("two options have the digits {:?}", option.digits), "change or remove one");
    }
}

fn digits(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let digits = text(value)?;
    if (1..=Menu::MAX_DIGITS).contains(&digits.len()) && digits.bytes().all(|key| b"0123456789*#".contains(&key)) {
        return Ok(digits.into());
    }
    let hint = format!("write 1 to {} of the keys 0 to 9, * and #", Menu::MAX_DIGITS);
    problem(value, format!("{digits:?} cannot be pressed on a phone"), hint)
}

/// Something that rings. Anything else would answer at once, and take every call from the other members.
fn member(value: &SpannedTomlValue<'_>) -> ValueResult<Destination> {
    let member = destination(value)?;
    if matches!(member, Destination::User(_) | Destination::Trunk(_) | Destination::Number(_)) {
        return Ok(member);
    }
    let hint = "list only `user:NAME`, `trunk:NAME` and `number:+…`; `on_failure` can lead to anything else";
    problem(value, format!("`{member}` cannot be a member"), hint)
}

pub(super) const ONWARD_DESTINATION_SYNTAX: ValueSyntax<Destination> = DESTINATION_SYNTAX.read_by(onward);

/// A destination other than a plan, which would route the number of whichever DID led here.
fn onward(value: &SpannedTomlValue<'_>) -> ValueResult<Destination> {
    let to = destination(value)?;
    if matches!(to, Destination::Plan(_)) {
        return problem(value, format!("`{to}` names no number to call"), "write `number:+…`");
    }
    Ok(to)
}
