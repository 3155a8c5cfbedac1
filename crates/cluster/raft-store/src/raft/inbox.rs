//! Raft's messages from other nodes.

use super::log::Log;
use super::machine::{SnapshotSource, on_blocking};
use super::messages::{self, AppendReply, SnapshotChunk, SnapshotChunkReply, VoteOrPreVote};
use super::timeouts::{ELECTION_TIMEOUT_RANGE_MS, NO_VOTE_AFTER_HEARTBEAT_PERIOD};
use super::{Entry, EntryId, Raft, Types};
use crate::RpcKind;
use crate::TableStoreError;
use crate::replica::spool::{OpenSnapshotTempFile, SnapshotTempFile};
use crate::replica::{ReceivedSnapshot, Replica, remove};
use crate::transport::LOG_STATUS_MIN_PROTOCOL;
use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use openraft::{EntryPayload, Snapshot};
use parking_lot::Mutex;
use placement::NodeId;
use proto::BodyEncoding;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// After this long without a leader, a node that would otherwise abstain votes and stands for election.
const LEADERLESS_ABSTAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// How much later than this node the other voters may have received the leader's last message.
const LEADER_MESSAGE_DELIVERY_SKEW: Duration = Duration::from_millis(20);

/// Receives Raft messages, and buffers an incoming snapshot until it is complete.
pub(super) struct PeerMessageReceiver {
    replica: Arc<Replica>,
    log: Log,
    began: Instant,
    /// When the last message from a leader arrived.
    led: Mutex<Instant>,
    /// Whether this node is known to be allowed to stand for election. Raft checks that only for its own timeouts.
    may_stand: AtomicBool,
    /// Whether the [startup check](super::startup_check) still keeps this node from standing.
    is_checking: AtomicBool,
    incoming: Arc<Mutex<Option<IncomingSnapshot>>>,
}

struct IncomingSnapshot {
    from: NodeId,
    number: u64,
    at: u64,
    crc: crc32fast::Hasher,
    to: SnapshotSink,
}

enum SnapshotSink {
    File(SnapshotTempFile, OpenSnapshotTempFile),
    Bytes(Vec<u8>),
}

/// The result of receiving a snapshot chunk.
enum SnapshotChunkOutcome {
    Next(u64),
    Whole(ReceivedSnapshot),
}

impl PeerMessageReceiver {
    pub(super) fn new(replica: Arc<Replica>, log: Log, is_checking: bool) -> Self {
        let now = Instant::now();
        Self {
            replica,
            log,
            began: now,
            led: Mutex::new(now),
            may_stand: AtomicBool::new(false),
            is_checking: AtomicBool::new(is_checking),
            incoming: Arc::default(),
        }
    }

    /// Allows this node to stand for election although its Raft log is incomplete, if there are other voters and there
    /// has been no leader for a long time. Without a leader, the node could never catch up.
    pub(super) fn look(&self, raft: &Raft) {
        if self.replica.conflicts.is_yielding() {
            self.allow_election(raft, false);
            return;
        }
        let is_leaderless = self.led.lock().elapsed() >= LEADERLESS_ABSTAIN_TIMEOUT;
        if is_leaderless && !self.is_checking() && raft.voter_ids().nth(1).is_some() {
            self.allow_election(raft, true);
        }
    }

    /// Whether the startup check is still needed. A leader's message ends it.
    pub(super) fn is_checking(&self) -> bool {
        self.is_checking.load(Ordering::Relaxed)
    }

    /// Ends the startup check, which has found no newer member. Returns whether that lets this node stand.
    pub(super) fn end_check(&self, raft: &Raft) -> bool {
        let was_checking = self.is_checking.swap(false, Ordering::Relaxed);
        let may_stand = was_checking && !self.log.is_behind(self.replica.summary().applied);
        if may_stand {
            raft.runtime_config().elect(true);
        }
        may_stand
    }

    fn allow_election(&self, raft: &Raft, is_allowed: bool) {
        self.may_stand.store(is_allowed, Ordering::Relaxed);
        raft.runtime_config().elect(is_allowed);
    }

