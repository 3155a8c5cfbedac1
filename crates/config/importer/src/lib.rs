//! Imports rate decks, DIDs, ported numbers and SIP users from CSV files and workbooks. A file is read whole before any
//! row changes.
//!
//! [`Rates`], [`Numbers`], [`Ported`] and [`Users`] take a file in chunks of any size and produce a [`ImportList`], or
//! up to a hundred errors with line and column. Anything ambiguous is an error, and so is anything in a rate sheet that
//! is not understood and may affect money; a [`ImportOptions`] holds the options that resolve such cases. A list can be
//! previewed ([`ImportList::summary`]), converted to a [`schema::Change`], and sent as [`schema::block`]s. No file is
//! opened here.
//!
//! Reading and previewing obey the [memory budget](memory_budget) of the job that they run in.

mod calls;
mod cells;
mod columns;
mod currency;
mod dates;
mod dno;
mod file_errors;
mod header_search;
mod keyed;
mod list;
mod money;
mod numbers;
mod phones;
mod phrase;
mod ported;
mod prefix_cell;
mod preview;
mod rates;
mod record;
mod sheet;
mod spelling;
mod stored;
mod survey;
mod table_rows;
mod users;
mod values;
mod workbook;
mod zones;

pub use calls::{CallParties, Calls, PartnerCall, PartnerCallList};
pub use dno::{Dno, DnoList};
pub use list::{ChangeSummary, ImportList, InterpretationReport, SampleRow};
pub use numbers::{DidImportOptions, DidList, Numbers};
pub use phones::typed_number;
pub use ported::{Ported, PortedList};
pub use preview::{FilePreview, ImportQuestionAnswer, PreviewQuestion};
pub use rates::{RateList, RateOptions, Rates};
pub use schema::import_options::{DateOrder, DecimalSign, DeletedPrefixPolicy, ImportOptionError, ImportOptions};
pub use schema::time::date;
pub use sheet::{ReadOptions, WorkbookReader};
pub use table_rows::{ParsedRows, ResolvedTableChange, TableRows};
pub use users::{UserImportOptions, UserList, Users};
pub use zones::{OriginZoneList, Zones};
