//! A node's part of the cluster's history: it delivers rows to two nodes, sends queries to a holder, and answers the
//! requests of other nodes.

mod audit;
mod call_index;
mod maintenance;
mod tallies;

use crate::cluster::{ClusterAccess, ClusterMember, REPLICATION_FACTOR, by_priority};
use crate::database::{Database, TOTALS_TIMEOUT};
use crate::day::day_of;
use crate::error::{Result, failed};
use crate::files::{AddedCsvFileScan, forget_loaded_files, is_storable};
use crate::privacy::{NumberErasure, NumberErasures, RedactionRules};
use crate::wire::{DayCopy, EncodedRows, NodeHistoryStatus, PeerReply, Request};
use cdr::{Cdr, Error, Page, RejectedRow, Search, Sink, Store, Totals, TotalsQuery};
use kv_store::MemoryStore;
use parking_lot::Mutex;
use primitives::clock::Wall;
use proto::legacy;
use proto::{AccessHistoryReply, AccessHistoryRequest, WireConvert as _};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use audit::NodeRowCounts;

/// The timeout of a request other than a query.
const PEER_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a query is retried while this node is starting.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most bytes of rows per request, unless one row is larger.
const MAX_APPEND_REQUEST_BYTES: usize = 400 << 10;

/// The settings of a node's history.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory of the database.
    pub folder: PathBuf,
    /// Replaces the database on disk in a simulation.
    pub memory: Option<MemoryStore>,
    /// Whether the node takes part in the history.
    pub is_on: bool,
}

/// The cluster's CDR history, as reached from one node. Clones share their state.
#[derive(Clone)]
pub struct History(Arc<LocalHistoryNode>);

struct LocalHistoryNode {
    options: Options,
    cluster: Box<dyn ClusterAccess>,
    /// Opened at first use, so that a failure does not stop the node from carrying calls.
    database: Mutex<Option<Arc<Database>>>,
    progress: Mutex<ReplicationProgress>,
    legacy: legacy::history::PagedReplyServer,
    /// Held while days are rewritten or deleted.
    changing_days: Mutex<()>,
}

#[derive(Default)]
struct ReplicationProgress {
    /// The members that have the history switched off.
    switched_off: BTreeSet<u64>,
    /// For each member, the time before which it had delivered its rows when it was last asked.
    delivered: BTreeMap<u64, Wall>,
    /// The same for this node, at present.
    own_delivered: Wall,
    has_loaded_files: bool,
    /// Another node's erasures, while this node has the history switched off or cannot open its database.
    borrowed_erasures: Option<Arc<NumberErasures>>,
    /// Whether this node has got another node's erasures since it started.
    has_compared_erasures: bool,
    census: audit::ExpectedRowCensus,
    additions: AddedCsvFileScan,
    /// Each past day's number of rows at the last check for retention.
    rows_seen: BTreeMap<u64, u64>,
    /// Whether this node is a holder that has caught up, and so answers queries.
    is_ready: bool,
    /// Since when the history has received every node's rows; `None` until a holder has reported it.
    kept_since: Option<Wall>,
    complete_until: Wall,
    /// Until when queries wait for a holder to become ready, because this node has just started.
    starting_until: Option<Instant>,
}

impl History {
    /// Creates a node's history. It stays incomplete until its [`History::jobs`] run.
    #[must_use]
    pub fn new(options: Options, cluster: Box<dyn ClusterAccess>) -> Self {
        if !options.is_on {
            forget_loaded_files(&options.folder);
        }
        let (database, progress, legacy, changing_days) = Default::default();
        Self(Arc::new(LocalHistoryNode { options, cluster, database, progress, legacy, changing_days }))
    }

