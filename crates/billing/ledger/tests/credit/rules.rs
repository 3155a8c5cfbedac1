//! One rule each.

use crate::world::tables;
use ledger::credit::member::Effect;
use ledger::credit::{
    AccountBooks, BalanceAndDailyAmounts, BalanceOperation, CreditRefusal, CreditRequest, CreditTerms, Day,
    LEDGER_TIMEOUT, LimitScope, MIN_CREDIT_REQUEST_INTERVAL, Money, NodeCredit, NodeRun, Reservation,
    ReservationRequest, ReservationResult, SPARE_CREDIT_REVIEW_INTERVAL,
};
use primitives::clock::{Instant, Wall};
use schema::Tables;
use std::time::Duration;

const T0: Instant = Instant::from_micros(1_000_000_000);
const TODAY: Day = Day(20_000);
const OWN_RUN: NodeRun = NodeRun { node: 1, number: 4 };
const OTHER_RUN: NodeRun = NodeRun { node: 2, number: 9 };
const PREPAID: &str = "billing = \"prepaid\"\nbalance = \"12\"";

fn want(least: i64, most: i64) -> ReservationRequest {
    ReservationRequest { least: Money(least), most: Money(most), limits: LimitScope::Both }
}

fn request(run: NodeRun, sequence: u64, lacks: i64) -> CreditRequest {
    CreditRequest {
        run,
        sequence,
        day: TODAY,
        lacks: BalanceAndDailyAmounts::both(Money(lacks)),
        ..CreditRequest::default()
    }
}

/// Books that two nodes use.
struct Fixture {
    tables: Tables,
    books: AccountBooks,
}

impl Fixture {
    fn new(columns: &str) -> Self {
        Self { tables: tables(columns), books: AccountBooks::default() }
    }

    fn enter(&mut self, entry: &BalanceOperation) -> bool {
        self.books.apply(entry, &self.tables, 2).account.is_some()
    }

    fn lend(&mut self, request: CreditRequest) -> bool {
        self.enter(&BalanceOperation::Lend { account: "a".into(), request })
    }

    fn pay(&mut self, amount: i64) {
        self.enter(&BalanceOperation::Pay { account: "a".into(), amount: Money(amount) });
    }

    fn standing(&self, run: NodeRun) -> ledger::credit::CreditStanding {
        self.books.standing(&self.tables.accounts()["a"], run)
    }

    fn terms(&self) -> CreditTerms {
        self.books.terms(&self.tables.accounts()["a"])
    }

    fn free(&self) -> i64 {
        let free = self.standing(NodeRun::default()).free;
        free.balance.min(free.today).0
    }

    /// Submits a member's request and gives it the resulting ledger state. Returns its other effects.
    fn serve(&mut self, member: &mut NodeCredit, now: Instant) -> Vec<Effect> {
        let mut sent = Vec::new();
        while let Some(effect) = member.poll_effect() {
            if let Effect::Enter(request) = effect {
                self.lend(request.clone());
                member.read(now, &self.standing(request.run));
            } else {
                sent.push(effect);
            }
        }
        sent
    }
}

fn taken(reserve: ReservationResult) -> Reservation {
    match reserve {
        ReservationResult::Taken(reservation) => reservation,
        other @ (ReservationResult::Refused(_) | ReservationResult::Ask(_)) => panic!("{other:?}"),
    }
}

#[test]
fn first_call_requests_credit_and_later_calls_use_the_spare() {
    let mut fixture = Fixture::new(PREPAID);
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    let ReservationResult::Ask(ticket) = member.reserve(T0, TODAY, want(10, 50)) else { panic!("it has nothing") };
    let sent = fixture.serve(&mut member, T0);
    assert!(
        matches!(sent[..], [Effect::Granted(granted, reservation)] if granted == ticket && reservation.amount == Money(50))
    );
    // A half of what is left, by two nodes.
    assert_eq!(member.keeps(), Some(Money(3_000_000 - 50)));
    assert_eq!(taken(member.reserve(T0, TODAY, want(10, 50))).amount, Money(50));
    assert_eq!(member.poll_effect(), None, "nobody is asked");
}

