//! Imports rate decks, DIDs, ported numbers and SIP users from CSV files and workbooks. A file is read whole before any
//! row changes.
//!
//! [`Rates`], [`Numbers`], [`Ported`] and [`Users`] take a file in chunks of any size and produce a [`List`], or up to
//! a hundred errors with line and column. Anything ambiguous is an error, and so is anything in a rate sheet that is
//! not understood and may affect money; a [`Profile`] holds the options that resolve such cases. A list can be
//! previewed ([`List::summary`]), converted to a [`crate::Change`], and sent as [`crate::block`]s. No file is opened
//! here.

mod calls;
mod cells;
mod codes;
mod columns;
mod currency;
mod dates;
mod dno;
mod keyed;
mod list;
mod mistakes;
mod money;
mod numbers;
mod opening;
mod phones;
mod ported;
mod preview;
mod profile;
mod rates;
mod record;
mod sheet;
mod steps;
mod stored;
mod users;
mod values;
mod workbook;
mod zones;

pub use calls::{CallList, Calls, PartnerCall};
pub use dates::DateOrder;
pub use dno::{Dno, DnoList};
pub use list::{List, Report, Sample, Summary};
pub use numbers::{NumberList, NumberOptions, Numbers};
pub use ported::{Ported, PortedList};
pub use preview::{Answer, Preview, Question};
pub use profile::{BadOption, DecimalSign, Deleted, Profile};
pub use rates::{RateList, RateOptions, Rates};
pub use sheet::{ReadWorkbook, Reading};
pub use users::{UserList, UserOptions, Users};
pub use zones::{ZoneList, Zones};

use clock::Wall;

/// Parses an RFC 3339 time with its UTC offset, or a date such as `2026-01-31` as midnight UTC. `None` for anything
/// else, including every format in which day and month could be confused.
#[must_use]
pub fn date(text: &str) -> Option<Wall> {
    let day = text.len() == 10
        && text.bytes().enumerate().all(|(at, byte)| match at {
            4 | 7 => byte == b'-',
            _ => byte.is_ascii_digit(),
        });
    if day { crate::time::read(&format!("{text}T00:00:00Z")) } else { crate::time::read(text) }
}
