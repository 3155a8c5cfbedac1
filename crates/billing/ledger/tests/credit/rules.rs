//! One rule each.

use crate::world::tables;
use ledger::credit::member::Effect;
use ledger::credit::{
    Books, CreditRequest, Day, Entry, Funds, Limits, Member, Money, PAUSE, REVIEW_INTERVAL, Refusal, Reservation,
    Reserve, Run, TIMEOUT, Terms, Want,
};
use primitives::clock::{Instant, Wall};
use schema::Tables;
use std::time::Duration;

const T0: Instant = Instant::from_micros(1_000_000_000);
const TODAY: Day = Day(20_000);
const ME: Run = Run { node: 1, number: 4 };
const OTHER: Run = Run { node: 2, number: 9 };
const PREPAID: &str = "billing = \"prepaid\"\nbalance = \"12\"";

fn want(least: i64, most: i64) -> Want {
    Want { least: Money(least), most: Money(most), limits: Limits::Both }
}

fn request(run: Run, sequence: u64, lacks: i64) -> CreditRequest {
    CreditRequest { run, sequence, day: TODAY, lacks: Funds::both(Money(lacks)), ..CreditRequest::default() }
}

/// Books that two nodes use.
struct Fixture {
    tables: Tables,
    books: Books,
}

impl Fixture {
    fn new(columns: &str) -> Self {
        Self { tables: tables(columns), books: Books::default() }
    }

    fn enter(&mut self, entry: &Entry) -> bool {
        self.books.apply(entry, &self.tables, 2).account.is_some()
    }

    fn lend(&mut self, request: CreditRequest) -> bool {
        self.enter(&Entry::Lend { account: "a".into(), request })
    }

    fn pay(&mut self, amount: i64) {
        self.enter(&Entry::Pay { account: "a".into(), amount: Money(amount) });
    }

    fn standing(&self, run: Run) -> ledger::credit::Standing {
        self.books.standing(&self.tables.accounts()["a"], run)
    }

    fn terms(&self) -> Terms {
        self.books.terms(&self.tables.accounts()["a"])
    }

    fn free(&self) -> i64 {
        let free = self.standing(Run::default()).free;
        free.balance.min(free.today).0
    }