    /// Whether this node takes part in the history.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.0.options.is_on
    }

    /// Whether this node or another is known to take part in the history.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.is_on() || self.0.progress.lock().has_compared_erasures
    }

    /// The erasures that this node remembers, for a backup.
    ///
    /// # Errors
    /// This node's database cannot be opened.
    pub fn erasures(&self) -> Result<Vec<NumberErasure>> {
        let erasures = if self.is_on() { self.0.database()?.erasures() } else { self.redaction().erasures };
        Ok(erasures.iter().collect())
    }

    /// Applies the erasures of a backup. The other nodes get them in their next round of copying.
    ///
    /// # Errors
    /// This node's database cannot be written.
    pub fn restore_erasures(&self, erasures: &[NumberErasure]) -> Result<()> {
        if self.is_on() {
            return self.0.database()?.merge_erasures(erasures);
        }
        erasures.iter().try_for_each(|erasure| self.0.write(&Request::Erase(*erasure), true))
    }

    /// What to remove from copies of CDRs before they are served. It asks no other node.
    #[must_use]
    pub fn redaction(&self) -> RedactionRules {
        let borrowed = self.0.progress.lock().borrowed_erasures.clone();
        if !self.is_on() {
            return RedactionRules { erasures: borrowed.unwrap_or_default(), ..RedactionRules::default() };
        }
        let erasures = borrowed.or_else(|| Some(self.0.database().ok()?.erasures())).unwrap_or_default();
        let expiry = self.0.cluster.expiry();
        RedactionRules { erasures, first_day: day_of(expiry.rows), first_unmasked_day: day_of(expiry.numbers) }
    }

    /// Like [`Self::redaction`], but in a node's first seconds it waits for the erasures that the node has missed.
    #[must_use]
    pub fn current_redaction(&self) -> RedactionRules {
        let is_behind = || {
            let progress = self.0.progress.lock();
            !progress.has_compared_erasures && progress.starting_until.is_some_and(|until| Instant::now() < until)
        };
        while is_behind() && self.0.stores().iter().any(|member| member.id != self.0.cluster.me()) {
            _ = supervise::wait_for(STARTUP_POLL_INTERVAL, std::future::pending::<()>());
        }
        self.redaction()
    }

    /// Answers a request from [`ClusterAccess::ask`] on another node.
    #[must_use]
    pub fn answer(&self, request: AccessHistoryRequest) -> AccessHistoryReply {
        self.reply(Request::from_wire(request)).into_wire()
    }

    /// Answers a request from [`ClusterAccess::ask_legacy`] on another node.
    #[must_use]
    pub fn answer_legacy(&self, request: &str) -> String {
        self.0.legacy.answer(request, |request| self.reply(request))
    }

    fn reply(&self, request: Option<Request>) -> PeerReply {
        match request.map(|request| self.0.handle(&request)) {
            Some(Ok(reply)) => reply,
            Some(Err(Error::Invalid(why))) => PeerReply::Invalid(why),
            Some(Err(Error::Unavailable(why))) => PeerReply::Unavailable(why),
            None => PeerReply::Unavailable("the node does not support the request".to_owned()),
        }
    }
}

impl Sink for History {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>> {
        let (mut rejected, mut storable) = (Vec::new(), Vec::new());
        for (index, row) in rows.iter().enumerate() {
            if is_storable(row) {
                storable.push(row);
            } else {
                rejected.push(RejectedRow { index, reason: "the row has no `id` or no valid `ended`".to_owned() });
            }
        }
        let (node, requests) = (&self.0, std::cell::LazyCell::new(|| append_requests(&storable)));
        let deliver = |member| {
            if member == node.cluster.me() && node.options.is_on {
                return node.append(&*node.database()?, storable.iter().copied()).map(|()| PeerReply::Done);
            }
            let mut replies = requests.iter().map(|request| node.ask(member, request, PEER_REQUEST_TIMEOUT));
            replies.find(|reply| !matches!(reply, Ok(PeerReply::Done))).unwrap_or(Ok(PeerReply::Done))
        };
        if !storable.is_empty() {
            node.write_by(deliver, false)?;
        }
        Ok(rejected)
    }
}

/// Encodes rows for other nodes.
fn append_requests(rows: &[&Cdr]) -> Vec<Request> {
    let mut bytes = 0;
    let is_last = |row: &&Cdr| {
        bytes += row.values().map(|value| value.len() + 2).sum::<usize>();
        let is_full = bytes >= MAX_APPEND_REQUEST_BYTES;
        if is_full {
            bytes = 0;
        }
        is_full
    };
    rows.split_inclusive(is_last).map(|rows| Request::Append(EncodedRows::new(rows.iter().copied()))).collect()
}

impl Store for History {
    fn search(&self, search: &Search) -> Result<Page> {
        let PeerReply::Page(rows, next) =
            self.0.query(&Request::Search(Box::new(search.clone())), PEER_REQUEST_TIMEOUT)?
        else {
            return Err(unexpected());
        };
        Ok(Page { rows: rows.decode()?, next })
    }

    fn totals(&self, query: &TotalsQuery) -> Result<Totals> {
        let reply = self.0.query(&Request::Totals(query.clone()), TOTALS_TIMEOUT + PEER_REQUEST_TIMEOUT / 2)?;
        if let PeerReply::Totals(totals) = reply { Ok(totals) } else { Err(unexpected()) }
    }

