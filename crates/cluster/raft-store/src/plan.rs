//! The Raft leader turns proposed changes into planned revisions, validating each against the result of the previous
//! one. The code is pure, except for reading history and staged import chunks from the store.

use crate::Authorship;
use crate::Revision;
use crate::TableStoreError;
use crate::command::RequestId;
use crate::delta::{self, ChangedRowCounts, RecordedDiff, owner};
use crate::edit::{EditReply, EditRequest};
use crate::history::RevisionInfo;
use crate::leader_op::LeaderOp;
use crate::limits;
use crate::outcome::{RequestOutcome, RequestResult};
use crate::priority::give_way;
use crate::proposal::DocumentApplyOutcome;
use crate::rebase::ImportRebaseConditions;
use crate::replica::{Replica, filled, heads};
use primitives::clock::Wall;
use schema::resource::{CustomerEditContext, EditError, EditErrorCode, EditOutcome};
use schema::{ApplyScope, Change, Document, Row, RowKey, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

/// The most rows and keys in one log entry. A change with more, or with too many bytes, is staged in chunks first.
const MAX_INLINE_CHANGE_ROWS: usize = 1000;
const MAX_INLINE_CHANGE_BYTES: usize = 64 << 10;

/// Maximum diff lines and bytes in a reply. A large diff is never read in full, and messages must stay under 4 MB.
const MAX_DIFF_LINES: usize = 10_000;
const MAX_DIFF_BYTES: usize = 1 << 20;

/// What the Raft leader has decided to do with one proposed change.
#[derive(Debug)]
pub(crate) enum PlannedChange {
    /// The proposal is answered without a log entry.
    Answered(RequestResult),
    Revision(Box<PlannedRevision>),
}

/// A revision of the tables that the leader has planned but not yet written to the Raft log.
#[derive(Debug)]
pub(crate) struct PlannedRevision {
    pub(crate) id: RequestId,
    pub(crate) info: RevisionInfo,
    /// If the requesting node has already replicated rows for this revision: the ID of that import and its number of
    /// chunks.
    pub(crate) staged: Option<(RequestId, u32)>,
    /// The rows that are not staged.
    pub(crate) rows: Change,
    /// Whether the rows are replicated in separate Raft log entries before the one that commits them. That entry then
    /// commits no other revision.
    pub(crate) is_apart: bool,
    /// The diff for the reply.
    lines: Vec<String>,
    /// The reply, if the proposal is an edit.
    edited: Option<Box<EditReply>>,
}

impl PlannedChange {
    /// The answer for the requester, to be sent once the planned revision is written.
    pub(crate) fn answer(self) -> RequestResult {
        match self {
            Self::Answered(answer) => answer,
            Self::Revision(made) => Ok(match made.edited {
                Some(reply) => RequestOutcome::Edited(reply),
                None => {
                    RequestOutcome::Revision(DocumentApplyOutcome { revision: made.info.revision, lines: made.lines })
                }
            }),
        }
    }
}

/// The revisions and answers that the leader has planned for the proposed changes at the front of its queue.
#[derive(Debug)]
pub(crate) struct ProposalBatchPlan {
    /// The revision on which the plan is based.
    pub(crate) base: Revision,
    /// The index of the last log entry applied to the tables at revision `base`.
    pub(crate) applied: u64,
    /// One result per planned proposal, in order. The remaining proposals go into the next plan.
    pub(crate) planned: Vec<PlannedChange>,
}

/// A working copy of the tables, to which the leader applies each proposed change of a batch in order to validate the
/// next.
struct DraftTables<'r> {
    replica: &'r Replica,
    tables: Tables,
    revision: Revision,
    nodes: CustomerEditContext,
}

