//! Mirrors this node's CDR files to another node, and passes on the mirrors of nodes that are gone.

use super::{INVENTORY_POLL_INTERVAL, REPLICA_REPAIR_INTERVAL, ReplicaRepairRound, ReplicatedDataSet, warn};
use crate::live::node_query::{NodeQuery, NodeReply};
use crate::live::{Control, backup};
use crate::storage::inventory::ReplicaAudit;
use backups::CallArchive;
use cdr_log::mirror::{self, CsvMirrorUpdate};
use placement::NodeId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use supervise::{ServiceSpec, blocking, until_tick};
use tokio::sync::broadcast::Receiver;
use tokio::time::{Instant, sleep, timeout};

/// How often a directory is listed to find the files that were collected or have expired.
const CDR_DIRECTORY_RELIST_INTERVAL: Duration = Duration::from_secs(120);
/// The most files per update, each of which the mirror syncs.
const MAX_FILES_PER_MIRROR_UPDATE: usize = 32;

pub(super) struct CdrFilesDataSet {
    new_files: Receiver<String>,
    own: Option<CdrFileSeries>,
    /// The mirrors on this node whose writers are gone.
    inherited: BTreeMap<String, CdrFileSeries>,
    warned: Option<Instant>,
}

/// A series of files on this node, and the progress of copying it.
#[derive(Default)]
struct CdrFileSeries {
    name: String,
    folder: PathBuf,
    /// When the directory was listed; `None` if that is due.
    listed: Option<Instant>,
    files: u64,
    /// The node with the mirror, the mirror's newest file, and how many bytes it has of the next.
    target: Option<NodeId>,
    copied: String,
    offset: u64,
    /// The files after `copied`.
    waiting: VecDeque<String>,
    /// The oldest file of the last listing, until the mirror has been trimmed to it.
    oldest: Option<String>,
    is_advancing: bool,
    warned: Option<Instant>,
}

impl CdrFilesDataSet {
    /// Waits for a new file of this node.
    async fn receive(&mut self) {
        let received = self.new_files.recv().await;
        let Some(own) = &mut self.own else { return };
        match received {
            Ok(id) if id > *own.waiting.back().unwrap_or(&own.copied) => {
                own.waiting.push_back(id);
                (own.files, own.oldest) =
                    (own.files + 1, own.oldest.take().filter(|id| id != mirror::MAX_FILE_ID_SENTINEL));
            }
            Ok(_) | Err(_) => own.listed = None,
        }
    }

    async fn repair_own(&mut self, round: &ReplicaRepairRound, audit: &mut ReplicaAudit) -> io::Result<()> {
        while !self.new_files.is_empty() {
            self.receive().await;
        }
        let local = &round.control.local;
        let own = match &mut self.own {
            Some(own) => own,
            none @ None => {
                let opening = Arc::clone(local);
                let name = blocking(move || opening.mirrors.load_or_create_own_series_name(&opening.name)).await?;
                local.change_inventory(|inventory| inventory.series.clone_from(&name));
                none.insert(CdrFileSeries { name, folder: local.parts.cdr.csv_directory(), ..CdrFileSeries::default() })
            }
        };
        own.repair(round, audit).await?;
        local.parts.cdr.note_csv_files_mirrored(&own.name, &own.copied).map_err(io::Error::other)?;
        if !own.waiting.is_empty() || own.target.is_none() && own.files > 0 {
            return Ok(());
        }
        // Any other mirror was made while the target was down.
        let oldest = own.oldest.take();
        for &node in &round.keepers {
            let is_surplus = !local.inventories.lock().mirrored(node, &own.name).is_empty() && !round.is_drained;
            let keep_from = if own.target == Some(node) {
                oldest.clone()
            } else {
                is_surplus.then(|| mirror::MAX_FILE_ID_SENTINEL.to_owned())
            };
            if keep_from.is_some() {
                // A failure only delays the deletion.
                let _ = send(
                    round,
                    node,
                    CsvMirrorUpdate { series: own.name.clone(), keep_from, ..CsvMirrorUpdate::default() },
                )
                .await;
            }
        }
        Ok(())
    }

    async fn repair_mirrors(&mut self, round: &ReplicaRepairRound, audit: &mut ReplicaAudit) -> io::Result<()> {
        let (local, reading) = (&round.control.local, Arc::clone(&round.control.local));
        let summaries = blocking(move || reading.mirrors.list_summaries()).await?;
        let newest = summaries.iter().map(|(name, summary)| (name.clone(), summary.newest.clone())).collect();
        local.change_inventory(|inventory| inventory.mirrors = newest);
        let mut former = std::mem::take(&mut self.inherited);
        for (name, summary) in summaries {
            let writer = local.inventories.lock().writer(&round.cluster, &name);
            if writer.is_some_and(|node| round.trusted.contains(&node)) {
                audit.add(summary.files, writer);
                continue;
            }
            // Otherwise two nodes would keep restoring what each has deleted.
            if first_kept(&round.control, &name).is_some_and(|first| summary.newest < first) {
                continue;
            }
            let new = CdrFileSeries {
                name: name.clone(),
                folder: local.mirrors.mirror_directory(&name)?,
                ..CdrFileSeries::default()
            };
            let mut series = former.remove(&name).unwrap_or(new);
            series.listed.take_if(|_| summary.newest > *series.waiting.back().unwrap_or(&series.copied));
            series.repair(round, audit).await?;
            self.inherited.insert(name, series);
        }
        Ok(())
    }
}

