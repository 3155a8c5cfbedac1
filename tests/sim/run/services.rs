//! Gives the services work during the faults, and checks their results on every node afterwards.

use super::Run;
use crate::fleet::RunningNode;
use crate::partners::{ACCOUNT, STOLEN_ACCOUNT};
use crate::receivers::{self, received};
use crate::records;
use crate::threads::Coroutines;
use crate::tree;
use crate::wire::at_once;
use control::ControlPlane as _;
use events::Event;
use schema::EventType;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervise::SimulatedThreads as _;
use tests::Cdr;

/// When the schedules are due, in seconds after 14:13. By a correct clock, a run begins at second 20.
const SCHEDULE_DUE_SECONDS: [u8; 4] = [27, 30, 33, 38];
/// The balance of a scheduled account, in millionths: 100.00 less the fee for the last ten of 30 days.
const BALANCE_MICROS: i64 = 90_000_000;

/// Schedules that each create an account with an opening balance and a monthly fee, the webhook and the mailer.
pub(super) fn tables() -> String {
    let schedule = |second| {
        let row = serde_json::json!({
            "name": format!("new-{second}"), "currency": "EUR", "billing": "prepaid", "balance": "100",
            "fee": [{ "name": "service", "amount": "30.00" }],
        });
        format!(
            "[[schedule]]\nname = 'at-{second}'\nat = '2026-09-21T14:13:{second}Z'\n\
             changes = [{{ action = 'create', table = 'accounts', row = '{row}' }}]\n"
        )
    };
    SCHEDULE_DUE_SECONDS.map(schedule).concat() + &receivers::tables()
}