#[test]
fn returning_idle_credit_keeps_unreported_usage_pending() {
    let mut fixture = Fixture::new(PREPAID);
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    assert!(matches!(member.reserve(T0, TODAY, want(10, 50)), ReservationResult::Ask(_)));
    assert_eq!(fixture.serve(&mut member, T0).len(), 1, "it has some in stock");
    member.adopt(T0, TODAY, BalanceAndDailyAmounts::both(Money(10_000_000)));
    let Some(Effect::Enter(lost)) = member.poll_effect() else { panic!("it says that it has a call more") };
    member.failed(T0, lost.sequence);
    fixture.lend(CreditRequest { recalls: true, ..request(OTHER_RUN, 1, 20_000_000) });
    member.read(T0, &fixture.standing(OWN_RUN));
    let later = T0 + MIN_CREDIT_REQUEST_INTERVAL;
    member.handle_timeout(later);
    assert!(member.owes(), "nobody else knows of that call");
    assert!(fixture.serve(&mut member, later).is_empty() && !member.owes());
}

#[test]
fn at_most_five_percent_of_funded_calls_wait_for_the_ledger() {
    const CALLS: usize = 550;
    let mut fixture = Fixture::new(PREPAID);
    let mut members = [OWN_RUN, OTHER_RUN].map(|run| NodeCredit::new(run, fixture.terms(), false));
    let (mut now, mut asked) = (T0, 0);
    let price = Money(20_000);
    for number in 0..CALLS {
        now = now + Duration::from_millis(500);
        let member = &mut members[number % 2];
        let reservation = match member.reserve(now, TODAY, want(price.0, price.0)) {
            ReservationResult::Taken(reservation) => reservation,
            ReservationResult::Ask(_) => {
                asked += 1;
                let sent = fixture.serve(member, now);
                let [Effect::Granted(_, reservation)] = sent[..] else { panic!("call {number}: {sent:?}") };
                reservation
            }
            ReservationResult::Refused(why) => panic!("call {number}: {why:?}"),
        };
        member.release(now, TODAY, reservation, price);
        fixture.serve(member, now);
    }
    assert!(asked * 20 <= CALLS, "{asked} of {CALLS} have asked");
}

#[test]
fn one_call_cannot_reserve_all_of_a_low_balance() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0032\"");
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    assert!(matches!(member.reserve(T0, TODAY, want(1, 1)), ReservationResult::Ask(_)));
    fixture.serve(&mut member, T0);
    assert_eq!(member.keeps(), Some(Money(799)));
    let amounts = [want(10, 500), want(10, 50), want(300, 500)];
    assert_eq!(amounts.map(|want| taken(member.reserve(T0, TODAY, want)).amount.0), [99, 50, 300]);
}

#[test]
fn a_credit_request_that_comes_twice_or_late_changes_nothing() {
    let mut fixture = Fixture::new(PREPAID);
    assert!(fixture.lend(request(OWN_RUN, 2, 100)));
    let before = fixture.standing(OWN_RUN);
    assert!(!fixture.lend(request(OWN_RUN, 2, 100)) && !fixture.lend(request(OWN_RUN, 1, 5_000)));
    assert_eq!(fixture.standing(OWN_RUN), before);
}

#[test]
fn timing_of_cdr_posting_does_not_affect_credit() {
    let mut fixture = Fixture::new(PREPAID);
    fixture.lend(request(OWN_RUN, 1, 5_000_000));
    assert_eq!(fixture.free(), 7_000_000);
    let charge = |run, amount| BalanceOperation::Charge { account: "a".into(), run, day: TODAY, amount: Money(amount) };
    fixture.enter(&charge(Some(OWN_RUN), 4_000_000));
    assert_eq!(fixture.free(), 7_000_000);
    let book = fixture.books.book("a").expect("a book");
    assert_eq!((book.balance(), fixture.books.lent("a")), (Money(8_000_000), Money(1_000_000)));
    assert_eq!((book.charged_on(TODAY), book.charged_on(Day(TODAY.0 - 1))), (Money(4_000_000), Money::ZERO));
}

#[test]
fn credit_of_an_ended_run_is_freed_when_its_cdrs_are_posted() {
    let mut fixture = Fixture::new(PREPAID);
    fixture.lend(request(OTHER_RUN, 1, 5_000_000));
    let charge = BalanceOperation::Charge { account: "a".into(), run: None, day: TODAY, amount: Money(1_000_000) };
    fixture.enter(&charge);
    assert_eq!(fixture.free(), 6_000_000, "counted twice, since it is not certain whose it was");
    assert!(fixture.books.apply(&BalanceOperation::Settle { node: 2, before: 10 }, &fixture.tables, 2).settled);
    assert_eq!(fixture.free(), 11_000_000);
    assert!(!fixture.lend(request(OTHER_RUN, 2, 5)), "it is gone");
    assert!(fixture.lend(request(NodeRun { number: 10, ..OTHER_RUN }, 1, 5)));
}

