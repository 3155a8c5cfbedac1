//! The actor for a relay shard: starts and restarts its worker thread, and publishes its metrics.
//!
//! There is one actor per shard rather than per session: the worker already provides all session behaviour, an actor
//! costs 5 KB against a session's 1.5 KB, and every update would need two hops. A session belongs to its call's actor,
//! which gets [`crate::SessionEvent::Released`] if the worker loses the session.

use crate::DropReason;
use crate::counters::MetricsSnapshot;
use crate::handle::Handle;
use crate::start::{WorkerExit, start_worker};
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr};
use std::collections::VecDeque;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The interval for publishing metrics.
const METRICS_PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for saving the port history. A crash loses the changes of the last one.
const PORT_HISTORY_SAVE_INTERVAL: Duration = Duration::from_millis(200);
/// The most restarts of a worker thread within [`WORKER_RESTART_WINDOW`]. If it dies more often, its supervising actor
/// fails too.
const MAX_WORKER_RESTARTS: usize = 3;
const WORKER_RESTART_WINDOW: Duration = Duration::from_secs(60);

/// A shard actor's internal messages.
#[derive(Debug)]
pub enum ShardMessage {
    /// Publish the metrics.
    Publish,
    /// Save the port history.
    SavePortHistory,
    /// The worker thread exited unexpectedly.
    WorkerDied,
}

struct ShardActor;

/// A shard actor's start arguments.
struct ShardArguments {
    handle: Handle,
    index: usize,
}

struct ShardActorState {
    handle: Handle,
    index: usize,
    thread: Option<JoinHandle<()>>,
    deaths: VecDeque<Instant>,
    /// The last save of the port history.
    saving: Option<tokio::task::JoinHandle<()>>,
}

/// Starts the actor and worker of shard `index`, linked under `supervisor`. Stopping the actor stops the worker. The
/// actor fails if the worker dies four times in a minute.
///
/// # Errors
///
/// [`SpawnErr`] if the thread or its descriptors cannot be created.
pub async fn spawn_shard(
    handle: &Handle,
    index: usize,
    supervisor: ActorCell,
) -> Result<ActorRef<ShardMessage>, SpawnErr> {
    let arguments = ShardArguments { handle: handle.clone(), index };
    // No name: ractor's registry is global to the process, and two nodes may share one.
    let (actor, _) = ShardActor::spawn_linked(None, ShardActor, arguments, supervisor).await?;
    Ok(actor)
}

impl Actor for ShardActor {
    type Msg = ShardMessage;
    type State = ShardActorState;
    type Arguments = ShardArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<ShardMessage>,
        start: ShardArguments,
    ) -> Result<ShardActorState, ActorProcessingErr> {
        let mut state = ShardActorState {
            handle: start.handle,
            index: start.index,
            thread: None,
            deaths: VecDeque::new(),
            saving: None,
        };
        state.start(&myself)?;
        myself.send_interval(METRICS_PUBLISH_INTERVAL, || ShardMessage::Publish);
        if state.index == 0 && state.handle.shared.history_file.is_some() {
            myself.send_interval(PORT_HISTORY_SAVE_INTERVAL, || ShardMessage::SavePortHistory);
        }
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<ShardMessage>,
        message: ShardMessage,
        state: &mut ShardActorState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ShardMessage::Publish => publish(&state.handle, state.index),
            ShardMessage::SavePortHistory => state.save_port_history(),
            ShardMessage::WorkerDied => state.restart(&myself)?,
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<ShardMessage>,
        state: &mut ShardActorState,
    ) -> Result<(), ActorProcessingErr> {
        state.handle.shared.shards[state.index].queue.stop();
        if let Some(thread) = state.thread.take() {
            // The thread exits within one sleep interval, but a runtime thread must not block on it.
            tokio::task::spawn_blocking(move || thread.join()).await?.map_err(|_| "the relay worker panicked")?;
        }
        publish(&state.handle, state.index);
        Ok(())
    }
}

impl ShardActorState {
    fn start(&mut self, myself: &ActorRef<ShardMessage>) -> std::io::Result<()> {
        let myself = myself.clone();
        let ended = move |exit| {
            if exit == WorkerExit::Failed {
                // If the actor is gone, there is nothing to notify.
                let _ = myself.cast(ShardMessage::WorkerDied);
            }
        };
        self.thread = Some(start_worker(&self.handle, self.index, ended)?);
        Ok(())
    }

    /// Starts a save without waiting for it, because a slow disk must not delay the restart of a worker.
    fn save_port_history(&mut self) {
        let is_saving = self.saving.as_ref().is_some_and(|saving| !saving.is_finished());
        if !is_saving && self.handle.shared.history.lock().has_unsaved_changes() {
            let handle = self.handle.clone();
            self.saving = Some(tokio::task::spawn_blocking(move || handle.save_port_history()));
        }
    }

    fn restart(&mut self, myself: &ActorRef<ShardMessage>) -> Result<(), ActorProcessingErr> {
        let now = Instant::now();
        self.deaths.push_back(now);
        self.deaths.retain(|died| now.duration_since(*died) < WORKER_RESTART_WINDOW);
        supervise::worker_failed("relay_worker");
        if self.deaths.len() > MAX_WORKER_RESTARTS {
            return Err("the relay worker keeps failing".into());
        }
        tracing::error!(shard = self.index, "relay: a worker died and is being restarted; its media sessions are lost");
        self.start(myself)?;
        Ok(())
    }
}