/// Validates as many proposed changes as fit in one log entry, and plans their revisions.
pub(crate) fn plan(
    replica: &Replica,
    asks: &[(RequestId, Arc<LeaderOp>)],
) -> Result<ProposalBatchPlan, TableStoreError> {
    let (mut draft, applied, known) = {
        let state = replica.state();
        let answer =
            |id| if state.answers.is_reused(id) { Some(Err(key_reused())) } else { state.answers.get(id).map(Ok) };
        let known: Vec<Option<RequestResult>> = asks.iter().map(|(id, _)| answer(*id)).collect();
        let nodes = CustomerEditContext::of(&state.cluster, &replica.listeners.read());
        let draft = DraftTables { replica, tables: state.tables.clone(), revision: state.revision, nodes };
        (draft, state.applied.map_or(0, |id| id.index), known)
    };
    let base = draft.revision;
    let mut planned = Vec::new();
    let (mut rows, mut bytes) = (0, 0);
    for ((id, ask), known) in asks.iter().zip(known) {
        if let Some(answer) = known {
            planned.push(PlannedChange::Answered(answer.and_then(|outcome| draft.again(ask, outcome))));
            continue;
        }
        // The reuse of an idempotency key can be detected only once its first use is committed.
        let follows_its_key = asks[..planned.len()].iter().any(|(earlier, _)| earlier.shares_key(*id));
        if follows_its_key || (ask.stands_alone() && !planned.is_empty()) {
            break;
        }
        let next = draft.one(*id, ask).unwrap_or_else(|error| PlannedChange::Answered(Err(error)));
        let mut is_last = ask.stands_alone();
        if let PlannedChange::Revision(revision) = &next {
            if !revision.is_apart {
                rows += size(&revision.rows);
                bytes += limits::length(&revision.rows);
            }
            // Leave this proposal to be replanned as the first of the next entry.
            if !planned.is_empty()
                && (revision.is_apart || rows > MAX_INLINE_CHANGE_ROWS || bytes > MAX_INLINE_CHANGE_BYTES)
            {
                break;
            }
            is_last |= revision.is_apart;
        }
        planned.push(next);
        if is_last {
            break;
        }
    }
    Ok(ProposalBatchPlan { base, applied, planned })
}

