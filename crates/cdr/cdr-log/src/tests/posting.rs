//! Each row's charge is posted to the ledger exactly once, whatever fails in between.

use super::prices::priced;
use super::*;
use crate::outbox::owner::number_of;
use crate::posting::{ChargedReplicaRows, CreditReportFuture, Ledger, PostingFuture, PostingProgress};
use bytes::Bytes;
use ledger::credit::{BalanceAndDailyAmounts, BalanceOperation, CreditRequest, Money, NodeRun};
use ledger::{ApplyContext, CdrPosting, Change};
use parking_lot::Mutex;
use placement::{ClusterChange, Liveness, Member, NodeId, PROTOCOL_VERSION};
use schema::Tables;

/// A node of a cluster of two, and the ledger of that cluster.
pub(super) struct Node {
    me: NodeId,
    run: u64,
    pub(super) books: Arc<Mutex<ledger::Ledger>>,
    /// The ledger entries, in the order of writing.
    pub(super) entries: Arc<Mutex<Vec<ledger::LedgerEntry>>>,
    pub(super) tables: Tables,
    cluster: Arc<placement::Cluster>,
    /// The answer to the next booking is lost.
    pub(super) loses: AtomicBool,
    /// The nodes that took calls over have reported them to the ledger.
    hears: AtomicBool,
}

fn member(name: &str) -> Member {
    Member {
        id: 0,
        name: name.into(),
        site: name.into(),
        mesh: "127.0.0.1:7060".into(),
        http: "".into(),
        sip: Vec::new(),
        witness: false,
        incarnation: 0,
        liveness: Liveness::Up,
        protocol: PROTOCOL_VERSION,
    }
}

impl Node {
    pub(super) fn new() -> Self {
        let mut cluster = placement::Cluster::default();
        cluster.apply(&ClusterChange::Found { id: "c".into(), secret: [0; 32], founder: member("fra-1") });
        cluster.apply(&ClusterChange::Join(member("lon-1")));
        Self {
            me: 1,
            run: 1,
            books: Arc::default(),
            entries: Arc::default(),
            tables: Tables::default(),
            cluster: Arc::new(cluster),
            loses: false.into(),
            hears: true.into(),
        }
    }

    /// The next process of this node, or another node.
    pub(super) fn next(&self, me: NodeId) -> Self {
        let books = Arc::clone(&self.books);
        let cluster = Arc::clone(&self.cluster);
        let entries = Arc::clone(&self.entries);
        let tables = self.tables.clone();
        Self { me, run: self.run + 1, books, entries, tables, cluster, loses: false.into(), hears: true.into() }
    }

    pub(super) fn apply(&self, change: &Change) -> ledger::ChangeOutcome {
        let (outcome, writes) =
            self.books.lock().apply(change, ApplyContext { tables: &self.tables, cluster: &self.cluster }, &[]);
        self.entries.lock().extend(writes.entries);
        outcome
    }

    fn spent(&self) -> i64 {
        self.books.lock().books().book("acme").map_or(0, |book| book.charged().0)
    }

    fn booked(&self) -> u64 {
        self.posting_cursor(number_of("c", self.me)).unwrap_or(0)
    }
}

impl ClusterAccess for Node {
    fn own_node_id(&self) -> NodeId {
        self.me
    }

    fn incarnation(&self) -> u64 {
        1
    }

    fn replicated_state(&self) -> Arc<placement::Cluster> {
        Arc::clone(&self.cluster)
    }

    fn has_finished_starting(&self) -> bool {
        true
    }

    fn reachable_peers(&self) -> Vec<Peer> {
        Vec::new()
    }

    fn body_encoding_for(&self, _: NodeId) -> proto::BodyEncoding {
        proto::BodyEncoding::Protobuf
    }

    fn ask_node(&self, _: NodeId, _: Bytes, _: Duration) -> PeerResponseFuture<'_> {
        Box::pin(async { None })
    }

    fn has_call(&self, _: call_record::CallId) -> bool {
        false
    }

    fn takeover_claims(&self, _: &[CallId]) -> TakeoverClaims {
        TakeoverClaims::default()
    }
}

impl Ledger for Node {
    fn node_run(&self) -> Option<NodeRun> {
        Some(NodeRun { node: self.me, number: self.run })
    }

    fn is_open(&self) -> bool {
        true
    }

    fn posting_cursor(&self, outbox: u64) -> Option<u64> {
        self.books.lock().place(outbox)
    }

    fn outboxes_with_cursor(&self) -> Vec<u64> {
        self.books.lock().logs()
    }

    fn restored_until(&self) -> RestoreChargedUntilByNode {
        self.books.lock().restored_until()
    }

    fn charge_calculator(&self) -> ChargeFn {
        crate::charge_calculator(self.tables.clone())
    }

    fn successors_have_reported<'a>(&'a self, _: &'a [(NodeId, u64)]) -> CreditReportFuture<'a> {
        Box::pin(async { self.hears.load(Ordering::Relaxed) })
    }