impl ReplicatedDataSet for CdrFilesDataSet {
    const KIND: &'static str = "cdr_files";

    fn open(control: &Control) -> Self {
        Self {
            new_files: control.parts.cdr.subscribe_to_new_csv_files(),
            own: None,
            inherited: BTreeMap::new(),
            warned: None,
        }
    }

    fn expiry(control: &Arc<Control>) -> Option<ServiceSpec> {
        control.parts.cluster.mesh()?;
        Some(ServiceSpec::new("mirror_retention", Arc::clone(control), |control| async move {
            loop {
                sleep(until_tick(CDR_DIRECTORY_RELIST_INTERVAL)).await;
                if let Err(error) = expire_mirrors(&control).await {
                    tracing::warn!(%error, "copies: failed to delete expired copies of CDR files; retrying");
                }
            }
        }))
    }

    /// The rows are in the backup of the history.
    fn back_up<'j>(_: &'j backup::BackupWorker, _: &mut CallArchive<'j>) {}

    async fn repair(&mut self, round: &ReplicaRepairRound) -> io::Result<Option<ReplicaAudit>> {
        let (log, mut audit) = (&round.control.parts.cdr, round.audit());
        if round.is_drained && log.unexported_row_count() > 0 {
            log.export_now();
            audit.is_final = false;
        }
        self.repair_own(round, &mut audit).await?;
        let mirrors = Arc::clone(&round.control.local.mirrors);
        for (folder, series) in blocking(move || mirrors.list_rebuilt_series()).await? {
            let left = add_rebuilt(round, &folder, series).await.unwrap_or_else(|error| {
                warn(&mut self.warned, Self::KIND, &error);
                1
            });
            audit.add(left, None);
        }
        self.repair_mirrors(round, &mut audit).await?;
        Ok(Some(audit))
    }

    async fn has_work(&mut self) {
        let has_backlog = self.own.iter().chain(self.inherited.values()).any(|series| series.is_advancing);
        if !has_backlog {
            self.receive().await;
        }
    }

    async fn flush(&mut self, control: &Control) -> bool {
        let (cluster, members) = (&control.parts.cluster, control.parts.cluster.replicated_state());
        let has_peer =
            members.members().values().any(|it| it.id != cluster.own_node_id() && it.carries() && cluster.is_up(it.id));
        if has_peer && control.parts.calls.active_call_count() > 0 {
            // The file with the calls that the node now hangs up is copied only after its next start. The other nodes
            // must have read that before it stops, so that they refuse its removal.
            control.local.change_inventory(|own| own.audits.entry(Self::KIND.to_owned()).or_default().add(1, None));
            sleep(INVENTORY_POLL_INTERVAL + INVENTORY_POLL_INTERVAL / 8).await;
            return false;
        }
        if control.parts.cdr.unexported_row_count() > 0 {
            control.parts.cdr.export_now();
            let _ = timeout(REPLICA_REPAIR_INTERVAL, self.receive()).await;
        }
        !self.new_files.is_empty() || self.own.as_ref().is_some_and(|own| !own.waiting.is_empty())
    }
}

impl CdrFileSeries {
    async fn list(&mut self) -> io::Result<()> {
        let (folder, copied) = (self.folder.clone(), self.copied.clone());
        let listing = blocking(move || mirror::select_file_ids(&folder, |id| id > copied.as_str())).await?;
        (self.listed, self.files, self.offset) = (Some(Instant::now()), listing.files, 0);
        (self.oldest, self.waiting) = (Some(listing.oldest), listing.selected.into());
        Ok(())
    }

    /// Sends the next files to the node that has the most of them, or else to the next best.
    async fn repair(&mut self, round: &ReplicaRepairRound, audit: &mut ReplicaAudit) -> io::Result<()> {
        if self.offset == 0 && self.listed.is_none_or(|at| at.elapsed() >= CDR_DIRECTORY_RELIST_INTERVAL) {
            self.list().await?;
        }
        let mut nodes = if self.files > 0 { round.keepers.clone() } else { Vec::new() };
        nodes.sort_by_cached_key(|node| {
            let (known, is_target) = (round.control.local.inventories.lock(), self.target == Some(*node));
            Reverse((
                if is_target { self.copied.as_str() } else { known.mirrored(*node, &self.name) }.to_owned(),
                is_target,
            ))
        });
        let (mut target, before) = (None, (self.copied.clone(), self.offset));
        for node in nodes {
            let Err(error) = self.extend(round, node).await else {
                target = Some(node);
                break;
            };
            self.offset = 0;
            warn(&mut self.warned, CdrFilesDataSet::KIND, &error);
        }
        // Without a pause, nodes that answer but cannot store would be tried in turn at full speed.
        self.is_advancing = !self.waiting.is_empty() && (&self.copied, self.offset) > (&before.0, before.1);
        self.target = target;
        audit.add(self.files.saturating_sub(self.waiting.len() as u64), target);
        audit.add(self.waiting.len() as u64, None);
        Ok(())
    }

