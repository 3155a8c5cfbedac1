//! Commands from the switch to a relay worker, and their bounded queue.

use crate::event::{EventSink, RtcpTap};
use crate::slots::{SessionSlot, SessionSockets, SideSockets};
use crate::sys::Wakeup;
use crate::{AudioTapListener, AudioTapPurpose, Error, MediaEngineCommand, SessionId, Side, StreamSdpUpdate};
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How long the commands of ordinary calls may wait for a worker that has just handled some. A call has five, and
/// waking the worker costs more than any of them.
const COMMAND_BATCH_DELAY: Duration = Duration::from_millis(4);

/// For each stream and side, an optional endpoint that replaces the current one or starts a new stream.
pub(crate) type SideSocketChanges = SmallVec<[[Option<SideSockets>; 2]; 1]>;

/// A change to an existing session's endpoints.
pub(crate) struct SessionSocketChange {
    pub(crate) endpoints: SideSocketChanges,
    /// The IP addresses from which parties A and B are expected to send media.
    pub(crate) hosts: [IpAddr; 2],
}

/// The request for a worker to open a new session: its ID, bound sockets and event receivers.
pub(crate) struct OpenSessionRequest {
    pub(crate) id: SessionId,
    pub(crate) endpoints: SessionSockets,
    /// The parties' expected hosts, before any media has arrived.
    pub(crate) hosts: [IpAddr; 2],
    pub(crate) events: EventSink,
    pub(crate) tap: Option<RtcpTap>,
}

/// The DNS result for a host name in a side's SDP.
pub(crate) struct ResolvedHost {
    pub(crate) side: Side,
    pub(crate) host: Arc<str>,
    /// The host's addresses, best first.
    pub(crate) addresses: SmallVec<[IpAddr; 2]>,
}

pub(crate) enum WorkerCommand {
    Open(Box<OpenSessionRequest>),
    Change(SessionId, Box<SessionSocketChange>),
    Update(SessionId, Box<StreamSdpUpdate>),
    Locate(SessionId, Box<ResolvedHost>),
    Watch(SessionId),
    Measure(SessionId),
    ReportQuiet(SessionId),
    /// Another party has answered on this side.
    Transfer(SessionId, Side),
    Engine(SessionId, Box<MediaEngineCommand>),
    Listen(SessionId, Box<(AudioTapPurpose, Option<AudioTapListener>)>),
    /// A running session that moves to an engine worker.
    Adopt(Box<SessionSlot>),
    Release(SessionId),
}

impl WorkerCommand {
    /// The existing session that the command refers to.
    pub(crate) const fn session(&self) -> Option<SessionId> {
        match self {
            Self::Open(_) | Self::Adopt(_) => None,
            Self::Change(id, _) | Self::Update(id, _) | Self::Locate(id, _) | Self::Engine(id, _) => Some(*id),
            Self::Listen(id, _)
            | Self::Watch(id)
            | Self::Measure(id)
            | Self::ReportQuiet(id)
            | Self::Transfer(id, _)
            | Self::Release(id) => Some(*id),
        }
    }

    /// Whether the command may wait for [`COMMAND_BATCH_DELAY`]. It still precedes every packet that the worker reads
    /// later.
    const fn can_wait(&self) -> bool {
        matches!(self, Self::Open(_) | Self::Update(..) | Self::Watch(_) | Self::Release(_))
    }

    /// Whether the command is queued even under overload: there are few per session, and losing one would leak the
    /// session, lose its recording or live audio, or record during a pause.
    fn is_essential(&self) -> bool {
        match self {
            Self::Release(_) | Self::Adopt(_) | Self::Listen(..) => true,
            Self::Engine(_, command) => {
                matches!(&**command, MediaEngineCommand::Configure(Some(plan)) if plan.is_paused || !plan.links.is_empty())
                    || matches!(**command, MediaEngineCommand::PlayLive { .. })
            }
            Self::Open(_)
            | Self::Change(..)
            | Self::Update(..)
            | Self::Locate(..)
            | Self::Watch(_)
            | Self::Measure(_)
            | Self::ReportQuiet(_)
            | Self::Transfer(..) => false,
        }
    }
}

