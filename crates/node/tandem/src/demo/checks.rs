//! The demo's checks, evaluated against the partners' measurements and the nodes' CDRs.

use super::records::FinalCdrRow;
use super::scene::DemoSiteFailure;
use load::Report;
use std::collections::BTreeMap;
use std::time::Duration;

/// The SIP status code of a call that is rejected because no channel is free.
const NO_CHANNEL_STATUS_CODE: &str = "503";

/// The demo's measurements.
#[derive(Clone, Debug, Default)]
pub(super) struct DemoMeasurements {
    /// Number of regular calls requested.
    pub calls: u64,
    /// The report of the regular calls.
    pub usual: Report,
    /// The report of the burst to the small carrier.
    pub burst: Report,
    /// The small carrier's channel limit.
    pub limit: u64,
    /// The time that a change to the tables took to become active on all nodes.
    pub visible: Duration,
    /// Final CDRs of all nodes, by call.
    pub finals: BTreeMap<String, Vec<FinalCdrRow>>,
    /// The site that was killed.
    pub death: DemoSiteFailure,
    /// Time from the killed node's restart until it rejoined.
    pub back: Duration,
    /// Whether no trunk has a channel in use anywhere.
    pub idle: bool,
}

/// One of the demo's pass/fail checks.
pub(super) struct DemoCheck {
    /// Whether the check passed.
    pub held: bool,
    /// The check's description, with the measurements.
    pub text: String,
}

fn promise(held: bool, text: String) -> DemoCheck {
    DemoCheck { held, text }
}

/// Evaluates all checks.
pub(super) fn of(facts: &DemoMeasurements) -> Vec<DemoCheck> {
    let mut promises = vec![as_meant(facts), limit(facts), survival(facts)];
    promises.extend(records(facts));
    promises.extend(audio(facts));
    promises.push(promise(facts.idle, "every channel was released, at every site".to_owned()));
    promises
}

/// The measurements that depend on the load of the machine, and so are reported but not checked.
pub(super) fn timings(facts: &DemoMeasurements) -> [String; 3] {
    let gap = facts.usual.audio.as_ref().map(|audio| audio.moved_gap_ms).unwrap_or_default();
    let audio = facts.usual.audio.iter().chain(&facts.burst.audio);
    let lost: u64 = audio.map(|audio| audio.packets_lost - audio.moved_lost).sum();
    [
        format!("loss    {lost} packets at the surviving sites"),
        format!("moved   the killed site's calls were silent for {} ms (p99 {})", gap.p50, gap.p99),
        format!("tables  a change made at one site was active at all after {} ms", facts.visible.as_millis()),
    ]
}

fn as_meant(facts: &DemoMeasurements) -> DemoCheck {
    let Report { offered, completed, busy, cancelled, not_answered, .. } = facts.usual;
    // This includes calls that still wait for a response when the run ends.
    let failed = offered - (completed + busy + cancelled + not_answered);
    let text = format!("every call had its expected outcome at every site: {offered} placed, {failed} failed");
    promise(failed == 0 && offered == facts.calls, text)
}

/// Checks that the failed site's calls were taken over.
fn survival(facts: &DemoMeasurements) -> DemoCheck {
    let DemoSiteFailure { node, calls, .. } = &facts.death;
    let (usual, burst) = (&facts.usual, &facts.burst);
    let (callers, callees) = (usual.moved + burst.moved, usual.callee.moved + burst.callee.moved);
    let text = format!(
        "{node} was killed with {calls} calls; {callers} callers and {callees} callees continued on other nodes"
    );
    promise(*calls > 0 && callers > 0 && callees > 0, text)
}

fn limit(facts: &DemoMeasurements) -> DemoCheck {
    let Report { offered, answered, .. } = facts.burst;
    let refused = facts.burst.failures.get(NO_CHANNEL_STATUS_CODE).copied().unwrap_or(0);
    let held = answered == facts.limit && answered + refused == offered && offered > facts.limit;
    let text = format!(
        "the limit of {} channels held: of {offered} calls at once over all sites {answered} admitted, {refused} refused",
        facts.limit
    );
    promise(held, text)
}

fn records(facts: &DemoMeasurements) -> [DemoCheck; 2] {
    let offered = facts.usual.offered + facts.burst.offered;
    let heard = facts.usual.answered + facts.burst.answered;
    let once = facts.finals.values().filter(|rows| rows.len() == 1).count() as u64;
    let answered = facts.finals.values().flatten().filter(|last| last.answered).count() as u64;
    [
        promise(
            once == offered && facts.finals.len() as u64 == offered,
            format!("every call has exactly one final CDR in the cluster: {once} of {offered}"),
        ),
        promise(
            answered == heard,
            format!("every answered call has an answered CDR: {answered} recorded, {heard} answered"),
        ),
    ]
}

