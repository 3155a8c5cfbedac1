//! A node alone and its books, without the task that brings them together: the tests do that step by step.

use super::*;
use crate::cluster::Cluster;
use crate::credit::{CreditReserveOutcome, CreditWaiter};
use ledger::credit::{BalanceAndDailyAmounts, CreditRefusal, LimitScope, Money, Reservation, ReservationRequest};
use parking_lot::Mutex;
use placement::Member;
use ractor::Actor;
use raft_store::{DocumentApplyOptions, Options, StandaloneTransport, Tables};
use schema::Document;

const ACME: &str = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"10\"\n";
const OTHER: &str = "[[account]]\nname = \"other\"\ncurrency = \"EUR\"\n";

struct Fixture {
    credit: CreditAllocations,
    _dir: tempfile::TempDir,
}

impl Fixture {
    async fn open() -> Self {
        Self::speaking(placement::PROTOCOL_VERSION).await
    }

    /// Of a node that counts as one of the release with this protocol.
    async fn speaking(protocol: u32) -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let me = Member { protocol, ..raft_store::member("node", "here", "") };
        let options = Options { alone: Some(me), ..Options::new(dir.path()) };
        let (service, tables) = Tables::open(&options, Arc::new(StandaloneTransport)).expect("opens");
        Actor::spawn(None, service, ()).await.expect("starts");
        let fixture =
            Self { credit: CreditAllocations::new(tables.clone(), Arc::new(Cluster::new(tables, None))), _dir: dir };
        fixture.apply(ACME).await;
        fixture
    }

    async fn apply(&self, text: &str) {
        let document = Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("it reads");
        self.credit
            .tables
            .apply(document, DocumentApplyOptions { prune: true, ..DocumentApplyOptions::default() })
            .await
            .expect("applied");
    }

    fn acme(&self) -> Arc<Wallet> {
        let row = self.credit.credit_controlled_account("acme").expect("it is held to its money");
        self.credit.find_wallet("acme", &row).expect("the node keeps some")
    }
}

/// A waiter that reports the result of its credit request.
struct TestWaiter(Arc<Mutex<Option<bool>>>);

impl CreditWaiter for TestWaiter {
    fn on_granted(self: Box<Self>, _: Reservation) -> Option<Reservation> {
        *self.0.lock() = Some(true);
        None
    }

    fn on_refused(self: Box<Self>, _: CreditRefusal) {
        *self.0.lock() = Some(false);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_an_account_ends_its_pending_credit_request() {
    let fixture = Fixture::open().await;
    let heard = Arc::new(Mutex::new(None));
    let want = ReservationRequest { least: Money(10), most: Money(20), limits: LimitScope::Both };
    let asked = fixture.credit.reserve_credit("acme", want, || Box::new(TestWaiter(Arc::clone(&heard))));
    assert!(matches!(asked, CreditReserveOutcome::Later), "the node has nothing yet");
    fixture.apply(OTHER).await;
    let entering = fixture.credit.submit_pending_requests().expect("there is something to enter");
    let entered = entering.task.await.expect("it ends");
    assert!(entered.is_ok(), "{entered:?}");
    fixture.credit.on_ledger_submission_result(&entering.requests, entered);
    assert_eq!(*heard.lock(), Some(true), "an account that is not there is held to nothing");
    assert!(
        fixture.credit.run_timers().is_none() && fixture.credit.submit_pending_requests().is_none(),
        "it is asked again"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_credit_requests_are_proposed_in_consecutive_batches() {
    const REQUESTS: u64 = 10_000;
    let fixture = Fixture::open().await;
    let wallet = fixture.acme();
    let run = fixture.credit.ledger_process_id().expect("it is a member");
    let request = |sequence| CreditRequest {
        run,
        sequence,
        uses: BalanceAndDailyAmounts::both(Money(1)),
        ..CreditRequest::default()
    };
    fixture.credit.requests.lock().extend((1..=REQUESTS).map(|sequence| (Arc::clone(&wallet), request(sequence))));
    let mut last = 0;
    while let Some(entering) = fixture.credit.submit_pending_requests() {
        let entry = |(wallet, request): &(Arc<Wallet>, CreditRequest)| BalanceOperation::Lend {
            account: wallet.name.clone(),
            request: request.clone(),
        };
        let entries: Vec<BalanceOperation> = entering.requests.iter().map(entry).collect();
        assert!(entries.len() < 5_000, "{} accounts would be one message", entries.len());
        assert_eq!(entering.requests[0].1.sequence, last + 1, "in their order");
        last = entering.requests.last().expect("no part is empty").1.sequence;
        assert!(entering.task.await.expect("it ends").is_ok());
    }
    assert_eq!(last, REQUESTS);
}

/// Nothing may be posted until all members support the ledger, so no account's remaining credit is known.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credit_is_not_enforced_while_a_member_runs_a_release_without_a_ledger() {
    let fixture = Fixture::speaking(5).await;
    let want = ReservationRequest { least: Money(10_000_001), most: Money(20_000_000), limits: LimitScope::Both };
    let asked = fixture.credit.reserve_credit("acme", want, || Box::new(TestWaiter(Arc::default())));
    assert!(matches!(asked, CreditReserveOutcome::Uncounted), "more than it has");
    assert_eq!(
        fixture.credit.adopt_reservation("acme", BalanceAndDailyAmounts::both(Money(5)), None),
        Reservation::default(),
        "nor one that such a node had"
    );
    assert!(fixture.credit.submit_pending_requests().is_none() && fixture.credit.run_timers().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inherited_use_of_a_daily_limit_is_reported_only_if_all_members_apply_it() {
    for (protocol, reported) in [(15, &[][..]), (16, &[(2, Money(5))])] {
        let fixture = Fixture::speaking(protocol).await;
        let spent = LimitScope::Daily.funds(Money(5));
        fixture.credit.adopt_reservation("daily:acme", spent, Some((2, spent)));
        assert_eq!(
            fixture.credit.submit_pending_requests().expect("a request").requests[0].1.inherited_bundled,
            reported
        );
    }
}