    /// Submits a member's request and gives it the resulting ledger state. Returns its other effects.
    fn serve(&mut self, member: &mut Member, now: Instant) -> Vec<Effect> {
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

fn taken(reserve: Reserve) -> Reservation {
    match reserve {
        Reserve::Taken(reservation) => reservation,
        other @ (Reserve::Refused(_) | Reserve::Ask(_)) => panic!("{other:?}"),
    }
}

#[test]
fn the_first_call_asks_and_the_next_ones_take_what_the_node_keeps() {
    let mut fixture = Fixture::new(PREPAID);
    let mut member = Member::new(ME, fixture.terms(), false);
    let Reserve::Ask(ticket) = member.reserve(T0, TODAY, want(10, 50)) else { panic!("it has nothing") };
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
fn who_gives_back_what_is_idle_still_owes_what_the_books_do_not_know() {
    let mut fixture = Fixture::new(PREPAID);
    let mut member = Member::new(ME, fixture.terms(), false);
    assert!(matches!(member.reserve(T0, TODAY, want(10, 50)), Reserve::Ask(_)));
    assert_eq!(fixture.serve(&mut member, T0).len(), 1, "it has some in stock");
    member.adopt(T0, TODAY, Funds::both(Money(10_000_000)));
    let Some(Effect::Enter(lost)) = member.poll_effect() else { panic!("it says that it has a call more") };
    member.failed(T0, lost.sequence);
    fixture.lend(CreditRequest { recalls: true, ..request(OTHER, 1, 20_000_000) });
    member.read(T0, &fixture.standing(ME));
    let later = T0 + PAUSE;
    member.handle_timeout(later);
    assert!(member.owes(), "nobody else knows of that call");
    assert!(fixture.serve(&mut member, later).is_empty() && !member.owes());
}

#[test]
fn of_a_hundred_calls_that_can_pay_five_ask_the_books_at_most() {
    const CALLS: usize = 550;
    let mut fixture = Fixture::new(PREPAID);
    let mut members = [ME, OTHER].map(|run| Member::new(run, fixture.terms(), false));
    let (mut now, mut asked) = (T0, 0);
    let price = Money(20_000);
    for number in 0..CALLS {
        now = now + Duration::from_millis(500);
        let member = &mut members[number % 2];
        let reservation = match member.reserve(now, TODAY, want(price.0, price.0)) {
            Reserve::Taken(reservation) => reservation,
            Reserve::Ask(_) => {
                asked += 1;
                let sent = fixture.serve(member, now);
                let [Effect::Granted(_, reservation)] = sent[..] else { panic!("call {number}: {sent:?}") };
                reservation
            }
            Reserve::Refused(why) => panic!("call {number}: {why:?}"),
        };
        member.release(now, TODAY, reservation, price);
        fixture.serve(member, now);
    }
    assert!(asked * 20 <= CALLS, "{asked} of {CALLS} have asked");
}

#[test]
fn where_little_is_left_one_call_does_not_get_all_of_it() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0032\"");
    let mut member = Member::new(ME, fixture.terms(), false);
    assert!(matches!(member.reserve(T0, TODAY, want(1, 1)), Reserve::Ask(_)));
    fixture.serve(&mut member, T0);
    assert_eq!(member.keeps(), Some(Money(799)));
    let amounts = [want(10, 500), want(10, 50), want(300, 500)];
    assert_eq!(amounts.map(|want| taken(member.reserve(T0, TODAY, want)).amount.0), [99, 50, 300]);
}

#[test]
fn a_credit_request_that_comes_twice_or_late_changes_nothing() {
    let mut fixture = Fixture::new(PREPAID);
    assert!(fixture.lend(request(ME, 2, 100)));
    let before = fixture.standing(ME);
    assert!(!fixture.lend(request(ME, 2, 100)) && !fixture.lend(request(ME, 1, 5_000)));
    assert_eq!(fixture.standing(ME), before);
}

#[test]
fn it_does_not_matter_when_records_are_booked() {
    let mut fixture = Fixture::new(PREPAID);
    fixture.lend(request(ME, 1, 5_000_000));
    assert_eq!(fixture.free(), 7_000_000);
    let charge = |run, amount| Entry::Charge { account: "a".into(), run, day: TODAY, amount: Money(amount) };
    fixture.enter(&charge(Some(ME), 4_000_000));
    assert_eq!(fixture.free(), 7_000_000);
    let book = fixture.books.book("a").expect("a book");
    assert_eq!((book.balance(), fixture.books.lent("a")), (Money(8_000_000), Money(1_000_000)));
    assert_eq!((book.charged_on(TODAY), book.charged_on(Day(TODAY.0 - 1))), (Money(4_000_000), Money::ZERO));
}

#[test]
fn what_a_run_was_lent_that_is_gone_is_free_when_its_records_are_booked() {
    let mut fixture = Fixture::new(PREPAID);
    fixture.lend(request(OTHER, 1, 5_000_000));
    let charge = Entry::Charge { account: "a".into(), run: None, day: TODAY, amount: Money(1_000_000) };
    fixture.enter(&charge);
    assert_eq!(fixture.free(), 6_000_000, "counted twice, since it is not certain whose it was");
    assert!(fixture.books.apply(&Entry::Settle { node: 2, before: 10 }, &fixture.tables, 2).settled);
    assert_eq!(fixture.free(), 11_000_000);
    assert!(!fixture.lend(request(OTHER, 2, 5)), "it is gone");
    assert!(fixture.lend(request(Run { number: 10, ..OTHER }, 1, 5)));
}

#[test]
fn of_a_day_only_what_was_spent_is_gone_with_a_run() {
    let mut fixture = Fixture::new("daily_spend_limit = \"12\"");
    fixture.lend(request(OTHER, 1, 5_000_000));
    fixture.enter(&Entry::Charge { account: "a".into(), run: Some(OTHER), day: TODAY, amount: Money(1_000_000) });
    fixture.lend(request(ME, 1, 0));
    assert_eq!(fixture.free(), 7_000_000, "it may go on");
    assert!(fixture.books.apply(&Entry::Settle { node: 2, before: 10 }, &fixture.tables, 2).settled);
    fixture.lend(request(ME, 2, 0));
    assert_eq!(fixture.free(), 11_000_000);
}

#[test]
fn a_run_begins_after_all_that_the_books_know_of_its_node() {
    let mut fixture = Fixture::new(PREPAID);
    assert_eq!(fixture.books.next_run(1, Wall(7)), Run { node: 1, number: 7 });
    fixture.lend(request(Run { node: 1, number: 50 }, 1, 5));
    assert_eq!(fixture.books.next_run(1, Wall(7)).number, 51, "though the clock was set back");
    fixture.books.apply(&Entry::Settle { node: 1, before: 60 }, &fixture.tables, 2);
    assert_eq!(fixture.books.next_run(1, Wall(7)).number, 61);
    assert_eq!(fixture.books.next_run(2, Wall(7)).number, 7);
}

#[test]
fn an_account_is_opened_once_and_held_to_a_balance_since_something_came_in() {
    let mut fixture = Fixture::new("billing = \"prepaid\"");
    let mut member = Member::new(ME, fixture.terms(), false);
    assert_eq!(taken(member.reserve(T0, TODAY, want(10, 50))).amount, Money(50));
    fixture.tables = tables(PREPAID);
    assert!(fixture.enter(&Entry::Open { account: "a".into() }));
    fixture.tables = tables("billing = \"prepaid\"\nbalance = \"99\"");
    assert!(!fixture.enter(&Entry::Open { account: "a".into() }), "the same file twice refills nothing");
    assert_eq!(fixture.free(), 12_000_000);
    let zero = Fixture::new("billing = \"prepaid\"\nbalance = \"0\"");
    assert_eq!(zero.terms().credit, Some(Money::ZERO));
}

#[test]
fn an_empty_account_is_refused_at_once_until_money_comes_in() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0\"");
    let mut member = Member::new(ME, fixture.terms(), false);
    let Reserve::Ask(ticket) = member.reserve(T0, TODAY, want(10, 50)) else { panic!("nobody has looked yet") };
    assert_eq!(fixture.serve(&mut member, T0), [Effect::Denied(ticket, Refusal::Empty)]);
    assert_eq!(member.reserve(T0, TODAY, want(10, 50)), Reserve::Refused(Refusal::Empty));
    assert_eq!(taken(member.reserve(T0, TODAY, want(0, 0))).amount, Money::ZERO, "what costs nothing needs nothing");
    fixture.pay(1_000);
    member.read(T0, &fixture.standing(ME));
    assert!(matches!(member.reserve(T0, TODAY, want(10, 50)), Reserve::Ask(_)));
    assert!(matches!(fixture.serve(&mut member, T0)[..], [Effect::Granted(..)]));
}

