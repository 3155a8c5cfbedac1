//! Two sites, whose only voter is reverted to an image after a payment and a change.
//!
//! Changes that only the voter had are lost with its disk, so these runs check their own, and not all clients'.

use super::{HEALTH_TIMEOUT, Run, Verdict};
use crate::faults::FaultAction;
use crate::fleet::RunningNode;
use crate::partners::ACCOUNT;
use control::ControlPlane as _;
use ledger::credit::Money;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::time::Duration;
use tests::cdr::millionths;

/// The other node is reachable when the voter starts.
const REVERTED_VOTER_PLAN: &str = "reverted-voter";
/// The other node is cut off or down until the voter has made changes of its own.
const DIVERGED_HISTORIES_PLAN: &str = "diverged-histories";
/// The names that `--plan` takes.
pub(crate) const REVERT_PLANS: [&str; 2] = [REVERTED_VOTER_PLAN, DIVERGED_HISTORIES_PLAN];

/// The names of the account and the payment that the voter forgets, and of those that it makes afterwards.
const BEFORE_REVERT: &str = "before-revert";
const AFTER_REVERT: &str = "after-revert";

/// The balance of [`ACCOUNT`] in the tables.
const OPENING_BALANCE_MICROS: i64 = 100_000_000_000;

impl Run<'_> {
    pub(super) fn play_revert(&mut self, plan: &str, seed: u64) -> Verdict {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x7e_7e27);
        self.has_one_history = false;
        self.checks_clients = false;
        let kept = self.revert_voter(plan == DIVERGED_HISTORIES_PLAN, &mut rng);
        if let Some(kept) = kept {
            self.check_recovery(kept);
        }
        let _ = std::fs::remove_dir_all(&self.setup.folder);
        Verdict { faults: std::mem::take(&mut self.faults), figures: self.figures() }
    }

    /// Returns the name of the change that all nodes must have in the end; `None` after a fault.
    fn revert_voter(&mut self, diverges: bool, rng: &mut StdRng) -> Option<&'static str> {
        let voter = self.fleet.place(&self.fleet.leader()?);
        let learner = 1 - voter;
        self.act(&FaultAction::KeepImage(voter));
        let charged_in_image = self.node(voter).charged(ACCOUNT);
        // After a restart, the reverted voter would use the same term again.
        if rng.random_bool(0.5) {
            self.act(&FaultAction::Crash(voter));
            self.restart();
            self.require("the voter has restarted", Self::is_well)?;
        }
        self.make_change(learner, BEFORE_REVERT)?;
        // A power failure loses what a node has applied since its last write to the log.
        let applied = self.node(learner).tables.revision();
        self.require("the learner has stored it", |run| run.node(learner).tables.revision() > applied + 3)?;
        if diverges {
            self.act(&if rng.random_bool(0.5) {
                FaultAction::Isolate(learner)
            } else {
                FaultAction::PowerOff(learner)
            });
        }
        self.act(&FaultAction::PutBack(voter));
        self.start(voter);
        if !diverges {
            return Some(BEFORE_REVERT);
        }

        self.require("the voter leads", |run| run.is_up(voter) && run.node(voter).leased())?;
        self.make_change(voter, AFTER_REVERT)?;
        self.require("the voter has charged a call", |run| run.node(voter).charged(ACCOUNT) > charged_in_image)?;
        self.heal();
        self.restart();
        self.require("both nodes report the conflict", |run| {
            run.fleet.up().filter(|(_, node)| !node.tables.conflicting_members().is_empty()).count() == 2
        })?;
        for (place, own_change) in [(learner, BEFORE_REVERT), (voter, AFTER_REVERT)] {
            let payment = self.start_payment(place, "during-conflict", Money(1));
            let is_refused = self.finish(HEALTH_TIMEOUT, "the payment is answered", payment)?.is_err();
            if !is_refused || !has_account(&self.node(place), own_change) {
                self.faults.push(format!("node {place} has accepted a payment, or has lost {own_change}"));
            }
        }
        if rng.random_bool(0.5) {
            self.resolve(learner, AFTER_REVERT, charged_in_image)?;
            Some(BEFORE_REVERT)
        } else {
            self.resolve(voter, BEFORE_REVERT, charged_in_image)?;
            Some(AFTER_REVERT)
        }
    }

    fn require(&mut self, what: &str, is_so: impl FnMut(&mut Self) -> bool) -> Option<()> {
        self.until(what, is_so).then_some(())
    }

    /// Posts a payment and creates an account, both with this name.
    fn make_change(&mut self, place: usize, name: &str) -> Option<()> {
        let payment = self.start_payment(place, name, payment_amount(name));
        if let Err(error) = self.finish(HEALTH_TIMEOUT, "the payment is confirmed", payment)? {
            self.faults.push(format!("the payment {name} has failed: {error}"));
        }
        crate::clients::apply(&self.node(place), format!("[[account]]\nname = '{name}'\ncurrency = 'EUR'\n"));
        self.require("the account exists", |run| has_account(&run.node(place), name))
    }

    /// Keeps this node's history. The result must list the other node's change, and its charges since the image.
    fn resolve(&mut self, place: usize, lost_change: &str, charged_in_image: i64) -> Option<()> {
        let charged_since = self.node(1 - place).charged(ACCOUNT) - charged_in_image;
        let uncharged_balance = OPENING_BALANCE_MICROS + payment_amount(lost_change).0 - charged_in_image;
        let request = api::ResolveRequest { keep: self.fleet.seats[place].node.name.clone(), ..Default::default() };
        let node = self.node(place);
        let task = node.runtime().spawn(async move { node.control.resolve(request, Default::default()).await });
        let result = self.finish(HEALTH_TIMEOUT, "the conflict is resolved", task)?;
        let is_listed = |other: &api::ReplacedHistory| {
            other.revisions.iter().any(|revision| revision.changes.concat().contains(lost_change))
                && other.payments.iter().map(|payment| &payment.reference).eq([lost_change])
                && has_charges(other, charged_since, uncharged_balance)
        };
        if !result.as_ref().is_ok_and(|resolution| resolution.others.iter().any(is_listed)) {
            self.faults.push(format!("{lost_change} is not listed in {result:?}"));
        }
        Some(())
    }

    /// Both nodes have the change, accept new ones, carry calls, and charge them.
    fn check_recovery(&mut self, kept_change: &str) -> Option<()> {
        self.require("both nodes are in service", Self::is_well)?;
        self.has_one_history = true;
        self.require("no conflict is left", |run| {
            run.fleet.up().all(|(_, node)| node.tables.conflicting_members().is_empty())
        })?;
        for place in 0..2 {
            self.make_change(place, &format!("recovered-{place}"))?;
            let node = self.node(place);
            let has_kept_account = has_account(&node, kept_change);
            let payments = node.runtime().spawn(async move { node.tables.payments(Some(ACCOUNT), 100).await });
            let payments = self.finish(Duration::from_secs(1), "the payments are read", payments)?.expect("readable");
            if !has_kept_account || !payments.iter().any(|payment| payment.reference == kept_change) {
                self.faults.push(format!("node {place} has lost {kept_change}"));
            }
            self.require("the node carries a call", |run| run.node(place).parts.calls.active_call_count() > 0)?;
            let next_row = self.node(place).parts.cdr.next_row_number();
            self.require("its next CDR is charged", |run| run.node(place).parts.cdr.first_unposted_row() > next_row)?;
        }
        Some(())
    }
}

fn payment_amount(name: &str) -> Money {
    if name == BEFORE_REVERT { Money(500_000_000) } else { Money(7_000_000) }
}

/// Whether the listed charges are those that the listed balance lacks. They may exceed `least_micros`, because a leader
/// goes on charging until it is asked for its report.
fn has_charges(other: &api::ReplacedHistory, least_micros: i64, uncharged_balance_micros: i64) -> bool {
    let Some(charges) = &other.call_charges else { return false };
    let Some(balance) = other.balances.iter().find(|balance| balance.account == ACCOUNT) else { return false };
    let listed = charges.iter().find(|charges| charges.account == ACCOUNT);
    let listed = listed.map_or(0, |charges| millionths(&charges.amount));
    listed >= least_micros && listed == uncharged_balance_micros - millionths(&balance.other)
}

fn has_account(node: &RunningNode, name: &str) -> bool {
    node.tables.view().account(name).is_some()
}
