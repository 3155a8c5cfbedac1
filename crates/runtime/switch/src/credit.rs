//! Account credit on this node: reservations by calls, and requests for more from the ledger.
//!
//! A call reserves from the node's allocation ([`ledger::credit::NodeCredit`]) and waits only if that is too small. One
//! task ([`desk`]) submits the requests of all accounts together, so only one proposal is in flight however many calls
//! wait.
//!
//! While any cluster member runs a release without a ledger, no credit limits are enforced.

mod calls;
mod requests;
mod reservations;
pub(crate) mod settlement;
mod unbilled;

use crate::cluster::Cluster;
pub(crate) use calls::attempt_reservations;
use ledger::bundle_book::BundleBookName;
use ledger::credit::member::Effect;
use ledger::credit::{
    BalanceAndDailyAmounts, Calendar, CreditRefusal, CreditRequest, CreditTerms, CreditWaitTicket, Day, Money,
    NodeCredit, NodeRun, Reservation, ReservationRequest, ReservationResult, book_of,
};
use metrics::{Counter, counter};
use parking_lot::{Mutex, RwLock};
use primitives::clock::Now;
pub(crate) use requests::spawn;
pub(crate) use reservations::CallCreditReservations;
use rustc_hash::FxHashMap;
use schema::{Account, Name, WithoutLedger};
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;
pub(crate) use unbilled::UnbilledLegs;

/// The first inter-node protocol whose ledger allocates bundles, and moves credit away from failed nodes.
const BUNDLE_LEDGER_PROTOCOL: u32 = 15;
/// The first whose ledger also moves what calls within a bundle have used of a daily limit.
const BUNDLE_TAKEOVER_PROTOCOL: u32 = 16;

/// A party waiting for credit.
pub(crate) trait CreditWaiter: Send {
    /// The credit is reserved. Returns the reservation if the waiter is gone.
    fn on_granted(self: Box<Self>, reservation: Reservation) -> Option<Reservation>;
    /// The credit was refused.
    fn on_refused(self: Box<Self>, why: CreditRefusal);
}

/// The result of a credit request.
pub(crate) enum CreditReserveOutcome {
    /// The credit is reserved.
    Now(Reservation),
    /// This account has no credit control, so its calls proceed.
    Uncounted,
    /// The credit was refused.
    Refused(CreditRefusal),
    /// More was requested from the ledger, and the waiter will be notified.
    Later,
}

/// This node's credit allocations for all accounts.
pub struct CreditAllocations {
    tables: raft_store::Handle,
    cluster: Arc<Cluster>,
    run: OnceLock<NodeRun>,
    wallets: RwLock<FxHashMap<Name, Arc<Wallet>>>,
    /// The accounts whose credit state has a timer pending. This lock is taken while the account's `Wallet` lock is
    /// held.
    wallets_with_timers: Mutex<FxHashMap<Name, Arc<Wallet>>>,
    /// The credit requests waiting to be submitted to the ledger.
    requests: Mutex<Vec<(Arc<Wallet>, CreditRequest)>>,
    wake: Notify,
    attempt_counters: CreditAttemptCounters,
}

/// Counts chargeable attempts by whether credit was available locally or had to be requested.
struct CreditAttemptCounters {
    served_locally: Counter,
    sent_to_ledger: Counter,
}

/// This node's credit state for one account or [bundle](ledger::bundle_book).
struct Wallet {
    name: Name,
    state: Mutex<WalletState>,
}

struct WalletState {
    node_credit: NodeCredit,
    row: Arc<Account>,
    calendar: Calendar,
    /// The last result of [`CreditAllocations::current_day`].
    today: Day,
    waiting: FxHashMap<CreditWaitTicket, Box<dyn CreditWaiter>>,
    /// Whether the account is listed in [`CreditAllocations::wallets_with_timers`] as having a timer pending.
    is_busy: bool,
}

