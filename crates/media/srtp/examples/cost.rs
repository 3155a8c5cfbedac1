//! Measures the cost of protecting and unprotecting a 20 ms G.711 packet with each suite: `cargo run --release -p srtp
//! --example cost`.
#![allow(clippy::print_stdout, reason = "a program that prints what it measured")]

use primitives::clock::Wall;
use srtp::{Error, IndexSnapshot, Keys, MAX_TRAILER_BYTES, Protector, Suite, Unprotector};
use std::time::{Duration, Instant};

const BENCHMARK_PACKET_COUNT: u32 = 1_000_000;
const BENCHMARK_PACKET_BYTES: usize = 172;

fn main() -> Result<(), Error> {
    for suite in Suite::ALL {
        let keys = Keys::from_bytes(suite, &vec![7; suite.key_len() + suite.salt_len()])?;
        let begin = IndexSnapshot::default();
        let mut protector = Protector::new(&keys);
        let mut unprotector = Unprotector::new(&keys, &begin, Wall::default());
        let (mut packet, mut sealing, mut opening) =
            ([0x55; BENCHMARK_PACKET_BYTES + MAX_TRAILER_BYTES], Duration::ZERO, Duration::ZERO);
        packet[0] = 0x80;
        for n in 0..BENCHMARK_PACKET_COUNT {
            packet[2..4].copy_from_slice(&n.to_be_bytes()[2..]);
            let start = Instant::now();
            let length = protector.seal_rtp(&mut packet, BENCHMARK_PACKET_BYTES).unwrap_or(0);
            let sealed = Instant::now();
            let opened = unprotector.open_rtp(&mut packet[..length]);
            opening += sealed.elapsed();
            sealing += sealed - start;
            assert_eq!(opened, Ok(BENCHMARK_PACKET_BYTES));
        }
        println!(
            "{suite}: {} ns to seal, {} ns to open",
            (sealing / BENCHMARK_PACKET_COUNT).as_nanos(),
            (opening / BENCHMARK_PACKET_COUNT).as_nanos()
        );
    }
    Ok(())
}
