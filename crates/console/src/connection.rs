//! The listener: so many connections and no more, and none that stands still for ever. When all places are taken, one that asks for
//! nothing makes room for the next: whoever keeps connections open keeps nobody else out.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep, timeout};

/// The process has all descriptors that it may have (accept(2)), on every Linux.
const EMFILE: i32 = 24;

/// Connections at the same time; more wait in the queue of the system.
pub(crate) const CONNECTIONS: usize = 256;

/// How long the listener waits when the system gives it no connection, as without free file descriptors, and between two looks for a
/// place.
const PAUSE: Duration = Duration::from_millis(100);

/// Descriptors that are kept for the moment in which the process has no others: whoever asks whether the node lives must be answered, or
/// it is ended with all its calls.
const SPARE: usize = 8;

/// A peer that takes nothing of its answer for so long is gone.
const STUCK: Duration = Duration::from_secs(30);

/// The head of a request may take so long to come, the first one and each further one. It is counted from the moment at which the answer
/// before is wholly sent: whoever reads slowly has nothing to ask yet.
pub(crate) const HEAD: Duration = Duration::from_secs(30);

/// A listener whose connections are counted.
pub(crate) struct Door {
    listener: TcpListener,
    places: Arc<Semaphore>,
    guests: Mutex<Vec<Weak<Guest>>>,
    spare: Mutex<Vec<File>>,
    opened: Instant,
    idle: Duration,
}

impl Door {
    /// A connection on which nothing moves for `idle` is closed.
    pub(crate) fn new(listener: TcpListener, idle: Duration) -> Self {
        let places = Arc::new(Semaphore::new(CONNECTIONS));
        Self { listener, places, guests: Mutex::default(), spare: Mutex::default(), opened: Instant::now(), idle }
    }

    /// Takes descriptors back for [`SPARE`], where there are some again.
    fn save(&self) {
        let mut spare = self.spare.lock();
        let missing = SPARE - spare.len();
        spare.extend((0..missing).map_while(|_| File::open("/dev/null").ok()));
    }

    /// Gives one of them up; `false` if there is none.
    fn spend(&self) -> bool {
        self.spare.lock().pop().is_some()
    }