#[derive(Default)]
struct PendingCommands {
    commands: VecDeque<WorkerCommand>,
    /// The worker returns within [`COMMAND_BATCH_DELAY`] without a wakeup.
    is_batching: bool,
    /// The worker has been woken for these commands.
    is_woken: bool,
}

/// One worker's command queue. It outlives the thread, so a restarted worker resumes where the previous one stopped.
pub(crate) struct CommandQueue {
    waiting: Mutex<PendingCommands>,
    limit: usize,
    refused: AtomicU64,
    stopped: AtomicBool,
    pub(crate) wakeup: Wakeup,
}

impl CommandQueue {
    pub(crate) fn new(limit: usize) -> Result<Self, Error> {
        Ok(Self {
            waiting: Mutex::default(),
            limit,
            refused: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            wakeup: Wakeup::new()?,
        })
    }

    /// Queues a command, or returns it if the queue is full and the command is not essential.
    pub(crate) fn push(&self, command: WorkerCommand) -> Result<(), WorkerCommand> {
        let mut waiting = self.waiting.lock();
        if waiting.commands.len() >= self.limit && !command.is_essential() {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return Err(command);
        }
        let is_batched = waiting.is_batching && command.can_wait();
        // The worker drains the whole queue, so one wakeup is enough.
        let must_wake = !is_batched && !std::mem::replace(&mut waiting.is_woken, true);
        waiting.commands.push_back(command);
        drop(waiting);
        if must_wake {
            self.wakeup.wake();
        }
        Ok(())
    }

    /// Moves all queued commands into `into`, which must be empty. Returns how soon the worker must call this again
    /// even without a wakeup.
    pub(crate) fn take(&self, into: &mut VecDeque<WorkerCommand>) -> Option<Duration> {
        let mut waiting = self.waiting.lock();
        std::mem::swap(&mut waiting.commands, into);
        waiting.is_woken = false;
        waiting.is_batching = into.iter().any(WorkerCommand::can_wait);
        waiting.is_batching.then_some(COMMAND_BATCH_DELAY)
    }

    /// The number of commands rejected because the queue was full.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.wakeup.wake();
    }

    /// Clears a stop request that was meant for the previous worker thread. A new worker thread calls this when it
    /// starts.
    pub(crate) fn resume(&self) {
        self.stopped.store(false, Ordering::Release);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_refuses_updates_but_takes_releases() {
        let (queue, id) = (CommandQueue::new(1).expect("eventfd"), SessionId::new(0, 1));
        let update = || WorkerCommand::Update(id, Box::new(StreamSdpUpdate::new(0, Side::A, None)));
        assert!(queue.push(update()).is_ok());
        assert!(matches!(queue.push(update()), Err(WorkerCommand::Update(..))));
        assert!(queue.push(WorkerCommand::Release(id)).is_ok());
        assert_eq!(queue.refused(), 1);
        let mut taken = VecDeque::new();
        queue.take(&mut taken);
        assert_eq!(taken.len(), 2);
    }

    #[test]
    fn a_command_wakes_the_worker_unless_it_can_join_a_batch() {
        let (queue, id) = (CommandQueue::new(8).expect("eventfd"), SessionId::new(0, 1));
        let wakes = |command| {
            assert!(queue.push(command).is_ok());
            rustix::io::read(queue.wakeup.fd(), &mut [0_u8; 8]).is_ok()
        };
        let take = || queue.take(&mut VecDeque::new());
        assert!(wakes(WorkerCommand::Watch(id)));
        assert_eq!(take(), Some(COMMAND_BATCH_DELAY));
        assert!(!wakes(WorkerCommand::Watch(id)));
        assert!(wakes(WorkerCommand::Measure(id)));
        assert_eq!([take(), take()], [Some(COMMAND_BATCH_DELAY), None]);
        assert!(wakes(WorkerCommand::Release(id)));
    }
}
