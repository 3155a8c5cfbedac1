//! Random faults. At every step no more is spent than there is; once the faults stop, the books add up and all that is
//! left can be spent.

use crate::world::{CALL_RESERVATION, MILLI, SECOND, SeededRng, World};
use ledger::credit::{Day, Money};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Runs a scenario for many seeds and reports the one that failed.
fn seeds(story: fn(u64)) {
    let given = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let range = given("CREDIT_SEED").map_or(0..given("CREDIT_SEEDS").unwrap_or(400), |seed| seed..seed + 1);
    for seed in range {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| story(seed))) {
            println!("CREDIT_SEED={seed} fails");
            resume_unwind(panic);
        }
    }
}

fn world(seed: u64) -> World {
    let mut rng = SeededRng(seed ^ 0x5eed);
    let funds = [0, 30_000, 1_000_000, 10_000_000][usize::try_from(rng.within(0..4)).unwrap()];
    let (nodes, columns) = (
        rng.within(1..5),
        match rng.percent(50) {
            true => format!("billing = \"prepaid\"\nbalance = \"{}\"", Money(funds)),
            false => format!("credit_limit = \"{}\"", Money(funds)),
        },
    );
    let mut world = World::new(seed, nodes, &columns, Money(funds));
    (world.lost, world.late) = (rng.within(0..30), rng.within(0..20));
    world.late_ends = if rng.percent(30) { 10 } else { 0 };
    world
}

/// One thing that may happen.
fn trouble(world: &mut World) {
    let nodes = world.nodes.len() as u64;
    let id = world.rng.within(0..nodes);
    match world.rng.within(0..30) {
        0 => world.kill(id),
        1 | 2 => world.restart(id),
        3 => drop(world.cut.insert(id)),
        4 | 5 => drop(world.cut.remove(&id)),
        6 | 7 => world.book_soon(id),
        8 if world.rng.percent(30) => world.pay(Money(500_000)),
        _ => {
            for _ in 0..world.rng.within(1..6) {
                world.offer(id);
            }
        }
    }
}

fn bad_day(world: &mut World, length: u64) {
    let end = world.now + length;
    while world.now < end {
        trouble(world);
        let pause = world.rng.within(0..150 * MILLI);
        world.after(pause);
    }
}

/// All faults end, all nodes come back, all calls end, and all of them are booked.
fn calm_down(world: &mut World) {
    (world.lost, world.late) = (0, 0);
    world.cut.clear();
    let nodes = 0..world.nodes.len() as u64;
    nodes.clone().for_each(|id| world.restart(id));
    world.after(90 * SECOND);
    assert!(world.nodes.iter().all(|node| node.calls.is_empty()), "calls that never end");
    // No credit is released until all nodes have posted their earlier processes' CDRs.
    for _ in 0..3 {
        nodes.clone().for_each(|id| world.book_soon(id));
        world.after(3 * SECOND);
    }
}

/// Offers calls everywhere until none begins any more.
fn rush(world: &mut World) {
    world.is_still = true;
    loop {
        let before = world.begun;
        for _ in 0..20 {
            let id = world.rng.within(0..world.nodes.len() as u64);
            world.offer(id);
        }
        world.after(1_700 * MILLI);
        if world.begun == before {
            return;
        }
    }
}

#[test]
fn credit_is_never_overspent_and_balances_add_up() {
    seeds(|seed| {
        let mut world = world(seed);
        bad_day(&mut world, 8 * SECOND);
        calm_down(&mut world);
        let books = world.books();
        let book = books.book("a");
        let charged = book.map_or(Money::ZERO, |book| book.charged());
        assert_eq!(charged, world.cost, "every call is booked once");
        let kept: Money = world.nodes.iter().filter_map(|node| node.member.keeps()).sum();
        assert_eq!(books.lent("a"), kept, "nothing is lent to those who are gone");
        rush(&mut world);
        let left = world.funds - world.spent();
        assert!(left < CALL_RESERVATION.least, "{left} is left and nobody gets it");
    });
}

#[test]
fn credit_of_a_dead_node_reallocated_before_its_successors_report_is_spent_twice() {
    let overdraws = |seed: u64| {
        let mut world = world(seed);
        world.skips_peer_query = true;
        catch_unwind(AssertUnwindSafe(|| bad_day(&mut world, 20 * SECOND))).is_err()
    };
    assert!((0..2_000).any(overdraws), "the simulation would not see it");
}

#[test]
fn daily_limit_applies_regardless_of_the_balance() {
    seeds(|seed| {
        let mut rng = SeededRng(seed ^ 0xda7);
        let nodes = rng.within(1..5);
        let columns = "billing = \"prepaid\"\nbalance = \"1000\"\ndaily_spend_limit = \"0.4\"";
        let mut world = World::new(seed, nodes, columns, Money(1_000_000_000));
        (world.lost, world.late) = (rng.within(0..30), rng.within(0..20));
        for day in 2..5 {
            let before = world.spent();
            world.day = Day(day);
            rush(&mut world);
            let spent = world.spent() - before;
            assert!(spent <= Money(400_000), "{spent} is spent in a day");
            (world.lost, world.late) = (0, 0);
            // Lost requests are repeated.
            world.after(10 * SECOND);
            rush(&mut world);
            let left = Money(400_000) - (world.spent() - before);
            assert!(left < CALL_RESERVATION.least, "{left} of the day is left and nobody gets it");
        }
    });
}

#[test]
fn calls_of_a_funded_account_rarely_wait_for_credit() {
    let mut world = World::new(7, 3, "billing = \"prepaid\"\nbalance = \"1000\"", Money(1_000_000_000));
    for call in 0..6_000 {
        world.offer(call % 3);
        world.after(20 * MILLI);
    }
    assert!(world.refused.is_empty(), "{:?}", world.refused);
    assert!(world.at_once * 100 >= 99 * world.begun, "{} of {}", world.at_once, world.begun);
    assert!(world.entries < 60, "{} entries for {} calls", world.entries, world.begun);
}
