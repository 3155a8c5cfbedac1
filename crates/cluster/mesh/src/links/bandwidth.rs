//! Measures whether the link to another site has the required bandwidth.
//!
//! It times a few small bursts, each after the last has arrived, so that heartbeats never wait long behind one.

use crate::connections::TrafficClass;
use crate::core::SharedState;
use crate::link_quality::SUFFICIENT_BITS_PER_SECOND;
use crate::proto::HelloRequest;
use placement::NodeId;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::Instant;

/// The pause before the first measurement, and after one that fell short.
const SHORT_MEASUREMENT_INTERVAL: Duration = Duration::from_secs(30);
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(600);
const BURST_BYTES: usize = 48 << 10;
/// The first bursts only open TCP's congestion window, and a loss can slow down any.
const MAX_BURSTS: usize = 6;
const BURST_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs for as long as the link is up.
pub(super) async fn measure_periodically(core: &SharedState, node: NodeId) -> Infallible {
    if core.tables.cluster().member(node).is_none_or(|member| *member.site == *core.options.site) {
        return std::future::pending().await;
    }
    let meter = core.connections.meter(node);
    let mut last_shortfall: Option<u64> = None;
    let mut pause = SHORT_MEASUREMENT_INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        let Some(bits_per_second) = measure(core, node).await else { continue };
        if bits_per_second >= SUFFICIENT_BITS_PER_SECOND {
            meter.set_low_bandwidth(None);
            last_shortfall = None;
            pause = MEASUREMENT_INTERVAL;
        } else {
            // A snapshot may have used the link during one measurement.
            if let Some(earlier) = last_shortfall {
                meter.set_low_bandwidth(Some(earlier.max(bits_per_second)));
            }
            last_shortfall = Some(bits_per_second);
            pause = SHORT_MEASUREMENT_INTERVAL;
        }
    }
}

/// The best throughput of the bursts, in bits per second; `None` if the node does not answer, or an import is using the
/// link.
async fn measure(core: &SharedState, node: NodeId) -> Option<u64> {
    // The links of a node may share its uplink.
    let _turn = core.bandwidth_measurement.lock().await;
    let round_trip = time_request(core, node, 0).await?.min(time_request(core, node, 0).await?);
    let mut best = 0;
    for _ in 0..MAX_BURSTS {
        if core.tables.has_open_import() {
            return None;
        }
        let transfer = time_request(core, node, BURST_BYTES).await?.saturating_sub(round_trip);
        let bits_per_second = 8 * BURST_BYTES as u128 * 1_000_000 / transfer.as_micros().max(1);
        best = best.max(u64::try_from(bits_per_second).unwrap_or(u64::MAX));
        if best >= SUFFICIENT_BITS_PER_SECOND {
            break;
        }
    }
    Some(best)
}

async fn time_request(core: &SharedState, node: NodeId, padding_bytes: usize) -> Option<Duration> {
    let mut client = core.connections.to(node, "", TrafficClass::Bulk).ok()?.client;
    let request = HelloRequest {
        from: Some(core.connections.identity()),
        padding: vec![0; padding_bytes].into(),
        ..HelloRequest::default()
    };
    let began = Instant::now();
    tokio::time::timeout(BURST_TIMEOUT, client.hello(request)).await.ok()?.ok()?;
    Some(began.elapsed())
}
