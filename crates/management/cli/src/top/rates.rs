//! Recent trunk statistics, derived from each node's cumulative counters. Pure: the time is passed in.

use api::{Share, Traffic, Trunk};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// The time window over which calls per second are computed.
const CPS_WINDOW: Duration = Duration::from_secs(10);
/// The time window over which ASR, post-dial delay and MOS are computed.
const QUALITY_WINDOW: Duration = Duration::from_secs(300);

/// The statistics of one direction of a trunk, over all nodes.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct TrafficStats {
    /// Answered calls that are up.
    pub(super) active: i64,
    /// Calls or attempts per second; `None` until there are two samples.
    pub(super) cps: Option<f64>,
    /// The calls or attempts that were answered or failed.
    pub(super) finished: u64,
    /// ASR in percent of the finished calls. As a share of the attempts it could exceed 100 %.
    pub(super) asr: Option<f64>,
    /// Post-dial delay in seconds.
    pub(super) pdd: Option<f64>,
    /// Mean opinion score (MOS).
    pub(super) mos: Option<f64>,
}

/// One sample of all counters.
#[derive(Debug)]
struct CounterSample {
    at: Instant,
    /// The nodes that responded.
    nodes: BTreeSet<String>,
    /// The counters of each trunk, on the nodes where it has had traffic.
    trunks: BTreeMap<String, Vec<Share>>,
}

/// The samples of the last few minutes.
#[derive(Debug, Default)]
pub(super) struct CounterHistory {
    looks: VecDeque<CounterSample>,
}

impl CounterHistory {
    pub(super) fn take(&mut self, at: Instant, trunks: &[Trunk]) {
        let nodes: BTreeSet<&str> = trunks.iter().flat_map(|trunk| &trunk.nodes).map(|share| &*share.node).collect();
        let is_used = |share: &&Share| {
            !share.rejected.is_empty()
                || [&share.ingress, &share.egress]
                    .iter()
                    .any(|way| way.attempts > 0 || way.active != 0 || way.heard > 0)
        };
        let used = |trunk: &Trunk| (trunk.name.clone(), trunk.nodes.iter().filter(is_used).cloned().collect());
        let nodes = nodes.into_iter().map(str::to_owned).collect();
        self.looks.push_back(CounterSample { at, nodes, trunks: trunks.iter().map(used).collect() });
        while self.looks.get(1).is_some_and(|second| at.duration_since(second.at) >= QUALITY_WINDOW) {
            self.looks.pop_front();
        }
    }

    /// The time span that ASR, post-dial delay and MOS cover. `None` before the second sample, when they cover the time
    /// since each node started.
    pub(super) fn window(&self) -> Option<Duration> {
        let (first, last) = (self.looks.front()?, self.looks.back()?);
        Some(last.at.duration_since(first.at)).filter(|window| !window.is_zero())
    }

    /// A trunk's ingress and egress statistics.
    pub(super) fn of(&self, trunk: &str) -> [TrafficStats; 2] {
        TRAFFIC_DIRECTION_SELECTORS.map(|way| self.way(way, Some(trunk)))
    }

    /// The ingress and egress statistics of all trunks combined.
    pub(super) fn total(&self) -> [TrafficStats; 2] {
        TRAFFIC_DIRECTION_SELECTORS.map(|way| self.way(way, None))
    }

    /// The most frequent reason for which a trunk's recent calls were rejected.
    pub(super) fn rejection(&self, trunk: &str) -> Option<String> {
        let mut counts = BTreeMap::<&String, u64>::new();
        for (now, then) in self.pairs(Some(self.oldest()?), Some(trunk)) {
            for (reason, count) in &now.rejected {
                let before = then.and_then(|then| then.rejected.get(reason)).filter(|before| *before <= count);
                *counts.entry(reason).or_default() += count - before.unwrap_or(&0);
            }
        }
        let (reason, _) = counts.into_iter().filter(|(_, count)| *count > 0).max_by_key(|(_, count)| *count)?;
        Some(reason.clone())
    }