/// Actions to perform after an account's credit lock is released.
#[derive(Default)]
struct CreditActions {
    requests: Vec<CreditRequest>,
    granted: Vec<(Box<dyn CreditWaiter>, Reservation)>,
    unclaimed: Vec<Reservation>,
    denied: Vec<(Box<dyn CreditWaiter>, CreditRefusal)>,
    /// Whether the account's credit state has a timer pending; `None` if that has not changed.
    is_busy: Option<bool>,
}

impl CreditAllocations {
    /// Creates a node's credit state, with no reservations.
    pub(crate) fn new(tables: raft_store::Handle, cluster: Arc<Cluster>) -> Self {
        Self {
            tables,
            cluster,
            run: OnceLock::new(),
            wallets: RwLock::default(),
            wallets_with_timers: Mutex::default(),
            requests: Mutex::default(),
            wake: Notify::new(),
            attempt_counters: CreditAttemptCounters {
                served_locally: counter!("tandem_credit_attempts_total", "money" => "kept"),
                sent_to_ledger: counter!("tandem_credit_attempts_total", "money" => "asked"),
            },
        }
    }

    /// The ID by which the ledger knows this process of the node; `None` until the node has joined its cluster. It
    /// stays the same if the node rejoins, because the process's calls and their charges continue.
    #[must_use]
    pub fn ledger_process_id(&self) -> Option<NodeRun> {
        let node = self.cluster.own_node_id();
        (node > 0).then(|| *self.run.get_or_init(|| self.tables.books().next_run(node, supervise::now().wall)))
    }

    /// The row of a book's account, if the account is subject to credit control.
    fn credit_controlled_account(&self, book: &str) -> Option<Arc<Account>> {
        let account = BundleBookName::named(book).map_or(book, |bundle| bundle.account);
        self.tables.load().account(account).filter(|row| CreditTerms::may_hold(row)).map(Arc::clone)
    }

    /// The account's current day. The ledger's day never goes back, so a new one is checked against the other clocks.
    fn current_day(&self, state: &mut WalletState, now: Now) -> Day {
        if state.calendar.day(now.wall) != state.today {
            state.today = state.calendar.day(self.cluster.corrected_time(now.wall));
        }
        state.today
    }

    fn all_members_support_protocol(&self, protocol: u32) -> bool {
        self.tables.cluster().members().values().all(|member| member.protocol >= protocol)
    }

    /// Whether a bundle is worth asking for `seconds`. Without this, each call on a spent bundle would wait for Raft.
    fn may_bundle_cover(&self, row: &Account, bundle: BundleBookName<'_>, seconds: Money) -> bool {
        let today = Calendar::of(row.timezone.as_deref()).day(supervise::now().wall);
        let ledger = self.tables.ledger();
        ledger.bundle_left(row, bundle) >= seconds && ledger.may_use_bundles(row, today)
    }

    /// This node's credit state for an account or one of its bundles; `None` if there is no ledger to track it.
    fn find_wallet(&self, book: &str, row: &Arc<Account>) -> Option<Arc<Wallet>> {
        let bundle = BundleBookName::named(book);
        // This also covers a member that has since been downgraded.
        if self.tables.keeps_ledger().is_err()
            || bundle.is_some() && !self.all_members_support_protocol(BUNDLE_LEDGER_PROTOCOL)
        {
            return None;
        }
        if let Some(wallet) = self.wallets.read().get(book) {
            return Some(Arc::clone(wallet));
        }
        let run = self.ledger_process_id()?;
        let terms = self.tables.ledger().terms(row, book);
        let mut wallets = self.wallets.write();
        if let Some(bundle) = bundle {
            wallets.retain(|name, _| !bundle.supersedes(name));
        }
        let wallet = wallets.entry(book.into()).or_insert_with(|| {
            let state = WalletState {
                node_credit: NodeCredit::new(run, terms, continues_without_ledger(book, row)),
                row: Arc::clone(row),
                calendar: Calendar::of(row.timezone.as_deref()),
                today: Day::default(),
                waiting: FxHashMap::default(),
                is_busy: false,
            };
            Arc::new(Wallet { name: book.into(), state: Mutex::new(state) })
        });
        Some(Arc::clone(wallet))
    }

