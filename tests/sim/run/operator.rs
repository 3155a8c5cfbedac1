//! An operator's requests during a run: imports and payments.

use super::Run;
use crate::fleet::RunningNode;
use crate::partners::ACCOUNT;
use crate::wire::at_once;
use control::{ControlPlane as _, Import, ImportTarget, Upload};
use ledger::Payment;
use ledger::credit::Money;
use raft_store::{ImportOptions, TableStoreError};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng, SeedableRng};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use schema::{Document, Row};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

const IMPORTED_DECK: &str = "imported";
/// About 3 MB on each line, which takes 8 s at 3 Mbit/s.
const IMPORTED_RATES: u32 = 150_000;
/// A few round trips of 150 ms behind the chunks that are under way, and one retransmission.
const MAX_PAYMENT_DELAY: Duration = Duration::from_millis(2000);
/// The address space that the process may add during an oversized import.
const SPARE_ADDRESS_SPACE_BYTES: u64 = 100 << 20;
/// These need more than all of it.
const OVERSIZED_ROUTES: u32 = 90_000;
const VENDORS_PER_ROUTE: usize = 20;

impl Run<'_> {
    pub(super) fn node(&self, place: usize) -> RunningNode {
        self.fleet.seats[place].running.borrow().clone().expect("the node is up")
    }

    /// Steps until a task has ended, and returns its result; `None` after a fault.
    pub(super) fn finish<T>(&mut self, limit: Duration, what: &str, task: JoinHandle<T>) -> Option<T> {
        if !self.within(limit, what, |_| task.is_finished()) {
            return None;
        }
        Some(at_once(async { Ok(task.await?) }).expect("it has finished"))
    }

    pub(super) fn start_payment(
        &self,
        place: usize,
        reference: &str,
        amount: Money,
    ) -> JoinHandle<Result<(), TableStoreError>> {
        let payment = Payment {
            account: ACCOUNT.into(),
            reference: reference.to_owned(),
            amount,
            at: 0,
            who: String::new(),
            token: String::new(),
            correction: String::new(),
            request: 0,
        };
        let node = self.node(place);
        node.runtime().spawn(async move { node.tables.pay(payment).await.map(drop) })
    }

    pub(super) fn pay_promptly(&mut self, place: usize) {
        let payment = self.start_payment(place, &format!("bank-{}", self.sim.elapsed().as_millis()), Money(1));
        if let Some(Err(error)) = self.finish(MAX_PAYMENT_DELAY, "the payment is confirmed", payment) {
            self.faults.push(format!("a payment has failed: {error}"));
        }
        if self.fleet.up().any(|(_, node)| has_imported_rates(&node)) {
            self.faults.push("the import has ended too soon to delay anything".to_owned());
        }
    }

    pub(super) fn start_import(&self, place: usize) {
        let text =
            format!("[[deck]]\nname = '{IMPORTED_DECK}'\ncurrency = 'EUR'\nrate = [{{ prefix = '1', rate = '1' }}]\n");
        let document = Document::parse(&[("deck.toml".into(), text)]).expect("a deck");
        let mut rows: Vec<Row> = document.rows().cloned().collect();
        let Some(Row::Rate(template)) = rows.pop() else { panic!("the rate is the last row") };
        // Random prices compress as poorly as real ones.
        let mut random = StdRng::seed_from_u64(self.setup.seed.get());
        for number in 0..IMPORTED_RATES {
            let mut rate = schema::Rate::clone(&template);
            rate.prefix = (2_000_000 + 7 * number).to_string().parse().expect("digits");
            rate.rate = format!("0.{:08}", random.random_range(1..90_000_000)).parse().expect("a price");
            rows.push(Row::Rate(Arc::new(rate)));
        }
        let node = self.node(place);
        node.runtime().spawn(async move {
            let imported = node.tables.import(std::iter::once(rows), ImportOptions::default(), drop).await;
            imported.expect("the import survives the loss of another node");
        });
    }

    pub(super) fn await_import(&mut self) {
        self.until("every node has the imported rates", |run| {
            run.fleet.up().filter(|(_, node)| has_imported_rates(node)).count() == run.fleet.seats.len()
        });
    }

    /// Creates the vendors, and returns routes that each list them in an order of their own.
    fn write_oversized_sheet(&mut self, place: usize) -> String {
        let mut vendors: Vec<String> = (0..VENDORS_PER_ROUTE).map(|number| format!("vendor-{number}")).collect();
        let gateway = "{ address = '127.0.9.20:5080', transport = 'udp', ping_seconds = 0 }";
        let trunk = |name: &String| format!("[[trunk]]\nname = '{name}'\negress = {{ gateways = [{gateway}] }}\n");
        crate::clients::apply(&self.node(place), vendors.iter().map(trunk).collect());
        self.until("the vendors exist", |run| run.node(place).tables.view().trunk("vendor-0").is_some());
        let mut random = StdRng::seed_from_u64(self.setup.seed.get());
        let mut sheet = "plan,prefix,trunk\n".to_owned();
        for number in 0..OVERSIZED_ROUTES {
            vendors.shuffle(&mut random);
            writeln!(sheet, "out,{},{}", 2_000_000 + number, vendors.join(" ")).expect("a string");
        }
        sheet
    }

    /// The limit is real, so a node that ignores it aborts the run.
    pub(super) fn import_too_much(&mut self, place: usize) {
        let sheet = self.write_oversized_sheet(place);
        let (pieces, upload) = Upload::channel();
        let mut sheet = bytes::Bytes::from(sheet);
        let piece_bytes = sheet.len().div_ceil(pieces.max_capacity() - 1);
        while !sheet.is_empty() {
            pieces.try_send(Some(sheet.split_to(piece_bytes.min(sheet.len())))).expect("there is room");
        }
        pieces.try_send(None).expect("there is room");
        let import = Import {
            overwrite: false,
            what: ImportTarget::Table(schema::Kind::Route, Default::default()),
            file: "routes.csv".to_owned(),
            sheet: None,
            profile: Default::default(),
            replace: false,
            dry_run: true,
            expect: None,
            since: None,
            by: Default::default(),
            upload,
            progress: Arc::default(),
        };

        // glibc reserves address space for a thread's first allocation, which must not count against the limit.
        let node = self.node(place);
        let first_allocation = node.runtime().spawn_blocking(|| vec![0_u8; 64]);
        self.finish(Duration::from_secs(2), "a thread has started", first_allocation);
        let unlimited = getrlimit(Resource::As);
        let limit = Rlimit { current: Some(read_address_space() + SPARE_ADDRESS_SPACE_BYTES), ..unlimited };
        setrlimit(Resource::As, limit).expect("a process may lower its limit");
        let task = node.runtime().spawn(async move { node.control.import(import).await });
        let result = self.finish(Duration::from_secs(2), "the import is answered", task);
        setrlimit(Resource::As, unlimited).expect("the hard limit is unchanged");
        match result {
            Some(Err(problem)) if problem.status == 422 && format!("{problem:?}").contains("memory") => {}
            other => self.faults.push(format!("the oversized import got {other:?}")),
        }
    }
}

fn has_imported_rates(node: &RunningNode) -> bool {
    node.tables.view().tables().decks().contains_key(IMPORTED_DECK)
}

/// Of this process, in bytes.
fn read_address_space() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("VmSize:")).expect("a size");
    line.trim_end_matches("kB").trim().parse::<u64>().expect("a number") << 10
}