    fn note_inherited(&self, _: schema::Name) -> crate::PostingFuture<'_> {
        unreachable!("no node is removed")
    }

    fn post_charges(&self, booking: CdrPosting) -> PostingFuture<'_> {
        let outcome = self.apply(&Change::Book(booking));
        let is_lost = self.loses.swap(false, Ordering::Relaxed);
        Box::pin(async move { if is_lost { Err("the answer was lost".to_owned()) } else { Ok(outcome) } })
    }
}

/// The cost of one call in these tests, in millionths.
const CALL_COST: i64 = 60_000;

#[tokio::test]
async fn rows_are_posted_once_except_those_of_earlier_releases() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    outbox.put_closed_row(&priced(1)).expect("kept");
    drop(outbox);
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = Node::new();
    let mut progress = PostingProgress::default();
    for call in 2..5 {
        outbox.put_closed_row(&priced(call)).expect("kept");
        outbox.put_closed_row(&row(100 + call, 1)).expect("kept");
    }
    assert!(progress.post_pending_charges(&outbox, &node).await.expect("booked"));
    assert_eq!(node.spent(), 3 * CALL_COST);
    assert!(progress.post_pending_charges(&outbox, &node).await.expect("nothing is new"));
    outbox.put_closed_row(&priced(9)).expect("kept");
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(node.spent(), 4 * CALL_COST);
}

#[tokio::test]
async fn crash_before_the_cursor_is_saved_posts_nothing_twice() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = Node::new();
    let mut progress = PostingProgress::default();
    outbox.put_closed_row(&priced(1)).expect("kept");
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    outbox.put_closed_row(&priced(2)).expect("kept");
    node.loses.store(true, Ordering::Relaxed);
    assert!(progress.post_pending_charges(&outbox, &node).await.is_err());
    assert_eq!(node.spent(), 2 * CALL_COST, "the ledger has it");
    // The process dies, with a call that is up, and one that ends before the next one books.
    outbox.put_open_row(&CdrRow { ended: Wall(T0 + 2_000), duration_ms: 0, ..priced(3) }).expect("kept");
    drop(outbox);
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = node.next(1);
    assert_eq!(close_orphans(&outbox), 1);
    outbox.put_closed_row(&priced(4)).expect("kept");
    let mut progress = PostingProgress::default();
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    let rows_cost: Money = {
        outbox.export_all(ExportThrottle::unthrottled()).expect("exports");
        let amount = |row: &read::RowByColumnName| row["sell_amount"].parse().map_or(Money::ZERO, Money::of_charge);
        all(dir.path()).iter().map(amount).sum()
    };
    assert_eq!(node.spent(), rows_cost.0, "as the records have it, to the last digit");
    assert!(node.spent() >= 3 * CALL_COST);
}

#[tokio::test]
async fn posting_with_a_lost_response_is_found_in_the_ledger() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = Node::new();
    let mut progress = PostingProgress::default();
    for call in 0..20 {
        outbox.put_closed_row(&priced(call)).expect("kept");
        node.loses.store(call % 3 == 0, Ordering::Relaxed);
        let _ = progress.post_pending_charges(&outbox, &node).await;
    }
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(node.spent(), 20 * CALL_COST);
}

#[tokio::test]
async fn csv_export_waits_only_for_a_responsive_ledger() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = Node::new();
    outbox.put_closed_row(&priced(1)).expect("kept");
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 1, "there is no ledger");
    let mut progress = PostingProgress::default();
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    outbox.lock_state().note_ledger_up_to_date(supervise::now().mono);
    outbox.put_closed_row(&priced(2)).expect("kept");
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 0);
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(
        (outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), node.spent()),
        (1, 2 * CALL_COST)
    );
}

/// The ledger knows more rows than the disk: new ones must not take their numbers.
#[tokio::test]
async fn node_restored_from_an_image_posts_its_new_rows() {
    let dir = tempfile::tempdir().expect("a folder");
    let node = Node::new();
    let memory = MemoryFolder::default();
    let open = |memory: &MemoryFolder| {
        let options = Options { memory: Some(memory.clone()), ..options(dir.path()) };
        Arc::new(Outbox::open(options).expect("opens"))
    };
    let outbox = open(&memory);
    let mut progress = PostingProgress::default();
    outbox.put_closed_row(&priced(1)).expect("kept");
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    outbox.sync_with_heartbeat().expect("synced");
    let image = memory.boot_image();
    for call in 2..6 {
        outbox.put_closed_row(&priced(call)).expect("kept");
    }
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!((node.spent(), node.booked()), (5 * CALL_COST, 5));
    drop(outbox);
    let outbox = open(&image);
    let node = node.next(1);
    let mut progress = PostingProgress::default();
    outbox.put_closed_row(&priced(6)).expect("it ends before the ledger answers");
    progress.post_pending_charges(&outbox, &node).await.expect("it sees where the ledger is");
    outbox.put_closed_row(&priced(7)).expect("kept");
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(node.spent(), 7 * CALL_COST);
    // Only now does a replica answer, with the last row that was posted and one that was not.
    let replicated = [(4, 5), (5, 8)].map(|(number, call)| {
        op::KeyValueOp::Put(
            op::row_key(number).to_vec(),
            FinishedRow::of_this_node(priced(call)).encode().expect("written"),
        )
    });
    outbox.restore_from_replica(supervise::now().wall, replicated.to_vec(), node.booked()).expect("stored");
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(node.spent(), 8 * CALL_COST);
    assert_eq!(outbox.export_all(ExportThrottle::unthrottled()).expect("exports"), 5, "each call once");
}