    /// Reserves credit for an account, locally if possible. Otherwise it requests more from the ledger, and `wait`
    /// creates the waiter to notify.
    pub(crate) fn reserve_credit(
        &self,
        account: &str,
        want: ReservationRequest,
        wait: impl FnOnce() -> Box<dyn CreditWaiter>,
    ) -> CreditReserveOutcome {
        let account = book_of(account);
        let Some(row) = self.credit_controlled_account(account) else { return CreditReserveOutcome::Uncounted };
        let wallet = self.find_wallet(account, &row);
        if BundleBookName::named(account)
            .is_some_and(|bundle| wallet.is_none() || !self.may_bundle_cover(&row, bundle, want.least))
        {
            return CreditReserveOutcome::Refused(CreditRefusal::Empty);
        }
        let Some(wallet) = wallet else { return CreditReserveOutcome::Uncounted };
        let now = supervise::now();
        self.with_wallet_state(&wallet, now, |state| {
            self.reload_if_account_changed(account, state, &row, now);
            if state.node_credit.sequence() == 0 {
                // The size of the first request depends on the free credit.
                self.read_account_and_balance(account, state, now);
            }
            let day = self.current_day(state, now);
            match state.node_credit.reserve(now.mono, day, want) {
                ReservationResult::Taken(reservation) => CreditReserveOutcome::Now(reservation),
                ReservationResult::Refused(why) => CreditReserveOutcome::Refused(why),
                ReservationResult::Ask(ticket) => {
                    state.waiting.insert(ticket, wait());
                    CreditReserveOutcome::Later
                }
            }
        })
    }

    /// Records the credit that a call taken over from another node had reserved from `account`, and returns the
    /// reservation. `inherited` is the node, if it has failed, and what the call had spent there.
    pub(crate) fn adopt_reservation(
        &self,
        account: &str,
        amount: BalanceAndDailyAmounts,
        inherited: Option<(u64, BalanceAndDailyAmounts)>,
    ) -> Reservation {
        let account = book_of(account);
        let Some(wallet) = self.credit_controlled_account(account).and_then(|row| self.find_wallet(account, &row))
        else {
            return Reservation::default();
        };
        let inherited = inherited.filter(|(_, spent)| {
            *spent != BalanceAndDailyAmounts::default() && self.all_members_support_protocol(BUNDLE_LEDGER_PROTOCOL)
        });
        let now = supervise::now();
        self.with_wallet_state(&wallet, now, |state| {
            let day = self.current_day(state, now);
            if let Some((node, spent)) = inherited {
                state.node_credit.inherit(node, spent);
            }
            state.node_credit.adopt(now.mono, day, amount)
        })
    }

    /// Ends a call's credit reservation (`reservation`): `cost` counts as spent, and the rest is released.
    pub(crate) fn release_reservation(&self, account: &str, reservation: Reservation, cost: Money) {
        if reservation == Reservation::default() && cost == Money::ZERO {
            return;
        }
        let account = book_of(account);
        let known = self.wallets.read().get(account).map(Arc::clone);
        let Some(wallet) = known.or_else(|| self.find_wallet(account, &self.credit_controlled_account(account)?))
        else {
            return;
        };
        let now = supervise::now();
        self.with_wallet_state(&wallet, now, |state| {
            let day = self.current_day(state, now);
            state.node_credit.release(now.mono, day, reservation, cost);
        });
    }

    /// Ends the reservation of a call that leaves this node without a CDR.
    fn release_reservation_without_cdr(&self, account: &str, reservation: Reservation) {
        let Some(wallet) = self.wallets.read().get(book_of(account)).map(Arc::clone) else { return };
        let now = supervise::now();
        self.with_wallet_state(&wallet, now, |state| {
            let day = self.current_day(state, now);
            state.node_credit.surrender(now.mono, day, reservation);
        });
    }

    /// Whether calls taken over from other nodes have credit reservations here that are not yet recorded in the ledger.
    fn has_unreported_takeover_credit(&self) -> bool {
        let wallets: Vec<Arc<Wallet>> = self.wallets.read().values().map(Arc::clone).collect();
        wallets.iter().any(|wallet| wallet.state.lock().node_credit.owes())
    }

