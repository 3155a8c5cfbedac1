//! Switches that are called at the same time: from one minute to the next the machine costs more or less than what a comparison is
//! after, and so all have the same minutes.

use anyhow::Result;
use load::{Progress, Report};
use std::net::SocketAddr;
use std::thread;

use crate::signalling::{Switch, ends};

/// The caller and callee addresses for one of several switches.
pub(crate) fn ends_of(number: u16) -> (SocketAddr, SocketAddr) {
    let (mut caller, mut callee) = ends();
    caller.set_port(caller.port() + number);
    callee.set_port(callee.port() + number);
    (caller, callee)
}

/// CPU of a call through each, called at the same time, in microseconds; and whether no call was in any trouble.
pub(crate) fn costs(switches: &[Switch], rate: f64, seconds: u64) -> Result<(Vec<f64>, bool)> {
    let spent = || switches.iter().map(|switch| switch.process.cpu_us()).collect::<Vec<_>>();
    let addresses: Vec<_> = switches.iter().map(|switch| switch.address).collect();
    let before = spent();
    let reports = offer(&addresses, rate, seconds)?;
    let cost = |((after, before), report): ((f64, f64), &Report)| (after - before) / report.offered.max(1) as f64;
    let costs = spent().into_iter().zip(before).zip(&reports).map(cost).collect();
    Ok((costs, reports.iter().all(Report::is_clean)))
}

/// Calls through each of `switches` at `rate` each, between its own [`ends_of`]: what their generators saw, in their order.
pub(crate) fn offer(switches: &[SocketAddr], rate: f64, seconds: u64) -> Result<Vec<Report>> {
    thread::scope(|scope| {
        let offer = |(address, number): (&SocketAddr, u16)| {
            let (ends, address) = (ends_of(number), *address);
            scope.spawn(move || Switch::offer_seen(ends, address, rate, seconds, &Progress::default()))
        };
        let offering: Vec<_> = switches.iter().zip(0..).map(offer).collect();
        offering.into_iter().map(|one| one.join().expect("the generator does not panic")).collect()
    })
}