    fn complete_until(&self) -> Result<Wall> {
        // A node of an older release delivers its rows only after its upgrade.
        if self.0.cluster.members().iter().any(|member| !member.has_history) {
            return Ok(Wall::default());
        }
        let reply = self.0.query(&Request::CompleteUntil, PEER_REQUEST_TIMEOUT)?;
        if let PeerReply::CompleteUntil(time) = reply { Ok(time) } else { Err(unexpected()) }
    }

    fn first_loss(&self, span: std::ops::Range<Wall>) -> Option<Wall> {
        self.0.progress.lock().census.first_loss(&span)
    }

    /// Also covers the calls in progress. Every node rewrites its files in the background; one that is down does so
    /// when it returns.
    fn erase(&self, number: &str) -> Result<()> {
        let request = Request::Erase(NumberErasure::new(number, self.0.cluster.now())?);
        self.0.write(&request, true)?;
        // Every node serves CSV files, traces and events. One that misses this learns it in its next round of copying.
        for member in self.0.stores().into_iter().filter(|member| !member.is_down).skip(REPLICATION_FACTOR) {
            let _ = self.0.ask(member.id, &request, PEER_REQUEST_TIMEOUT);
        }
        Ok(())
    }
}

fn unexpected() -> Error {
    failed("a node sent an unexpected reply")
}

impl LocalHistoryNode {
    fn database(&self) -> Result<Arc<Database>> {
        let mut database = self.database.lock();
        if let Some(open) = &*database {
            return Ok(Arc::clone(open));
        }
        let open = match &self.options.memory {
            Some(memory) => Database::in_memory(memory, &self.options.folder)?,
            None => Database::open(&self.options.folder)?,
        };
        Ok(Arc::clone(database.insert(Arc::new(open))))
    }

    /// The members that store rows, by priority.
    fn stores(&self) -> Vec<ClusterMember> {
        let mut members = self.cluster.members();
        let progress = self.progress.lock();
        members.retain(|member| member.has_history && !progress.switched_off.contains(&member.id));
        by_priority(members)
    }

    /// The oldest day that is kept.
    fn first_day(&self) -> u64 {
        let expiry = self.cluster.expiry();
        if expiry.is_agreed { day_of(expiry.rows) } else { 0 }
    }

    fn first_unmasked_day(&self) -> u64 {
        let expiry = self.cluster.expiry();
        if expiry.is_agreed { day_of(expiry.numbers) } else { 0 }
    }

    /// Sends a change to two nodes: the holders, or other nodes in place of holders that fail. One node suffices if all
    /// others are down, so that the last node's rows can still be searched.
    fn write(&self, request: &Request, needs_holders: bool) -> Result<()> {
        self.write_by(|member| self.ask(member, request, PEER_REQUEST_TIMEOUT), needs_holders)
    }

    fn write_by(&self, deliver: impl Fn(u64) -> Result<PeerReply>, needs_holders: bool) -> Result<()> {
        let (mut copies, mut failure) = (0, None);
        for member in self.stores().into_iter().filter(|member| !member.is_down) {
            match deliver(member.id) {
                Ok(PeerReply::Off) => {}
                Ok(_) => copies += 1,
                Err(error) if needs_holders => return Err(error),
                Err(error) => failure = Some(error),
            }
            if copies == REPLICATION_FACTOR {
                return Ok(());
            }
        }
        failure.or_else(|| (copies == 0).then(|| failed("no node can store it"))).map_or(Ok(()), Err)
    }

    /// Like [`Self::ask_holders`], but waits for them during this node's first seconds.
    fn query(&self, request: &Request, timeout: Duration) -> Result<PeerReply> {
        loop {
            let is_starting = self.progress.lock().starting_until.is_some_and(|until| Instant::now() < until);
            match self.ask_holders(request, timeout) {
                Err(Error::Unavailable(_)) if is_starting => {
                    _ = supervise::wait_for(STARTUP_POLL_INTERVAL, std::future::pending::<()>())
                }
                result => return result,
            }
        }
    }

    /// Sends a query to the first holder that answers it, which is this node if possible.
    fn ask_holders(&self, request: &Request, timeout: Duration) -> Result<PeerReply> {
        let (mut holders, me) = (self.stores(), self.cluster.me());
        holders.truncate(REPLICATION_FACTOR);
        holders.sort_by_key(|holder| holder.id != me);
        let mut reason = "its nodes are down".to_owned();
        for holder in holders.iter().filter(|holder| !holder.is_down) {
            match self.ask(holder.id, request, timeout) {
                Ok(PeerReply::Off) => {}
                Err(Error::Unavailable(why)) => reason = why,
                answered => return answered,
            }
        }
        Err(Error::Unavailable(format!("the CDR history is not available: {reason}")))
    }

