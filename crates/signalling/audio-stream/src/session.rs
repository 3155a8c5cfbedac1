//! One call's stream: exchanges audio with the service, and reconnects when the connection fails.

use crate::messages::{CONNECTED_MESSAGE, MessageWriter, ServiceCommand};
use crate::{Client, Connection, Error, StreamIdentity, count_connection, count_dropped};
use schema::{Destination, Stream};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout_at};
use tokio_tungstenite::tungstenite::Message;
use transcoder::{FRAME_SAMPLES, SharedPlayoutBuffer};

/// The most frames of 20 ms, and the most digits, that wait to be sent.
const SEND_QUEUE_CAPACITY: usize = 64;
const FRAME_DURATION: Duration = Duration::from_millis(20);
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is dead if nothing has arrived after this many pings.
const MAX_UNANSWERED_PINGS: u32 = 3;
/// An outage is over once a connection has lasted this long, so a service that accepts and then fails stays down.
/// It is longer than a hung service takes to miss its pings.
const STABLE_CONNECTION_AGE: Duration = Duration::from_secs(12);
/// The most connections that are lost in one outage. A service may greet the caller again on each.
const MAX_DISCONNECTS_PER_OUTAGE: u32 = 3;
/// The pause before the second attempt to connect, and the longest pause. It doubles in between.
const INITIAL_RECONNECT_DELAY: Duration = Duration::from_millis(250);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The wait after the service's last audio, so that the caller's jitter buffer plays all of it.
const PLAYOUT_DRAIN_DELAY: Duration = Duration::from_millis(300);

/// How a session ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SessionOutcome {
    /// The service has closed the connection normally, and its audio has been played.
    Finished,
    /// The service has asked for a transfer to one of the stream's `transfer_to`, and its audio has been played.
    Transfer(Destination),
    /// The service has rejected the call, keeps failing or has been unreachable for `reconnect_seconds`. This is the
    /// stream's `on_disconnect`.
    Unreachable(Option<Destination>),
}

/// Passes a caller's audio and digits to its session, without blocking.
#[derive(Clone)]
pub struct SessionInputs {
    stream: Arc<Stream>,
    audio: mpsc::Sender<(u32, [i16; FRAME_SAMPLES])>,
    frames: u32,
    digits: mpsc::Sender<char>,
}

impl SessionInputs {
    /// Queues the next 20 ms of audio at 8 kHz.
    pub fn send_audio(&mut self, samples: &[i16; FRAME_SAMPLES]) {
        self.frames += 1;
        self.count_if_full(self.audio.try_send((self.frames, *samples)));
    }

    /// Queues a DTMF key. Unlike audio, it waits for a lost connection to return.
    pub fn send_digit(&self, key: char) {
        self.count_if_full(self.digits.try_send(key));
    }

    fn count_if_full<T>(&self, queued: Result<(), mpsc::error::TrySendError<T>>) {
        if let Err(mpsc::error::TrySendError::Full(_)) = queued {
            count_dropped(&self.stream, "unsent");
        }
    }
}

/// A connection on which the stream has started.
struct ActiveConnection {
    connection: Connection,
    writer: MessageWriter,
}

/// A period without a working connection.
struct Outage {
    since: Instant,
    /// The pause before the next attempt to connect.
    pause: Duration,
}

/// The stream of one call.
pub struct Session {
    client: Arc<Client>,
    stream: Arc<Stream>,
    identity: StreamIdentity,
    playout: Arc<SharedPlayoutBuffer>,
    audio: mpsc::Receiver<(u32, [i16; FRAME_SAMPLES])>,
    digits: mpsc::Receiver<char>,
    /// A connection that was opened before the call was answered.
    unused: Option<Connection>,
    link: Option<ActiveConnection>,
    outage: Option<Outage>,
}

impl Session {
    /// Creates a session that uses `connection` first, if there is one, and writes the service's audio to `playout`.
    #[must_use]
    pub fn new(
        client: Arc<Client>,
        stream: Arc<Stream>,
        identity: StreamIdentity,
        connection: Option<Connection>,
        playout: Arc<SharedPlayoutBuffer>,
    ) -> (Self, SessionInputs) {
        let (audio, digits) = (mpsc::channel(SEND_QUEUE_CAPACITY), mpsc::channel(SEND_QUEUE_CAPACITY));
        let inputs = SessionInputs { stream: Arc::clone(&stream), audio: audio.0, frames: 0, digits: digits.0 };
        let (audio, digits, unused) = (audio.1, digits.1, connection);
        (Self { client, stream, identity, playout, audio, digits, unused, link: None, outage: None }, inputs)
    }

    /// Runs the session. It may be cancelled at any time, and is followed by [`Self::close`].
    pub async fn run(&mut self) -> SessionOutcome {
        let (unreachable, mut losses) = (SessionOutcome::Unreachable(self.stream.on_disconnect.clone()), 0);
        let outcome = loop {
            let Some(connection) = self.connect().await else { return unreachable };
            let opened = Instant::now();
            let error = match self.exchange(connection).await {
                Ok(outcome) => break outcome,
                Err(error) => error,
            };
            self.link = None;
            count_connection(&self.stream, "lost");
            if opened.elapsed() >= STABLE_CONNECTION_AGE {
                (self.outage, losses) = (None, 0);
            }
            losses += 1;
            if losses >= MAX_DISCONNECTS_PER_OUTAGE || error.is_rejection() {
                tracing::warn!(stream = %self.stream.name, %error, "stream: a call lost its connection; giving up");
                break unreachable;
            }
            tracing::warn!(stream = %self.stream.name, %error, "stream: a call lost its connection; reconnecting");
        };
        let played = sleep(self.playout.buffered() + PLAYOUT_DRAIN_DELAY);
        self.audio.close();
        // After a transfer, the service gets `stop` from `close`.
        if let Some(link) = self.link.take_if(|_| outcome == SessionOutcome::Finished) {
            link.connection.close(true).await;
        }
        played.await;
        outcome
    }