/// Reports to the metrics recorder what worker `index` has counted since this function last ran.
fn publish(handle: &Handle, index: usize) {
    let shard = &handle.shared.shards[index];
    let mut now = MetricsSnapshot { refused: shard.queue.refused(), ..MetricsSnapshot::default() };
    shard.counters.add_to(&mut now);
    let mut before = shard.published.lock();
    metrics::counter!("tandem_rtp_packets_total").increment(now.packets - before.packets);
    metrics::counter!("tandem_media_kernel_packets_total").increment(now.kernel_packets - before.kernel_packets);
    metrics::counter!("tandem_rtp_lost_packets_total").increment(now.lost - before.lost);
    for reason in DropReason::ALL {
        let new = now.dropped(reason) - before.dropped(reason);
        metrics::counter!("tandem_rtp_dropped_total", "reason" => reason.label()).increment(new);
    }
    metrics::counter!("tandem_queue_full_total", "queue" => "relay").increment(now.refused - before.refused);
    *before = now;
    drop(before);
    // These gauges cover the whole relay, so only the first shard sets them.
    if index == 0 {
        let all = handle.gauges();
        metrics::gauge!("tandem_relay_sessions").set(all.sessions as f64);
        metrics::gauge!("tandem_relay_free_port_pairs").set(all.free_pairs as f64);
        metrics::gauge!("tandem_media_engine_sessions").set(handle.engine_sessions() as f64);
        metrics::gauge!("tandem_media_engine_budget_ratio").set(handle.budget().utilisation());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, SessionEvent, Side, StreamSdpUpdate};
    use std::net::{Ipv4Addr, UdpSocket};
    use std::sync::mpsc::channel;

    /// A stand-in for the switch's supervisor.
    struct TestSupervisor;

    impl Actor for TestSupervisor {
        type Msg = ();
        type State = ();
        type Arguments = ();

        async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
            Ok(())
        }
    }

    fn prepare(last: u8) -> Handle {
        let mut options = Options::new(vec![Ipv4Addr::new(127, 0, 6, last).into()], 30000..=30099);
        options.workers = 1;
        Handle::prepare(options).expect("sensible options")
    }

    async fn start(handle: &Handle) -> (ActorRef<ShardMessage>, ActorRef<()>) {
        let (top, _) = TestSupervisor::spawn(None, TestSupervisor, ()).await.expect("spawned");
        (spawn_shard(handle, 0, top.get_cell()).await.expect("spawned"), top)
    }

    fn rtp() -> [u8; 12] {
        [0x80, 0, 0, 1, 0, 0, 0, 160, 0, 0, 0, 7]
    }

    /// Sends one packet into a new session whose sink is `sink`.
    fn call(handle: &Handle, party: &UdpSocket, sink: impl Fn(SessionEvent) + Send + Sync + 'static) {
        let allocation = handle.allocate(1, Box::new(sink)).expect("ports");
        for side in Side::BOTH {
            let remote = party.local_addr().expect("bound");
            handle.update(allocation.id, StreamSdpUpdate::new(0, side, Some(remote))).expect("queued");
        }
        party.send_to(&rtp(), allocation.local[0][0]).expect("sent");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_worker_that_dies_releases_its_sessions_and_is_started_again() {
        let handle = prepare(1);
        let (_shard, _top) = start(&handle).await;
        let party = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        party.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
        let (sender, events) = channel();
        let bystander = sender.clone();
        handle.allocate(1, Box::new(move |event| bystander.send(event).expect("heard"))).expect("ports");
        call(&handle, &party, |event| {
            assert!(matches!(event, SessionEvent::Released(_)), "this sink breaks its worker")
        });
        let lost = events.recv_timeout(Duration::from_secs(10)).expect("told");
        assert!(matches!(lost, SessionEvent::Released(stats) if stats.failed));
        party.recv(&mut [0; 100]).expect("relayed before the sink broke");

        call(&handle, &party, move |event| sender.send(event).expect("heard"));
        party.recv(&mut [0; 100]).expect("relayed by the new worker");
        let first = events.recv_timeout(Duration::from_secs(10)).expect("told");
        assert_eq!(first, SessionEvent::FirstPacket { side: Side::A, stream: 0 });
        assert_eq!((handle.gauges().sessions, handle.gauges().free_pairs), (1, 48));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn sessions_queued_behind_a_crashing_command_are_released() {
        let handle = prepare(3);
        let breaks = handle.allocate(1, Box::new(|_| panic!("this sink breaks its worker"))).expect("ports");
        handle.release(breaks.id);
        let (sender, events) = channel();
        handle.allocate(1, Box::new(move |event| sender.send(event).expect("heard"))).expect("ports");
        let (_shard, _top) = start(&handle).await;
        let lost = events.recv_timeout(Duration::from_secs(10)).expect("told");
        assert!(matches!(lost, SessionEvent::Released(stats) if stats.failed));
        assert_eq!((handle.gauges().sessions, handle.gauges().free_pairs), (0, 50));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_stopped_shard_releases_its_sessions() {
        let handle = prepare(2);
        let (shard, _top) = start(&handle).await;
        let (sender, events) = channel();
        handle.allocate(1, Box::new(move |event| sender.send(event).expect("heard"))).expect("ports");
        shard.stop_and_wait(None, None).await.expect("stopped");
        assert!(matches!(events.try_recv(), Ok(SessionEvent::Released(stats)) if !stats.failed));
        assert_eq!((handle.gauges().sessions, handle.gauges().free_pairs), (0, 50));
    }
}
