//! Sends a snapshot to one node, in chunks that follow the link's speed, and resumes after an interruption.

use super::{PeerConnection, PeerRpcError, decode};
use crate::raft::machine::on_blocking;
use crate::raft::messages::{SnapshotChunk, SnapshotChunkReply};
use crate::raft_types::{Types, Vote};
use crate::replica::{OutgoingSnapshot, ReceivedSnapshot, SnapshotEncoding, remove};
use crate::{MessageClass, RpcKind};
use openraft::SnapshotMeta;
use openraft::raft::SnapshotResponse;
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
/// The last chunk is acknowledged only after the snapshot is installed.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);
const MIN_CHUNK_BYTES: usize = 64 << 10;
const MAX_CHUNK_BYTES: usize = 2 << 20;
/// A chunk should take about this long. The link idles for one round trip after each, and a connection's keepalive
/// waits behind it.
const CHUNK_DURATION: Duration = Duration::from_secs(1);
/// After this long without progress, the transfer is abandoned. The next one starts with a new snapshot.
const INTERRUPTION_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Deletes the snapshot's file when the transfer ends or is cancelled.
struct SnapshotFileGuard(OutgoingSnapshot);

impl Drop for SnapshotFileGuard {
    fn drop(&mut self) {
        if let ReceivedSnapshot::File(spool) = &self.0.body {
            remove(&spool.path);
        }
    }
}

/// Takes a snapshot of the current state, and returns when the node has installed or refused it.
pub(in crate::raft) async fn send(peer: &PeerConnection, vote: Vote) -> Result<SnapshotResponse<Types>, PeerRpcError> {
    static NEXT_TRANSFER_NUMBER: AtomicU64 = AtomicU64::new(1);
    let number = NEXT_TRANSFER_NUMBER.fetch_add(1, Ordering::Relaxed);
    // Only the node knows its release: it has no link before it has the tables, and may have been downgraded.
    let encoding = match peer.compare_logs().await? {
        Some(comparison) if comparison.has_diverged => {
            return Err(PeerRpcError::Unreachable(format!("node {} has another history", peer.to)));
        }
        Some(_) => SnapshotEncoding::Gzip,
        None => SnapshotEncoding::Plain,
    };
    let replica = Arc::clone(&peer.network.replica);
    let name = format!("to-{}-{number}", peer.to);
    let job = move || replica.take_snapshot(&name, encoding).map(SnapshotFileGuard);
    let taken = on_blocking(&peer.network.replica, job).await;
    let taken = taken.map_err(|error| PeerRpcError::Unreachable(error.to_string()))?;
    tracing::info!(to = peer.to, bytes = taken.0.length, "tables: sending a snapshot");
    send_chunks(peer, vote, number, &taken.0).await
}

async fn send_chunks(
    peer: &PeerConnection,
    vote: Vote,
    number: u64,
    snapshot: &OutgoingSnapshot,
) -> Result<SnapshotResponse<Types>, PeerRpcError> {
    let meta = SnapshotMeta { last_log_id: snapshot.applied, last_membership: snapshot.members.clone() };
    let &OutgoingSnapshot { length, crc, .. } = snapshot;
    let began = Instant::now();
    let mut last_progress = began;
    let mut last_log = began;
    let mut offset = 0;
    let mut chunk_bytes = MIN_CHUNK_BYTES;
    loop {
        let data =
            read_chunk(snapshot, offset, chunk_bytes).map_err(|error| PeerRpcError::Malformed(error.to_string()))?;
        let timeout = if offset + data.len() as u64 == length { INSTALL_TIMEOUT } else { CHUNK_TIMEOUT };
        let chunk = SnapshotChunk { vote, meta: meta.clone(), number, offset, length, crc, data: data.into() };
        let body = peer.encode(RpcKind::Snapshot, &chunk)?;
        let sent = Instant::now();
        match peer.exchange(RpcKind::Snapshot, MessageClass::Snapshot, body, timeout).await.and_then(decode) {
            Ok(SnapshotChunkReply::Done(response)) => return Ok(response),
            Ok(SnapshotChunkReply::From(next)) => {
                offset = next.min(length);
                last_progress = Instant::now();
                chunk_bytes = next_chunk_bytes(chunk_bytes, sent.elapsed());
            }
            Err(error) if last_progress.elapsed() >= INTERRUPTION_TIMEOUT => return Err(error),
            Err(_) => {
                chunk_bytes = MIN_CHUNK_BYTES;
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        if offset > 0 && last_log.elapsed() >= PROGRESS_LOG_INTERVAL {
            last_log = Instant::now();
            let seconds_left = began.elapsed().as_secs() * (length - offset) / offset;
            tracing::info!(to = peer.to, sent = offset, bytes = length, seconds_left, "tables: sending a snapshot");
        }
    }
}

/// The size of the chunk after one of `bytes` that took `duration`.
fn next_chunk_bytes(bytes: usize, duration: Duration) -> usize {
    let next = if duration < CHUNK_DURATION { bytes + bytes / 2 } else { bytes - bytes / 4 };
    next.clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES)
}

fn read_chunk(snapshot: &OutgoingSnapshot, offset: u64, max_bytes: usize) -> std::io::Result<Vec<u8>> {
    let length = usize::try_from(snapshot.length.saturating_sub(offset)).unwrap_or(max_bytes).min(max_bytes);
    match &snapshot.body {
        ReceivedSnapshot::Bytes(bytes) => {
            let at = usize::try_from(offset).map_err(std::io::Error::other)?;
            Ok(bytes[at..at + length].to_vec())
        }
        ReceivedSnapshot::File(spool) => {
            let mut chunk = vec![0; length];
            spool.open(offset)?.read_exact(&mut chunk)?;
            Ok(chunk)
        }
    }
}