#[test]
fn a_call_that_costs_too_much_takes_no_cheaper_one_with_it() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0001\"");
    let mut member = Member::new(ME, fixture.terms(), false);
    let Reserve::Ask(dear) = member.reserve(T0, TODAY, want(500, 500)) else { panic!("it has nothing") };
    let Reserve::Ask(cheap) = member.reserve(T0, TODAY, want(50, 50)) else { panic!("it has nothing") };
    let sent = fixture.serve(&mut member, T0);
    let [Effect::Denied(denied, Refusal::Empty), Effect::Granted(granted, _)] = sent[..] else { panic!("{sent:?}") };
    assert_eq!((denied, granted), (dear, cheap));
}

#[test]
fn who_lacks_money_gets_what_is_idle_elsewhere() {
    let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0001\"");
    let mut other = Member::new(OTHER, fixture.terms(), false);
    assert!(matches!(other.reserve(T0, TODAY, want(90, 90)), Reserve::Ask(_)));
    let [Effect::Granted(_, reservation)] = fixture.serve(&mut other, T0)[..] else { panic!("all is free") };
    other.release(T0, TODAY, reservation, Money(20));
    let mut member = Member::new(ME, fixture.terms(), false);
    let Reserve::Ask(ticket) = member.reserve(T0, TODAY, want(75, 90)) else { panic!("it has nothing") };
    assert_eq!(fixture.serve(&mut member, T0), [], "it waits for the other");
    other.read(T0, &fixture.standing(OTHER));
    assert_eq!(fixture.serve(&mut other, T0), []);
    assert_eq!(other.keeps(), Some(Money::ZERO));
    member.read(T0, &fixture.standing(ME));
    let sent = fixture.serve(&mut member, T0);
    assert!(matches!(sent[..], [Effect::Granted(granted, _)] if granted == ticket), "{sent:?}");
}

#[test]
fn a_node_that_cannot_reach_the_books_spends_what_it_has_and_then_refuses_or_trusts() {
    for trusts in [false, true] {
        let mut fixture = Fixture::new("billing = \"prepaid\"\nbalance = \"0.0004\"");
        let mut member = Member::new(ME, fixture.terms(), trusts);
        assert!(matches!(member.reserve(T0, TODAY, want(50, 50)), Reserve::Ask(_)));
        fixture.serve(&mut member, T0);
        assert_eq!(taken(member.reserve(T0, TODAY, want(50, 50))).amount, Money(50), "it had so much");
        assert!(matches!(member.reserve(T0, TODAY, want(50, 50)), Reserve::Ask(_)), "it may be a moment only");
        let now = T0 + TIMEOUT;
        member.handle_timeout(now);
        assert!(member.is_lost());
        let next = member.reserve(now, TODAY, want(50, 50));
        match trusts {
            true => assert_eq!(taken(next).amount, Money(50)),
            false => assert_eq!(next, Reserve::Refused(Refusal::Unreachable)),
        }
        member.failed(now, 2);
        let used = member.uses().balance;
        member.handle_timeout(now + PAUSE);
        fixture.serve(&mut member, now + PAUSE);
        assert!(!member.is_lost(), "it looks for them again by itself");
        assert!(fixture.standing(ME).allowance.balance >= used, "and tells all");
    }
}