impl DraftTables<'_> {
    /// Answers a retry of a completed request.
    fn again(&self, ask: &LeaderOp, outcome: RequestOutcome) -> RequestResult {
        let applied = outcome.applied()?;
        if let LeaderOp::Edit(request) = ask {
            let (revision, view) = (applied.revision, self.replica.publisher.view());
            // Beyond the history, the current rows have to do.
            let then = self.replica.tables_at(view.tables(), view.revision, revision);
            let rows = request.edits.shown(then.as_ref().unwrap_or(view.tables()));
            return Ok(RequestOutcome::Edited(
                EditReply { revision, rows, is_replayed: true, ..EditReply::default() }.into(),
            ));
        }
        if !matches!(ask, LeaderOp::Apply { .. } | LeaderOp::Rollback { .. }) {
            return Ok(RequestOutcome::Revision(applied));
        }
        let lines = match self.replica.change(applied.revision) {
            Ok((before, change)) => lines(&change, &before),
            Err(TableStoreError::NoRevision { .. }) => Vec::new(),
            Err(error) => return Err(error),
        };
        Ok(RequestOutcome::Revision(DocumentApplyOutcome { lines, ..applied }))
    }

    fn one(&mut self, id: RequestId, ask: &LeaderOp) -> Result<PlannedChange, TableStoreError> {
        ask.check()?;
        match ask {
            LeaderOp::Propose { change, by, expect, rebase } => {
                self.expect(expect.filter(|_| rebase.is_none()))?;
                if let Some((expected, rebase)) = expect.zip(rebase.as_ref()) {
                    let mut after = self.tables.clone();
                    after.apply_unchecked(change);
                    rebase.check(self.replica, (expected, self.revision), &self.tables, &after)?;
                }
                self.make(id, change, by, None, Vec::new())
            }
            LeaderOp::Edit(request) => self.edit(id, request),
            LeaderOp::Apply { document, prune, by, expect } => {
                self.expect(*expect)?;
                let change = change_of(&self.tables, document, *prune)?;
                let lines = lines(&change, &self.tables);
                self.make(id, &change, by, None, lines)
            }
            LeaderOp::Rollback { to, by, expect } => {
                self.expect(*expect)?;
                let target = self.replica.tables_at(&self.tables, self.revision, *to)?;
                let change = self.tables.diff(&target);
                let lines = lines(&change, &self.tables);
                self.make(id, &change, by, Some(*to), lines)
            }
            LeaderOp::Commit { import, pieces, replace, by, expect, rebase } => {
                self.expect(expect.filter(|_| rebase.is_none()))?;
                self.commit(id, (*import, *pieces), replace, by, expect.zip(rebase.as_ref()))
            }
            LeaderOp::Cluster(_)
            | LeaderOp::Stage { .. }
            | LeaderOp::Discard { .. }
            | LeaderOp::ReadIndex
            | LeaderOp::Side(_)
            | LeaderOp::AddLearner { .. }
            | LeaderOp::SetVoters(_)
            | LeaderOp::RemoveLearner(_) => Err(misplaced()),
        }
    }

    fn edit(&mut self, id: RequestId, request: &EditRequest) -> Result<PlannedChange, TableStoreError> {
        let EditRequest { edits, dry_run, by } = request;
        let EditOutcome { change, after, mut losses } =
            edits.apply_on(&self.tables, &self.nodes).map_err(TableStoreError::Edit)?;
        losses.extend(self.replica.side.losses(&self.tables, &after));
        if !losses.is_empty() && !edits.permits.losses {
            let refusal =
                |loss| EditError::new(EditErrorCode::Unconfirmed, loss, "if that is intended, add `confirm=true`");
            return Err(TableStoreError::Edit(losses.into_iter().map(refusal).collect()));
        }
        let (rows, lines) = (edits.shown(&after), lines(&change, &self.tables));
        let mut reply = Box::new(EditReply { revision: self.revision, rows, lines, losses, is_replayed: false });
        if !dry_run && let PlannedChange::Revision(mut made) = self.make(id, &change, by, None, Vec::new())? {
            reply.revision = made.info.revision;
            made.edited = Some(reply);
            return Ok(PlannedChange::Revision(made));
        }
        Ok(PlannedChange::Answered(Ok(RequestOutcome::Edited(reply))))
    }

    fn expect(&self, expected: Option<Revision>) -> Result<(), TableStoreError> {
        match expected {
            Some(expected) if expected != self.revision => {
                Err(TableStoreError::Moved { expected, found: self.revision })
            }
            Some(_) | None => Ok(()),
        }
    }

    fn make(
        &mut self,
        id: RequestId,
        change: &Change,
        by: &Authorship,
        rollback_to: Option<Revision>,
        lines: Vec<String>,
    ) -> Result<PlannedChange, TableStoreError> {
        let delta = self.checked(change)?;
        if delta.is_empty() {
            return Ok(PlannedChange::Answered(Ok(RequestOutcome::Revision(DocumentApplyOutcome {
                revision: self.revision,
                lines,
            }))));
        }
        self.revision += 1;
        let info = describe(self.revision, delta.counts(), by, rollback_to);
        let rows = delta.into_change();
        let is_apart = size(&rows) > MAX_INLINE_CHANGE_ROWS || limits::length(&rows) > MAX_INLINE_CHANGE_BYTES;
        Ok(PlannedChange::Revision(Box::new(PlannedRevision {
            id,
            info,
            staged: None,
            rows,
            is_apart,
            lines,
            edited: None,
        })))
    }

    /// Applies a change to the draft if the result is valid.
    fn checked(&mut self, change: &Change) -> Result<RecordedDiff, TableStoreError> {
        limits::check_rows(&change.put, None)?;
        let before = self.tables.clone();
        let delta = delta::make(&mut self.tables, change);
        let verdict = self.nodes.withheld.check(delta.rows(), None).and_then(|()| self.tables.validate_since(&before));
        if let Err(errors) = verdict.and_then(|()| self.replica.side.check_tables(&before, &self.tables)) {
            self.tables = before;
            return Err(TableStoreError::Refused(errors));
        }
        Ok(delta)
    }

    /// Plans the commit of an import whose rows have all been replicated. The only rows left to write are those that
    /// clear the rate decks and routing plans listed in `replace`.
    fn commit(
        &mut self,
        id: RequestId,
        (import, pieces): (RequestId, u32),
        replace: &[RowKey],
        by: &Authorship,
        rebase: Option<(Revision, &ImportRebaseConditions)>,
    ) -> Result<PlannedChange, TableStoreError> {
        let engine = &self.replica.engine;
        let open = self.replica.summary().imports;
        let there = open.iter().find(|(open, _)| *open == import).map_or(0, |(_, pieces)| *pieces);
        // There are more chunks if an earlier attempt was overtaken by another change. The remainder is rewritten.
        if there < pieces {
            return Err(TableStoreError::Fault(format!(
                "only {there} of {pieces} chunks of the import arrived; import again"
            )));
        }
        let mut first = heads(engine, import, pieces)?;
        let rows = self.replacement(&first, replace);
        first.put.extend(rows.put.iter().cloned());
        first.delete.extend(rows.delete.iter().cloned());
        let after = filled(engine, import, pieces, &self.tables, &first)?;
        if let Some((expected, rebase)) = rebase {
            rebase.check(self.replica, (expected, self.revision), &self.tables, &after)?;
        }
        after.validate().map_err(TableStoreError::Refused)?;
        self.replica.side.check_tables(&self.tables, &after).map_err(TableStoreError::Refused)?;
        let (mut counts, mut newer) = (ChangedRowCounts::default(), Ok(()));
        self.tables.steps(&after, |step| {
            give_way();
            counts.add(&step);
            if newer.is_ok() {
                newer = self.nodes.withheld.check(step.row(), None);
            }
        });
        newer.map_err(TableStoreError::Refused)?;
        if counts.is_none() {
            return Ok(PlannedChange::Answered(Ok(RequestOutcome::revision(self.revision))));
        }
        self.tables = after;
        self.revision += 1;
        let info = describe(self.revision, counts, by, None);
        let staged = Some((import, pieces));
        Ok(PlannedChange::Revision(Box::new(PlannedRevision {
            id,
            info,
            staged,
            rows,
            is_apart: true,
            lines: Vec::new(),
            edited: None,
        })))
    }

    /// Builds the change that empties the rate decks and routing plans in `replace`, before an import fills them. It
    /// deletes each one, and recreates its own row (without rates or routes) if the import does not contain that row.
    fn replacement(&self, heads: &Change, replace: &[RowKey]) -> Change {
        let imported: BTreeSet<RowKey> = heads.put.iter().map(Row::key).collect();
        let heads = replace.iter().filter(|key| !imported.contains(key)).filter_map(|key| self.tables.get(key));
        Change { put: heads.collect(), delete: replace.to_vec() }
    }
}

