//! Account credit on this node: reservations by calls, and requests for more from the ledger.
//!
//! A call reserves from the node's allocation ([`ledger::credit::Member`]) and waits only if that is too small. One task
//! ([`desk`]) submits the requests of all accounts together, so only one proposal is in flight however many calls wait.
//!
//! While any cluster member runs a release without a ledger, no credit limits are enforced.

mod calls;
mod requests;
pub(crate) mod settling;
mod stakes;
mod unbilled;

use crate::cluster::Cluster;
use ledger::credit::member::Effect;
use ledger::credit::{Calendar, Member, Money, Refusal, Reserve, Run, Stake, Terms, Ticket, Want, Wish};
use metrics::{Counter, counter};
use parking_lot::{Mutex, RwLock};
use primitives::clock::Now;
pub(crate) use requests::spawn;
use rustc_hash::FxHashMap;
use schema::{Account, Name, WithoutLedger};
pub(crate) use stakes::Stakes;
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;
pub(crate) use unbilled::Unbilled;

/// A party waiting for credit.
pub(crate) trait Waiter: Send {
    /// The credit is reserved. Returns the reservation if the waiter is gone.
    fn granted(self: Box<Self>, account: &Name, stake: Stake) -> Option<Stake>;
    /// The credit was refused.
    fn refused(self: Box<Self>, why: Refusal);
}

/// The result of a credit request.
pub(crate) enum Reserved {
    /// The credit is reserved.
    Now(Stake),
    /// This account has no credit control, so its calls proceed.
    Uncounted,
    /// The credit was refused.
    Refused(Refusal),
    /// More was requested from the ledger, and the waiter will be notified.
    Later,
}

/// This node's credit allocations for all accounts.
pub struct Credit {
    tables: raft_store::Handle,
    cluster: Arc<Cluster>,
    run: OnceLock<Run>,
    purses: RwLock<FxHashMap<Name, Arc<Purse>>>,
    /// The accounts whose credit state has a timer pending. This lock is taken while the account's `Purse` lock is
    /// held.
    busy: Mutex<FxHashMap<Name, Arc<Purse>>>,
    /// The credit requests waiting to be submitted to the ledger.
    wishes: Mutex<Vec<(Arc<Purse>, Wish)>>,
    wake: Notify,
    begun: Begun,
}

/// Counts chargeable attempts by whether credit was available locally or had to be requested.
struct Begun {
    kept: Counter,
    asked: Counter,
}

/// This node's credit state for one account.
struct Purse {
    name: Name,
    state: Mutex<State>,
}

struct State {
    member: Member,
    row: Arc<Account>,
    calendar: Calendar,
    waiting: FxHashMap<Ticket, Box<dyn Waiter>>,
    /// Whether the account is listed in [`Credit::busy`] as having a timer pending.
    is_busy: bool,
}

/// Actions to perform after an account's credit lock is released.
#[derive(Default)]
struct Todo {
    wishes: Vec<Wish>,
    granted: Vec<(Box<dyn Waiter>, Stake)>,
    unclaimed: Vec<Stake>,
    denied: Vec<(Box<dyn Waiter>, Refusal)>,
    /// Whether the account's credit state has a timer pending; `None` if that has not changed.
    is_busy: Option<bool>,
}

impl Credit {
    /// Creates a node's credit state, with no reservations.
    pub(crate) fn new(tables: raft_store::Handle, cluster: Arc<Cluster>) -> Self {
        Self {
            tables,
            cluster,
            run: OnceLock::new(),
            purses: RwLock::default(),
            busy: Mutex::default(),
            wishes: Mutex::default(),
            wake: Notify::new(),
            begun: Begun {
                kept: counter!("tandem_credit_attempts_total", "money" => "kept"),
                asked: counter!("tandem_credit_attempts_total", "money" => "asked"),
            },
        }
    }

    /// The ID by which the ledger knows this process of the node; `None` until the node has joined its cluster. It
    /// stays the same if the node rejoins, because the process's calls and their charges continue.
    #[must_use]
    pub fn run(&self) -> Option<Run> {
        let node = self.cluster.me();
        (node > 0).then(|| *self.run.get_or_init(|| self.tables.books().next_run(node, supervise::now().wall)))
    }

    /// The account's row in the configuration tables, if the account is subject to credit control.
    fn held(&self, account: &str) -> Option<Arc<Account>> {
        self.tables.load().account(account).filter(|row| Terms::may_hold(row)).map(Arc::clone)
    }

    /// This node's credit state for an account; `None` if there is no ledger to track it.
    fn purse(&self, row: &Arc<Account>) -> Option<Arc<Purse>> {
        // This also covers a member that has since been downgraded.
        if self.tables.keeps_ledger().is_err() {
            return None;
        }
        if let Some(purse) = self.purses.read().get(&row.name) {
            return Some(Arc::clone(purse));
        }
        let run = self.run()?;
        let terms = self.tables.books().terms(row);
        let mut purses = self.purses.write();
        let purse = purses.entry(row.name.clone()).or_insert_with(|| {
            let state = State {
                member: Member::new(run, terms, trusts(row)),
                row: Arc::clone(row),
                calendar: Calendar::of(row.timezone.as_deref()),
                waiting: FxHashMap::default(),
                is_busy: false,
            };
            Arc::new(Purse { name: row.name.clone(), state: Mutex::new(state) })
        });
        Some(Arc::clone(purse))
    }

