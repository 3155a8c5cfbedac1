use super::*;
use crate::{Measures, TotalsContribution};

/// A call at a cent per second, bought at half of that. The DID's owner pays a cent too, converted at 2.
fn seen(seconds: i64, reason: &str) -> Cdr {
    let (amount, half) = (Amount(seconds * 10_000).to_string(), Amount(seconds * 5_000).to_string());
    let posted = json!({ "amount": Amount(seconds * 20_000).to_string(), "currency": "USD", "exchange_rate": "2" });
    let others = json!([{ "role": "called", "account": "owner", "amount": amount, "terms": { "posted": posted } }]);
    Cdr::default().with(&[
        (Column::Id, "1.1.a-1"),
        (Column::CallId, "1.1.a"),
        (Column::Attempt, "1"),
        (Column::Final, "true"),
        (Column::Answered, "2027-01-01T10:00:00.000Z"),
        (Column::DurationMs, &(seconds * 1_000).to_string()),
        (Column::BilledSeconds, &seconds.to_string()),
        (Column::SellAmount, &amount),
        (Column::BuyAmount, &half),
        (Column::Profit, &half),
        (Column::OtherCharges, &others.to_string()),
        (Column::EgressCallId, "leg"),
        (Column::EndedBy, if reason == "bye" { "caller" } else { "switch" }),
        (Column::Reason, reason),
    ])
}

/// Merges each observation twice.
fn merged(observations: &[&Cdr]) -> Vec<Cdr> {
    let mut known = Vec::new();
    for observed in observations.iter().chain(observations) {
        let takeovers = [(Column::Takeovers, observed.get(Column::Takeovers))];
        let lasting = |ms: u64| Some(seen(ms.cast_signed() / 1_000, "").with(&takeovers));
        known.extend(merge(&known, observed, CallOwnership::InDoubt, lasting));
    }
    known
}

fn totals(rows: &[Cdr]) -> ([u64; 3], [Amount; 3]) {
    let mut sum = Measures::default();
    rows.iter().flat_map(TotalsContribution::of).for_each(|fact| sum += fact.measures);
    ([sum.attempts, sum.calls, sum.answered], [sum.revenue, sum.cost, sum.owed])
}

#[test]
fn the_earliest_hangup_wins_in_any_order() {
    let all = [seen(4, "ended_while_down"), seen(120, "bye"), seen(130, "bye"), seen(200, "process_died")];
    for order in 0..256 {
        let order = [0, 2, 4, 6].map(|shift| &all[order >> shift & 3]);
        if order.contains(&&all[1]) {
            let rows = merged(&order);
            assert_eq!(totals(&rows), totals(&all[1..2]), "{rows:?}");
            assert_eq!(merged(&Vec::from_iter(&rows)), rows, "an import of the result adds nothing");
        }
    }
}

#[test]
fn without_a_hangup_the_longest_proved_duration_wins() {
    let (short, long) = (seen(4, "ended_while_down"), seen(50, "no media"));
    let rows = merged(&[&short, &seen(900, "ended elsewhere"), &long, &seen(800, "session expired"), &seen(51, "bye")]);
    let [_, correction] = &rows[..] else { panic!("{rows:?}") };
    let columns = [Column::Id, Column::Corrects, Column::DurationMs, Column::CorrectedDurationMs, Column::SellAmount];
    assert_eq!(columns.map(|column| correction.get(column)), ["1.1.a-2", "1.1.a-1", "46000", "50000", "0.460000"]);
    assert!(rank(&seen(3, "bye")) > rank(&long) && rank(&long) > rank(&short));
}

#[test]
fn a_repeated_attempt_costs_twice_and_is_sold_once() {
    let first = seen(2, "bye").with(&[(Column::EgressCallId, "first")]);
    let rows = merged(&[&seen(10, "bye"), &first]);
    assert_eq!(totals(&rows), ([2, 1, 2], [300_000, 60_000, 60_000].map(Amount)));
}

#[test]
fn the_parts_that_two_nodes_timed_are_charged_as_one_call() {
    let later = seen(10, "bye").with(&[(Column::Answered, "2027-01-01T10:00:03.000Z"), (Column::Takeovers, "1")]);
    assert_eq!(totals(&merged(&[&later, &seen(3, "ended_while_down")])), totals(&[seen(13, "bye")]));
}

#[test]
fn a_nodes_own_hangup_counts_if_no_other_node_had_the_call() {
    let decided = seen(9, "operator").with(&[(Column::Node, "fra-1")]);
    for (node, takeovers, seconds) in [("fra-1", "1", 9), ("lon-1", "1", 4), ("fra-1", "2", 4)] {
        let restored = seen(4, "ended_while_down").with(&[(Column::Node, node), (Column::Takeovers, takeovers)]);
        assert_eq!(totals(&merged(&[&restored, &decided])), totals(&[seen(seconds, "bye")]));
    }
}

#[test]
fn a_hangup_under_the_lease_corrects_another_nodes_estimate() {
    let decided = seen(9, "operator").with(&[(Column::Node, "fra-1")]);
    for (billed, reason, seconds) in [(4, "ended_while_down", 9), (30, "no media", 30), (30, "bye", 30)] {
        let mut rows = vec![seen(billed, reason).with(&[(Column::Node, "lon-1"), (Column::Takeovers, "1")])];
        for _ in 0..2 {
            rows.extend(merge(&rows, &decided, CallOwnership::Certain, |_| None));
        }
        assert_eq!(totals(&rows), totals(&[seen(seconds, "bye")]));
    }
}

#[test]
fn a_crashed_nodes_part_ends_where_the_next_part_begins() {
    let later = seen(10, "bye").with(&[(Column::Answered, "2027-01-01T10:00:03.000Z"), (Column::Takeovers, "1")]);
    for (until_crash, seconds) in [(2, 12), (8, 13)] {
        let crashed = seen(until_crash, "process_died");
        for order in [[&later, &crashed], [&crashed, &later]] {
            assert_eq!(totals(&merged(&order)), totals(&[seen(seconds, "bye")]));
        }
    }
}

#[test]
fn leg_is_added_to_a_call_that_was_rejected_after_its_takeover() {
    let of_call = [(Column::IngressCallId, "call"), (Column::EgressTrunk, "carrier"), (Column::Answered, "")];
    let dialled = seen(0, "process_died").with(&of_call);
    let rejected = seen(0, "no channel").with(&of_call).with(&[(Column::EgressCallId, "")]);
    let rows = merged(&[&rejected, &dialled]);
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.get(Column::EgressCallId))), ["", "leg"]);
}

#[test]
fn a_masked_row_is_recognised() {
    assert_eq!(merge(&[seen(10, "bye").masked()], &seen(10, "bye"), CallOwnership::InDoubt, |_| None), None);
}