/// The change that a document requires.
pub(crate) fn change_of(before: &Tables, document: &Document, prune: bool) -> Result<Change, TableStoreError> {
    let scope = if prune { ApplyScope::Declare } else { ApplyScope::Merge };
    let mut change = before.plan_change(document, scope).map_err(TableStoreError::Refused)?;
    if !prune {
        without_stale_bodies(before, document, &mut change)?;
    }
    Ok(change)
}

/// Extends a merge to delete the routes and rates that the document omits from the plans and decks it lists.
fn without_stale_bodies(before: &Tables, document: &Document, change: &mut Change) -> Result<(), TableStoreError> {
    let mut listed = BTreeMap::<RowKey, BTreeSet<RowKey>>::new();
    for key in document.rows().map(Row::key) {
        match owner(&key) {
            Some(owner) => drop(listed.entry(owner).or_default().insert(key)),
            // A deck listed without rates keeps its existing ones, which may have been imported.
            None if matches!(key, RowKey::Plan(_)) => drop(listed.entry(key).or_default()),
            None => {}
        }
    }
    let mut stale = Vec::new();
    for (owner, rows) in &listed {
        let there = if let RowKey::Plan(name) = owner {
            before.plans().get(name).map_or_else(Vec::new, |plan| keys(plan.rows()))
        } else if let RowKey::Deck(name) = owner {
            before.decks().get(name).map_or_else(Vec::new, |deck| keys(deck.rows()))
        } else {
            Vec::new()
        };
        stale.extend(there.into_iter().filter(|key| key != owner && !rows.contains(key)));
    }
    // Do not list keys that the change already deletes.
    let gone: BTreeSet<&RowKey> = change.delete.iter().collect();
    stale.retain(|key| !gone.contains(key));
    if !stale.is_empty() {
        change.delete.extend(stale);
        before.clone().apply(change).map_err(TableStoreError::Refused)?;
    }
    Ok(())
}