    /// See [`crate::Handle::campaign`].
    pub(super) async fn campaign(&self, raft: &Raft) {
        let led = *self.led.lock();
        tokio::time::sleep_until(led + NO_VOTE_AFTER_HEARTBEAT_PERIOD + LEADER_MESSAGE_DELIVERY_SKEW).await;
        // Later, Raft may have started an election itself, which another would disturb.
        let is_first =
            led.elapsed() < NO_VOTE_AFTER_HEARTBEAT_PERIOD + Duration::from_millis(ELECTION_TIMEOUT_RANGE_MS.0);
        if is_first && !self.was_just_led() && self.may_stand.load(Ordering::Relaxed) {
            // If Raft has failed, the next request reports it.
            let _ = raft.trigger().elect(true).await;
        }
    }

    /// See [`crate::Handle::was_just_led`].
    pub(super) fn was_just_led(&self) -> bool {
        self.led.lock().elapsed() < NO_VOTE_AFTER_HEARTBEAT_PERIOD
    }

    pub(super) async fn take(
        &self,
        raft: &Raft,
        from: NodeId,
        call: RpcKind,
        body: Bytes,
    ) -> Result<Bytes, TableStoreError> {
        let garbled = |what| TableStoreError::Message { from, what };
        let encoding = BodyEncoding::of(&body);
        match call {
            RpcKind::Append => {
                let request: AppendEntriesRequest<Types> = messages::read(body).map_err(garbled)?;
                self.check_history(from, &request)?;
                *self.led.lock() = Instant::now();
                self.is_checking.store(false, Ordering::Relaxed);
                // While catching up, the log may briefly show an old membership with this node as the only voter. Raft
                // would elect it immediately.
                let last = self.log.end().0.max(self.replica.summary().applied);
                let (before, newest) = (request.prev_log_id, request.entries.last().map(|entry| entry.log_id));
                let is_complete = is_complete(last, before, newest, request.leader_commit);
                if !is_complete {
                    self.allow_election(raft, false);
                }
                if let Some(committed) = request.leader_commit.filter(|_| !is_complete) {
                    self.await_entries(raft, &request.entries, last.max(newest), committed).await?;
                }
                let response = raft.append_entries(request).await;
                // The log is complete only once these entries are in it.
                if is_complete {
                    self.allow_election(raft, true);
                }
                messages::write(&AppendReply::from_result(&answer(response)?), encoding)
            }
            RpcKind::Vote if !self.may_vote() => Err(TableStoreError::Behind),
            RpcKind::Vote => {
                let (_, own_vote) = self.log.end();
                let response = match messages::read(body).map_err(garbled)? {
                    VoteOrPreVote::Vote(candidacy) => raft.vote(candidacy.into_request(own_vote)).await,
                    VoteOrPreVote::PreVote(candidacy) => raft.pre_vote(candidacy.into_request(own_vote)).await,
                };
                messages::write(&answer(response)?, encoding)
            }
            RpcKind::Snapshot => {
                self.allow_election(raft, false);
                let piece: SnapshotChunk = messages::read(body).map_err(garbled)?;
                if let Some(end) = piece.meta.last_log_id {
                    self.await_entries(raft, &[], self.log.end().0, end).await?;
                }
                messages::write(&self.snapshot(raft, from, piece).await?, encoding)
            }
            RpcKind::Transfer => {
                *self.led.lock() = Instant::now();
                let request: TransferLeaderRequest<Types> = messages::read(body).map_err(garbled)?;
                messages::write(&answer(raft.handle_transfer_leader(request).await)?, encoding)
            }
            RpcKind::Forward
            | RpcKind::LogStatus
            | RpcKind::SnapshotWanted
            | RpcKind::PrepareCommit
            | RpcKind::HistoryReport => Err(garbled("it is not a Raft message".into())),
        }
    }

    /// Records on disk that committed entries are still missing, if this node's log shows it as the only voter. A sole
    /// voter elects itself on startup, which must not happen if it only appears to be one because its log is
    /// incomplete.
    async fn await_entries(
        &self,
        raft: &Raft,
        entries: &[Entry],
        last: Option<EntryId>,
        committed: EntryId,
    ) -> Result<(), TableStoreError> {
        let me = *raft.node_id();
        let is_alone = |entry: &Entry| match &entry.payload {
            EntryPayload::Membership(members) => members.voter_ids().eq([me]),
            EntryPayload::Blank | EntryPayload::Normal(_) => false,
        };
        if !raft.voter_ids().eq([me]) && !entries.iter().any(is_alone) {
            return Ok(());
        }
        self.log.await_entries(last, committed).await.map_err(|error| TableStoreError::Write(error.to_string()))
    }