    /// The sample at the start of the window; `None` until there are two.
    fn oldest(&self) -> Option<&CounterSample> {
        self.looks.front().filter(|_| self.window().is_some())
    }

    /// The current counters of one trunk or of all, each with its value in `then`. A node that did not respond then is
    /// left out, because its counters cover an unknown time.
    fn pairs<'a>(
        &'a self,
        then: Option<&'a CounterSample>,
        trunk: Option<&str>,
    ) -> Vec<(&'a Share, Option<&'a Share>)> {
        let Some(last) = self.looks.back() else { return Vec::new() };
        let trunks: Vec<_> = match trunk {
            Some(name) => last.trunks.get_key_value(name).into_iter().collect(),
            None => last.trunks.iter().collect(),
        };
        let shares = trunks.into_iter().flat_map(|(name, shares)| shares.iter().map(move |share| (name, share)));
        let known = shares.filter(|(_, share)| then.is_none_or(|then| then.nodes.contains(&share.node)));
        let before = |name: &str, node: &str| then?.trunks.get(name)?.iter().find(|share| share.node == node);
        known.map(|(name, share)| (share, before(name, &share.node))).collect()
    }

    fn way(&self, way: TrafficDirectionSelector, trunk: Option<&str>) -> TrafficStats {
        let Some(last) = self.looks.back() else { return TrafficStats::default() };
        let mut former = self.looks.iter().rev().skip(1);
        let before = former.next().unwrap_or(last);
        let brief = former.take_while(|look| last.at.duration_since(look.at) <= CPS_WINDOW).last().unwrap_or(before);
        let since = |then: Option<&CounterSample>| {
            let increases = self.pairs(then, trunk).into_iter().map(|(now, then)| minus(way(now), then.map(way)));
            increases.fold(Traffic::default(), |sum, increase| plus(sum, &increase))
        };
        let elapsed = last.at.duration_since(brief.at).as_secs_f64();
        let long = since(self.oldest());
        let finished = long.answered + failed(&long);
        TrafficStats {
            active: since(None).active,
            cps: (elapsed > 0.0).then(|| since(Some(brief)).attempts as f64 / elapsed),
            finished,
            asr: share(long.answered, finished).map(|share| share * 100.0),
            pdd: share(long.pdd_ms_sum, long.rang).map(|ms| ms / 1000.0),
            mos: share(long.mos_milli_sum, long.heard).map(|milli| milli / 1000.0),
        }
    }
}

/// Selects one direction of a trunk's counters.
type TrafficDirectionSelector = fn(&Share) -> &Traffic;

const TRAFFIC_DIRECTION_SELECTORS: [TrafficDirectionSelector; 2] = [|share| &share.ingress, |share| &share.egress];

/// The unanswered calls. For a node of an older release they include those in setup.
fn failed(traffic: &Traffic) -> u64 {
    traffic.failed.unwrap_or(traffic.attempts.saturating_sub(traffic.answered))
}

