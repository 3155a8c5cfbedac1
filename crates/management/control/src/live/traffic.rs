//! Metric samples for the traffic of trunks, customers and accounts. Whatever is deleted from the tables leaves no
//! series behind.

use super::aors::account_of;
use crate::MetricSample;
use protection::rejections::CustomerMetricLabels;
use routing::View;
use routing::view::pool_of;
use std::collections::BTreeMap;
use switch::Components;
use switch::trunks::{CallCountsByCustomer, Histogram, TrunkTrafficCounters};

pub(super) fn samples(parts: &Components, view: &View) -> Vec<MetricSample> {
    let mut all = Vec::new();
    for (name, traffic) in parts.trunks.list_traffic(view) {
        // A counter must be scraped at 0 for its first increase to be seen, but only if the trunk has the direction.
        let row = view.trunk(&name);
        let has = row.map_or([name.is_empty(); 2], |row| [row.ingress.is_some(), row.takes_calls()]);
        for ((direction, traffic), has) in ["ingress", "egress"].into_iter().zip(&traffic).zip(has) {
            if has || traffic.active != 0 || (row.is_some() && traffic.attempts > 0) {
                of_direction(&mut all, [("trunk", &name), ("direction", direction)], traffic);
            }
        }
    }
    of_customers(&mut all, parts, view);
    for pool in parts.trunks.statuses_of(view.pools()) {
        let labels = [("account", pool_of(&pool.name).unwrap_or_default())];
        all.push(MetricSample::new("tandem_account_channels_used", &labels, pool.used.into()));
        all.push(MetricSample::new("tandem_account_channels_limit", &labels, pool.channels.map_or(0.0, f64::from)));
    }
    let mut registered = BTreeMap::<&str, u32>::new();
    parts.contacts.for_each_name(parts.cluster.owned_shard_filter(), |aor| {
        if let Some(account) = account_of(view, aor) {
            *registered.entry(account).or_default() += 1;
        }
    });
    for (account, count) in registered {
        all.push(MetricSample::new("tandem_account_registrations", &[("account", account)], count.into()));
    }
    all
}

type MetricLabel<'a> = (&'static str, &'a str);

fn of_direction(all: &mut Vec<MetricSample>, labels: [MetricLabel<'_>; 2], traffic: &TrunkTrafficCounters) {
    let [trunk, direction] = labels;
    all.push(MetricSample::new("tandem_calls_active", &labels, traffic.active as f64));
    let counters = [
        ("tandem_call_attempts_total", traffic.attempts),
        ("tandem_calls_answered_total", traffic.answered),
        ("tandem_media_one_way_total", traffic.one_way),
        ("tandem_media_silent_total", traffic.silent),
    ];
    all.extend(counters.map(|(name, count)| MetricSample::new(name, &labels, count as f64)));
    for (code, count) in &traffic.failures {
        let code = code.to_string();
        all.push(MetricSample::new(
            "tandem_call_failures_total",
            &[trunk, direction, ("sip_code", &code)],
            *count as f64,
        ));
    }
    for (outcome, count) in &traffic.not_moved {
        let labels = [trunk, direction, ("outcome", outcome)];
        all.push(MetricSample::new("tandem_takeover_failures_total", &labels, *count as f64));
    }
    let histograms = [
        ("tandem_post_dial_delay_seconds", &traffic.pdd),
        ("tandem_call_duration_seconds", &traffic.duration),
        ("tandem_mos", &traffic.mos),
    ];
    for (name, histogram) in histograms.into_iter().filter(|(_, histogram)| histogram.count > 0) {
        of_histogram(all, name, labels, histogram);
    }
}

fn of_histogram(all: &mut Vec<MetricSample>, name: &'static str, labels: [MetricLabel<'_>; 2], histogram: &Histogram) {
    let finite = histogram.buckets().map(|(bound, count)| (bound.to_string(), count));
    for (bound, count) in finite.chain([("+Inf".to_owned(), histogram.count)]) {
        all.push(MetricSample::new(name, &[labels[0], labels[1], ("le", &bound)], count as f64).suffixed("_bucket"));
    }
    all.push(MetricSample::new(name, &labels, histogram.sum).suffixed("_sum"));
    all.push(MetricSample::new(name, &labels, histogram.count as f64).suffixed("_count"));
}

fn of_customers(all: &mut Vec<MetricSample>, parts: &Components, view: &View) {
    let mut push = |name, customer: &CustomerMetricLabels, label: MetricLabel<'_>, count: u64| {
        let [account, trunk] = [&customer.account, &customer.trunk].map(|name| name.as_deref().unwrap_or_default());
        all.push(MetricSample::new(name, &[("account", account), ("trunk", trunk), label], count as f64));
    };
    for (customer, calls) in parts.trunks.customers.counts_by_customer(view) {
        let results = [("answered", calls.answered), ("unanswered", calls.unanswered), ("failed", calls.failed)];
        for (result, count) in results {
            push("tandem_customer_calls_total", &customer, ("result", result), count);
        }
        for (reason, count) in calls.rejected {
            push("tandem_calls_rejected_total", &customer, ("reason", reason), count);
        }
    }
    let exists = |customer: &CustomerMetricLabels| CallCountsByCustomer::customer_exists(view, customer);
    for ((customer, reason), count) in parts.auth.rejections.calls(supervise::now(), exists) {
        push("tandem_calls_rejected_total", &customer, ("reason", reason.label()), count);
    }
}

/// The calls that this node has rejected since it started, by trunk and reason.
pub(super) fn rejected_by_trunk(parts: &Components, view: &View) -> BTreeMap<schema::Name, BTreeMap<String, u64>> {
    let mut all = BTreeMap::<schema::Name, BTreeMap<String, u64>>::new();
    let mut add = |customer: &CustomerMetricLabels, reason: &str, count| {
        if let Some(trunk) = &customer.trunk {
            all.entry(trunk.clone()).or_default().insert(reason.to_owned(), count);
        }
    };
    for (customer, calls) in parts.trunks.customers.counts_by_customer(view) {
        calls.rejected.into_iter().for_each(|(reason, count)| add(&customer, reason, count));
    }
    let exists = |customer: &CustomerMetricLabels| CallCountsByCustomer::customer_exists(view, customer);
    for ((customer, reason), count) in parts.auth.rejections.calls(supervise::now(), exists) {
        add(&customer, reason.label(), count);
    }
    all
}