    /// Whether this node may vote in a Raft election now. A node that has just started must wait for
    /// [`NO_VOTE_AFTER_HEARTBEAT_PERIOD`], because before its restart it may have acknowledged a leader that relies on
    /// no other being elected in that time. A node that discarded its log to resynchronise must wait too, because it
    /// has forgotten what it acknowledged. It votes eventually, since it cannot resynchronise without a leader.
    fn may_vote(&self) -> bool {
        let timeout = if self.replica.is_whole() { NO_VOTE_AFTER_HEARTBEAT_PERIOD } else { LEADERLESS_ABSTAIN_TIMEOUT };
        self.began.elapsed() >= NO_VOTE_AFTER_HEARTBEAT_PERIOD
            && self.led.lock().elapsed() >= timeout.saturating_sub(NO_VOTE_AFTER_HEARTBEAT_PERIOD)
    }

    /// Checks that this node's log is a prefix of the leader's. Raft never rechecks applied entries, so without this a
    /// node would stay diverged after it or its cluster was restored to an earlier state.
    fn check_history(&self, from: NodeId, request: &AppendEntriesRequest<Types>) -> Result<(), TableStoreError> {
        let (last, vote) = self.log.end();
        if !self.replica.is_whole()
            || self.replica.conflicts.is_yielding()
            || vote.is_some_and(|vote| request.vote < vote)
        {
            return Ok(());
        }
        let mut ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
        let applied = self.replica.summary().applied;
        if let Some(applied) = applied {
            let other = ids.clone().find(|id| {
                (id.index == applied.index && *id != applied)
                    || (id.index < applied.index && id.leader_id > applied.leader_id)
            });
            if let Some(other) = other {
                let what = format!("this node applied entry {applied}, but the leader's log has {other} at that index");
                // A leader of an older release would neither stop accepting changes nor resolve the conflict.
                let cluster = self.replica.publisher.cluster();
                if cluster.member(from).is_some_and(|leader| leader.protocol < LOG_STATUS_MIN_PROTOCOL) {
                    return Err(TableStoreError::Diverged(what));
                }
                self.replica.conflicts.record_conflict(from, applied.index);
                return Err(TableStoreError::NoQuorum(what));
            }
        }
        // A heartbeat names the last entry that this node is known to have.
        let known = ids.next().filter(|_| request.entries.is_empty());
        // A snapshot is applied just before the log is reset to start after it.
        let last = last.map_or(0, |last| last.index).max(applied.map_or(0, |applied| applied.index));
        match known.filter(|known| known.index > last) {
            Some(known) => Err(TableStoreError::Diverged(format!(
                "it acknowledged entry {}, but its log ends at {last}",
                known.index
            ))),
            None => Ok(()),
        }
    }

    async fn snapshot(
        &self,
        raft: &Raft,
        from: NodeId,
        piece: SnapshotChunk,
    ) -> Result<SnapshotChunkReply, TableStoreError> {
        let (incoming, replica) = (Arc::clone(&self.incoming), Arc::clone(&self.replica));
        let SnapshotChunk { vote, meta, number, offset, length, crc, data } = piece;
        let job = move || {
            let mut incoming = incoming.lock();
            let taken = take_piece(&mut incoming, &replica, (from, number), offset, &data, (length, crc));
            taken.map_err(|source| TableStoreError::file(replica.engine.dir(), source))
        };
        let taken = on_blocking(&self.replica, job).await.map_err(|error| TableStoreError::Write(error.to_string()))?;
        Ok(match taken {
            SnapshotChunkOutcome::Next(at) => SnapshotChunkReply::From(at),
            SnapshotChunkOutcome::Whole(received) => {
                let snapshot = Snapshot { meta, snapshot: SnapshotSource::Received(received) };
                let response = raft.install_full_snapshot(vote, snapshot).await;
                SnapshotChunkReply::Done(response.map_err(|fatal| TableStoreError::Write(fatal.to_string()))?)
            }
        })
    }
}

/// Whether a log ending at `last` has all committed entries after appending those from `before` to `newest`.
fn is_complete<I: Ord>(last: Option<I>, before: Option<I>, newest: Option<I>, committed: Option<I>) -> bool {
    let then = if before <= last { last.max(newest) } else { last };
    then >= committed
}

