//! Makes sure that another node has all objects of each recording on this node's disk.
//!
//! A new recording is checked once, when it has ended. The whole disk is scanned after a start, when copies are lost,
//! and daily. Only the counts are kept.

use super::{PEER_DISK_REQUEST_TIMEOUT, REPLICA_REPAIR_INTERVAL, ReplicaRepairRound, ReplicatedDataSet, warn};
use crate::live::erasure::RecordingErasureSweep;
use crate::live::node_query::{NodeQuery, NodeReply};
use crate::live::peers::pages;
use crate::live::{Control, backup};
use crate::storage::inventory::ReplicaAudit;
use crate::storage::policy::RetentionCutoffs;
use backups::{Backup, CallArchive, ManifestDay};
use futures_util::future::{join_all, try_join_all};
use placement::NodeId;
use primitives::clock::Wall;
use recordings::{ObjectName, Store, StoredObject};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use supervise::{ServiceSpec, blocking, until_tick};
use tokio::time::{Instant, sleep};

/// The recordings per request, and per round of a scan.
const RECORDINGS_PER_REPAIR_BATCH: usize = 200;
/// How many objects are sent at the same time.
const CONCURRENT_RECORDING_OBJECT_COPIES: usize = 8;
/// A recording without a new object for this long has ended.
const RECORDING_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const DAY: Duration = Duration::from_secs(86_400);
/// A scan that has left copies missing is repeated after this multiple of its duration, but within
/// [`MAX_RECORDING_RESCAN_DELAY`].
const RECORDING_RESCAN_DELAY_FACTOR: u32 = 10;
const MAX_RECORDING_RESCAN_DELAY: Duration = Duration::from_secs(600);
/// Recordings are expired whenever their cutoff has moved this far.
const RECORDING_EXPIRY_INTERVAL_MS: u64 = 6 * 3_600_000;

#[derive(Default)]
pub(super) struct RecordingsDataSet {
    /// The recordings that have not ended, with the time of their last object.
    growing: BTreeMap<String, Instant>,
    /// Where the others are; `None` until a scan is complete.
    ended: Option<ReplicaAudit>,
    scan: Option<RecordingRepairScan>,
    /// When the last scan ended, and the pause before another may begin.
    scanned: Option<(Instant, Duration)>,
    warned: Option<Instant>,
    /// The recordings before this time have expired, and need no copy.
    cutoff: Wall,
}

struct RecordingRepairScan {
    calls: Box<dyn Iterator<Item = String> + Send + Sync>,
    found: ReplicaAudit,
    began: Instant,
    batches: u32,
}

/// The pause before a scan is repeated. It spares the disks, so a batch that has waited for a failed node counts as
/// only one round.
fn retry_pause(took: Duration, batches: u32) -> Duration {
    (took.min(REPLICA_REPAIR_INTERVAL * batches) * RECORDING_RESCAN_DELAY_FACTOR).min(MAX_RECORDING_RESCAN_DELAY)
}

impl ReplicatedDataSet for RecordingsDataSet {
    const KIND: &'static str = "recordings";

    fn open(_: &Control) -> Self {
        Self::default()
    }

    fn expiry(control: &Arc<Control>) -> Option<ServiceSpec> {
        Some(ServiceSpec::new("recording_retention", Arc::clone(control), |control| async move {
            expire_recordings(&control).await
        }))
    }

    fn back_up<'j>(job: &'j backup::BackupWorker, calls: &mut CallArchive<'j>) {
        calls.recording = Some(Box::new(move |call| job.recording(call)));
        calls.recordings_since = job.control.local.policy.cutoffs().recordings;
    }

    fn restore(
        job: &backup::BackupWorker,
        backup: &Backup<'_>,
        day: &ManifestDay,
        cutoffs: RetentionCutoffs,
    ) -> io::Result<()> {
        if day.end() > cutoffs.recordings { job.restore_recordings(backup, day) } else { Ok(()) }
    }

    async fn repair(&mut self, round: &ReplicaRepairRound) -> io::Result<Option<ReplicaAudit>> {
        let Some(store) = round.control.parts.calls.recording_storage() else { return Ok(None) };
        self.repair_store(round, store, round.control.local.policy.cutoffs().recordings).await
    }

    async fn has_work(&mut self) {
        if self.scan.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

/// The audio of the mailboxes, which is repaired like recordings.
pub(super) struct VoicemailDataSet(RecordingsDataSet);

impl ReplicatedDataSet for VoicemailDataSet {
    const KIND: &'static str = "voicemail";

    fn open(_: &Control) -> Self {
        Self(RecordingsDataSet::default())
    }

    fn expiry(control: &Arc<Control>) -> Option<ServiceSpec> {
        Some(ServiceSpec::new("voicemail_retention", Arc::clone(control), |control| async move {
            control.expire_voicemail().await
        }))
    }

    fn back_up<'j>(job: &'j backup::BackupWorker, calls: &mut CallArchive<'j>) {
        calls.voicemail = job.voicemail();
    }

    fn restore_undated(job: &backup::BackupWorker, backup: &Backup<'_>, revision: u64) -> io::Result<()> {
        job.restore_voicemail(backup, revision)
    }

    async fn repair(&mut self, round: &ReplicaRepairRound) -> io::Result<Option<ReplicaAudit>> {
        self.0.repair_store(round, round.control.voicemail_store(), Wall(0)).await
    }

    async fn has_work(&mut self) {
        self.0.has_work().await;
    }
}