    /// Reloads an account's credit state if `row` differs from the account row that it is based on, so that a lowered
    /// limit applies to the very next reservation.
    fn reload_if_account_changed(&self, book: &str, state: &mut WalletState, row: &Arc<Account>, now: Now) {
        if !Arc::ptr_eq(&state.row, row) {
            self.read_account_and_balance(book, state, now);
        }
    }

    /// Reads the account's row and balance. Both are read under the account's credit lock, so an older state never
    /// overwrites a newer one.
    fn read_account_and_balance(&self, book: &str, state: &mut WalletState, now: Now) {
        let Some(run) = self.ledger_process_id() else { return };
        let row = self.tables.load().account(&state.row.name).map(Arc::clone);
        if let Some(row) = row.as_ref().filter(|row| !Arc::ptr_eq(&state.row, row)) {
            state.calendar = Calendar::of(row.timezone.as_deref());
            state.row = Arc::clone(row);
        }
        // A deleted account has no limits. Its balance is still read, or a pending request would be repeated forever.
        let (terms, standing) = {
            let ledger = self.tables.ledger();
            (row.map(|row| ledger.terms(&row, book)).unwrap_or_default(), ledger.standing(&state.row, book, run))
        };
        state.node_credit.hold_to(now.mono, terms, continues_without_ledger(book, &state.row));
        state.node_credit.read(now.mono, &standing);
    }

    /// Runs `work` on an account's credit state, then performs the resulting actions after releasing its lock.
    fn with_wallet_state<R>(&self, wallet: &Arc<Wallet>, now: Now, work: impl FnOnce(&mut WalletState) -> R) -> R {
        let (result, actions) = {
            let mut state = wallet.state.lock();
            let result = work(&mut state);
            let actions = state.collect_actions();
            if let Some(is_busy) = actions.is_busy {
                let mut busy = self.wallets_with_timers.lock();
                match is_busy {
                    true => busy.insert(wallet.name.clone(), Arc::clone(wallet)),
                    false => busy.remove(&wallet.name),
                };
            }
            (result, actions)
        };
        self.perform_actions(wallet, now, actions);
        result
    }

    fn perform_actions(&self, wallet: &Arc<Wallet>, now: Now, actions: CreditActions) {
        if actions.is_busy == Some(true) || !actions.requests.is_empty() {
            self.requests.lock().extend(actions.requests.into_iter().map(|request| (Arc::clone(wallet), request)));
            self.wake.notify_one();
        }
        let gone = actions.granted.into_iter().filter_map(|(waiter, reservation)| waiter.on_granted(reservation));
        let gone: Vec<Reservation> = gone.chain(actions.unclaimed).collect();
        for (waiter, why) in actions.denied {
            waiter.on_refused(why);
        }
        if !gone.is_empty() {
            self.with_wallet_state(wallet, now, |state| {
                let day = self.current_day(state, now);
                gone.into_iter()
                    .for_each(|reservation| state.node_credit.release(now.mono, day, reservation, Money::ZERO));
            });
        }
    }
}

/// Whether an account's calls continue while the ledger is unreachable. They then count against its balance.
fn continues_without_ledger(book: &str, row: &Account) -> bool {
    row.without_ledger == WithoutLedger::Allow && *row.name == *book
}

impl WalletState {
    fn collect_actions(&mut self) -> CreditActions {
        let mut actions = CreditActions::default();
        while let Some(effect) = self.node_credit.poll_effect() {
            match effect {
                Effect::Enter(request) => actions.requests.push(request),
                Effect::Granted(ticket, reservation) => match self.waiting.remove(&ticket) {
                    Some(waiter) => actions.granted.push((waiter, reservation)),
                    None => actions.unclaimed.push(reservation),
                },
                Effect::Denied(ticket, why) => {
                    actions.denied.extend(self.waiting.remove(&ticket).map(|waiter| (waiter, why)));
                }
            }
        }
        let is_busy = self.node_credit.poll_timeout().is_some();
        actions.is_busy = (std::mem::replace(&mut self.is_busy, is_busy) != is_busy).then_some(is_busy);
        actions
    }
}
