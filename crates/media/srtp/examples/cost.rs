//! Measures the cost of protecting and unprotecting a 20 ms G.711 packet with each suite: `cargo run --release -p srtp
//! --example cost`.
#![allow(clippy::print_stdout, reason = "a program that prints what it measured")]

use primitives::clock::Wall;
use srtp::{Error, Keys, Progress, Protector, Suite, TRAILER, Unprotector};
use std::time::{Duration, Instant};

const PACKETS: u32 = 1_000_000;
const LENGTH: usize = 172;

fn main() -> Result<(), Error> {
    for suite in Suite::ALL {
        let keys = Keys::from_bytes(suite, &vec![7; suite.key_len() + suite.salt_len()])?;
        let begin = Progress::default();
        let mut protector = Protector::new(&keys);
        let mut unprotector = Unprotector::new(&keys, &begin, Wall::default());
        let (mut packet, mut sealing, mut opening) = ([0x55; LENGTH + TRAILER], Duration::ZERO, Duration::ZERO);
        packet[0] = 0x80;
        for n in 0..PACKETS {
            packet[2..4].copy_from_slice(&n.to_be_bytes()[2..]);
            let start = Instant::now();
            let length = protector.seal_rtp(&mut packet, LENGTH).unwrap_or(0);
            let sealed = Instant::now();
            let opened = unprotector.open_rtp(&mut packet[..length]);
            opening += sealed.elapsed();
            sealing += sealed - start;
            assert_eq!(opened, Ok(LENGTH));
        }
        println!(
            "{suite}: {} ns to seal, {} ns to open",
            (sealing / PACKETS).as_nanos(),
            (opening / PACKETS).as_nanos()
        );
    }
    Ok(())
}