impl RecordingsDataSet {
    async fn repair_store(
        &mut self,
        round: &ReplicaRepairRound,
        store: &Arc<Store>,
        cutoff: Wall,
    ) -> io::Result<Option<ReplicaAudit>> {
        match store.take_written() {
            Some(calls) => self.growing.extend(calls.into_iter().map(|call| (call, Instant::now()))),
            None => *self = Self::default(),
        }
        self.cutoff = cutoff;
        let result = self.advance(round, store).await;
        result.inspect_err(|_| *self = Self::default())
    }

    async fn advance(&mut self, round: &ReplicaRepairRound, store: &Arc<Store>) -> io::Result<Option<ReplicaAudit>> {
        let quiet: Vec<String> =
            self.growing.extract_if(.., |_, at| at.elapsed() >= RECORDING_IDLE_TIMEOUT).map(|it| it.0).collect();
        for node in self.check(round, store, &quiet).await? {
            let scanned = self.scan.as_mut().map(|scan| &mut scan.found);
            self.ended.iter_mut().chain(scanned).for_each(|audit| audit.add(1, node));
        }
        if self.scan.is_none() && self.is_scan_due(round, store) {
            self.scan = Some(RecordingRepairScan {
                calls: store.calls_here().await?,
                found: ReplicaAudit::default(),
                began: Instant::now(),
                batches: 0,
            });
        }
        self.continue_scan(round, store).await?;
        let Some(mut audit) = self.ended.clone() else { return Ok(None) };
        audit.is_final = round.is_drained;
        if round.is_drained {
            let growing: Vec<String> = self.growing.keys().cloned().collect();
            self.check(round, store, &growing).await?.into_iter().for_each(|node| audit.add(1, node));
        }
        Ok(Some(audit))
    }

    fn is_scan_due(&self, round: &ReplicaRepairRound, store: &Store) -> bool {
        let Some((audit, (at, pause))) = self.ended.as_ref().zip(self.scanned) else { return true };
        let is_outdated = match store.is_uploading() {
            true => !audit.holdings.is_empty(),
            false => audit.missing_from(&round.trusted) > 0 && !round.keepers.is_empty(),
        };
        at.elapsed() >= if is_outdated { pause } else { DAY }
    }

    async fn continue_scan(&mut self, round: &ReplicaRepairRound, store: &Arc<Store>) -> io::Result<()> {
        let Some(mut scan) = self.scan.take() else { return Ok(()) };
        let (mut calls, mut scan) =
            blocking(move || (Vec::from_iter(scan.calls.by_ref().take(RECORDINGS_PER_REPAIR_BATCH)), scan)).await;
        scan.batches += 1;
        let is_last = calls.len() < RECORDINGS_PER_REPAIR_BATCH;
        calls.retain(|call| !self.growing.contains_key(call));
        self.check(round, store, &calls).await?.into_iter().for_each(|node| scan.found.add(1, node));
        if is_last {
            let is_complete = scan.found.missing_from(&round.trusted) == 0;
            let pause = if is_complete { Duration::ZERO } else { retry_pause(scan.began.elapsed(), scan.batches) };
            self.scanned = Some((Instant::now(), pause));
            self.ended = Some(scan.found);
        } else {
            self.scan = Some(scan);
        }
        Ok(())
    }

