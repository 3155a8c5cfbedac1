//! Conference rooms: the mix that the engines of a node share.
//!
//! Each node mixes its own participants, and sends that to the other nodes of the room, which treat it as one more
//! speaker. No node is central, so the loss of one silences only its own participants. A room has no thread: the first
//! engine that needs a frame mixes it for all.

use crate::frames::{FrameSum, JitterBuffer, SILENT_FRAME};
use crate::tap::FrameSamples;
use crate::{FRAME_SAMPLES, from_ulaw, to_ulaw};
use parking_lot::Mutex;
use primitives::clock::Instant;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

const FRAME_MICROS: u64 = 20_000;
/// The most participants of a node that are heard at once. The noise of hundreds of lines would drown the speech.
const MAX_MIXED_ROOM_SPEAKERS: usize = 6;
/// The mixes that are kept for engines on a thread that is behind.
const ROOM_MIX_HISTORY_FRAMES: u64 = 10;
/// One frame in this many goes to all nodes, which is how the nodes of a room find each other.
const ROOM_DISCOVERY_INTERVAL_FRAMES: u64 = 25;
/// A node that has sent nothing for this many frames has no participants left.
const ROOM_NODE_TIMEOUT_FRAMES: u64 = 100;

/// 20 ms of a room's participants on this node, for other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterNodeRoomFrame {
    /// The room's name.
    pub room: String,
    /// The receiving nodes; `None` for all.
    pub to: Option<Vec<u64>>,
    /// G.711 µ-law at 8 kHz; empty for silence.
    pub ulaw: Vec<u8>,
}

type RoomFrameSender = Box<dyn Fn(InterNodeRoomFrame) + Send + Sync>;

/// The rooms that have participants on this node.
#[derive(Default)]
pub struct Rooms {
    open: Mutex<BTreeMap<String, Arc<Mutex<Room>>>>,
    sender: OnceLock<RoomFrameSender>,
}

impl Rooms {
    /// Sets the function that delivers frames, unless there is one. It runs within an engine, and must not block.
    pub fn send_with(&self, sender: impl Fn(InterNodeRoomFrame) + Send + Sync + 'static) {
        self.sender.get_or_init(|| Box::new(sender));
    }

    /// Processes a frame from another `node`. It is dropped if the room has no participant here.
    pub fn handle_frame(&self, room: &str, node: u64, ulaw: &[u8]) {
        let Some(room) = self.open.lock().get(room).cloned() else { return };
        let samples = from_ulaw(ulaw).try_into().unwrap_or(SILENT_FRAME);
        let mut room = room.lock();
        let node = room.nodes.entry(node).or_default();
        node.buffer.push(samples);
        node.silent_frames = 0;
    }
}

#[derive(Default)]
struct RoomSpeaker {
    buffer: JitterBuffer,
    /// The recent peak of the mean amplitude. It decays slowly, so that a pause between words costs no syllable.
    level: u32,
}

#[derive(Default)]
struct RemoteRoomNode {
    buffer: JitterBuffer,
    silent_frames: u64,
}

/// One frame of a room, with the seats that it contains.
struct MixedFrame {
    number: u64,
    sum: FrameSum,
    voices: Vec<(u64, FrameSamples)>,
}

#[derive(Default)]
struct Room {
    speakers: BTreeMap<u64, RoomSpeaker>,
    last_seat: u64,
    nodes: BTreeMap<u64, RemoteRoomNode>,
    mixes: VecDeque<MixedFrame>,
    next_beacon: u64,
}

impl Room {
    /// Mixes the frame with this number, and returns the part of this node's participants.
    fn mix(&mut self, number: u64) -> FrameSamples {
        let mut loudest: Vec<_> = self.speakers.iter().map(|(seat, speaker)| (Reverse(speaker.level), *seat)).collect();
        if loudest.len() > MAX_MIXED_ROOM_SPEAKERS {
            loudest.select_nth_unstable(MAX_MIXED_ROOM_SPEAKERS);
            loudest.truncate(MAX_MIXED_ROOM_SPEAKERS);
        }
        let frames = self.speakers.iter_mut().map(|(seat, speaker)| (*seat, speaker.buffer.take()));
        let voices: Vec<_> = frames.filter(|(seat, _)| loudest.iter().any(|(_, loud)| loud == seat)).collect();
        let local = voices.iter().map(|(_, voice)| voice).fold(FrameSum::ZERO, FrameSum::plus);
        let sum = self.nodes.values_mut().fold(local, |sum, node| sum.plus(&node.buffer.take()));
        self.nodes.retain(|_, node| {
            node.silent_frames += 1;
            node.silent_frames < ROOM_NODE_TIMEOUT_FRAMES
        });
        self.mixes.retain(|mix| mix.number + ROOM_MIX_HISTORY_FRAMES > number);
        self.mixes.push_back(MixedFrame { number, sum, voices });
        local.clipped()
    }

    /// [`InterNodeRoomFrame::to`] of the frame with this number.
    fn receivers(&mut self, number: u64) -> Option<Vec<u64>> {
        if number < self.next_beacon {
            return Some(self.nodes.keys().copied().collect());
        }
        self.next_beacon = number + ROOM_DISCOVERY_INTERVAL_FRAMES;
        None
    }
}

/// An engine's place in a room, which it leaves when this is dropped.
pub(crate) struct RoomSeat {
    pub(crate) name: String,
    rooms: Arc<Rooms>,
    room: Arc<Mutex<Room>>,
    id: u64,
}

impl RoomSeat {
    pub(crate) fn new(rooms: &Arc<Rooms>, name: &str) -> Self {
        let mut open = rooms.open.lock();
        let shared = open.entry(name.to_owned()).or_default();
        let mut room = shared.lock();
        room.last_seat += 1;
        let id = room.last_seat;
        room.speakers.insert(id, RoomSpeaker::default());
        Self { name: name.to_owned(), rooms: Arc::clone(rooms), room: Arc::clone(shared), id }
    }

    /// The audio of all others in the frame that is `due` then.
    pub(crate) fn hear(&self, due: Instant) -> FrameSamples {
        let (mut room, number) = (self.room.lock(), due.as_micros() / FRAME_MICROS);
        if room.mixes.back().is_none_or(|last| last.number < number) {
            let local = room.mix(number);
            // Under the lock, so that the frames leave in order.
            if let Some(send) = self.rooms.sender.get() {
                let ulaw = if local == SILENT_FRAME { Vec::new() } else { to_ulaw(&local) };
                send(InterNodeRoomFrame { room: self.name.clone(), to: room.receivers(number), ulaw });
            }
        }
        let Some(mix) = room.mixes.iter().rfind(|mix| mix.number == number) else { return SILENT_FRAME };
        let own = mix.voices.iter().find(|(seat, _)| *seat == self.id);
        own.map_or(mix.sum, |(_, voice)| mix.sum.minus(voice)).clipped()
    }

    /// Adds the participant's next frame.
    pub(crate) fn speak(&self, voice: FrameSamples) {
        let level = voice.iter().map(|sample| u32::from(sample.unsigned_abs())).sum::<u32>() / FRAME_SAMPLES as u32;
        if let Some(speaker) = self.room.lock().speakers.get_mut(&self.id) {
            speaker.level = level.max(speaker.level * 15 / 16);
            speaker.buffer.push(voice);
        }
    }
}

impl Drop for RoomSeat {
    fn drop(&mut self) {
        let (mut open, mut room) = (self.rooms.open.lock(), self.room.lock());
        room.speakers.remove(&self.id);
        if room.speakers.is_empty() {
            open.remove(&self.name);
        }
    }
}