impl Run<'_> {
    /// The [`tree::paths`] of one node.
    pub(crate) fn tree(&mut self) -> String {
        let (_, node) = self.fleet.up().next().expect("a running node");
        let task = node.runtime().spawn(async move { tree::paths("", &node.tree.status().await) });
        assert!(self.until("the actors have reported", |_| task.is_finished()), "{:?}", self.faults);
        at_once(async { Ok(task.await?) }).expect("it has finished")
    }

    /// Starts the fraud, mail and recordings. Returns the number of calls so far, which may lack events.
    pub(super) fn engage_services(&mut self) -> u64 {
        self.until("events are recorded for the webhook", |run| {
            run.fleet.up().all(|(_, node)| node.control.events().is_recording())
        });
        self.load.is_stealing.set(true);
        self.setup.submissions.is_on.set(true);
        self.load.offered.get()
    }

    /// Waits for the incident. The thief never hangs up, so the run can end only if fraud control also ends the calls.
    pub(super) fn detects_fraud(&mut self) -> bool {
        !self.load.is_stealing.get()
            || self.on_all_nodes("fraud control has opened one incident", |node| {
                let accounts: Vec<_> =
                    node.tables.fraud().incidents.values().map(|it| it.finding.account.to_string()).collect();
                (accounts != [STOLEN_ACCOUNT]).then(|| format!("incidents of {accounts:?}"))
            })
    }

    /// Compares the ledger with the CDR files.
    pub(super) fn check_ledger(&mut self, rows: &[Cdr]) {
        for account in [ACCOUNT, STOLEN_ACCOUNT] {
            let charged = records::charged(rows, account);
            self.on_all_nodes("the ledger has charged what the records say", |node| {
                (node.charged(account) != charged)
                    .then(|| format!("{account} paid {} of {charged}", node.charged(account)))
            });
        }
    }

    /// Compares events, history, sink and webhook with the CDR files, and checks the other services.
    pub(super) fn check_services(&mut self, rows: &[Cdr], calls_without_events: u64) {
        let number = |row: &Cdr| row.ingress_call_id.trim_start_matches("call-of-").parse::<u64>().expect("a number");
        let recorded = rows.iter().filter(|row| number(row) > calls_without_events);
        let events: Vec<_> =
            recorded.map(|row| (Event::id_of(EventType::CdrWritten, &row.call_id, &row.id), row)).collect();
        self.on_all_nodes("every CDR has its event", |node| {
            let lost = events.iter().find(|(id, _)| !node.control.events().knows(id).expect("readable"));
            lost.map(|(_, row)| format!("no event for {row:?}"))
        });
        let searches: Vec<_> = self.fleet.up().map(|(_, node)| (node.mesh.me(), search_history(&node, rows))).collect();
        self.on_all_nodes("the history has every CDR", |node| {
            searches.iter().find(|(id, _)| *id == node.mesh.me())?.1.lock().expect("no panic").clone()
        });
        // A leader whose clock is minutes behind has not run the schedules yet.
        self.fleet.seats.iter().for_each(|seat| seat.set_clock(0));
        self.on_all_nodes("each schedule has run and each fee is posted, once", |node| {
            let balances = SCHEDULE_DUE_SECONDS
                .map(|second| node.tables.books().book(&format!("new-{second}")).map(|it| it.balance().0));
            let view = node.tables.view();
            let left = view.tables().schedules();
            (!left.is_empty() || balances != [Some(BALANCE_MICROS); 4])
                .then(|| format!("balances {balances:?}, schedules {left:?}"))
        });
        self.until_none("the sink has every CDR", |_| {
            rows.iter().find(|row| !received().cdrs.contains(&row.id)).map(|row| format!("not in the sink: {row:?}"))
        });
        self.until_none("the webhook has the event of every CDR", |_| {
            events.iter().find(|(id, _)| !received().events.contains(id)).map(|(_, row)| format!("not posted: {row:?}"))
        });
        self.check_submissions();
    }

    fn check_submissions(&mut self) {
        let (mails, mut calls) = (self.setup.submissions.mails.take(), self.setup.submissions.recordings.take());
        if self.faults.is_empty() && (mails.is_empty() || calls.is_empty()) {
            self.faults.push("no mail or no recording was acknowledged".to_owned());
        }
        self.until_none("every mail is sent", |_| {
            mails.iter().find(|mail| !received().mails.contains(*mail)).map(|mail| format!("{mail} is not sent"))
        });
        self.until_none("every recording is on two nodes", |run| {
            let holders = |call: &str| run.fleet.up().filter(|(_, node)| has_recording(node, call)).count();
            calls.retain(|call| holders(call) < 2);
            calls.first().map(|call| format!("recording {call} is on {} nodes", holders(call)))
        });
    }

    /// Waits until `fault` finds nothing on any node.
    fn on_all_nodes(&mut self, what: &str, fault: impl Fn(&RunningNode) -> Option<String>) -> bool {
        self.until_none(what, |run| {
            run.fleet.up().find_map(|(seat, node)| Some(format!("{}: {}", seat.node.name, fault(&node)?)))
        })
    }

    /// Waits until `fault` finds nothing.
    fn until_none(&mut self, what: &str, mut fault: impl FnMut(&Self) -> Option<String>) -> bool {
        let mut last = None;
        let is_met = self.until(what, |run| {
            last = fault(run);
            last.is_none()
        });
        self.faults.extend(last);
        is_met
    }
}

fn has_recording(node: &RunningNode, call: &str) -> bool {
    let store = node.parts.calls.recording_storage().expect("the store is open");
    !at_once(store.names_here(call.to_owned())).expect("readable").is_empty()
}

/// Searches the history through `node` until it has each of `rows` once. Returns what is still wrong.
fn search_history(node: &RunningNode, rows: &[Cdr]) -> Arc<Mutex<Option<String>>> {
    let ids: Vec<String> = rows.iter().map(|row| row.id.clone()).collect();
    let store = node.control.cdr_store().expect("the history is on");
    let search = move || {
        let page =
            store.search(&cdr::Search { limit: 100_000, ..cdr::Search::default() }).map_err(|it| it.to_string())?;
        let found: BTreeSet<&str> = page.rows.iter().map(cdr::Cdr::id).collect();
        match ids.iter().find(|id| !found.contains(id.as_str())) {
            Some(id) => Err(format!("{id} is missing")),
            None if found.len() < page.rows.len() => Err("a row is stored twice".to_owned()),
            None => Ok(()),
        }
    };
    let (fault, runtime) = (Arc::new(Mutex::new(Some("no answer".to_owned()))), node.runtime());
    let (shared, _entered) = (Arc::clone(&fault), runtime.enter());
    Coroutines.start(Box::new(move || {
        while let Err(fault) = search() {
            *shared.lock().expect("no panic") = Some(fault);
            supervise::wait_for(Duration::from_secs(1), std::future::pending::<()>());
        }
        *shared.lock().expect("no panic") = None;
    }));
    fault
}