    fn ask(&self, node: u64, request: &Request, timeout: Duration) -> Result<PeerReply> {
        if node == self.cluster.me() {
            return self.handle(request);
        }
        let reply = if self.cluster.is_legacy(node) {
            legacy::history::ask(request, |message| self.cluster.ask_legacy(node, message, timeout))
                .map_err(Error::Unavailable)?
        } else {
            let reply = self.cluster.ask(node, request.clone().into_wire(), timeout).map_err(Error::Unavailable)?;
            PeerReply::from_wire(reply).ok_or_else(unexpected)?
        };
        let switched_off = &mut self.progress.lock().switched_off;
        if matches!(reply, PeerReply::Off) {
            switched_off.insert(node);
        } else {
            switched_off.remove(&node);
        }
        if let PeerReply::Invalid(why) = reply {
            return Err(Error::Invalid(why));
        }
        if let PeerReply::Unavailable(why) = reply { Err(Error::Unavailable(why)) } else { Ok(reply) }
    }

    fn handle(&self, request: &Request) -> Result<PeerReply> {
        if !self.options.is_on {
            return Ok(PeerReply::Off);
        }
        let database = self.database()?;
        let ready = || {
            let progress = self.progress.lock();
            let behind = || Error::Unavailable("its node is still catching up; try again shortly".to_owned());
            progress.is_ready.then_some(progress.complete_until).ok_or_else(behind)
        };
        Ok(match request {
            Request::Status => PeerReply::Status(self.status(&database)),
            Request::Append(rows) => self.append(&database, &rows.decode()?).map(|()| PeerReply::Done)?,
            Request::Read(DayCopy { day, copy, rows }) => {
                let (rows, next) = database.rows_from(*day, *copy, *rows)?;
                PeerReply::Rows(EncodedRows::new(&rows), next)
            }
            Request::HasCopied(days) => {
                let has = |it: &DayCopy| database.copied(it.day, it.copy).is_ok_and(|rows| rows >= it.rows);
                PeerReply::HasCopied(days.iter().filter(|it| it.day >= self.first_day()).all(has))
            }
            Request::CountCopied(days) => {
                let copied = days.iter().map(|it| Ok(database.copied(it.day, it.copy)?.min(it.rows)));
                PeerReply::Copied(copied.sum::<Result<u64>>()?)
            }
            Request::Calls(calls) => PeerReply::Page(EncodedRows::new(&database.rows_of_calls(calls)?), None),
            Request::Erasures => PeerReply::Erasures(database.erasures().iter().collect()),
            Request::Erase(erasure) => {
                database.erase(*erasure, self.cluster.now(), self.first_day()).map(|()| PeerReply::Done)?
            }
            Request::Search(search) => {
                let Page { rows, next } = ready().and_then(|_| database.search(search))?;
                PeerReply::Page(EncodedRows::new(&rows), next)
            }
            Request::Totals(query) => PeerReply::Totals(ready().and_then(|_| database.totals(query))?),
            Request::CompleteUntil => PeerReply::CompleteUntil(ready()?),
        })
    }

    fn append<'r>(&self, database: &Database, rows: impl IntoIterator<Item = &'r Cdr>) -> Result<()> {
        let first_day = self.first_day();
        let rows = rows.into_iter().filter(|row| day_of(row.ended()) >= first_day);
        // After a failed write, RocksDB accepts no more until it is opened again.
        database.append(rows).inspect_err(|_| *self.database.lock() = None)
    }

    fn status(&self, database: &Database) -> NodeHistoryStatus {
        // The times are read before the days, so that the days cover them.
        let mut status = {
            let progress = self.progress.lock();
            NodeHistoryStatus {
                delivered_until: progress.own_delivered,
                complete_until: progress.complete_until,
                days: Vec::new(),
                erasures: 0,
                expected: progress.census.expected.clone().into_iter().collect(),
                incomplete_days: progress.census.incomplete_days.clone(),
                tallies: progress.census.tallies.list(),
                kept_since: progress.kept_since.filter(|_| progress.is_ready).unwrap_or_default(),
            }
        };
        (status.days, status.erasures) = (audit::days(database), database.erasures().checksum());
        status
    }
}
