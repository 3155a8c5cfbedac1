//! Complete, incremental backups in a directory or an S3 bucket. All functions block.
//!
//! Every file of a backup is a list of chunks that are named by their checksum, so a backup stores only the chunks that
//! are new, and yet depends on no other backup. Its manifest is written last. Each node of each cluster writes a series
//! of its own and deletes only within it, so writers need no lock, and a new cluster cannot harm a lost one's backups.

mod chunks;
mod config;
mod create;
mod destination;
mod manifest;
mod prune;
mod read;
#[cfg(test)]
mod tests;

pub use config::Config;
pub use create::{CallArchive, LocatedRecording, SourceCluster, Voicemail, create};
pub use destination::Destination;
pub use manifest::{Manifest, ManifestDay, series};
pub use prune::prune;
pub use read::Backup;
