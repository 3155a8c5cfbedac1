//! Finished call detail records (CDRs): the row, what a search and a total mean, and the interfaces of the stores and
//! sinks that hold rows. Every store must give the same answers as [`MemoryStore`].

mod amount;
mod audio;
mod charge;
mod column;
mod conversation;
mod error;
mod facts;
mod incoming;
mod merge;
mod privacy;
mod row;
mod search;
mod store;
mod totals;
mod wire;

pub use amount::Amount;
pub use audio::{AudioLeg, AudioLegs};
pub use charge::{Charge, Conversion, Terms};
pub use column::{COLUMN_COUNT, COLUMNS, Column, ColumnKind};
pub use conversation::{Conversation, erased_recordings};
pub use error::Error;
pub use facts::{Fact, GroupKey, Measures};
pub use incoming::IncomingCall;
pub use merge::{UNDECIDED_EXTENSION, merge, rank};
pub use privacy::{ERASED_PLACEHOLDER, digits_to_erase};
pub use row::Cdr;
pub use search::{
    CALL_ID_COLUMNS, Filter, MIN_SUFFIX_DIGITS, NUMBER_COLUMNS, Order, Outcome, Page, Position, Search, digits,
};
pub use store::{CallIndex, MemoryStore, RejectedRow, Sink, Store, scan};
pub use totals::{Dimension, Group, Grouper, Period, Totals, TotalsQuery};
