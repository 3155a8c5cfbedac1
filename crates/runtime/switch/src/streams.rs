//! Connects calls to the WebSocket services of streams, with one task per call.
//!
//! The connection is opened while the attempt acquires its channel, so an unreachable service fails over like an
//! unreachable trunk. It then waits here until the call is answered.

use crate::calls::call_ref::CallRef;
use crate::calls::message::CallMessage;
use crate::media::{MediaRelayControl, to_relay_side};
use crate::random;
use ::call::effect::{AudioStreamRequest, AudioStreamStart, MediaSide};
use ::call::input::AudioStreamEndReason;
use ::call::{CallId, Input};
use audio_stream::{Client, Connection, Session, SessionInputs, SessionOutcome, StreamIdentity};
use parking_lot::Mutex;
use ractor::ActorId;
use relay::{AudioTapPurpose, MediaEngineCommand, SessionId};
use schema::Stream;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use transcoder::SharedPlayoutBuffer;

/// How long a connection waits for its call's answer to be acknowledged. A later start connects again.
const UNUSED_AUDIO_STREAM_TIMEOUT: Duration = Duration::from_secs(5);

/// The streams of this node's calls.
pub(crate) struct WebSocketAudioStreams {
    tables: raft_store::Handle,
    relay: relay::Handle,
    client: Arc<Client>,
    /// The connections of attempts that are not answered yet, by the call's actor and the attempt.
    unused: Mutex<HashMap<(ActorId, u32), Connection>>,
    running: Mutex<HashMap<CallId, AudioStreamHandle>>,
}

/// A call's handle to its task. Dropping it closes the connection without ending the stream.
struct AudioStreamHandle {
    media: SessionId,
    party: MediaSide,
    inputs: SessionInputs,
    stop: oneshot::Sender<()>,
}

impl WebSocketAudioStreams {
    pub(crate) fn new(tables: raft_store::Handle, media: &MediaRelayControl) -> Arc<Self> {
        let guard = Arc::clone(&media.guard);
        let client = Client::new(media.resolver.clone(), move |to, is_named| guard.permits_service(to, is_named));
        let (unused, running) = Default::default();
        Arc::new(Self { tables, relay: media.relay.clone(), client: Arc::new(client), unused, running })
    }

    fn find_stream_row(&self, name: &str) -> Option<Arc<Stream>> {
        self.tables.view().tables().streams().get(name).cloned()
    }

    /// Opens the connection for an attempt, and returns whether that succeeded.
    pub(crate) async fn connect_for_attempt(self: &Arc<Self>, me: &CallRef, attempt: u32, name: &str) -> bool {
        let Some(stream) = self.find_stream_row(name) else { return false };
        let connected = self.client.connect(&stream, random::seed()).await;
        let warn = |error: &_| tracing::warn!(stream = name, %error, "stream: failed to connect; the call fails over");
        let Ok(connection) = connected.inspect_err(warn) else { return false };
        let this = Arc::clone(self);
        let actor = me.actor.clone();
        let key = (me.actor.get_id(), attempt);
        self.unused.lock().insert(key, connection);
        supervise::spawn(async move {
            let _timed_out = actor.wait(Some(UNUSED_AUDIO_STREAM_TIMEOUT)).await;
            let unused = this.unused.lock().remove(&key);
            if let Some(connection) = unused {
                connection.close(true).await;
            }
        });
        true
    }

    /// Executes a call's request.
    pub(crate) fn execute_request(self: &Arc<Self>, id: CallId, me: Option<CallRef>, request: AudioStreamRequest) {
        match request {
            AudioStreamRequest::Start(start) => me.into_iter().for_each(|me| self.start_stream(id, me, &start)),
            AudioStreamRequest::Digit(key) => {
                self.running.lock().get(&id).iter().for_each(|it| it.inputs.send_digit(key))
            }
            AudioStreamRequest::Stop => {
                let Some(AudioStreamHandle { media, party, stop, .. }) = self.running.lock().remove(&id) else {
                    return;
                };
                self.relay.listen(media, AudioTapPurpose::Stream, None);
                self.relay
                    .command_engine(media, MediaEngineCommand::PlayLive { to: to_relay_side(party), playout: None });
                // The task may have finished.
                let _ = stop.send(());
            }
        }
    }

    fn start_stream(self: &Arc<Self>, id: CallId, me: CallRef, start: &AudioStreamStart) {
        let &AudioStreamStart { attempt, party, .. } = start;
        let (Some(stream), Some(media)) = (self.find_stream_row(&start.name), me.slot.relay_session()) else {
            return report_stream_end(&me, attempt, AudioStreamEndReason::Deleted);
        };
        let connection = self.unused.lock().remove(&(me.actor.get_id(), attempt));
        let identity = stream_identity(id, &stream, start);
        let playout = Arc::new(SharedPlayoutBuffer::default());
        let (mut session, inputs) =
            Session::new(Arc::clone(&self.client), stream, identity, connection, Arc::clone(&playout));
        let mut tap = inputs.clone();
        let (stop, mut stopped) = oneshot::channel();
        let listener = move |frame: &transcoder::TapFrame| tap.send_audio(&frame.voices[party.index()]);
        self.relay.listen(media, AudioTapPurpose::Stream, Some(Box::new(listener)));
        self.relay
            .command_engine(media, MediaEngineCommand::PlayLive { to: to_relay_side(party), playout: Some(playout) });
        self.running.lock().insert(id, AudioStreamHandle { media, party, inputs, stop });
        let this = Arc::clone(self);
        supervise::spawn(async move {
            let run = async {
                let end = match supervise::catch_panic("stream", session.run()).await {
                    Some(SessionOutcome::Finished) => AudioStreamEndReason::Finished,
                    Some(SessionOutcome::Transfer(to)) => AudioStreamEndReason::Transfer(to),
                    Some(SessionOutcome::Unreachable(fallback)) => {
                        fallback.map_or(AudioStreamEndReason::Lost, AudioStreamEndReason::Unreachable)
                    }
                    None => AudioStreamEndReason::Lost,
                };
                report_stream_end(&me, attempt, end);
                std::future::pending().await
            };
            // An actor that ends without stopping its stream has handed the call to another node, or has failed.
            let is_over = tokio::select! {
                biased;
                stopped = &mut stopped => stopped.is_ok(),
                _ = me.actor.wait(None) => false,
                never = run => never,
            };
            drop(stopped);
            this.remove_if_ended(id);
            session.close(is_over).await;
        });
    }

    /// Removes a call's handle if its task has ended. The call may already have a new one.
    fn remove_if_ended(&self, id: CallId) {
        let mut running = self.running.lock();
        if running.get(&id).is_some_and(|running| running.stop.is_closed()) {
            running.remove(&id);
        }
    }
}

fn report_stream_end(me: &CallRef, attempt: u32, end: AudioStreamEndReason) {
    me.cast(CallMessage::Input(Box::new(Input::Stream { attempt, end })));
}

fn stream_identity(id: CallId, stream: &Stream, start: &AudioStreamStart) -> StreamIdentity {
    let call_id = id.to_string();
    let [caller, called, call] = Stream::PLACEHOLDERS;
    let fill =
        |value: &str| value.replace(call, &call_id).replace(called, &start.called).replace(caller, &start.caller);
    StreamIdentity {
        account: start.account.to_string(),
        call: id.to_bits(),
        number: start.attempt as u16,
        parameters: stream.parameters.iter().map(|(name, value)| (name.to_string(), fill(value))).collect(),
    }
}