/// The diff of a change, truncated to fit one reply.
pub(crate) fn lines(change: &Change, before: &Tables) -> Vec<String> {
    change.first_lines(before, MAX_DIFF_LINES, MAX_DIFF_BYTES)
}

fn size(change: &Change) -> usize {
    change.put.len() + change.delete.len()
}

fn keys(rows: impl Iterator<Item = Row>) -> Vec<RowKey> {
    rows.map(|row| row.key()).collect()
}

fn describe(
    revision: Revision,
    counts: ChangedRowCounts,
    by: &Authorship,
    rollback_to: Option<Revision>,
) -> RevisionInfo {
    let Authorship { who, token, comment } = by.clone();
    let ChangedRowCounts { added, changed, deleted } = counts;
    RevisionInfo { revision, at: now(), who, token, comment, added, changed, deleted, rollback_to, digest: None }
}

fn now() -> Wall {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Wall(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn key_reused() -> TableStoreError {
    let what = "this idempotency key was used for a different request";
    TableStoreError::Edit(vec![EditError::new(EditErrorCode::KeyReused, what, "use a new key for each request")])
}

fn misplaced() -> TableStoreError {
    TableStoreError::Fault("it changes no rows".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::replica::LogPayload;
    use crate::store::KeyValueEngine;
    use crate::{Options, Storage};

    fn rows(text: &str) -> Vec<Row> {
        let document = Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("it reads");
        document.rows().cloned().collect()
    }

    fn staged(import: RequestId, piece: u32, change: &Change) -> Command {
        let body = serde_json::to_vec(change).expect("JSON").into();
        Command::Stage { import, piece, length: 0, body }
    }

    /// The header row of a replaced deck is only in the chunks that the leader adds, which remain staged from the first
    /// attempt.
    #[test]
    fn import_is_unchanged_when_its_commit_is_retried() {
        let options = Options::meshed(Storage::Memory);
        let replica =
            Replica::open(Arc::new(KeyValueEngine::open(&Storage::Memory).expect("memory")), &options).expect("empty");
        let leader = openraft::impls::leader_id_adv::LeaderId { term: 1, node_id: 1 };
        let mut index = 0;
        let mut apply = |command: Command| {
            index += 1;
            let id = crate::raft_types::EntryId::new(leader, index);
            replica
                .apply(vec![(id, LogPayload::Command(command))])
                .expect("it is applied")
                .remove(0)
                .expect("it is done")
        };
        let id = |number| RequestId { process: 1, number };
        let deck = "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"0.01\"\n";
        let (there, import) = (rows(deck), id(7));
        let info = describe(1, ChangedRowCounts::default(), &Authorship::default(), None);
        let made = crate::command::RevisionEntry {
            id: id(1),
            info,
            change: Change { put: there.clone(), delete: Vec::new() },
        };
        apply(Command::Change(crate::command::ChangeEntry { base: 0, revisions: vec![made], ..Default::default() }));
        let rate = rows(&deck.replace("44", "49")).into_iter().filter(|row| matches!(row, Row::Rate(_))).collect();
        apply(staged(import, 0, &Change { put: rate, delete: Vec::new() }));
        let replace = vec![RowKey::Deck("d".into())];
        let ask =
            LeaderOp::Commit { import, pieces: 1, replace, by: Authorship::default(), expect: None, rebase: None };
        let ask = [(id(2), Arc::new(ask))];
        let mut tries = Vec::new();
        for _ in 0..2 {
            let ProposalBatchPlan { planned, .. } = plan(&replica, &ask).expect("it is planned");
            let [PlannedChange::Revision(revision)] = &planned[..] else { panic!("{planned:?}") };
            assert_eq!((revision.rows.put.as_slice(), revision.rows.delete.len()), (&there[..1], 1));
            apply(staged(import, 1, &revision.rows));
            tries.push(revision.info.clone());
        }
        let info = tries.remove(1);
        let commit = Command::CommitStaged { id: id(2), import, pieces: 2, base: 1, info };
        assert_eq!(apply(commit), RequestOutcome::revision(2));
        let view = replica.publisher.view();
        let rates: Vec<String> = view.tables().decks()["d"].rates().map(|rate| rate.prefix.to_string()).collect();
        assert_eq!(rates, ["49"]);
    }
}
