//! A vendor fails for one country, and only that country's traffic moves.

use super::checks::DemoCheck;
use super::network::DemoLoopbackNetwork;
use super::nodes::DemoCluster;
use anyhow::Context;
use load::{NumberRange, Options};

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const DEMO_CUSTOMER_ADDRESS: (u8, u16) = (6, 5060);
const DEMO_BUDGET_VENDOR_ADDRESS: (u8, u16) = (50, 5080);
const DEMO_PREMIUM_VENDOR_ADDRESS: (u8, u16) = (60, 5080);
const DEMO_GHANA_NUMBER: &str = "+233240000000";
const DEMO_BRITAIN_NUMBER: &str = "+442079460000";
/// The calls from which Tandem learns, and those that then show the result.
const DEMO_ROUTE_LEARNING_CALLS: u64 = 80;
const DEMO_REROUTE_CHECK_CALLS: u64 = 20;
const DEMO_VENDOR_TABLES_TOML: &str = r#"
trunk = [
    { name = "reseller", ingress = { from = ["127.0.9.6/32"], plan = "a-z" } },
    { name = "budget", egress = { gateways = ["127.0.9.50:5080"] } },
    { name = "premium", egress = { gateways = ["127.0.9.60:5080"] } },
]
plan = [{ name = "a-z", health = true, route = [{ prefix = "", trunks = ["budget", "premium"] }] }]
"#;

pub(super) fn show(stage: &mut DemoCluster, network: DemoLoopbackNetwork) -> anyhow::Result<DemoCheck> {
    stage.apply("vendors.toml", &network.text(DEMO_VENDOR_TABLES_TOML), "Wholesale vendors")?;
    let ingresses = stage.ingresses();
    let answered = |first: &str, vendor, calls| -> anyhow::Result<u64> {
        let mut options =
            Options::new(network.partner(DEMO_CUSTOMER_ADDRESS), Some(network.partner(vendor)), ingresses[0]);
        options.more_targets = ingresses[1..].to_vec();
        (options.rate, options.calls, options.hold) = (30.0, Some(calls), Duration::from_millis(50));
        options.called_numbers = NumberRange { first: first.into(), count: 1_000 };
        Ok(load::run(&options, &Default::default()).context("the reseller could not call")?.answered)
    };
    let (socket, is_done) = (UdpSocket::bind(network.partner(DEMO_BUDGET_VENDOR_ADDRESS))?, &AtomicBool::new(false));
    socket.set_read_timeout(Some(Duration::from_millis(50)))?;
    let [learning, ghana] = std::thread::scope(|scope| {
        scope.spawn(move || reject_calls(&socket, is_done));
        let results = [DEMO_ROUTE_LEARNING_CALLS, DEMO_REROUTE_CHECK_CALLS]
            .map(|calls| answered(DEMO_GHANA_NUMBER, DEMO_PREMIUM_VENDOR_ADDRESS, calls));
        is_done.store(true, Ordering::Relaxed);
        results
    });
    let (lost, ghana, britain) = (
        DEMO_ROUTE_LEARNING_CALLS - learning?,
        ghana?,
        answered(DEMO_BRITAIN_NUMBER, DEMO_BUDGET_VENDOR_ADDRESS, DEMO_REROUTE_CHECK_CALLS)?,
    );
    Ok(DemoCheck {
        // A few calls still test the failing vendor.
        held: ghana > DEMO_REROUTE_CHECK_CALLS / 2 && britain == DEMO_REROUTE_CHECK_CALLS,
        text: format!(
            "a vendor failed {lost} calls to Ghana; then {ghana} of {DEMO_REROUTE_CHECK_CALLS} went through another, and it kept \
             {britain} of {DEMO_REROUTE_CHECK_CALLS} to Britain"
        ),
    })
}

/// Answers every INVITE with 404, which by itself causes no failover.
fn reject_calls(socket: &UdpSocket, is_done: &AtomicBool) {
    let mut buffer = [0; 4096];
    while !is_done.load(Ordering::Relaxed) {
        if let Ok((length, from)) = socket.recv_from(&mut buffer)
            && buffer.starts_with(b"INVITE ")
        {
            let request = String::from_utf8_lossy(&buffer[..length]);
            let is_copied =
                |line: &&str| ["Via:", "From:", "To:", "Call-ID:", "CSeq:"].iter().any(|name| line.starts_with(name));
            let headers = request
                .lines()
                .filter(is_copied)
                .flat_map(|line| [line, if line.starts_with("To:") { ";tag=budget\r\n" } else { "\r\n" }]);
            let response = format!("SIP/2.0 404 Not Found\r\n{}Content-Length: 0\r\n\r\n", String::from_iter(headers));
            // The INVITE is retransmitted if this is lost.
            let _ = socket.send_to(response.as_bytes(), from);
        }
    }
}
