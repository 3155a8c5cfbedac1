//! The control plane: queries across nodes, imports, route explanations and the leader's account duties.
//!
//! The HTTP server is its client. It makes no call decisions, and no call ever waits for it.

pub mod accounts;
mod admission;
pub mod advice;
mod backup_jobs;
mod balances;
pub mod cdr_search;
mod clock;
pub mod decks;
pub mod degradation;
pub mod entries;
pub mod explain;
pub mod exposure;
mod fees;
mod forecast;
mod imports;
pub mod incidents;
mod invite_preview;
pub mod invoice_files;
pub mod invoices;
mod live;
pub mod logins;
mod machine;
pub mod mail;
mod memory;
pub mod operations;
pub mod payments;
mod plane;
mod policy;
mod rates;
pub mod reconciliation;
pub mod recordings;
pub mod reports;
pub mod rows;
pub mod sample;
mod schedules;
mod simulate;
mod state_file;
mod table_backup;
mod vendors;
pub mod visible;
pub mod workbook;

pub use admission::Admission;
pub use backup_jobs::BackupJobs;
pub use cdr_store::Options as HistoryOptions;
pub use events::Storage as EventStorage;
pub use imports::{Import, ImportOf, Imports, Progress, Running, Upload};
pub use live::{Control, ServiceOptions, Services};
pub use machine::Machine;
pub use memory::{address_space, upload_memory};
pub use plane::{Answer, ControlPlane, Recording, RunningCosts};
pub use policy::NodeSettings;
pub use sample::Sample;
pub use simulate::Past;
pub use table_backup::TableBackup;