#[test]
fn settled_run_returns_its_unspent_daily_allowance() {
    let mut fixture = Fixture::new("daily_spend_limit = \"12\"");
    fixture.lend(request(OTHER_RUN, 1, 5_000_000));
    fixture.enter(&BalanceOperation::Charge {
        account: "a".into(),
        run: Some(OTHER_RUN),
        day: TODAY,
        amount: Money(1_000_000),
    });
    fixture.lend(request(OWN_RUN, 1, 0));
    assert_eq!(fixture.free(), 7_000_000, "it may go on");
    assert!(fixture.books.apply(&BalanceOperation::Settle { node: 2, before: 10 }, &fixture.tables, 2).settled);
    fixture.lend(request(OWN_RUN, 2, 0));
    assert_eq!(fixture.free(), 11_000_000);
}

#[test]
fn new_run_number_exceeds_all_known_runs_of_the_node() {
    let mut fixture = Fixture::new(PREPAID);
    assert_eq!(fixture.books.next_run(1, Wall(7)), NodeRun { node: 1, number: 7 });
    fixture.lend(request(NodeRun { node: 1, number: 50 }, 1, 5));
    assert_eq!(fixture.books.next_run(1, Wall(7)).number, 51, "though the clock was set back");
    fixture.books.apply(&BalanceOperation::Settle { node: 1, before: 60 }, &fixture.tables, 2);
    assert_eq!(fixture.books.next_run(1, Wall(7)).number, 61);
    assert_eq!(fixture.books.next_run(2, Wall(7)).number, 7);
}

#[test]
fn opening_balance_is_posted_once_and_enables_credit_control() {
    let mut fixture = Fixture::new("billing = \"prepaid\"");
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    assert_eq!(taken(member.reserve(T0, TODAY, want(10, 50))).amount, Money(50));
    fixture.tables = tables(PREPAID);
    assert!(fixture.enter(&BalanceOperation::Open { account: "a".into() }));
    fixture.tables = tables("billing = \"prepaid\"\nbalance = \"99\"");
    assert!(!fixture.enter(&BalanceOperation::Open { account: "a".into() }), "the same file twice refills nothing");
    assert_eq!(fixture.free(), 12_000_000);
    let zero = Fixture::new("billing = \"prepaid\"\nbalance = \"0\"");
    assert_eq!(zero.terms().credit, Some(Money::ZERO));
}

#[test]
fn an_empty_account_is_refused_at_once_until_money_comes_in() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0\"");
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    let ReservationResult::Ask(ticket) = member.reserve(T0, TODAY, want(10, 50)) else {
        panic!("nobody has looked yet")
    };
    assert_eq!(fixture.serve(&mut member, T0), [Effect::Denied(ticket, CreditRefusal::Empty)]);
    assert_eq!(member.reserve(T0, TODAY, want(10, 50)), ReservationResult::Refused(CreditRefusal::Empty));
    assert_eq!(taken(member.reserve(T0, TODAY, want(0, 0))).amount, Money::ZERO, "what costs nothing needs nothing");
    fixture.pay(1_000);
    member.read(T0, &fixture.standing(OWN_RUN));
    assert!(matches!(member.reserve(T0, TODAY, want(10, 50)), ReservationResult::Ask(_)));
    assert!(matches!(fixture.serve(&mut member, T0)[..], [Effect::Granted(..)]));
}

#[test]
fn denying_an_expensive_call_does_not_deny_a_cheaper_one() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0001\"");
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    let ReservationResult::Ask(dear) = member.reserve(T0, TODAY, want(500, 500)) else { panic!("it has nothing") };
    let ReservationResult::Ask(cheap) = member.reserve(T0, TODAY, want(50, 50)) else { panic!("it has nothing") };
    let sent = fixture.serve(&mut member, T0);
    let [Effect::Denied(denied, CreditRefusal::Empty), Effect::Granted(granted, _)] = sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!((denied, granted), (dear, cheap));
}

