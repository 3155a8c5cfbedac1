//! What records charge comes into the ledger, in batches: from a place to a place, which the ledger moves together with the sums.

use super::outbox::Outbox;
use super::outbox::booked::Scale;
use super::outbox::home::{is_former, number_of, number_there};
use super::outbox::reader::Reader;
use super::{Handle, apart};
use crate::cluster::Cluster;
use crate::error::{Error, failed};
use credit::Run;
use ledger::{ALL_RUNS, Booking, Outcome};
use placement::NodeId;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// How often it is looked whether anything is to be booked, where few accounts call. With so many sums it is as long again: each of them is
/// written by all nodes.
pub(crate) const EVERY: Duration = Duration::from_secs(1);
const SUMS: u32 = 200;
/// It never takes longer than that.
const SELDOM: Duration = Duration::from_secs(10);
/// How long the ledger may take.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);

/// What the ledger answers.
pub type Booked<'a> = Pin<Box<dyn Future<Output = Result<Outcome, String>> + Send + 'a>>;

/// Whether something has come to the ledger.
pub type Heard<'a> = Pin<Box<dyn Future<Output = bool> + Send + 'a>>;

/// The ledger, as records need it.
pub trait Ledger: Cluster {
    /// This process, as its calls are lent money; nothing as long as that is not known.
    fn run(&self) -> Option<Run>;

    /// Whether the ledger takes anything now.
    fn is_open(&self) -> bool;

    /// The number of the first row of an outbox that is not booked; nothing if none ever was.
    fn place(&self, outbox: u64) -> Option<u64>;

    /// Says what rows charge, by the tables as they are now.
    fn scale(&self) -> Scale;

    /// Whether the ledger knows of all calls that other nodes have taken over: what these runs were lent, of each node those before a number, is not
    /// free before that.
    fn has_heard_of_heirs<'a>(&'a self, due: &'a [(NodeId, u64)]) -> Heard<'a>;

    /// Books. Whether an error has changed anything is seen by the next place.
    fn book(&self, booking: Booking) -> Booked<'_>;
}

/// The number of the first row of a node that is not in the ledger. Of one that was removed it never changes.
pub(crate) fn booked_of(ledger: &dyn Ledger, node: NodeId) -> u64 {
    let outbox = if is_former(node) { node } else { number_of(&ledger.replicated().id, node) };
    ledger.place(outbox).unwrap_or(0)
}

/// The way of an outbox into the ledger, as far as this process knows it.
pub(crate) struct Progress {
    reader: Reader,
    /// An outbox, and the place that the ledger has told of it last: what is published here may be older.
    told: (u64, Option<u64>),
    /// There were members without a ledger: what was written then does not count.
    was_closed: bool,
    /// Nodes of which the ledger knows that everything is booked.
    settled: BTreeSet<NodeId>,
    /// How many sums were booked the last time.
    sums: u32,
}

impl Default for Progress {
    fn default() -> Self {
        Self { reader: Reader::at(0), told: (0, None), was_closed: false, settled: BTreeSet::new(), sums: 0 }
    }
}

impl Handle {
    /// Books all that there is, unless the ledger is out of reach: then it is tried again. Answers after which time.
    pub(crate) async fn book(&self, ledger: Option<&dyn Ledger>) -> Duration {
        let Some(ledger) = ledger else { return SELDOM };
        let mut progress = self.booking.lock().await;
        progress.sums = 0;
        match progress.book(&self.outbox, ledger).await {
            Ok(true) => self.outbox.state().note_heard(supervise::now().mono),
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "ledger: failed to post call charges; retrying"),
        }
        (EVERY * (1 + progress.sums / SUMS)).min(SELDOM)
    }

    /// The same, but nobody waits for long: whoever writes files goes on without.
    pub(crate) async fn book_in_time(&self, ledger: Option<&dyn Ledger>) {
        // What was begun is done by the next one, who finds the ledger where it is.
        let _ = tokio::time::timeout(PATIENCE, self.book(ledger)).await;
    }
}