    /// Ends the session. The service gets `stop` only if the stream `is_over`, and not if it continues on another node.
    pub async fn close(self, is_over: bool) {
        let Some(ActiveConnection { mut connection, mut writer }) = self.link else { return };
        if !is_over || connection.send(writer.stop()).await.is_ok() {
            connection.close(is_over).await;
        }
    }

    /// Returns a connection; `None` if the outage is too long.
    async fn connect(&mut self) -> Option<Connection> {
        if let Some(connection) = self.unused.take() {
            return Some(connection);
        }
        let Self { client, stream, identity, outage, .. } = self;
        let (timeout, seed) = (Duration::from_secs(stream.reconnect_seconds.into()), identity.call as u64);
        let Outage { since, pause } = outage.get_or_insert(Outage { since: Instant::now(), pause: Duration::ZERO });
        let attempts = async {
            loop {
                // The calls of a restarted service must not all return at the same moment.
                sleep(*pause * (50 + (seed % 50) as u32) / 100).await;
                *pause = (*pause * 2).clamp(INITIAL_RECONNECT_DELAY, MAX_RECONNECT_DELAY);
                match client.connect(stream, seed).await {
                    Ok(connection) => return connection,
                    Err(error) => tracing::debug!(stream = %stream.name, %error, "stream: failed to reconnect a call"),
                }
            }
        };
        timeout_at(*since + timeout, attempts).await.ok()
    }

    /// Starts the stream on a connection, and runs it until the service closes it normally or transfers the call.
    async fn exchange(&mut self, connection: Connection) -> Result<SessionOutcome, Error> {
        let (writer, start) = MessageWriter::start(&self.identity);
        let Self { stream, playout, audio, digits, link, .. } = self;
        let ActiveConnection { connection, writer } = link.insert(ActiveConnection { connection, writer });
        // The service starts afresh, so what is left of the previous connection would only confuse it.
        playout.clear();
        while playout.poll_mark().is_some() || audio.try_recv().is_ok() {}
        connection.send(CONNECTED_MESSAGE).await?;
        connection.send(start).await?;
        let (mut first_frame, mut unanswered) = (None, 0);
        let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let outgoing: Option<Message> = tokio::select! {
                message = connection.receive() => {
                    let Some(message) = message? else { return Ok(SessionOutcome::Finished) };
                    unanswered = 0;
                    match apply(&message, stream, playout) {
                        Ok(Some(outcome)) => return Ok(outcome),
                        Ok(None) => {}
                        Err(reason) => count_dropped(stream, reason),
                    }
                    None
                }
                Some((frame, samples)) = audio.recv() => {
                    let offset = FRAME_DURATION * (frame - *first_frame.get_or_insert(frame));
                    Some(writer.media(offset, &transcoder::to_ulaw(&samples)).into())
                }
                Some(key) = digits.recv() => Some(writer.dtmf(key).into()),
                _ = pings.tick() => {
                    unanswered += 1;
                    if unanswered > MAX_UNANSWERED_PINGS {
                        return Err(Error::Timeout);
                    }
                    Some(Message::Ping("".into()))
                }
            };
            // The caller's audio arrives every 20 ms, so marks need no timer.
            let marks = std::iter::from_fn(|| playout.poll_mark()).map(|name| writer.mark(&name).into());
            for message in outgoing.into_iter().chain(marks) {
                if let Err(error) = connection.send(message).await {
                    return closure_or(error, connection, stream, playout).await;
                }
            }
        }
    }
}

/// Handles a failed send. A service that sends its last audio, closes and leaves at once resets the connection, while
/// its Close frame is still waiting to be read.
async fn closure_or(
    error: Error,
    connection: &mut Connection,
    stream: &Stream,
    playout: &SharedPlayoutBuffer,
) -> Result<SessionOutcome, Error> {
    let deadline = Instant::now() + FRAME_DURATION;
    while let Ok(message @ (Ok(_) | Err(Error::Closed(_)))) = timeout_at(deadline, connection.receive()).await {
        let Some(message) = message? else { return Ok(SessionOutcome::Finished) };
        // The connection is over, so a dropped message is not worth an alert.
        if let Ok(Some(outcome)) = apply(&message, stream, playout) {
            return Ok(outcome);
        }
    }
    Err(error)
}

/// Applies a message from the service, which may end the session. The error is the reason why it was dropped.
fn apply(
    message: &Message,
    stream: &Stream,
    playout: &SharedPlayoutBuffer,
) -> Result<Option<SessionOutcome>, &'static str> {
    let request = match message {
        Message::Text(text) => ServiceCommand::parse(text),
        Message::Binary(_) => None,
        Message::Ping(_) | Message::Pong(_) | Message::Close(_) | Message::Frame(_) => return Ok(None),
    };
    let fits = match request.ok_or("invalid")? {
        ServiceCommand::Media(ulaw) => playout.push(&ulaw),
        ServiceCommand::Mark(name) => playout.mark(name),
        ServiceCommand::Transfer(to) if stream.transfer_to.contains(&to) => {
            return Ok(Some(SessionOutcome::Transfer(to)));
        }
        ServiceCommand::Transfer(_) => return Err("transfer"),
        ServiceCommand::Clear => {
            playout.clear();
            true
        }
    };
    fits.then_some(None).ok_or("overflow")
}
