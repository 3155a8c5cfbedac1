//! The control plane: queries across nodes, imports, route explanations and the leader's account duties.
//!
//! The HTTP server is its client. It makes no call decisions, and no call ever waits for it.

pub mod billing;
pub mod cdr_search;
pub mod changes;
mod clock;
pub mod findings;
pub mod imports;
pub mod invoices;
mod live;
pub mod logins;
pub mod mail;
pub mod memory;
mod node;
pub mod pbx;
pub mod permissions;
mod plane;
pub mod reports;
pub mod resellers;
pub mod routes;
pub mod sample;
mod simulate;
mod storage;

pub use cdr_store::Options as HistoryOptions;
pub use events::Storage as EventStorage;
pub use imports::{Import, ImportGuard, ImportProgress, ImportTarget, Imports, Upload};
pub use live::{Control, ServiceOptions, Services};
pub use node::admission::NodeAdmissionSettings;
pub use node::machine::{Diagnosis, DiagnosticSources, HostMonitor};
pub use plane::{ControlPlane, Recording, ReplyFuture, RunningCosts};
pub use sample::MetricSample;
pub use simulate::RecentCallsForSimulation;
pub use storage::backup_jobs::BackupJobs;
pub use storage::policy::NodeStorageSettings;
pub use storage::table_backup::TableBackup;
