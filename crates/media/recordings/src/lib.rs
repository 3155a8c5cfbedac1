//! The storage of call recordings and voicemail.
//!
//! A recording is a set of small immutable objects, whose names say where they belong on the call's timeline. No file
//! stays open and there is no index, so a node that dies loses only the audio in its memory, any node can continue the
//! recording, and the union of the objects on all nodes and in the bucket is the recording.

mod bucket;
mod config;
mod directory;
mod object;
mod recorder;
mod s3;
mod store;
mod timeline;
pub mod voice;

pub use config::{Config, S3Config};
pub use object::{ObjectName, StoredObject};
pub use recorder::{Recorder, SEGMENT_MS};
pub use s3::{Bucket, S3ObjectVersion, S3RemovalOutcome};
pub use store::{Replicator, Store};
pub use timeline::{Gap, GapReason, Timeline};
