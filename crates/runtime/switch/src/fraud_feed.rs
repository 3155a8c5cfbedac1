//! Hands the events of the legs that fraud control counts to the control plane. Other legs never get here.

use ::call::CallId;
use ::call::record::{CdrOperation, CdrRow};
use fraud::{LegEvent, MonitoredLeg};
use parking_lot::Mutex;
use primitives::clock::Instant;
use rating::{Charge, LegRating};
use routing::View;
use schema::Prefix;
use std::time::Duration;

/// The most events that may wait for fraud control. Further ones are dropped and counted.
const MAX_QUEUED_FRAUD_EVENTS: usize = 100_000;

/// An event of a leg, with its time, call and attempt number.
pub type FraudLegEvent = (Instant, (CallId, u32), LegEvent);

/// The queue between call processing and fraud control.
pub struct FraudFeed {
    tables: raft_store::Handle,
    waiting: Mutex<Vec<FraudLegEvent>>,
}

impl FraudFeed {
    pub(crate) fn new(tables: raft_store::Handle) -> Self {
        Self { tables, waiting: Mutex::default() }
    }

    /// Removes and returns the waiting events, oldest first.
    #[must_use]
    pub fn take_events(&self) -> Vec<FraudLegEvent> {
        std::mem::take(&mut self.waiting.lock())
    }

    /// The number of waiting events.
    #[must_use]
    pub fn queued_count(&self) -> usize {
        self.waiting.lock().len()
    }

    fn push(&self, observed: FraudLegEvent) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < MAX_QUEUED_FRAUD_EVENTS {
            waiting.push(observed);
        } else {
            metrics::counter!("tandem_queue_full_total", "queue" => "fraud").increment(1);
        }
    }

    /// Reports that a counted leg is being set up.
    pub(crate) fn report_attempt(&self, now: Instant, key: (CallId, u32), leg: Box<MonitoredLeg>) {
        self.push((now, key, LegEvent::Attempted(leg)));
    }

    /// Reports the answer or the end of a leg if its call `is_watched`, that is, has a counted leg. Returns whether the
    /// record resumes or continues a counted leg, which makes the call a watched one.
    pub(crate) fn report_answer_or_end(&self, now: Instant, record: &CdrOperation, is_watched: bool) -> bool {
        let (CdrOperation::Open(row) | CdrOperation::End(row) | CdrOperation::Close(row)) = record else {
            return false;
        };
        let key = (row.call, row.attempt);
        let talked = Duration::from_millis(row.duration_ms);
        let is_open = matches!(record, CdrOperation::Open(_));
        if is_watched {
            self.push((now, key, if is_open { LegEvent::Answered } else { LegEvent::Ended(talked) }));
        }
        let has_others = is_open && row.deal.as_ref().is_some_and(|rating| !rating.other_charges.is_empty());
        let others = if has_others { classify_continued_calls(&self.tables.load(), row) } else { Vec::new() };
        let continues = !others.is_empty();
        if continues {
            self.push((now, key, LegEvent::Continued(others, talked)));
        }
        let has_moved = is_open && (row.takeovers > 0 || !talked.is_zero());
        let Some(leg) = has_moved.then(|| classify_resumed_leg(&self.tables.load(), row)).flatten() else {
            return continues;
        };
        self.push((now, key, LegEvent::Resumed(Box::new(leg), talked)));
        true
    }
}

/// Classifies the calls that accounts placed before a leg was transferred or forwarded, and for which they still pay.
fn classify_continued_calls(view: &View, row: &CdrRow) -> Vec<MonitoredLeg> {
    let classify = |charge: &Charge| {
        let number = Prefix::leading(charge.number.strip_prefix('+')?);
        if !charge.role.pays_outbound() || number.len() < 7 {
            return None;
        }
        let account = view.account(&charge.account)?;
        let rating = LegRating { sold: Some(charge.tariff), ..LegRating::default() };
        MonitoredLeg::classify(view.tables(), account, number, Some(&rating), row.started)
    };
    row.deal.iter().flat_map(|rating| &rating.other_charges).filter_map(classify).collect()
}

/// Classifies a leg that was set up on another node or in another call, from its CDR. If the row has no E.164 number,
/// as from an older release, a number in a carrier's own format is known only as far as the prefix of its rate.
fn classify_resumed_leg(view: &View, row: &CdrRow) -> Option<MonitoredLeg> {
    let rating = row.deal.as_deref()?;
    let rated =
        rating.sold.iter().chain(&rating.bought).map(|tariff| tariff.prefix).max_by_key(|prefix| prefix.len())?;
    let (number, length) = match row.extension.destination.and_then(|destination| destination.number()) {
        Some(number) => (number.digits(), number.digits().len()),
        None => (row.called_out.strip_prefix('+').map_or(rated, Prefix::leading), row.called_out.len()),
    };
    if length < 7 {
        return None;
    }
    let account = view.account(&rating.payer)?;
    MonitoredLeg::classify(view.tables(), account, number, Some(rating), row.started)
}

#[cfg(test)]
mod tests {
    use super::*;
    use testkit::{AgentScript, NetworkFaults, World};

    const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", sell_deck = "sell" }]
deck = [{ name = "sell", currency = "EUR", rate = [{ prefix = "44", rate = "0.01" }] }]
plan = [{ name = "all", route = [{ prefix = "", trunks = ["out"] }] }]
trunk = [
  { name = "in", account = "acme", ingress = { from = ["192.0.2.1"], plan = "all" } },
  { name = "out", egress = { gateways = ["192.0.2.2:5060"], tech_prefix = "77" } },
]
"#;

    #[test]
    fn premium_call_is_still_counted_after_its_callee_has_transferred_it() {
        let mut world =
            World::new(1, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 2]);
        let trunks = "{ name = 'next', egress.gateways = ['192.0.2.3:5060'] },\n\
                      { name = 'out', refer = 'follow', ingress = { from = ['192.0.2.2'], plan = 'all' },";
        let tables = TABLES.replace("{ name = \"out\",", trunks);
        world.node.view =
            testkit::tables::view(&tables.replace("route = [", "route = [{ prefix = '442', trunks = ['next'] },"));
        world.call("+449098790001");
        world.run_for(Duration::from_secs(2));
        world.act(1, |agent, now| agent.refer(now, "<sip:+442071230000@192.0.2.100>"));
        world.run_for(Duration::from_secs(2));
        let legs = classify_continued_calls(&world.node.view, world.node.opened.last().expect("an open row"));
        let legs: Vec<_> = legs.iter().map(|leg| (&*leg.account, leg.number)).collect();
        assert_eq!(legs, [("acme", Prefix::leading("449098790001"))], "{}", world.trace());
    }

    #[test]
    fn premium_leg_in_a_carriers_number_format_is_still_counted_after_a_takeover() {
        let mut world = World::new(1, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.view = testkit::tables::view(TABLES);
        world.call("+449098790001");
        world.run_for(Duration::from_secs(2));
        world.fail_over(Duration::from_secs(1));
        world.run_for(Duration::from_secs(5));
        let row = world.node.opened.last().expect("an open row");
        assert_eq!((row.takeovers, &*row.called_out), (1, "77449098790001"));
        assert_eq!(
            classify_resumed_leg(&world.node.view, row).map(|leg| leg.number),
            Some(Prefix::leading("449098790001"))
        );
    }
}
