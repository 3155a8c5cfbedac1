//! Mixes one conference room of G.711 participants on one core, through UDP sockets and without signalling.
//!
//! Everybody sends all the time: three a constant level, and the others faint noise. So each received packet shows
//! whether it has the right speakers.

use anyhow::Result;
use relay::{MediaEngineCommand, Side, StandaloneRelay, StreamSdpUpdate};
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};
use transcoder::{Codec, Encoding, EnginePlan, FRAME_SAMPLES, NegotiatedLeg, RoomLeg, from_ulaw, to_ulaw};

use crate::Options;
use crate::figure::{Figure, Limit};

/// The percentage of packets that may be wrong or lost.
const LOSS_LIMIT: f64 = 1.0;
const FRAME_TIME: Duration = Duration::from_millis(20);
const WARM_UP_FRAMES: u32 = 100;
const SPEAKER_LEVELS: [i16; 3] = [1000, 2000, 4000];
/// Covers the noise and the steps of G.711.
const LEVEL_TOLERANCE: u16 = 400;
const RTP_HEADER_BYTES: usize = 12;

struct Participant {
    socket: UdpSocket,
    packet: Vec<u8>,
    /// The level of the other speakers together.
    expected: i16,
}

impl Participant {
    fn join(relay: &StandaloneRelay, index: usize) -> Result<Self> {
        let (handle, socket) = (relay.handle(), UdpSocket::bind((Ipv4Addr::new(127, 0, 8, 100), 0))?);
        let session = handle.allocate(1, Box::new(drop))?;
        socket.connect(session.local[0][0])?;
        socket.set_nonblocking(true)?;
        handle.update(session.id, StreamSdpUpdate::new(0, Side::A, Some(socket.local_addr()?)))?;
        handle.update(session.id, StreamSdpUpdate::new(0, Side::B, None))?;
        let encoding = Some(Encoding { codec: Codec::Pcmu, number: 0, ptime_ms: 20, max_bitrate: None });
        let room = Some(RoomLeg { name: "all".to_owned(), leg: 1, is_muted: false });
        let plan = EnginePlan {
            legs: [(); 2].map(|()| NegotiatedLeg { encoding, ..NegotiatedLeg::default() }),
            room,
            ..EnginePlan::default()
        };
        handle.command_engine(session.id, MediaEngineCommand::Configure(Some(plan)));
        let level = SPEAKER_LEVELS.get(index).copied().unwrap_or(0);
        let audio: [i16; FRAME_SAMPLES] = std::array::from_fn(|at| level + ((at * 7 + index) % 33) as i16 - 16);
        let packet = [&[0x80, 0, 0, 0, 0, 0, 0, 0][..], &(index as u32).to_be_bytes(), &to_ulaw(&audio)].concat();
        Ok(Self { socket, packet, expected: SPEAKER_LEVELS.iter().sum::<i16>() - level })
    }

    /// Sends a frame, and returns how many right ones have arrived.
    fn exchange(&mut self, frame: u32) -> std::io::Result<u32> {
        self.packet[2..4].copy_from_slice(&(frame as u16).to_be_bytes());
        self.packet[4..8].copy_from_slice(&(frame * FRAME_SAMPLES as u32).to_be_bytes());
        self.socket.send(&self.packet)?;
        let (mut buffer, mut right) = ([0; RTP_HEADER_BYTES + FRAME_SAMPLES], 0);
        while let Ok(length) = self.socket.recv(&mut buffer) {
            let is_right =
                from_ulaw(&buffer[RTP_HEADER_BYTES..]).iter().all(|it| it.abs_diff(self.expected) < LEVEL_TOLERANCE);
            right += u32::from(length == buffer.len() && is_right);
        }
        Ok(right)
    }
}

/// Starts a relay whose threads inherit the affinity to `core`.
fn start(core: usize) -> Result<StandaloneRelay> {
    let mut options = relay::Options::new(vec![Ipv4Addr::new(127, 0, 8, 1).into()], 20000..=29999);
    (options.workers, options.engine_workers) = (1, 1);
    load::pin_to_core(core)?;
    let relay = StandaloneRelay::start(options);
    load::pin_to_core(core + 1)?;
    Ok(relay?)
}

/// Takes one long sample, because a median would hide lost audio.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let (count, seconds) = (options.participants, u32::try_from(4 * options.seconds)?);
    let relay = start(options.core)?;
    let mut all = (0..count as usize).map(|index| Participant::join(&relay, index)).collect::<Result<Vec<_>, _>>()?;
    let (began, mut cpu_before, mut right) = (Instant::now(), Duration::ZERO, 0);
    for frame in 0..WARM_UP_FRAMES + seconds * 50 {
        if frame == WARM_UP_FRAMES {
            (cpu_before, right) = (relay.handle().gauges().cpu, 0);
        }
        for (index, participant) in (0..).zip(&mut all) {
            // Real phones are not in phase.
            std::thread::sleep((FRAME_TIME * frame + FRAME_TIME * index / count).saturating_sub(began.elapsed()));
            right += participant.exchange(frame)?;
        }
    }
    let cpu_percent = (relay.handle().gauges().cpu - cpu_before).as_secs_f64() * 100.0 / f64::from(seconds);
    let wrong_percent = (100.0 - f64::from(right) * 100.0 / f64::from(count * seconds * 50)).max(0.0);
    relay.stop();
    Ok(vec![
        Figure::alone(format!("CPU of a conference of {count}"), "% of a core", &[cpu_percent], Limit::AtMost(100.0)),
        Figure::alone("its packets that were wrong or lost", "%", &[wrong_percent], Limit::AtMost(LOSS_LIMIT)),
    ])
}