#[test]
fn node_without_credit_recalls_idle_credit_from_other_nodes() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0001\"");
    let mut other = NodeCredit::new(OTHER_RUN, fixture.terms(), false);
    assert!(matches!(other.reserve(T0, TODAY, want(90, 90)), ReservationResult::Ask(_)));
    let [Effect::Granted(_, reservation)] = fixture.serve(&mut other, T0)[..] else { panic!("all is free") };
    other.release(T0, TODAY, reservation, Money(20));
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    let ReservationResult::Ask(ticket) = member.reserve(T0, TODAY, want(75, 90)) else { panic!("it has nothing") };
    assert_eq!(fixture.serve(&mut member, T0), [], "it waits for the other");
    other.read(T0, &fixture.standing(OTHER_RUN));
    assert_eq!(fixture.serve(&mut other, T0), []);
    assert_eq!(other.keeps(), Some(Money::ZERO));
    member.read(T0, &fixture.standing(OWN_RUN));
    let sent = fixture.serve(&mut member, T0);
    assert!(matches!(sent[..], [Effect::Granted(granted, _)] if granted == ticket), "{sent:?}");
}

#[test]
fn partitioned_node_spends_its_allocation_then_refuses_or_trusts() {
    for trusts in [false, true] {
        let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0004\"");
        let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), trusts);
        assert!(matches!(member.reserve(T0, TODAY, want(50, 50)), ReservationResult::Ask(_)));
        fixture.serve(&mut member, T0);
        assert_eq!(taken(member.reserve(T0, TODAY, want(50, 50))).amount, Money(50), "it had so much");
        assert!(
            matches!(member.reserve(T0, TODAY, want(50, 50)), ReservationResult::Ask(_)),
            "it may be a moment only"
        );
        let now = T0 + LEDGER_TIMEOUT;
        member.handle_timeout(now);
        assert!(member.is_lost());
        let next = member.reserve(now, TODAY, want(50, 50));
        match trusts {
            true => assert_eq!(taken(next).amount, Money(50)),
            false => assert_eq!(next, ReservationResult::Refused(CreditRefusal::Unreachable)),
        }
        member.failed(now, 2);
        let used = member.uses().balance;
        member.handle_timeout(now + MIN_CREDIT_REQUEST_INTERVAL);
        fixture.serve(&mut member, now + MIN_CREDIT_REQUEST_INTERVAL);
        assert!(!member.is_lost(), "it looks for them again by itself");
        assert!(fixture.standing(OWN_RUN).allowance.balance >= used, "and tells all");
    }
}

#[test]
fn call_waits_out_a_slow_election_unless_its_account_is_trusted() {
    for trusts in [false, true] {
        let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"1.00\"");
        let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), trusts);
        assert!(matches!(member.reserve(T0, TODAY, want(50, 50)), ReservationResult::Ask(_)));
        let elected = T0 + std::time::Duration::from_millis(4_500);
        member.handle_timeout(elected);
        assert_eq!(member.waiting(), usize::from(!trusts));
        let effects = fixture.serve(&mut member, elected);
        assert!(matches!(effects[..], [Effect::Granted(..)]), "{effects:?}");
    }
}

#[test]
fn releasing_yesterdays_reservation_does_not_raise_todays_allowance() {
    let terms = CreditTerms { credit: None, daily: Some(Money(100)) };
    let mut member = NodeCredit::new(OWN_RUN, terms, false);
    let yesterday = member.adopt(T0, TODAY, BalanceAndDailyAmounts::both(Money(80)));
    let tomorrow = Day(TODAY.0 + 1);
    let reservation = member.adopt(T0, tomorrow, BalanceAndDailyAmounts::both(Money(30)));
    member.release(T0, tomorrow, yesterday.with(reservation), Money(20));
    assert_eq!(member.uses(), BalanceAndDailyAmounts { balance: Money(20), today: Money::ZERO });
}

#[test]
fn balances_are_stored_with_named_fields_for_later_releases() {
    let mut fixture = Fixture::new(PREPAID);
    fixture.lend(request(OWN_RUN, 1, 100));
    let book = fixture.books.book("a").expect("a book");
    let written = serde_json::to_string(book).expect("it is written");
    assert_eq!(&serde_json::from_str::<ledger::credit::AccountBook>(&written).expect("it is read"), book);
    assert_eq!(
        serde_json::from_str::<ledger::credit::AccountBook>("{}").expect("all of it may be absent"),
        ledger::credit::AccountBook::default()
    );
    let entry = BalanceOperation::Lend { account: "a".into(), request: request(OWN_RUN, 1, 100) };
    let written = serde_json::to_string(&entry).expect("it is written");
    assert_eq!(serde_json::from_str::<BalanceOperation>(&written).expect("it is read"), entry);
}