impl Progress {
    /// Whether the ledger has everything then.
    pub(crate) async fn book(&mut self, outbox: &Arc<Outbox>, ledger: &dyn Ledger) -> Result<bool, Error> {
        if !ledger.is_open() {
            self.was_closed = true;
            return Ok(false);
        }
        let Some(run) = ledger.run().filter(|_| ledger.is_settled()) else { return Ok(false) };
        let cluster = ledger.replicated();
        let number = number_of(&cluster.id, run.node);
        loop {
            let told = Some(self.told).filter(|(outbox, _)| *outbox == number).and_then(|(_, place)| place);
            let place = ledger.place(number).max(told);
            let booking = |until| Booking {
                node: run.node,
                outbox: number,
                after: place,
                until,
                charges: Vec::new(),
                settled: Vec::new(),
            };
            let Some(place) = place else {
                let until = self.begin(outbox, ledger)?;
                self.enter(outbox, ledger, booking(until)).await?;
                continue;
            };
            let (mut reader, mut scale, outbox_there) = (self.reader.clone(), ledger.scale(), Arc::clone(outbox));
            let others = cluster.members().values().filter(|member| member.id != run.node && !member.witness);
            let others: Vec<NodeId> = others.map(|member| member.id).collect();
            let read = apart(outbox_there, move |outbox| {
                let sums = outbox.charges(&mut reader, (place, run), &others, &mut scale)?;
                Ok::<_, Error>((reader, sums))
            });
            let (reader, sums) = read.await.map_err(failed)??;
            let mut settled = if sums.settles { self.to_settle(outbox, ledger, run) } else { Vec::new() };
            if !settled.is_empty() && !ledger.has_heard_of_heirs(&settled).await {
                settled.clear();
            }
            if sums.charges.is_empty() && settled.is_empty() {
                outbox.state().note_booked(sums.until)?;
                self.reader = reader;
            } else {
                self.sums = self.sums.saturating_add(u32::try_from(sums.charges.len()).unwrap_or(u32::MAX));
                let booking = Booking { charges: sums.charges, settled: settled.clone(), ..booking(sums.until) };
                if !self.enter(outbox, ledger, booking).await? {
                    // It goes on from where the ledger is.
                    self.reader = Reader::at(0);
                    continue;
                }
                self.reader = reader;
                self.settled.extend(settled.into_iter().map(|(node, _)| node));
            }
            if !sums.is_cut {
                return Ok(true);
            }
        }
    }

    /// From where on this outbox is booked.
    fn begin(&self, outbox: &Outbox, ledger: &dyn Ledger) -> Result<u64, Error> {
        let formers: Vec<u64> = outbox.state().homes.formers().collect();
        let former = formers.into_iter().filter_map(|former| ledger.place(former)).max().unwrap_or(0);
        outbox.state().begin_booking(former, self.was_closed)
    }

    /// Whether the ledger has taken it. If not, it is somewhere else, which is known then.
    async fn enter(&mut self, outbox: &Outbox, ledger: &dyn Ledger, booking: Booking) -> Result<bool, Error> {
        let (number, until) = (booking.outbox, booking.until);
        let answer = tokio::time::timeout(PATIENCE, ledger.book(booking)).await;
        match answer.map_err(|_| failed("the ledger timed out"))?.map_err(failed)? {
            Outcome::Done => {
                self.told = (number, Some(until));
                outbox.state().note_booked(until)?;
                Ok(true)
            }
            Outcome::Elsewhere(place) => {
                self.told = (number, place);
                Ok(false)
            }
            Outcome::Stranger => Err(failed("this node is no longer a member of its cluster")),
            Outcome::Known(_) | Outcome::NoAccount => Err(failed("unexpected response from the ledger")),
        }
    }

    /// The nodes of which everything is booked now, as far as the ledger does not know it: this one's earlier runs, and those that were removed
    /// and whose rows this one has taken over.
    fn to_settle(&self, outbox: &Outbox, ledger: &dyn Ledger, run: Run) -> Vec<(NodeId, u64)> {
        let (cluster, taken) = (ledger.replicated(), outbox.state().kept.taken_over());
        // One of a cluster before had its number in this ledger only if it knows its outbox.
        let had = |node: &NodeId| !is_former(*node) || ledger.place(*node).is_some();
        let removed = taken.into_iter().filter(had).map(number_there).filter(|node| cluster.was_removed(*node));
        let all = std::iter::once((run.node, run.number)).chain(removed.map(|node| (node, ALL_RUNS)));
        all.filter(|(node, _)| !self.settled.contains(node)).collect()
    }
}