/// Accepts a snapshot chunk if it is the next one; otherwise returns the offset to resume from.
fn take_piece(
    slot: &mut Option<IncomingSnapshot>,
    replica: &Replica,
    sending: (NodeId, u64),
    offset: u64,
    bytes: &[u8],
    (length, crc): (u64, u32),
) -> io::Result<SnapshotChunkOutcome> {
    if offset == 0 || slot.as_ref().is_none_or(|incoming| (incoming.from, incoming.number) != sending) {
        if let Some(given_up) = slot.take() {
            given_up.to.discard();
        }
        *slot = Some(IncomingSnapshot::begin(replica, sending)?);
    }
    let Some(incoming) = slot.as_mut().filter(|incoming| incoming.at == offset) else {
        return Ok(SnapshotChunkOutcome::Next(slot.as_ref().map_or(0, |incoming| incoming.at)));
    };
    match &mut incoming.to {
        SnapshotSink::File(_, file) => file.write_all(bytes)?,
        SnapshotSink::Bytes(all) => all.extend_from_slice(bytes),
    }
    incoming.crc.update(bytes);
    incoming.at += bytes.len() as u64;
    if incoming.at < length {
        return Ok(SnapshotChunkOutcome::Next(incoming.at));
    }
    let Some(whole) = slot.take() else { return Ok(SnapshotChunkOutcome::Next(0)) };
    if whole.at != length || whole.crc.finalize() != crc {
        tracing::warn!(from = sending.0, "tables: received a corrupt Raft snapshot; requesting it again");
        whole.to.discard();
        return Ok(SnapshotChunkOutcome::Next(0));
    }
    Ok(SnapshotChunkOutcome::Whole(match whole.to {
        SnapshotSink::File(spool, _) => ReceivedSnapshot::File(spool),
        SnapshotSink::Bytes(bytes) => ReceivedSnapshot::Bytes(bytes),
    }))
}

impl IncomingSnapshot {
    fn begin(replica: &Replica, (from, number): (NodeId, u64)) -> io::Result<Self> {
        let to = match replica.engine.snapshot_dir() {
            None => SnapshotSink::Bytes(Vec::new()),
            Some(dir) => {
                std::fs::create_dir_all(&dir)?;
                let path = dir.join(format!("from-{from}-{number}"));
                let (spool, file) = SnapshotTempFile::create(path, replica.engine.keys().current().is_some())?;
                SnapshotSink::File(spool, file)
            }
        };
        Ok(Self { from, number, at: 0, crc: crc32fast::Hasher::new(), to })
    }
}

impl SnapshotSink {
    /// Deletes the file of an incoming snapshot, to leave room for the next one.
    fn discard(self) {
        if let Self::File(spool, _) = self {
            remove(&spool.path);
        }
    }
}

fn answer<T, E: std::fmt::Display>(result: Result<T, E>) -> Result<T, TableStoreError> {
    result.map_err(|fatal| TableStoreError::Write(fatal.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::KeyValueEngine;
    use crate::{Options, Storage};

    #[test]
    fn snapshots_that_break_off_or_come_in_damaged_leave_no_files() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = KeyValueEngine::open(&Storage::Disk(folder.path().into())).expect("a store");
        let replica = Replica::open(Arc::new(engine), &Options::new(folder.path())).expect("an empty one");
        let dir = replica.engine.snapshot_dir().expect("it is on a disk");
        let files = || std::fs::read_dir(&dir).expect("a folder").count();
        let mut slot = None;
        for number in 1..=3 {
            let taken = take_piece(&mut slot, &replica, (2, number), 0, b"begun", (10, 0)).expect("there is room");
            assert!(matches!(taken, SnapshotChunkOutcome::Next(5)));
        }
        assert_eq!(files(), 1);
        let taken = take_piece(&mut slot, &replica, (2, 3), 5, b"wrong", (10, 0)).expect("there is room");
        assert!(matches!(taken, SnapshotChunkOutcome::Next(0)));
        assert_eq!(files(), 0);
    }

    #[test]
    fn a_log_is_complete_when_it_has_what_is_committed() {
        assert!(is_complete(Some(7), Some(7), None, Some(7)), "a heartbeat");
        assert!(is_complete(Some(7), Some(7), Some(9), Some(8)));
        assert!(is_complete(Some(9), Some(5), Some(7), Some(9)), "a message that comes once more");
        assert!(!is_complete(Some(4), Some(4), Some(6), Some(9)), "more is to come");
        assert!(!is_complete(Some(4), Some(8), Some(9), Some(9)), "what lies between is missing");
        assert!(!is_complete(None, None, None, Some(1)));
        assert!(is_complete::<u64>(None, None, None, None));
    }
}