    /// Reserves credit for an account, locally if possible. Otherwise it requests more from the ledger, and `wait`
    /// creates the waiter to notify.
    pub(crate) fn reserve(&self, account: &str, want: Want, wait: impl FnOnce() -> Box<dyn Waiter>) -> Reserved {
        let Some(row) = self.held(account) else { return Reserved::Uncounted };
        let Some(purse) = self.purse(&row) else { return Reserved::Uncounted };
        let now = supervise::now();
        self.work(&purse, now, |state| {
            self.follow(state, &row, now);
            let day = state.calendar.day(now.wall);
            match state.member.reserve(now.mono, day, want) {
                Reserve::Taken(stake) => Reserved::Now(stake),
                Reserve::Refused(why) => Reserved::Refused(why),
                Reserve::Ask(ticket) => {
                    state.waiting.insert(ticket, wait());
                    Reserved::Later
                }
            }
        })
    }

    /// Records the credit that a call taken over from another node had reserved from `account`, and returns the
    /// reservation.
    pub(crate) fn adopt(&self, account: &str, amount: Money) -> Stake {
        let Some(purse) = self.held(account).and_then(|row| self.purse(&row)) else { return Stake::default() };
        let now = supervise::now();
        self.work(&purse, now, |state| {
            let day = state.calendar.day(now.wall);
            state.member.adopt(now.mono, day, amount)
        })
    }

    /// Ends a call's credit reservation (`stake`): `cost` counts as spent, and the rest is released.
    pub(crate) fn release(&self, account: &str, stake: Stake, cost: Money) {
        if stake == Stake::default() && cost == Money::ZERO {
            return;
        }
        let known = self.purses.read().get(account).map(Arc::clone);
        let Some(purse) = known.or_else(|| self.purse(&self.held(account)?)) else { return };
        let now = supervise::now();
        self.work(&purse, now, |state| {
            let day = state.calendar.day(now.wall);
            state.member.release(now.mono, day, stake, cost);
        });
    }

    /// Whether calls taken over from other nodes have credit reservations here that are not yet recorded in the ledger.
    fn owes(&self) -> bool {
        let purses: Vec<Arc<Purse>> = self.purses.read().values().map(Arc::clone).collect();
        purses.iter().any(|purse| purse.state.lock().member.owes())
    }

    /// Reloads an account's credit state if `row` differs from the account row that it is based on, so that a lowered
    /// limit applies to the very next reservation.
    fn follow(&self, state: &mut State, row: &Arc<Account>, now: Now) {
        if !Arc::ptr_eq(&state.row, row) {
            self.refresh(state, now);
        }
    }

    /// Reads the account's row and balance. Both are read under the account's credit lock, so an older state never
    /// overwrites a newer one.
    fn refresh(&self, state: &mut State, now: Now) {
        let Some(run) = self.run() else { return };
        let row = self.tables.load().account(&state.row.name).map(Arc::clone);
        if let Some(row) = row.as_ref().filter(|row| !Arc::ptr_eq(&state.row, row)) {
            state.calendar = Calendar::of(row.timezone.as_deref());
            state.row = Arc::clone(row);
        }
        // A deleted account has no limits. Its balance is still read, or a pending request would be repeated forever.
        let (terms, standing) = {
            let books = self.tables.books();
            (row.map(|row| books.terms(&row)).unwrap_or_default(), books.standing(&state.row, run))
        };
        state.member.hold_to(now.mono, terms, trusts(&state.row));
        state.member.read(now.mono, &standing);
    }

    /// Runs `work` on an account's credit state, then performs the resulting actions after releasing its lock.
    fn work<R>(&self, purse: &Arc<Purse>, now: Now, work: impl FnOnce(&mut State) -> R) -> R {
        let (result, todo) = {
            let mut state = purse.state.lock();
            let result = work(&mut state);
            let todo = state.todo();
            if let Some(is_busy) = todo.is_busy {
                let mut busy = self.busy.lock();
                match is_busy {
                    true => busy.insert(purse.name.clone(), Arc::clone(purse)),
                    false => busy.remove(&purse.name),
                };
            }
            (result, todo)
        };
        self.follow_up(purse, now, todo);
        result
    }

    fn follow_up(&self, purse: &Arc<Purse>, now: Now, todo: Todo) {
        if todo.is_busy == Some(true) || !todo.wishes.is_empty() {
            self.wishes.lock().extend(todo.wishes.into_iter().map(|wish| (Arc::clone(purse), wish)));
            self.wake.notify_one();
        }
        let gone = todo.granted.into_iter().filter_map(|(waiter, stake)| waiter.granted(&purse.name, stake));
        let gone: Vec<Stake> = gone.chain(todo.unclaimed).collect();
        for (waiter, why) in todo.denied {
            waiter.refused(why);
        }
        if !gone.is_empty() {
            self.work(purse, now, |state| {
                let day = state.calendar.day(now.wall);
                gone.into_iter().for_each(|stake| state.member.release(now.mono, day, stake, Money::ZERO));
            });
        }
    }
}

/// Whether an account's calls continue while the ledger is unreachable.
fn trusts(row: &Account) -> bool {
    row.without_ledger == WithoutLedger::Allow
}

impl State {
    fn todo(&mut self) -> Todo {
        let mut todo = Todo::default();
        while let Some(effect) = self.member.poll_effect() {
            match effect {
                Effect::Enter(wish) => todo.wishes.push(wish),
                Effect::Granted(ticket, stake) => match self.waiting.remove(&ticket) {
                    Some(waiter) => todo.granted.push((waiter, stake)),
                    None => todo.unclaimed.push(stake),
                },
                Effect::Denied(ticket, why) => {
                    todo.denied.extend(self.waiting.remove(&ticket).map(|waiter| (waiter, why)));
                }
            }
        }
        let is_busy = self.member.poll_timeout().is_some();
        todo.is_busy = (std::mem::replace(&mut self.is_busy, is_busy) != is_busy).then_some(is_busy);
        todo
    }
}
