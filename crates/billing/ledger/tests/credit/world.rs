//! A cluster in virtual time: nodes with the books as far as each has them, a log that loses and delays, calls that
//! reserve, cost and are taken over. Everything comes from one seed.

use ledger::credit::member::Effect;
use ledger::credit::{
    AccountBooks, BalanceOperation, CreditRefusal, CreditRequest, CreditWaitTicket, Day, Money, NodeCredit, NodeRun,
    Reservation, ReservationRequest, ReservationResult,
};
use primitives::clock::Instant;
use schema::{Account, Change, Document, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const MILLI: u64 = 1000;
pub(crate) const SECOND: u64 = 1000 * MILLI;
/// The minimum and maximum that a call reserves.
pub(crate) const CALL_RESERVATION: ReservationRequest =
    ReservationRequest { least: Money(10_000), most: Money(50_000), limits: ledger::credit::LimitScope::Both };

/// Chance from a seed (splitmix64).
pub(crate) struct SeededRng(pub(crate) u64);

impl SeededRng {
    pub(crate) fn draw(&mut self) -> u64 {
        primitives::splitmix::next(&mut self.0)
    }

    pub(crate) fn within(&mut self, range: std::ops::Range<u64>) -> u64 {
        range.start + self.draw() % (range.end - range.start)
    }

    pub(crate) fn percent(&mut self, rng: u64) -> bool {
        self.draw() % 100 < rng
    }
}

/// The row of an account.
pub(crate) fn tables(columns: &str) -> Tables {
    let text = format!("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n{columns}\n");
    let document = Document::parse(&[("t.toml".into(), text)]).expect("it reads");
    let mut tables = Tables::default();
    tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("it is valid");
    tables
}

enum Event {
    /// An entry has a quorum.
    Commit(BalanceOperation),
    /// A node in one of its runs learns the log up to there.
    Apply(NodeRun, usize),
    /// A node's credit request times out.
    Fail(NodeRun, u64),
    /// A call wants more, or ends.
    Turn(NodeRun, u64),
    /// Another node takes a call of a dead one over.
    Take(NodeRun, u64),
    /// A node books its records.
    Book(u64),
    /// It asks whether the books know of all calls that were taken over, and has asked so many times already.
    Ask(NodeRun, usize),
}

/// A record that is not booked.
struct Row {
    run: NodeRun,
    cost: Money,
}

pub(crate) struct Node {
    pub(crate) run: NodeRun,
    pub(crate) up: bool,
    pub(crate) member: NodeCredit,
    books: AccountBooks,
    applied: usize,
    pub(crate) calls: BTreeMap<u64, Reservation>,
    waiting: BTreeMap<CreditWaitTicket, Option<u64>>,
    /// On the disk.
    rows: Vec<Row>,
    /// Calls of an ended process that no node has taken over yet.
    orphans: BTreeMap<u64, (NodeRun, Reservation)>,
}

pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) rng: SeededRng,
    tables: Tables,
    pub(crate) nodes: Vec<Node>,
    log: Vec<BalanceOperation>,
    events: BTreeMap<(u64, u64), Event>,
    count: u64,
    /// The percentages of entries that are lost, and that are applied long after the requester timed out.
    pub(crate) lost: u64,
    pub(crate) late: u64,
    pub(crate) cut: BTreeSet<u64>,
    /// The total payments, and how far below zero the balance may go.
    pub(crate) funds: Money,
    /// The cost of ended calls.
    pub(crate) cost: Money,
    /// The cost beyond their reservations of calls that ended late.
    pub(crate) overrun: Money,
    /// In percent of calls.
    pub(crate) late_ends: u64,
    /// Nodes are settled without a question to the others: that must be found out.
    pub(crate) skips_peer_query: bool,
    pub(crate) day: Day,
    pub(crate) entries: u64,
    pub(crate) begun: u64,
    pub(crate) at_once: u64,
    /// Calls neither end nor go on.
    pub(crate) is_still: bool,
    pub(crate) refused: Vec<CreditRefusal>,
    trace: bool,
}

impl World {
    pub(crate) fn new(seed: u64, nodes: u64, columns: &str, funds: Money) -> Self {
        let tables = tables(columns);
        let mut world = Self {
            now: 10 * SECOND,
            rng: SeededRng(seed),
            tables,
            nodes: Vec::new(),
            log: Vec::new(),
            events: BTreeMap::new(),
            count: 0,
            lost: 0,
            late: 0,
            cut: BTreeSet::new(),
            funds,
            cost: Money::ZERO,
            overrun: Money::ZERO,
            late_ends: 0,
            skips_peer_query: false,
            day: Day(1),
            entries: 0,
            begun: 0,
            at_once: 0,
            is_still: false,
            refused: Vec::new(),
            trace: std::env::var_os("CREDIT_TRACE").is_some(),
        };
        for node in 0..nodes {
            let run = NodeRun { node, number: 1 };
            let node = world.fresh(run, Vec::new(), BTreeMap::new());
            world.nodes.push(node);
        }
        world
    }