#[test]
fn calls_posted_before_any_allocation_are_counted_once() {
    let mut fixture = Fixture::new(PREPAID);
    let charge = |amount| BalanceOperation::Charge {
        account: "a".into(),
        run: Some(OWN_RUN),
        day: TODAY,
        amount: Money(amount),
    };
    fixture.enter(&charge(2_000_000));
    // It reports the cost of all its calls, including those.
    let uses = BalanceAndDailyAmounts::both(Money(2_000_000));
    fixture.lend(CreditRequest { uses, ..request(OWN_RUN, 1, 1_000_000) });
    assert_eq!((fixture.books.lent("a"), fixture.free()), (Money(1_000_000), 9_000_000));
}

/// A member that has made one call and holds spare credit.
fn stocked(fixture: &mut Fixture, run: NodeRun) -> NodeCredit {
    let mut member = NodeCredit::new(run, fixture.terms(), false);
    assert!(is_granted(fixture, &mut member, TODAY));
    assert!(member.keeps() > Some(Money(1_000)));
    member
}

/// Whether a call gets credit once the member has read the books.
fn is_granted(fixture: &mut Fixture, member: &mut NodeCredit, day: Day) -> bool {
    match member.reserve(T0, day, want(10, 50)) {
        ReservationResult::Taken(_) => true,
        ReservationResult::Refused(_) => false,
        ReservationResult::Ask(_) => matches!(fixture.serve(member, T0)[..], [Effect::Granted(..)]),
    }
}

fn notify(fixture: &Fixture, member: &mut NodeCredit, run: NodeRun) {
    member.hold_to(T0, fixture.terms(), false);
    member.read(T0, &fixture.standing(run));
}

#[test]
fn spare_credit_is_not_spent_after_a_limit_is_lowered_or_the_balance_is_corrected() {
    for (before, after, correction) in [
        ("daily_spend_limit = \"40\"", "daily_spend_limit = \"0\"", 0),
        ("credit_limit = \"40\"", "credit_limit = \"0\"", 0),
        (PREPAID, PREPAID, -12_000_000),
    ] {
        let mut fixture = Fixture::new(before);
        let mut member = stocked(&mut fixture, OWN_RUN);
        fixture.tables = tables(after);
        fixture.pay(correction);
        notify(&fixture, &mut member, OWN_RUN);
        assert!(!is_granted(&mut fixture, &mut member, TODAY), "{after}");
        assert_eq!(member.keeps(), Some(Money::ZERO), "{after}: the spare credit is returned");
        fixture.tables = tables(before);
        fixture.pay(-correction);
        notify(&fixture, &mut member, OWN_RUN);
        assert!(is_granted(&mut fixture, &mut member, TODAY), "{before}: calls resume");
    }
}

#[test]
fn exactly_the_rest_of_a_lowered_limit_is_spent_across_nodes() {
    let mut fixture = Fixture::new("credit_limit = \"40\"");
    let mut members = [OWN_RUN, OTHER_RUN].map(|run| (run, stocked(&mut fixture, run)));
    fixture.tables = tables("credit_limit = \"0.001\"");
    for _ in 0..200 {
        for (run, member) in &mut members {
            notify(&fixture, member, *run);
            fixture.serve(member, T0);
        }
        is_granted(&mut fixture, &mut members[0].1, TODAY);
    }
    let used: Money = members.iter().map(|(_, member)| member.uses().balance).sum();
    assert!(Money(990) < used && used <= Money(1_000), "{used}");
}

#[test]
fn a_first_daily_limit_counts_what_was_charged_earlier_that_day() {
    let mut fixture = Fixture::new("");
    fixture.enter(&BalanceOperation::Charge { account: "a".into(), run: None, day: TODAY, amount: Money(30_000_000) });
    fixture.tables = tables("daily_spend_limit = \"20\"");
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    assert!(!is_granted(&mut fixture, &mut member, TODAY));
    member.handle_timeout(T0 + MIN_CREDIT_REQUEST_INTERVAL);
    assert!(matches!(
        member.reserve(T0 + MIN_CREDIT_REQUEST_INTERVAL, Day(TODAY.0 + 1), want(10, 50)),
        ReservationResult::Ask(_)
    ));
    assert!(
        matches!(fixture.serve(&mut member, T0 + MIN_CREDIT_REQUEST_INTERVAL)[..], [Effect::Granted(..)]),
        "the next day starts afresh"
    );
}