#[test]
fn money_that_is_given_back_today_and_was_reserved_yesterday_is_none_of_today() {
    let terms = Terms { credit: None, daily: Some(Money(100)) };
    let mut member = Member::new(ME, terms, false);
    let yesterday = member.adopt(T0, TODAY, Funds::both(Money(80)));
    let tomorrow = Day(TODAY.0 + 1);
    let reservation = member.adopt(T0, tomorrow, Funds::both(Money(30)));
    member.release(T0, tomorrow, yesterday.with(reservation), Money(20));
    assert_eq!(member.uses(), Funds { balance: Money(20), today: Money::ZERO });
}

#[test]
fn books_are_written_by_name_and_read_by_every_later_release() {
    let mut fixture = Fixture::new(PREPAID);
    fixture.lend(request(ME, 1, 100));
    let book = fixture.books.book("a").expect("a book");
    let written = serde_json::to_string(book).expect("it is written");
    assert_eq!(&serde_json::from_str::<ledger::credit::Book>(&written).expect("it is read"), book);
    assert_eq!(
        serde_json::from_str::<ledger::credit::Book>("{}").expect("all of it may be absent"),
        ledger::credit::Book::default()
    );
    let entry = Entry::Lend { account: "a".into(), request: request(ME, 1, 100) };
    let written = serde_json::to_string(&entry).expect("it is written");
    assert_eq!(serde_json::from_str::<Entry>(&written).expect("it is read"), entry);
}

#[test]
fn calls_that_are_booked_before_their_node_was_lent_anything_are_counted_once() {
    let mut fixture = Fixture::new(PREPAID);
    let charge = |amount| Entry::Charge { account: "a".into(), run: Some(ME), day: TODAY, amount: Money(amount) };
    fixture.enter(&charge(2_000_000));
    // It reports the cost of all its calls, including those.
    let uses = Funds::both(Money(2_000_000));
    fixture.lend(CreditRequest { uses, ..request(ME, 1, 1_000_000) });
    assert_eq!((fixture.books.lent("a"), fixture.free()), (Money(1_000_000), 9_000_000));
}

/// A member that has made one call and holds spare credit.
fn stocked(fixture: &mut Fixture, run: Run) -> Member {
    let mut member = Member::new(run, fixture.terms(), false);
    assert!(is_granted(fixture, &mut member, TODAY));
    assert!(member.keeps() > Some(Money(1_000)));
    member
}

/// Whether a call gets credit once the member has read the books.
fn is_granted(fixture: &mut Fixture, member: &mut Member, day: Day) -> bool {
    match member.reserve(T0, day, want(10, 50)) {
        Reserve::Taken(_) => true,
        Reserve::Refused(_) => false,
        Reserve::Ask(_) => matches!(fixture.serve(member, T0)[..], [Effect::Granted(..)]),
    }
}

fn notify(fixture: &Fixture, member: &mut Member, run: Run) {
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
        let mut member = stocked(&mut fixture, ME);
        fixture.tables = tables(after);
        fixture.pay(correction);
        notify(&fixture, &mut member, ME);
        assert!(!is_granted(&mut fixture, &mut member, TODAY), "{after}");
        assert_eq!(member.keeps(), Some(Money::ZERO), "{after}: the spare credit is returned");
        fixture.tables = tables(before);
        fixture.pay(-correction);
        notify(&fixture, &mut member, ME);
        assert!(is_granted(&mut fixture, &mut member, TODAY), "{before}: calls resume");
    }
}

#[test]
fn exactly_the_rest_of_a_lowered_limit_is_spent_across_nodes() {
    let mut fixture = Fixture::new("credit_limit = \"40\"");
    let mut members = [ME, OTHER].map(|run| (run, stocked(&mut fixture, run)));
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
    fixture.enter(&Entry::Charge { account: "a".into(), run: None, day: TODAY, amount: Money(30_000_000) });
    fixture.tables = tables("daily_spend_limit = \"20\"");
    let mut member = Member::new(ME, fixture.terms(), false);
    assert!(!is_granted(&mut fixture, &mut member, TODAY));
    member.handle_timeout(T0 + PAUSE);
    assert!(matches!(member.reserve(T0 + PAUSE, Day(TODAY.0 + 1), want(10, 50)), Reserve::Ask(_)));
    assert!(matches!(fixture.serve(&mut member, T0 + PAUSE)[..], [Effect::Granted(..)]), "the next day starts afresh");
}