    fn account(&self) -> Arc<Account> {
        Arc::clone(&self.tables.accounts()["a"])
    }

    fn fresh(&self, run: NodeRun, rows: Vec<Row>, orphans: BTreeMap<u64, (NodeRun, Reservation)>) -> Node {
        let mut books = AccountBooks::default();
        let nodes = u32::try_from(self.nodes.len().max(1)).unwrap();
        self.log.iter().for_each(|entry| drop(books.apply(entry, &self.tables, nodes)));
        let member = NodeCredit::new(run, books.terms(&self.account()), false);
        let (calls, waiting) = (BTreeMap::new(), BTreeMap::new());
        Node { run, up: true, member, books, applied: self.log.len(), calls, waiting, rows, orphans }
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[usize::try_from(id).unwrap()]
    }

    const fn clock(&self) -> Instant {
        Instant::from_micros(self.now)
    }

    fn is_running(&self, run: NodeRun) -> bool {
        let node = &self.nodes[usize::try_from(run.node).unwrap()];
        node.up && node.run == run
    }

    /// Runs until then, and looks after each step whether more may be spent than there is.
    pub(crate) fn run(&mut self, until: u64) {
        let mut at_once = 0;
        while let Some(next) = self.next().filter(|at| *at <= until) {
            at_once = if next > self.now { 0 } else { at_once + 1 };
            assert!(at_once < 20_000, "something is due for ever");
            // With faults, reviews are far more frequent than in a node, so that the two coincide.
            let review_interval = if self.lost > 0 { 100 * MILLI } else { 60 * SECOND };
            let is_review_due = next / review_interval > self.now / review_interval;
            self.now = self.now.max(next);
            let now = self.clock();
            for id in 0..self.nodes.len() as u64 {
                let node = self.node(id);
                if node.up && node.member.poll_timeout().is_some_and(|at| at <= now) {
                    node.member.handle_timeout(now);
                }
                if node.up && is_review_due {
                    node.member.review(now);
                }
                self.perform(id);
            }
            if let Some(first) = self.events.first_entry().filter(|first| first.key().0 <= self.now) {
                let event = first.remove();
                self.happen(event);
            }
            self.check();
        }
        self.now = until;
    }

    pub(crate) fn after(&mut self, span: u64) {
        self.run(self.now + span);
    }

    fn next(&self) -> Option<u64> {
        let timers = self.nodes.iter().filter(|node| node.up).filter_map(|node| node.member.poll_timeout());
        timers.map(Instant::as_micros).chain(self.events.keys().next().map(|(at, _)| *at)).min()
    }

