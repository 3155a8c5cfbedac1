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
pub use audio::{CallAudioStats, LegAudioStats};
pub use charge::{Charge, ChargeTerms, CurrencyConversion};
pub use column::{
    COLUMN_COUNT, COLUMNS, Column, ColumnAudience, ColumnCorrection, ColumnKind, ColumnPrivacy, ColumnTopic,
};
pub use conversation::{LinkedCallGroup, erased_recordings};
pub use error::Error;
pub use facts::{GroupKey, Measures, TotalsContribution};
pub use incoming::IncomingCall;
pub use merge::{CallOwnership, UNDECIDED_FILE_EXTENSION, merge, rank};
pub use privacy::{ERASED_PLACEHOLDER, digits_to_erase};
pub use row::Cdr;
pub use search::{
    CALL_ID_COLUMNS, Filter, MIN_NUMBER_SUFFIX_DIGITS, NUMBER_COLUMNS, OutcomeFilter, Page, Search, SortOrder,
    SortPosition, digits,
};
pub use store::{CallIndex, MemoryStore, RejectedRow, Sink, Store, scan};
pub use totals::{Dimension, GroupTotals, Period, Totals, TotalsAggregator, TotalsQuery};