#[test]
fn empty_balance_does_not_stop_a_reservation_from_the_daily_limit() {
    let mut fixture = Fixture::new("billing = 'prepaid'\nbalance = '0'\ndaily_spend_limit = '0.0001'");
    let mut member = Member::new(ME, fixture.terms(), false);
    let mut reserve = |wants: &[(i64, Limits)]| {
        for &(amount, limits) in wants {
            assert!(matches!(member.reserve(T0, TODAY, Want { limits, ..want(amount, amount) }), Reserve::Ask(_)));
        }
        fixture.serve(&mut member, T0).iter().map(|it| matches!(it, Effect::Granted(..))).collect::<Vec<_>>()
    };
    assert_eq!(reserve(&[(1, Limits::Both), (60, Limits::Daily)]), [false, true]);
    assert_eq!(reserve(&[(1, Limits::Balance)]), [false]);
    assert_eq!(reserve(&[(40, Limits::Daily), (1, Limits::Daily)]), [true, false]);
}

#[test]
fn call_that_outlasts_its_bundle_counts_once_against_each_limit() {
    let mut member = Member::new(ME, Terms::default(), false);
    let [daily, beyond] = [(90, Limits::Daily), (30, Limits::Balance)]
        .map(|(amount, limits)| taken(member.reserve(T0, TODAY, Want { limits, ..want(amount, amount) })));
    assert_eq!(member.uses(), Funds { balance: Money(30), today: Money(90) });
    member.release(T0, TODAY, daily.with(beyond), Money(70));
    assert_eq!(member.uses(), Funds::both(Money(70)));
}

const RICH: &str = "billing = \"prepaid\"\nbalance = \"100000\"";
const CALL_PRICE: i64 = 20_000;

/// Makes calls evenly for some minutes, and returns how many waited for the ledger.
fn spend(fixture: &mut Fixture, member: &mut Member, now: &mut Instant, minutes: u32, calls_per_minute: u32) -> u32 {
    let mut waited = 0;
    member.read(*now, &fixture.standing(ME));
    for _ in 0..minutes {
        for call in 0..calls_per_minute {
            let at = *now + REVIEW_INTERVAL * call / calls_per_minute;
            waited += u32::from(!matches!(member.reserve(at, TODAY, want(CALL_PRICE, CALL_PRICE)), Reserve::Taken(_)));
            fixture.serve(member, at);
        }
        *now = *now + REVIEW_INTERVAL;
        member.review(*now);
        fixture.serve(member, *now);
    }
    waited
}

#[test]
fn first_call_holds_little_of_a_large_balance() {
    for daily_limit in ["", "daily_spend_limit = \"1\"", "daily_spend_limit = \"5000\""] {
        let mut fixture = Fixture::new(&format!("{RICH}\n{daily_limit}"));
        let mut member = Member::new(ME, fixture.terms(), false);
        member.read(T0, &fixture.standing(ME));
        assert!(matches!(member.reserve(T0, TODAY, want(CALL_PRICE, CALL_PRICE)), Reserve::Ask(_)));
        assert!(matches!(fixture.serve(&mut member, T0)[..], [Effect::Granted(..)]));
        assert_eq!(fixture.books.lent("a"), Money(101 * CALL_PRICE), "{daily_limit}");
    }
}

#[test]
fn spare_credit_follows_recent_spending_up_and_down() {
    let (mut fixture, mut now) = (Fixture::new(RICH), T0);
    let mut member = Member::new(ME, fixture.terms(), false);
    let spare_calls =
        |fixture: &Fixture, member: &Member| (fixture.books.lent("a") - member.uses().balance).0 / CALL_PRICE;
    assert_eq!(spend(&mut fixture, &mut member, &mut now, 30, 600), 1, "only the first call waits");
    assert!((4 * 600..=10 * 600).contains(&spare_calls(&fixture, &member)), "{member:?}");
    spend(&mut fixture, &mut member, &mut now, 30, 0);
    assert!((100..=200).contains(&spare_calls(&fixture, &member)), "{member:?}");
    let requests = member.sequence();
    spend(&mut fixture, &mut member, &mut now, 30, 0);
    assert_eq!(member.sequence(), requests, "an idle account causes no entries");
}