    fn schedule(&mut self, at: u64, event: Event) {
        self.count += 1;
        self.events.insert((at, self.count), event);
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Commit(entry) => {
                if self.trace {
                    println!("{} {entry:?}", self.now);
                }
                self.log.push(entry);
                let upto = self.log.len();
                for at in 0..self.nodes.len() {
                    let (run, at) = (self.nodes[at].run, self.now + self.rng.within(100..20 * MILLI));
                    self.schedule(at, Event::Apply(run, upto));
                }
            }
            Event::Apply(run, upto) => self.learn(run, upto),
            Event::Fail(run, sequence) if self.is_running(run) => {
                let now = self.clock();
                self.node(run.node).member.failed(now, sequence);
                self.perform(run.node);
            }
            Event::Turn(run, call) if self.is_running(run) => self.turn(run, call),
            Event::Take(from, call) => self.take_over(from, call),
            Event::Book(node) => self.book(node),
            Event::Ask(run, asked) => self.ask(run, asked),
            Event::Fail(..) | Event::Turn(..) => {}
        }
    }

    fn learn(&mut self, run: NodeRun, upto: usize) {
        if !self.is_running(run) || self.cut.contains(&run.node) {
            return;
        }
        let (now, account, nodes) = (self.clock(), self.account(), u32::try_from(self.nodes.len()).unwrap());
        let at = usize::try_from(run.node).unwrap();
        let node = &mut self.nodes[at];
        for entry in self.log.iter().take(upto).skip(node.applied) {
            node.books.apply(entry, &self.tables, nodes);
        }
        node.applied = node.applied.max(upto);
        node.member.hold_to(now, node.books.terms(&account), false);
        node.member.read(now, &node.books.standing(&account, run));
        self.perform(run.node);
    }

    fn perform(&mut self, id: u64) {
        while let Some(effect) = self.node(id).member.poll_effect() {
            match effect {
                Effect::Enter(request) => self.enter(id, request),
                Effect::Granted(ticket, reservation) => match self.node(id).waiting.remove(&ticket) {
                    Some(call) => self.granted(id, call, reservation),
                    None => self.release(id, reservation, Money::ZERO),
                },
                Effect::Denied(ticket, refusal) => {
                    let call = self.node(id).waiting.remove(&ticket);
                    self.refused.push(refusal);
                    if let Some(Some(call)) = call {
                        self.end(id, call);
                    }
                }
            }
        }
    }

    fn enter(&mut self, id: u64, request: CreditRequest) {
        self.entries += 1;
        let (run, sequence) = (self.node(id).run, request.sequence);
        let is_lost = self.cut.contains(&id) || self.rng.percent(self.lost);
        let is_late = self.rng.percent(self.late);
        let entry = BalanceOperation::Lend { account: "a".into(), request };
        let soon = self.now + self.rng.within(MILLI..30 * MILLI);
        if is_lost || is_late {
            let given_up = self.now + self.rng.within(50 * MILLI..5 * SECOND);
            self.schedule(given_up, Event::Fail(run, sequence));
            if is_late {
                let at = given_up + self.rng.within(0..2 * SECOND);
                self.schedule(at, Event::Commit(entry));
            }
        } else {
            self.schedule(soon, Event::Commit(entry));
        }
    }

    /// A call is offered to a node.
    pub(crate) fn offer(&mut self, id: u64) {
        let (now, day) = (self.clock(), self.day);
        let node = self.node(id);
        if !node.up {
            return;
        }
        match node.member.reserve(now, day, CALL_RESERVATION) {
            ReservationResult::Taken(reservation) => {
                self.at_once += 1;
                self.granted(id, None, reservation);
            }
            ReservationResult::Refused(refusal) => self.refused.push(refusal),
            ReservationResult::Ask(ticket) => drop(node.waiting.insert(ticket, None)),
        }
        self.perform(id);
        self.check();
    }

    /// A call begins, or goes on.
    fn granted(&mut self, id: u64, call: Option<u64>, reservation: Reservation) {
        let run = self.node(id).run;
        let call = call.unwrap_or_else(|| {
            self.begun += 1;
            self.begun
        });
        let held = self.node(id).calls.entry(call).or_default();
        *held = held.with(reservation);
        if !self.is_still {
            let at = self.now + self.rng.within(20 * MILLI..2 * SECOND);
            self.schedule(at, Event::Turn(run, call));
        }
    }

    fn turn(&mut self, run: NodeRun, call: u64) {
        if !self.node(run.node).calls.contains_key(&call) {
            return;
        }
        if self.rng.percent(40) {
            return self.end(run.node, call);
        }
        let (now, day) = (self.clock(), self.day);
        let node = self.node(run.node);
        match node.member.reserve(now, day, CALL_RESERVATION) {
            ReservationResult::Taken(reservation) => self.granted(run.node, Some(call), reservation),
            ReservationResult::Refused(refusal) => {
                self.refused.push(refusal);
                self.end(run.node, call);
            }
            ReservationResult::Ask(ticket) => drop(node.waiting.insert(ticket, Some(call))),
        }
        self.perform(run.node);
    }

    /// A call ends, and has cost up to what it has reserved, or a step more.
    fn end(&mut self, id: u64, call: u64) {
        let Some(reservation) = self.node(id).calls.remove(&call) else { return };
        let mut cost =
            Money(i64::try_from(self.rng.within(0..u64::try_from(reservation.amount.0).unwrap() + 1)).unwrap());
        if self.rng.percent(self.late_ends) {
            cost = reservation.amount + CALL_RESERVATION.least;
            self.overrun += CALL_RESERVATION.least;
        }
        self.cost += cost;
        let run = self.node(id).run;
        self.node(id).rows.push(Row { run, cost });
        self.release(id, reservation, cost);
        self.perform(id);
    }

    fn release(&mut self, id: u64, reservation: Reservation, cost: Money) {
        let (now, day) = (self.clock(), self.day);
        self.node(id).member.release(now, day, reservation, cost);
    }

    /// The node dies; its calls stay with others, or end with it.
    pub(crate) fn kill(&mut self, id: u64) {
        let node = self.node(id);
        if !std::mem::take(&mut node.up) {
            return;
        }
        let run = node.run;
        let calls = std::mem::take(&mut node.calls);
        node.waiting.clear();
        node.orphans.extend(calls.iter().map(|(call, reservation)| (*call, (run, *reservation))));
        for call in calls.into_keys() {
            if self.rng.percent(70) {
                let at = self.now + self.rng.within(SECOND..3 * SECOND);
                self.schedule(at, Event::Take(run, call));
            }
        }
    }

    fn take_over(&mut self, from: NodeRun, call: u64) {
        let successors = self.nodes.iter().filter(|node| node.up && !self.cut.contains(&node.run.node));
        let successors: Vec<NodeRun> = successors.map(|node| node.run).collect();
        if successors.is_empty() || self.is_running(from) {
            return;
        }
        let Some((_, reservation)) = self.node(from.node).orphans.remove(&call) else { return };
        let successor = successors[usize::try_from(self.rng.within(0..successors.len() as u64)).unwrap()];
        let (now, day) = (self.clock(), self.day);
        let reservation = self.node(successor.node).member.adopt(
            now,
            day,
            ledger::credit::BalanceAndDailyAmounts::both(reservation.amount),
        );
        self.granted(successor.node, Some(call), reservation);
        self.perform(successor.node);
    }

    /// Restarts a failed node. Its calls that no node took over have ended with the previous process.
    pub(crate) fn restart(&mut self, id: u64) {
        if self.node(id).up {
            return;
        }
        let NodeRun { node, number } = self.node(id).run;
        let (mut rows, orphans) = (std::mem::take(&mut self.node(id).rows), std::mem::take(&mut self.node(id).orphans));
        for (run, reservation) in orphans.into_values() {
            let cost =
                Money(i64::try_from(self.rng.within(0..u64::try_from(reservation.amount.0).unwrap() + 1)).unwrap());
            self.cost += cost;
            rows.push(Row { run, cost });
        }
        let fresh = self.fresh(NodeRun { node, number: number + 1 }, rows, BTreeMap::new());
        *self.node(id) = fresh;
        self.schedule(self.now + 100 * MILLI, Event::Book(id));
    }

    /// Its records are booked, now and then.
    pub(crate) fn book_soon(&mut self, id: u64) {
        let at = self.now + self.rng.within(0..SECOND);
        self.schedule(at, Event::Book(id));
    }

    fn book(&mut self, id: u64) {
        let (run, up) = (self.node(id).run, self.node(id).up);
        if !up || self.cut.contains(&id) {
            return;
        }
        let (account, day) = (Arc::<str>::from("a"), self.day);
        for row in std::mem::take(&mut self.node(id).rows) {
            let run = Some(row.run).filter(|of| *of == run);
            self.happen(Event::Commit(BalanceOperation::Charge {
                account: account.clone(),
                run,
                day,
                amount: row.cost,
            }));
        }
        self.ask(run, 0);
    }

    /// Releases the credit of a node's earlier processes once no node has calls that the ledger does not know. Nodes
    /// are queried in turn, twice, because a call may move from an unqueried node to a queried one.
    fn ask(&mut self, asker: NodeRun, asked: usize) {
        if !self.is_running(asker) || self.cut.contains(&asker.node) {
            return;
        }
        if self.skips_peer_query || asked == 2 * self.nodes.len() {
            return self.happen(Event::Commit(BalanceOperation::Settle { node: asker.node, before: asker.number }));
        }
        let node = &self.nodes[asked % self.nodes.len()];
        let has_booked = node.rows.iter().all(|row| row.run == node.run);
        if node.up && !self.cut.contains(&node.run.node) && has_booked && !node.member.owes() {
            let at = self.now + self.rng.within(100..5 * MILLI);
            self.schedule(at, Event::Ask(asker, asked + 1));
        }
    }

    /// Money comes in.
    pub(crate) fn pay(&mut self, amount: Money) {
        self.funds += amount;
        self.happen(Event::Commit(BalanceOperation::Pay { account: "a".into(), amount }));
    }

    /// The cost of calls so far, plus what they may still spend without a request.
    pub(crate) fn spent(&self) -> Money {
        let live = self.nodes.iter().flat_map(|node| node.calls.values());
        let orphans = self.nodes.iter().flat_map(|node| node.orphans.values().map(|(_, reservation)| reservation));
        self.cost + live.chain(orphans).map(|reservation| reservation.amount).sum()
    }

    fn check(&self) {
        let (spent, funds) = (self.spent(), self.funds + self.overrun);
        assert!(spent <= funds, "{spent} are spent of {funds} at {}", self.now);
    }

    /// The books as they are after all that was entered.
    pub(crate) fn books(&self) -> AccountBooks {
        self.fresh(NodeRun::default(), Vec::new(), BTreeMap::new()).books
    }
}