fn share(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

/// The increase of the traffic counters since the sample `then`. A restarted node counts from zero, so its whole value
/// is the increase.
fn minus(now: &Traffic, then: Option<&Traffic>) -> Traffic {
    let then = then.filter(|then| then.attempts <= now.attempts && then.heard <= now.heard && then.rang <= now.rang);
    let Some(then) = then else { return now.clone() };
    Traffic {
        active: now.active,
        attempts: now.attempts - then.attempts,
        answered: now.answered.saturating_sub(then.answered),
        failed: Some(failed(now).saturating_sub(failed(then))),
        rang: now.rang - then.rang,
        pdd_ms_sum: now.pdd_ms_sum.saturating_sub(then.pdd_ms_sum),
        heard: now.heard - then.heard,
        mos_milli_sum: now.mos_milli_sum.saturating_sub(then.mos_milli_sum),
    }
}

fn plus(one: Traffic, other: &Traffic) -> Traffic {
    Traffic {
        active: one.active + other.active,
        attempts: one.attempts + other.attempts,
        answered: one.answered + other.answered,
        failed: Some(failed(&one) + failed(other)),
        rang: one.rang + other.rang,
        pdd_ms_sum: one.pdd_ms_sum + other.pdd_ms_sum,
        heard: one.heard + other.heard,
        mos_milli_sum: one.mos_milli_sum + other.mos_milli_sum,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trunk(node: &str, egress: Traffic) -> Trunk {
        let share = Share { node: node.into(), egress, ..Share::default() };
        Trunk { name: "alpha".into(), nodes: vec![share], ..Trunk::default() }
    }

    fn traffic(attempts: u64, answered: u64) -> Traffic {
        let (rang, heard) = (attempts, answered);
        let failed = Some(attempts - answered);
        Traffic {
            active: 3,
            attempts,
            answered,
            failed,
            rang,
            pdd_ms_sum: rang * 1500,
            heard,
            mos_milli_sum: heard * 4200,
        }
    }

    #[test]
    fn first_sample_shows_totals_since_start_and_no_rate() {
        let mut rates = CounterHistory::default();
        rates.take(Instant::now(), &[trunk("fra-1", traffic(100, 40))]);
        let [ingress, egress] = rates.of("alpha");
        assert_eq!(
            (egress.active, egress.cps, egress.asr, egress.pdd, egress.mos),
            (3, None, Some(40.0), Some(1.5), Some(4.2))
        );
        assert_eq!((ingress.asr, rates.of("beta")[1]), (None, TrafficStats::default()));
    }

    #[test]
    fn cps_covers_ten_seconds_and_ratios_the_last_minutes() {
        let (mut rates, began) = (CounterHistory::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        rates.take(at(0), &[trunk("fra-1", traffic(1_000, 0))]);
        for step in 1..=10 {
            rates.take(at(step * 2), &[trunk("fra-1", traffic(1_000 + step * 8, step * 6))]);
        }
        let egress = rates.of("alpha")[1];
        assert_eq!((egress.cps, egress.asr), (Some(4.0), Some(75.0)), "nothing of the thousand before");
        for minute in 1..=20 {
            rates.take(at(60 * minute), &[trunk("fra-1", traffic(1_080, 60))]);
        }
        assert!(rates.looks.len() < 8, "old looks go: {}", rates.looks.len());
        let idle = rates.of("alpha")[1];
        assert_eq!((idle.cps, idle.asr, idle.pdd, idle.mos), (Some(0.0), None, None, None), "no stale figures");
    }

    #[test]
    fn answers_to_earlier_attempts_do_not_raise_asr_above_100_percent() {
        let (mut rates, began) = (CounterHistory::default(), Instant::now());
        rates.take(began, &[trunk("fra-1", Traffic { failed: Some(0), ..traffic(3, 0) })]);
        rates.take(began + Duration::from_secs(2), &[trunk("fra-1", Traffic { failed: Some(1), ..traffic(4, 3) })]);
        assert_eq!(rates.of("alpha")[1].asr, Some(75.0));
    }

    #[test]
    fn a_restarted_node_counts_from_zero_and_others_go_on() {
        let (mut rates, began) = (CounterHistory::default(), Instant::now());
        let both = |one, other| {
            let mut all = trunk("fra-1", traffic(one, one));
            all.nodes.extend(trunk("lon-1", traffic(other, 0)).nodes);
            [all]
        };
        rates.take(began, &both(500, 500));
        rates.take(began + Duration::from_secs(10), &both(20, 520));
        assert_eq!(rates.of("alpha")[1].cps, Some(4.0), "20 and 20 in ten seconds");
        assert_eq!(rates.total()[1].active, 6);
    }
}
