//! The memory that a call retains, by allocation (`--nocapture` lists them). A node holds hundreds of thousands of idle
//! established calls.

#![allow(unsafe_code, reason = "a global allocator that counts cannot be written otherwise")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fmt::Write as _;
use std::time::Duration;
use testkit::{AgentScript, NetworkFaults, World};

/// Blocks are counted by their size, in steps of [`SIZE_CLASS_BYTES`] bytes; the last count has all that are larger.
const SIZE_CLASSES: usize = 512;
const SIZE_CLASS_BYTES: usize = 8;

thread_local! {
    static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
    static LIVE_BYTES: Cell<isize> = const { Cell::new(0) };
    static FREED_BLOCKS: [Cell<u16>; SIZE_CLASSES] = const { [const { Cell::new(0) }; SIZE_CLASSES] };
}

struct Counting;

fn count(bytes: usize, sign: isize) {
    let bytes = isize::try_from(bytes).unwrap_or(isize::MAX) * sign;
    let _ = LIVE_BYTES.try_with(|live| live.set(live.get() + bytes));
}

// SAFETY: every call goes to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 1);
        let _ = ALLOCATIONS.try_with(|count| count.set(count.get() + 1));
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        count(layout.size(), -1);
        let size = layout.size().div_ceil(SIZE_CLASS_BYTES).min(SIZE_CLASSES - 1);
        let _ = FREED_BLOCKS.try_with(|freed| freed[size].set(freed[size].get().saturating_add(1)));
        // SAFETY: the caller keeps the contract of `dealloc`.
        unsafe { System.dealloc(ptr, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Bytes that go with the only call, its own size included, and the blocks that they are in.
fn weight(world: &mut World) -> (usize, String) {
    let before = LIVE_BYTES.get();
    let call = world.node.calls.pop().expect("one call");
    let own = size_of_val(&call);
    FREED_BLOCKS.with(|freed| freed.iter().for_each(|count| count.set(0)));
    drop(call);
    let bytes = own + usize::try_from(before - LIVE_BYTES.get()).expect("it held something");
    let mut blocks = format!("{bytes} bytes: itself {own}");
    FREED_BLOCKS.with(|freed| {
        for (size, count) in freed.iter().enumerate().filter(|(_, count)| count.get() > 0) {
            let _ = write!(blocks, ", {} × {}", count.get(), size * SIZE_CLASS_BYTES);
        }
    });
    (bytes, blocks)
}

fn talking(after: Duration) -> World {
    let mut world = World::new(4, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(after);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

#[test]
fn an_answered_call_is_small_while_its_transactions_last_and_smaller_after() {
    let (lasting, blocks) = weight(&mut talking(Duration::from_secs(10)));
    println!("while its transactions last: {blocks}");
    assert!(lasting < 4_864, "{blocks}");
    let (held, blocks) = weight(&mut talking(Duration::from_secs(60)));
    println!("after: {blocks}");
    assert!(held < 3_814, "{blocks}");
}

#[test]
fn ended_call_has_no_wakeups_until_it_is_dropped() {
    for who in [0, 1] {
        let mut world = talking(Duration::from_secs(10));
        world.act(who, testkit::Agent::hang_up);
        world.run_for(Duration::from_secs(1));
        let woken = world.node.calls[0].poll_timeout().expect("it will be forgotten");
        assert!(woken.since(world.now.mono) > Duration::from_secs(7), "{}", world.trace());
        let (lingering, blocks) = weight(&mut world);
        println!("once it has ended: {blocks}");
        assert!(lingering < 3_500, "{blocks}");
    }
}

#[test]
fn checkpoint_has_no_spare_capacity() {
    let world = talking(Duration::from_secs(60));
    let checkpoint = world.node.calls[0].checkpoint(world.now);
    assert!(checkpoint.len() > 500 && checkpoint.capacity() == checkpoint.len(), "{}", checkpoint.capacity());
}

#[test]
fn ended_call_is_kept_for_timer_j_only_if_its_bye_is_retransmitted() {
    for (copies, seconds) in [(1, 9), (2, 32)] {
        let mut world = talking(Duration::from_secs(10));
        world.agents[0].hang_up(world.now);
        let from = world.agents[0].address;
        for (to, bye) in world.agents[0].drain() {
            (0..copies).for_each(|_| world.net.send(world.now.mono, from, to, bye.clone()));
        }
        world.run_for(Duration::from_secs(seconds - 1));
        assert!(world.node.calls.iter().any(call::Call::only_answers_retransmissions), "{}", world.trace());
        world.run_for(Duration::from_secs(2));
        world.assert_settled();
    }
}

/// The count includes the simulated parties, and is the same in every run.
#[test]
fn a_whole_call_stays_within_its_allocations() {
    let allocations = || {
        let mut world = World::new(4, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        let before = ALLOCATIONS.get();
        world.call("442071230000");
        world.run_for(Duration::from_secs(10));
        world.act(0, testkit::Agent::hang_up);
        world.run_for(Duration::from_secs(40));
        assert_eq!(world.node.rows.len(), 1);
        ALLOCATIONS.get() - before
    };
    // The first call also fills caches.
    let _ = allocations();
    let count = allocations();
    assert!(count <= 710, "{count} allocations");
}
