//! `[[zone]]`, `[[state]]` and `[[band]]`: the tables that classify a call for rate qualifiers.

use super::Name;
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, OPENING_HOURS_SYNTAX, PREFIX_LIST_SYNTAX};
use crate::column::table::table;
use crate::digits::Prefix;
use crate::hours::Hours;
use crate::qualifier::INVALID_CALLER_ORIGIN;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

table! {
    /// An origin zone: a set of callers for which rates and routes can differ. Zones may overlap, so each carrier can
    /// have its own definition of the EEA. There can be up to 10,000.
    #[section(heading = "`[[zone]]`", since = 10)]
    #[check(check_zone)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Zone {
        /// Unique zone name. `invalid` is reserved.
        name: Name = NAME_SYNTAX.required(),
        /// Leading digits of the callers' E.164 numbers. `""` matches every valid caller ID.
        prefixes: Vec<Prefix> = PREFIX_LIST_SYNTAX.set().required(),
    }
}

impl Zone {
    /// The most origin zones.
    pub const MAX_ZONES: usize = 10_000;

    /// The prefixes, separated by commas.
    #[must_use]
    pub fn listed_prefixes(&self) -> String {
        self.prefixes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }
}

table! {
    /// A time band, such as peak or weekend. There can be up to 100.
    #[section(heading = "`[[band]]`", since = 10)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Band {
        /// Unique band name.
        name: Name = NAME_SYNTAX.required(),
        /// The band's periods in local time, such as `"Mon-Fri 08:00-18:00 Europe/Berlin"`. Separate several with `;`.
        hours: Hours = OPENING_HOURS_SYNTAX.required(),
    }
}

impl Band {
    /// The most bands. Each is tested for every call that is rated by a deck with qualifiers.
    pub const MAX_BANDS: usize = 100;
}

table! {
    /// The NPA-NXX codes of a North American state or province, which decide a call's jurisdiction. The longest prefix
    /// wins. These rows are usually [imported](commands.md#tandem-import-states).
    #[section(heading = "`[[state]]`", since = 10)]
    #[check(check_state)]
    #[derive(Clone, PartialEq)]
    pub(crate) struct State {
        /// Unique name, such as `"NJ"`.
        name: Name = NAME_SYNTAX.required(),
        /// 1 and the NPA, optionally with the NXX and the thousands block, such as `"1201200"`. A prefix can be in only
        /// one state.
        prefixes: Vec<Prefix> = PREFIX_LIST_SYNTAX.set().required(),
    }
}

impl From<State> for Arc<Zone> {
    fn from(State { name, prefixes }: State) -> Self {
        Self::new(Zone { name, prefixes })
    }
}

fn check_zone(zone: &Zone, fields: &FieldReader<'_, '_>) {
    check_e164(&zone.prefixes, fields);
    if &*zone.name == INVALID_CALLER_ORIGIN {
        fields.wrong("name", "the name `invalid` is reserved for calls without a valid caller ID", "choose another");
    }
}

fn check_state(state: &State, fields: &FieldReader<'_, '_>) {
    check_e164(&state.prefixes, fields);
    if let Some(wrong) = state.prefixes.iter().find(|prefix| prefix.len() < 4 || prefix.symbols().next() != Some(b'1'))
    {
        let what = format!("{wrong:?} is not a North American prefix");
        fields.wrong("prefixes", &what, "write 1, the NPA and optionally the NXX, such as \"1201200\"");
    }
}

fn check_e164(prefixes: &[Prefix], fields: &FieldReader<'_, '_>) {
    let is_e164 =
        |prefix: &Prefix| prefix.symbols().all(|sign| sign.is_ascii_digit()) && prefix.symbols().next() != Some(b'0');
    if let Some(wrong) = prefixes.iter().find(|prefix| !is_e164(prefix)) {
        let what = format!("no E.164 number begins with {wrong:?}");
        fields.wrong("prefixes", &what, "begin with the country code, such as \"33\"");
    }
}