    /// Repairs recordings. Returns for each one that is still kept here the other node that has it, if any.
    async fn check(
        &mut self,
        round: &ReplicaRepairRound,
        store: &Arc<Store>,
        calls: &[String],
    ) -> io::Result<Vec<Option<NodeId>>> {
        let (mut found, cutoff) = (Vec::new(), self.cutoff);
        // What waits for a working bucket is safe once it is there.
        let keepers = if store.is_uploading() { &[][..] } else { &round.keepers[..] };
        for calls in calls.chunks(RECORDINGS_PER_REPAIR_BATCH) {
            let own = store.digests_here(calls.to_vec()).await?;
            let asked: Vec<_> = keepers.iter().map(|node| digests(round, *node, calls.to_vec())).collect();
            let mut others: Vec<(NodeId, Vec<u64>)> = join_all(asked).await.into_iter().flatten().collect();
            // A node that is restarting probably has what the others lack.
            let may_copy = round.trusted.len() <= round.keepers.len();
            for (at, call) in calls.iter().enumerate() {
                let mut holder = others.iter().find(|(_, digests)| digests[at] == own[at]).map(|(node, _)| *node);
                if own[at] == 0 {
                    continue;
                }
                if holder.is_none() {
                    let names = store.names_here(call.clone()).await?;
                    if names.iter().filter_map(ObjectName::time).max().is_some_and(|ended| ended < cutoff) {
                        continue;
                    }
                    // A node with a part of the recording comes first.
                    while let Some(index) =
                        (0..others.len()).min_by_key(|it| others[*it].1[at] == 0).filter(|_| may_copy)
                    {
                        let Err(error) = self.complete(round, store, others[index].0, call, &names).await else {
                            holder = Some(others[index].0);
                            break;
                        };
                        warn(&mut self.warned, Self::KIND, &error);
                        others.remove(index);
                    }
                }
                found.push(holder);
            }
        }
        Ok(found)
    }

    /// Sends a node the objects of a recording that it lacks.
    async fn complete(
        &mut self,
        round: &ReplicaRepairRound,
        store: &Arc<Store>,
        node: NodeId,
        call: &str,
        names: &[ObjectName],
    ) -> io::Result<()> {
        let question = |after, _| NodeQuery::RecordingNames { call: call.to_owned(), after };
        let read = |answer| if let NodeReply::RecordingNames(page) = answer { Some(page) } else { None };
        let turn = |question| async move { round.ask(node, question, read).await.map_err(|error| error.to_string()) };
        // After a failure, more objects are sent than necessary.
        let theirs = BTreeSet::from_iter(
            pages(usize::MAX, Instant::now() + PEER_DISK_REQUEST_TIMEOUT, question, turn).await.0.rows,
        );
        // This node was down when the recording was deleted. Its audio goes now, and so is not sent.
        if theirs.contains(&ObjectName::Deleted.to_string()) && !names.contains(&ObjectName::Deleted) {
            let mark = StoredObject { call: call.to_owned(), name: ObjectName::Deleted, content: bytes::Bytes::new() };
            store.put_here(mark).await?;
        }
        let lacking: Vec<ObjectName> =
            names.iter().filter(|name| !theirs.contains(&name.to_string())).cloned().collect();
        for names in lacking.chunks(CONCURRENT_RECORDING_OBJECT_COPIES) {
            let sending: Vec<_> = names.iter().map(|name| send(round, store, node, call, name)).collect();
            try_join_all(sending).await?;
        }
        // This shows the progress of a scan. Only its end can show that nothing is left.
        let mut holdings = self.ended.iter_mut().flat_map(|audit| &mut audit.holdings);
        if let Some(holding) = holdings.find(|it| it.items > 1 && !it.is_on_any(&round.keepers)) {
            holding.items -= u64::from(!lacking.is_empty());
        }
        Ok(())
    }
}

async fn expire_recordings(control: &Control) {
    let (mut done, mut sweep) = (Wall(0), RecordingErasureSweep::default());
    loop {
        sleep(until_tick(REPLICA_REPAIR_INTERVAL)).await;
        let cutoff = control.local.policy.cutoffs().recordings;
        let is_due = cutoff > Wall(0) && cutoff.0.abs_diff(done.0) >= RECORDING_EXPIRY_INTERVAL_MS;
        if let Some(store) = control.parts.calls.recording_storage().filter(|_| is_due) {
            store.expire(cutoff).await;
            done = cutoff;
        }
        sweep.run_if_due(control, cutoff).await;
    }
}

async fn digests(round: &ReplicaRepairRound, node: NodeId, calls: Vec<String>) -> Option<(NodeId, Vec<u64>)> {
    let read = |answer| if let NodeReply::RecordingDigests { digests } = answer { Some(digests) } else { None };
    let count = calls.len();
    let digests = round.ask(node, NodeQuery::RecordingDigests { calls }, read).await.ok()?;
    (digests.len() == count).then_some((node, digests))
}

async fn send(
    round: &ReplicaRepairRound,
    store: &Arc<Store>,
    node: NodeId,
    call: &str,
    name: &ObjectName,
) -> io::Result<()> {
    let content = match store.get_here(call.to_owned(), name.clone()).await {
        // It has been uploaded or has expired, or a power failure has left nothing to copy.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => return Ok(()),
        content => content?,
    };
    let question = NodeQuery::StoreRecording { call: call.to_owned(), name: name.to_string(), content };
    round.ask(node, question, |answer| (answer == NodeReply::StoreRecording).then_some(())).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_waits_for_long_only_after_a_large_scan() {
        assert_eq!([1, 1_000].map(|batches| retry_pause(PEER_DISK_REQUEST_TIMEOUT * 2, batches).as_secs()), [10, 200]);
    }
}