    /// Sends one update. One without files confirms that the mirror still exists.
    async fn extend(&mut self, round: &ReplicaRepairRound, node: NodeId) -> io::Result<()> {
        let is_confirmed = round.control.local.inventories.lock().mirrored(node, &self.name) == self.copied;
        if self.waiting.is_empty() && self.target == Some(node) && is_confirmed {
            return Ok(());
        }
        let offset = if self.target == Some(node) { self.offset } else { 0 };
        let (folder, ids) =
            (self.folder.clone(), self.waiting.iter().take(MAX_FILES_PER_MIRROR_UPDATE).cloned().collect());
        let pieces = match blocking(move || mirror::read_chunks(&folder, ids, offset)).await {
            // A collector was faster.
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.list().await.map(|()| Vec::new())?,
            pieces => pieces?,
        };
        let expected = pieces.iter().rfind(|piece| piece.is_last).map_or(&self.copied, |piece| &piece.id).clone();
        let offset = pieces.last().filter(|it| !it.is_last).map_or(0, |it| it.offset + it.content.len() as u64);
        let update = CsvMirrorUpdate { series: self.name.clone(), after: self.copied.clone(), pieces, keep_from: None };
        let newest = send(round, node, update).await?;
        let is_behind = newest < self.copied;
        self.waiting.drain(..self.waiting.partition_point(|id| *id <= newest));
        (self.offset, self.copied) = (if newest == expected { offset } else { 0 }, newest);
        if is_behind {
            self.listed = None;
            self.list().await?;
        }
        Ok(())
    }
}

/// The ID before which the files of a mirror have expired. While the writer is a member, its collector decides instead.
fn first_kept(control: &Control, series: &str) -> Option<String> {
    let (local, cluster) = (&control.local, control.parts.cluster.replicated_state());
    let expiry = local.policy.cutoffs().history;
    let is_orphan = local.inventories.lock().writer(&cluster, series).is_none();
    (is_orphan && expiry.is_agreed && local.history.is_on()).then(|| mirror::id_at(expiry.rows))
}

async fn expire_mirrors(control: &Control) -> io::Result<()> {
    let mirrors = Arc::clone(&control.local.mirrors);
    for series in blocking(move || mirrors.list_summaries()).await?.into_keys() {
        if let keep_from @ Some(_) = first_kept(control, &series) {
            let mirrors = Arc::clone(&control.local.mirrors);
            blocking(move || {
                mirrors.apply_update(&CsvMirrorUpdate { series, keep_from, ..CsvMirrorUpdate::default() })
            })
            .await?;
        }
    }
    Ok(())
}

/// Appends rebuilt files to the longest mirror of their series, and returns how many are left. Every member must
/// answer, because a shorter mirror with these files would hide those that it lacks.
async fn add_rebuilt(round: &ReplicaRepairRound, folder: &Path, series: String) -> io::Result<u64> {
    let (probe, me) =
        (CsvMirrorUpdate { series, ..CsvMirrorUpdate::default() }, round.control.parts.cluster.own_node_id());
    let (mut newest, mut holder) = (String::new(), me);
    for member in round.cluster.members().values().filter(|member| !member.witness) {
        if member.id != me && !round.control.parts.cluster.is_up(member.id) {
            return Err(io::Error::other(format!(
                "{} is down, and may have a mirror of {}",
                member.name, probe.series
            )));
        }
        let theirs = send(round, member.id, probe.clone()).await?;
        if theirs > newest {
            (newest, holder) = (theirs, member.id);
        }
    }
    let (began, mut offset) = (Instant::now(), 0);
    loop {
        let (folder, after) = (folder.to_owned(), newest.clone());
        let read = blocking(move || {
            let ids = mirror::trim_rebuilt(&folder, &after)?;
            let pieces = mirror::read_chunks(&folder, Vec::from_iter(ids.first().cloned()), offset)?;
            io::Result::Ok((ids.len() as u64, pieces))
        });
        let (left, pieces) = read.await?;
        let Some(piece) = pieces.first().filter(|_| offset > 0 || began.elapsed() < REPLICA_REPAIR_INTERVAL) else {
            return Ok(left);
        };
        offset = if piece.is_last { 0 } else { offset + piece.content.len() as u64 };
        newest = send(round, holder, CsvMirrorUpdate { after: newest, pieces, ..probe.clone() }).await?;
    }
}

async fn send(round: &ReplicaRepairRound, node: NodeId, update: CsvMirrorUpdate) -> io::Result<String> {
    if node == round.control.parts.cluster.own_node_id() {
        let mirrors = Arc::clone(&round.control.local.mirrors);
        return blocking(move || mirrors.apply_update(&update)).await;
    }
    let read = |answer| if let NodeReply::Mirror { newest } = answer { Some(newest) } else { None };
    round.ask(node, NodeQuery::Mirror(update), read).await
}
