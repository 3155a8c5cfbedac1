//! Backups, retention and the copies of stored data.

pub(crate) mod backup_jobs;
pub(crate) mod backup_plan;
pub(crate) mod inventory;
pub(crate) mod policy;
pub(crate) mod table_backup;
