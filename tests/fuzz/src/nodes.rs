//! Messages between nodes, decoded and then applied to the state machine that receives them.

use primitives::clock::{Instant, Now};
use std::time::Duration;
use trunk::quota::leader::QuotaLeaderInput;
use trunk::quota::{Limits, NodeIncarnation, QuotaLeader, QuotaLeaderTerm, QuotaMemberRequest};

/// A first byte for the kind of message, and then its body.
pub fn node(data: &[u8]) -> bool {
    let Some((kind, body)) = data.split_first() else { return false };
    [authentication_events, quota_requests, fraud_activity][usize::from(kind % 3)](body)
}

fn authentication_events(body: &[u8]) -> bool {
    let Ok(events) = postcard::from_bytes(body) else { return false };
    let (monitor, later) = (protection::auth::AuthMonitor::default(), Instant::ORIGIN + Duration::from_secs(60));
    monitor.apply(Instant::ORIGIN, events);
    let _ = (monitor.bans(later), monitor.snapshot(later), monitor.take_output());
    true
}

/// Requests for the channels of a trunk, each after a byte for its delay.
fn quota_requests(mut body: &[u8]) -> bool {
    let peers = [1, 2, 3].map(|node| NodeIncarnation { node, incarnation: 1, alive: true });
    let (mut now, limits, mut is_valid) = (Instant::ORIGIN, Limits { channels: Some(10), cps: Some(10) }, false);
    let mut leader = QuotaLeader::new(now, 1, QuotaLeaderTerm { epoch: 1, incarnation: 1 }, limits, &peers);
    while let Ok(((delay, request), rest)) = postcard::take_from_bytes::<(u8, QuotaMemberRequest)>(body) {
        (now, body, is_valid) = (now + Duration::from_millis(u64::from(delay) * 20), rest, true);
        leader.handle_timeout(now);
        leader.handle_input(now, QuotaLeaderInput::Request(request));
        while leader.poll_effect().is_some() {}
    }
    is_valid
}

/// A node's report to fraud control, which is then checked as on the leader.
fn fraud_activity(body: &[u8]) -> bool {
    thread_local! {
        static TABLES: schema::Tables = {
            let text = "[[account]]\nname = 'a'\ncurrency = 'EUR'\nfraud.limits = [{ group = 'all', spend = '9' }]";
            let document = schema::Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
            let mut tables = schema::Tables::default();
            document.rows().for_each(|row| tables.put(row.clone()));
            tables
        };
    }
    let Ok(activity) = serde_json::from_slice::<fraud::AccountActivityReport>(body) else { return false };
    let (mut monitor, mut store, now) =
        (fraud::AccountMonitor::default(), fraud::IncidentAndHistoryStore::default(), Now::default());
    (1..=3).for_each(|node| monitor.add(now.mono, node, activity.clone()));
    TABLES.with(|tables| {
        let _ = monitor.learn(now, tables, &store);
        monitor.check(now, tables, &store).iter().for_each(|change| _ = store.apply(change));
    });
    true
}