fn audio(facts: &DemoMeasurements) -> [DemoCheck; 2] {
    let reports = [&facts.usual, &facts.burst].map(|report| report.audio.clone().unwrap_or_default());
    let sum = |figure: fn(&load::AudioReport) -> u64| reports.iter().map(figure).sum::<u64>();
    let heard = sum(|audio| audio.legs - audio.silent_legs);
    let answered = 2 * (facts.usual.answered + facts.burst.answered);
    let (received, wrong) = (sum(|audio| audio.packets_received), sum(|audio| audio.bad_samples));
    [
        promise(
            heard >= answered && received > 0,
            format!("every leg of an answered call heard the other: {heard} of {answered}"),
        ),
        promise(wrong == 0, format!("the audio arrived unchanged: {received} packets, {wrong} wrong samples")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use load::{AudioReport, CalleeReport, Quantiles};

    fn report(offered: u64, answered: u64) -> Report {
        let moved_gap_ms = Quantiles { p50: 900, p99: 1_900, max: 2_000, ..Quantiles::default() };
        let (legs, packets_received) = (answered * 2, 1_000);
        let audio = AudioReport { legs, packets_received, moved_gap_ms, ..AudioReport::default() };
        let callee = CalleeReport { moved: 3, ..CalleeReport::default() };
        let (completed, busy) = (answered, offered - answered);
        Report { offered, answered, completed, busy, moved: 3, callee, audio: Some(audio), ..Report::default() }
    }

    fn facts() -> DemoMeasurements {
        let names = ["fra-1", "lon-1", "ams-1"];
        let row = |call: usize| FinalCdrRow { node: names[call % 3].to_owned(), answered: call < 34 };
        DemoMeasurements {
            calls: 30,
            usual: report(30, 24),
            burst: Report { failures: BTreeMap::from([("503".to_owned(), 50)]), ..report(60, 10) },
            limit: 10,
            visible: Duration::from_millis(40),
            finals: (0..90).map(|call| (format!("c{call}"), vec![row(call)])).collect(),
            death: DemoSiteFailure { node: "lon-1".to_owned(), calls: 6, at: Duration::from_secs(9) },
            back: Duration::from_secs(2),
            idle: true,
        }
    }

    /// The descriptions of the failed checks.
    fn broken(change: impl FnOnce(&mut DemoMeasurements)) -> Vec<String> {
        let mut facts = facts();
        change(&mut facts);
        of(&facts).into_iter().filter(|promise| !promise.held).map(|promise| promise.text).collect()
    }

    #[test]
    fn good_run_passes_every_check_and_each_fits_a_hundred_columns() {
        assert_eq!(broken(|_| {}), Vec::<String>::new());
        for promise in of(&facts()) {
            assert!(promise.text.chars().count() <= 90, "{}", promise.text);
        }
    }

    #[test]
    fn each_fault_fails_only_its_own_check() {
        let first = |texts: Vec<String>| {
            assert_eq!(texts.len(), 1, "{texts:?}");
            texts[0].clone()
        };
        assert!(first(broken(|facts| facts.usual.completed -= 1)).contains("1 failed"));
        assert!(first(broken(|facts| facts.calls = 31)).contains("30 placed"));
        assert!(first(broken(|facts| facts.idle = false)).contains("was released"));
        let eleven = |facts: &mut DemoMeasurements| facts.burst.failures = BTreeMap::from([("503".to_owned(), 49)]);
        assert!(first(broken(eleven)).contains("49 refused"));
        assert!(first(broken(|facts| facts.limit = 11)).contains("10 admitted"));
        assert!(first(broken(|facts| facts.death.calls = 0)).contains("with 0 calls"));
        let silent = |facts: &mut DemoMeasurements| facts.burst.audio.get_or_insert_default().silent_legs = 1;
        assert!(first(broken(silent)).contains("67 of 68"));
        let unheard = |facts: &mut DemoMeasurements| {
            facts.usual.answered = 25;
            facts.usual.audio.get_or_insert_default().legs += 2;
        };
        assert!(first(broken(unheard)).contains("34 recorded, 35 answered"));
    }

    #[test]
    fn a_slow_machine_is_reported_and_fails_no_check() {
        let mut facts = DemoMeasurements { visible: Duration::from_secs(7), ..facts() };
        let audio = facts.usual.audio.get_or_insert_default();
        (audio.moved_gap_ms.p99, audio.packets_lost) = (6_000, 12);
        assert!(of(&facts).iter().all(|promise| promise.held));
        let text = timings(&facts).concat();
        assert!(["7000 ms", "p99 6000", "12 packets"].iter().all(|figure| text.contains(figure)), "{text}");
    }

    #[test]
    fn a_call_that_two_nodes_recorded_is_found() {
        let twice = |facts: &mut DemoMeasurements| {
            let row = facts.finals["c0"][0].clone();
            facts.finals.entry("c0".to_owned()).or_default().push(FinalCdrRow { node: "ams-1".to_owned(), ..row });
        };
        let texts = broken(twice);
        assert!(texts.iter().any(|text| text.contains("exactly one final CDR in the cluster: 89 of 90")), "{texts:?}");
    }
}