fn ended_at(second: u64) -> CdrRow {
    CdrRow { ended: Wall(T0 + second * 1_000), ..priced(second) }
}

/// A new cluster whose restore has charged the calls of fra-1 up to this second.
fn restored(second: u64) -> Node {
    let node = Node::new();
    let restored_until = [("fra-1".into(), ended_at(second).ended)].into();
    let begin =
        ledger::RecoveryStep::Begin { cluster: "lost".into(), made: Wall(1), has_invoicing: false, restored_until };
    node.apply(&Change::Recover(begin));
    node
}

#[tokio::test]
async fn a_node_that_joins_after_a_restore_posts_only_what_the_restore_has_not_charged() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    PostingProgress::default().post_pending_charges(&outbox, &Node::new()).await.expect("booked");
    [11, 13, 12, 14].into_iter().for_each(|second| outbox.put_closed_row(&ended_at(second)).expect("kept"));
    drop(outbox);
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = restored(13);
    outbox.put_closed_row(&ended_at(10)).expect("a call that the crash interrupted");
    PostingProgress::default().post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(node.spent(), 2 * CALL_COST);
}

#[test]
fn a_replica_from_a_lost_cluster_posts_only_what_the_restore_has_not_charged() {
    let charged = ChargedReplicaRows::of_node(&restored(13), number_of("lost", 2));
    let has = |writer, second| charged.is_charged(writer, 0, &FinishedRow::of_this_node(ended_at(second)));
    assert_eq!([has("fra-1", 13), has("fra-1", 14), has("lon-1", 13)], [true, false, false]);
}

#[tokio::test]
async fn a_rescue_does_not_forget_what_a_lost_node_has_posted() {
    let dir = tempfile::tempdir().expect("a folder");
    let lost = Node::new();
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    outbox.put_closed_row(&priced(1)).expect("kept");
    PostingProgress::default().post_pending_charges(&outbox, &lost).await.expect("booked");
    let survivor = Node { cluster: Arc::new(lost.cluster.rescued(2, "rescued".to_owned())), ..lost.next(2) };
    let has = |number| {
        ChargedReplicaRows::of_node(&survivor, 1).is_charged("fra-1", number, &FinishedRow::of_this_node(priced(1)))
    };
    assert_eq!([has(0), has(1)], [true, false]);
}

#[tokio::test]
async fn credit_of_an_earlier_process_is_freed_once_its_successors_have_reported() {
    let dir = tempfile::tempdir().expect("a folder");
    let former = Node::new();
    let run = former.node_run().expect("it has one");
    let request =
        CreditRequest { run, sequence: 1, uses: BalanceAndDailyAmounts::both(Money(5)), ..CreditRequest::default() };
    let tables = Tables::default();
    let lend = Change::Enter(vec![BalanceOperation::Lend { account: "acme".into(), request }]);
    former.books.lock().apply(&lend, ApplyContext { tables: &tables, cluster: &former.cluster }, &[]);
    let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
    let node = former.next(1);
    {
        let mut state = outbox.lock_state();
        state.recovery.asked.insert(2);
        // All that it had left has been in the ledger for long.
        state.check_earlier_charges_complete(u64::MAX, &[], primitives::clock::Instant::ORIGIN);
    }
    let mut progress = PostingProgress::default();
    let lent = || node.books.lock().books().lent("acme");
    node.hears.store(false, Ordering::Relaxed);
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(lent(), Money(5), "somebody has its calls and has not said so");
    node.hears.store(true, Ordering::Relaxed);
    progress.post_pending_charges(&outbox, &node).await.expect("booked");
    assert_eq!(lent(), Money::ZERO);
}

#[test]
fn the_posted_flag_is_stored_where_older_releases_ignore_it() {
    let found = FinishedRow { is_booked: true, ..FinishedRow::of_this_node(priced(1)) };
    let bytes = found.encode().expect("written");
    assert_eq!(FinishedRow::decode(&bytes).expect("reads"), found);
    assert_eq!(bytes[..bytes.len() - 1], FinishedRow::of_this_node(priced(1)).encode().expect("written")[..]);
    let free = FinishedRow { is_booked: true, ..FinishedRow::of_this_node(row(1, 1)) };
    assert!(
        !FinishedRow::decode(&free.encode().expect("written")).expect("reads").is_booked,
        "there is nothing to book"
    );
}