#[test]
fn empty_balance_does_not_stop_a_reservation_from_the_daily_limit() {
    let mut fixture = Fixture::new("billing = 'prepaid'\nbalance = '0'\ndaily_spend_limit = '0.0001'");
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    let mut reserve = |wants: &[(i64, LimitScope)]| {
        for &(amount, limits) in wants {
            assert!(matches!(
                member.reserve(T0, TODAY, ReservationRequest { limits, ..want(amount, amount) }),
                ReservationResult::Ask(_)
            ));
        }
        fixture.serve(&mut member, T0).iter().map(|it| matches!(it, Effect::Granted(..))).collect::<Vec<_>>()
    };
    assert_eq!(reserve(&[(1, LimitScope::Both), (60, LimitScope::Daily)]), [false, true]);
    assert_eq!(reserve(&[(1, LimitScope::Balance)]), [false]);
    assert_eq!(reserve(&[(40, LimitScope::Daily), (1, LimitScope::Daily)]), [true, false]);
}

#[test]
fn call_that_outlasts_its_bundle_counts_once_against_each_limit() {
    let mut member = NodeCredit::new(OWN_RUN, CreditTerms::default(), false);
    let [daily, beyond] = [(90, LimitScope::Daily), (30, LimitScope::Balance)].map(|(amount, limits)| {
        taken(member.reserve(T0, TODAY, ReservationRequest { limits, ..want(amount, amount) }))
    });
    assert_eq!(member.uses(), BalanceAndDailyAmounts { balance: Money(30), today: Money(90) });
    member.release(T0, TODAY, daily.with(beyond), Money(70));
    assert_eq!(member.uses(), BalanceAndDailyAmounts::both(Money(70)));
}

const LARGE_BALANCE: &str = "billing = \"prepaid\"\nbalance = \"100000\"";
const CALL_PRICE: i64 = 20_000;

/// Makes calls evenly for some minutes, and returns how many waited for the ledger.
fn spend(
    fixture: &mut Fixture,
    member: &mut NodeCredit,
    now: &mut Instant,
    minutes: u32,
    calls_per_minute: u32,
) -> u32 {
    let mut waited = 0;
    member.read(*now, &fixture.standing(OWN_RUN));
    for _ in 0..minutes {
        for call in 0..calls_per_minute {
            let at = *now + SPARE_CREDIT_REVIEW_INTERVAL * call / calls_per_minute;
            waited += u32::from(!matches!(
                member.reserve(at, TODAY, want(CALL_PRICE, CALL_PRICE)),
                ReservationResult::Taken(_)
            ));
            fixture.serve(member, at);
        }
        *now = *now + SPARE_CREDIT_REVIEW_INTERVAL;
        member.review(*now);
        fixture.serve(member, *now);
    }
    waited
}

#[test]
fn first_call_holds_little_of_a_large_balance() {
    for daily_limit in ["", "daily_spend_limit = \"1\"", "daily_spend_limit = \"5000\""] {
        let mut fixture = Fixture::new(&format!("{LARGE_BALANCE}\n{daily_limit}"));
        let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
        member.read(T0, &fixture.standing(OWN_RUN));
        assert!(matches!(member.reserve(T0, TODAY, want(CALL_PRICE, CALL_PRICE)), ReservationResult::Ask(_)));
        assert!(matches!(fixture.serve(&mut member, T0)[..], [Effect::Granted(..)]));
        assert_eq!(fixture.books.lent("a"), Money(101 * CALL_PRICE), "{daily_limit}");
    }
}

#[test]
fn spare_credit_follows_recent_spending_up_and_down() {
    let (mut fixture, mut now) = (Fixture::new(LARGE_BALANCE), T0);
    let mut member = NodeCredit::new(OWN_RUN, fixture.terms(), false);
    let spare_calls =
        |fixture: &Fixture, member: &NodeCredit| (fixture.books.lent("a") - member.uses().balance).0 / CALL_PRICE;
    assert_eq!(spend(&mut fixture, &mut member, &mut now, 30, 600), 1, "only the first call waits");
    assert!((4 * 600..=10 * 600).contains(&spare_calls(&fixture, &member)), "{member:?}");
    spend(&mut fixture, &mut member, &mut now, 30, 0);
    assert!((100..=200).contains(&spare_calls(&fixture, &member)), "{member:?}");
    let requests = member.sequence();
    spend(&mut fixture, &mut member, &mut now, 30, 0);
    assert_eq!(member.sequence(), requests, "an idle account causes no entries");
}