    /// The next connection. Not to be dropped half way, or somebody who has connected is lost.
    pub(crate) async fn accept(&self) -> Connection {
        loop {
            self.save();
            let mut accepted = self.listener.accept().await;
            while accepted.as_ref().is_err_and(|error| error.raw_os_error() == Some(EMFILE)) && self.spend() {
                accepted = self.listener.accept().await;
            }
            match accepted {
                Ok((stream, from)) => {
                    let guest = self.welcome(self.place().await, from.ip());
                    return Connection::new(stream, self.idle, guest);
                }
                Err(error) => {
                    tracing::debug!(%error, "http: failed to accept a connection");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn place(&self) -> OwnedSemaphorePermit {
        loop {
            if let Ok(place) = Arc::clone(&self.places).try_acquire_owned() {
                return place;
            }
            self.ask_one_to_leave();
            if let Ok(Ok(place)) = timeout(PAUSE, Arc::clone(&self.places).acquire_owned()).await {
                return place;
            }
        }
    }

    fn welcome(&self, place: OwnedSemaphorePermit, from: IpAddr) -> Arc<Guest> {
        let guest = Guest {
            place,
            from,
            asked: AtomicUsize::new(0),
            since: AtomicU64::new(0),
            opened: self.opened,
            leaves: AtomicBool::new(false),
            leave: Notify::new(),
        };
        guest.rests();
        let guest = Arc::new(guest);
        let mut guests = self.guests.lock();
        guests.retain(|guest| guest.strong_count() > 0);
        guests.push(Arc::downgrade(&guest));
        guest
    }

    /// Whoever has asked for nothing for longest, among those who come from where most of them come from: a flood from one place costs
    /// the others nothing.
    fn ask_one_to_leave(&self) {
        let mut idle: Vec<Arc<Guest>> = self.guests.lock().iter().filter_map(Weak::upgrade).collect();
        idle.retain(|guest| guest.asked.load(Ordering::Acquire) == 0 && !guest.leaves.load(Ordering::Acquire));
        let mut from: HashMap<IpAddr, usize> = HashMap::new();
        idle.iter().for_each(|guest| *from.entry(guest.from).or_default() += 1);
        if let Some(guest) = idle.iter().max_by_key(|guest| (from[&guest.from], guest.rest())) {
            metrics::counter!("tandem_http_evicted_total").increment(1);
            guest.leaves.store(true, Ordering::Release);
            guest.leave.notify_one();
        }
    }
}

/// What is known of the other end of a connection.
pub(crate) struct Guest {
    #[allow(dead_code, reason = "held as long as the connection is there")]
    place: OwnedSemaphorePermit,
    from: IpAddr,
    /// Requests that are not wholly answered.
    asked: AtomicUsize,
    /// Since when there is none, in microseconds since the door was opened.
    since: AtomicU64,
    opened: Instant,
    /// It was asked to leave.
    leaves: AtomicBool,
    leave: Notify,
}

impl Guest {
    /// It has its answer, or has only just come.
    pub(crate) fn rests(&self) {
        self.since.store(self.now(), Ordering::Release);
    }

    fn now(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Since when it has asked for nothing; nothing while it is answered.
    fn rests_since(&self) -> Option<Instant> {
        let since = || self.opened + Duration::from_micros(self.since.load(Ordering::Acquire));
        (self.asked.load(Ordering::Acquire) == 0).then(since)
    }

    fn rest(&self) -> u64 {
        self.now().saturating_sub(self.since.load(Ordering::Acquire))
    }

    /// Returns when somebody else needs the place.
    pub(crate) async fn has_to_leave(&self) {
        loop {
            self.leave.notified().await;
            if self.asked.load(Ordering::Acquire) == 0 {
                return;
            }
            // It has asked for something at the last moment.
            self.leaves.store(false, Ordering::Release);
        }
    }

    /// It has asked for something, and may stay until it has heard the whole answer.
    pub(crate) fn asks(self: &Arc<Self>) -> Asking {
        self.asked.fetch_add(1, Ordering::AcqRel);
        Asking(Arc::clone(self))
    }
}

/// Held while a request is answered.
pub(crate) struct Asking(Arc<Guest>);

impl Drop for Asking {
    fn drop(&mut self) {
        self.0.rests();
        self.0.asked.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A connection that ends by itself when nothing moves.
pub(crate) struct Connection {
    stream: TcpStream,
    alarm: Pin<Box<Sleep>>,
    /// Since it takes nothing.
    stuck: Option<Pin<Box<Sleep>>>,
    /// Until when the next request has to begin.
    head: Pin<Box<Sleep>>,
    /// When something was sent last.
    sent: Instant,
    idle: Duration,
    patience: Duration,
    guest: Arc<Guest>,
}

impl Connection {
    fn new(stream: TcpStream, idle: Duration, guest: Arc<Guest>) -> Self {
        let (alarm, head, patience) = (Box::pin(sleep(idle)), Box::pin(sleep(HEAD)), HEAD);
        Self { stream, alarm, stuck: None, head, sent: Instant::now(), idle, patience, guest }
    }

    /// Whether it has had its answer for so long, and has not asked for more.
    fn is_silent(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(since) = self.guest.rests_since().filter(|_| self.stuck.is_none()) else { return false };
        self.head.as_mut().reset(since.max(self.sent) + self.patience);
        self.head.as_mut().poll(cx).is_ready()
    }

    /// Who is at the other end.
    pub(crate) fn guest(&self) -> &Arc<Guest> {
        &self.guest
    }

    /// Whether the peer begins with a handshake of TLS, by the type of the first record (RFC 8446 §5.1). Waits for its first byte.
    ///
    /// # Errors
    /// What the system says of the connection.
    pub(crate) async fn begins_tls(&self) -> io::Result<bool> {
        const HANDSHAKE: u8 = 22;
        let mut first = [0];
        Ok(self.stream.peek(&mut first).await? == 1 && first[0] == HANDSHAKE)
    }

    /// Passes on what the stream said, or says that it has stood still for too long.
    fn heard<T>(&mut self, cx: &mut Context<'_>, moved: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if moved.is_ready() {
            self.alarm.as_mut().reset(Instant::now() + self.idle);
            return moved;
        }
        if self.is_silent(cx) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.alarm.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// The same for what is sent, which nobody has a reason to leave lying.
    fn told<T>(&mut self, cx: &mut Context<'_>, moved: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if moved.is_ready() {
            self.sent = Instant::now();
            if self.stuck.take().is_some() {
                // From now on the next request is waited for, which is seen when it is read for.
                cx.waker().wake_by_ref();
            }
            self.alarm.as_mut().reset(self.sent + self.idle);
            return moved;
        }
        let patience = STUCK.min(self.idle);
        let stuck = self.stuck.get_or_insert_with(|| Box::pin(sleep(patience)));
        stuck.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let moved = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.heard(cx, moved)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let moved = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.told(cx, moved)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let moved = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.told(cx, moved)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use std::pin::pin;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;

    const SOON: Duration = Duration::from_secs(10);

    async fn door(idle: Duration) -> (Door, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (Door::new(listener, idle), address)
    }

    async fn connect(to: SocketAddr, last: u8) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, last], 0).into()).unwrap();
        socket.connect(to).await.unwrap()
    }

    #[tokio::test]
    async fn a_connection_on_which_nothing_moves_ends() {
        let (door, address) = door(Duration::from_millis(30)).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        let mut connection = door.accept().await;
        client.write_all(b"GE").await.unwrap();
        let mut bytes = [0; 2];
        connection.read_exact(&mut bytes).await.unwrap();
        let error = connection.read_exact(&mut bytes).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        // A peer that asks and never reads.
        let block = vec![0; 1 << 20];
        let error = loop {
            if let Err(error) = connection.write_all(&block).await {
                break error;
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn the_next_request_is_waited_for_when_the_answer_is_read() {
        let (door, address) = door(Duration::from_secs(60)).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        let mut connection = door.accept().await;
        connection.patience = Duration::from_millis(50);
        let guest = Arc::clone(connection.guest());
        let (mut from, mut to) = tokio::io::split(connection);
        // More than the system takes at once, so that some of it waits for the reader.
        let answer = vec![b'x'; 8 << 20];
        let reading = async {
            sleep(Duration::from_millis(300)).await;
            client.read_exact(&mut vec![0; answer.len()]).await.unwrap();
        };
        let sending = async {
            to.write_all(&answer).await.unwrap();
            Instant::now()
        };
        let waiting = async { (from.read_u8().await.unwrap_err().kind(), Instant::now()) };
        let (sent, (error, ended), ()) = tokio::join!(sending, waiting, reading);
        assert!(
            error == io::ErrorKind::TimedOut && ended >= sent,
            "a slow reader gets all of it, and is then expected to ask"
        );
        let asking = guest.asks();
        assert!(guest.rests_since().is_none(), "nobody is hurried while he is answered");
        drop(asking);
        assert!(guest.rests_since().is_some());
    }

    #[tokio::test]
    async fn whoever_is_being_answered_keeps_the_place() {
        let (door, address) = door(Duration::from_secs(60)).await;
        let (mut clients, mut connections, mut asking) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..CONNECTIONS {
            clients.push(TcpStream::connect(address).await.unwrap());
            let connection = door.accept().await;
            asking.push(connection.guest().asks());
            connections.push(connection);
        }
        clients.push(TcpStream::connect(address).await.unwrap());
        let mut next = pin!(door.accept());
        assert!(timeout(PAUSE * 3, &mut next).await.is_err(), "there is no place");
        drop((connections.pop(), asking.pop()));
        timeout(SOON, next).await.unwrap();
    }

    #[tokio::test]
    async fn whoever_asks_for_nothing_makes_room_first_of_all_in_a_crowd() {
        let (door, address) = door(Duration::from_secs(60)).await;
        let (mut clients, mut connections) = (Vec::new(), Vec::new());
        for nth in 0..CONNECTIONS {
            clients.push(connect(address, if nth == 0 { 9 } else { 1 }).await);
            connections.push(door.accept().await);
        }
        // The first one is alone at its address, the second is being answered, which takes as long as it takes.
        let asking = connections[1].guest().asks();
        clients.push(connect(address, 1).await);
        let third = connections.remove(2);
        let leaves = tokio::spawn(async move {
            let guest = Arc::clone(third.guest());
            guest.has_to_leave().await;
            drop(third);
        });
        timeout(SOON, door.accept()).await.unwrap();
        leaves.await.unwrap();
        drop(asking);
    }
}
